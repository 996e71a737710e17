// What somebody may do, by the replicated tables alone: no cache, no clock.
//
//   door ── who ──► command, query ──► needs(...) ──► judge ──► carried out, or refused
//
// The node that a client is connected to says who it is. Whether it may is decided where the
// command is applied or the query is answered, so that the order of the log decides, the same on
// every member. What belongs to no tenant and is asked too often for that (keys) or never reaches
// the state (membership) the door decides by a copy of the same tables: rights_view.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "messages/errc.hpp"
#include "messages/schema/access.pb.h"

namespace blixard::state {

/// As a name: who has no row of its own. As a tenant: all of them, and what belongs to none.
inline constexpr std::string_view anybody = "*";
inline constexpr std::string_view everywhere = "*";

/// "viewer", "operator", "admin", "none".
[[nodiscard]] std::string_view role_name(pb::Role role) noexcept;
/// "alice", "node 2", "anybody".
[[nodiscard]] std::string name_of(const pb::Who& who);

/// The roles of one name. A small value; any thread may read it.
class permissions {
 public:
  /// Admin everywhere.
  permissions() = default;
  explicit permissions(std::shared_ptr<const pb::Access> row) noexcept : row_(std::move(row)) {}
  [[nodiscard]] static permissions none();

  /// In that tenant, or `everywhere`.
  [[nodiscard]] pb::Role in(std::string_view tenant) const noexcept;
  /// The highest that it has in any tenant.
  [[nodiscard]] pb::Role somewhere() const noexcept;
  [[nodiscard]] bool sees(std::string_view tenant) const noexcept {
    return in(tenant) >= pb::ROLE_VIEWER;
  }
  [[nodiscard]] bool changes(std::string_view tenant) const noexcept {
    return in(tenant) >= pb::ROLE_OPERATOR;
  }
  [[nodiscard]] pb::Access grants() const;

 private:
  std::shared_ptr<const pb::Access> row_;  // null: admin everywhere
};

/// A role that somebody lacks.
struct lacking_role {
  pb::Role has = pb::ROLE_NONE;
  pb::Role takes = pb::ROLE_NONE;  // ROLE_NONE: none is lacking
  std::string tenant;              // empty: in whichever
};

/// Hears what a command or a query takes, and keeps the first thing that is lacking.
class judge {
 public:
  /// `who` outlives it.
  judge(const pb::Who& who, permissions has) noexcept : who_(who), has_(std::move(has)) {}

  /// `what`, as in "`vm delete`", takes that role in that tenant.
  void takes(pb::Role role, std::string_view tenant, std::string_view what);
  /// The same, in whichever tenant.
  void takes_somewhere(pb::Role role, std::string_view what);
  /// For another reason; or as what is not there, where it may not be seen.
  void refuse(error why);

  [[nodiscard]] const pb::Who& who() const noexcept { return who_; }
  [[nodiscard]] const permissions& has() const noexcept { return has_; }
  /// Nothing: it may.
  [[nodiscard]] const std::optional<error>& refusal() const noexcept { return refusal_; }
  /// Where that is the reason of the refusal.
  [[nodiscard]] const lacking_role& lacks() const noexcept { return lacks_; }

 private:
  const pb::Who& who_;
  const permissions has_;
  std::optional<error> refusal_;
  lacking_role lacks_;
};

}  // namespace blixard::state
