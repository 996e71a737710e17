// Permission checks. They depend only on the replicated tables, never on a cache or a clock.
//
//   authenticator ── caller ──► command or query ──► required role ──► executed or refused
//
// The node that a client is connected to identifies the caller. Permissions are checked when the
// command is applied or the query is answered, so log order decides, and every member reaches the
// same result. There are two exceptions, which the authenticator checks against a copy of the same
// tables (`permissions_view`): key operations, which belong to no tenant and are too frequent, and
// membership changes, which are not commands of the state machine.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "messages/errc.hpp"
#include "messages/schema/access.pb.h"

namespace blixard::state {

/// As a user name, "*" applies to every user without a row. As a tenant, it covers all tenants and
/// everything that belongs to no tenant.
inline constexpr std::string_view any_user = "*";
inline constexpr std::string_view everywhere = "*";

/// "viewer", "operator", "admin", "none".
[[nodiscard]] std::string_view role_name(pb::Role role) noexcept;
/// "alice", "node 2", "anybody".
[[nodiscard]] std::string name_of(const pb::Who& who);

/// The roles of one user. A small value that any thread may read.
class permissions {
 public:
  /// Creates the permissions of an admin of all tenants.
  permissions() = default;
  explicit permissions(std::shared_ptr<const pb::Access> row) noexcept : row_(std::move(row)) {}
  [[nodiscard]] static permissions none();

  /// Returns the role in that tenant, which may be `everywhere`.
  [[nodiscard]] pb::Role in(std::string_view tenant) const noexcept;
  /// Returns the highest role in any tenant.
  [[nodiscard]] pb::Role highest_role() const noexcept;
  [[nodiscard]] bool sees(std::string_view tenant) const noexcept {
    return in(tenant) >= pb::ROLE_VIEWER;
  }
  [[nodiscard]] bool changes(std::string_view tenant) const noexcept {
    return in(tenant) >= pb::ROLE_OPERATOR;
  }
  /// Returns true for an auditor, and for an admin of all tenants.
  [[nodiscard]] bool audits() const noexcept;
  [[nodiscard]] pb::Access grants() const;

 private:
  std::shared_ptr<const pb::Access> row_;  // null means admin of all tenants
};

/// A required role that the caller does not have.
struct missing_role {
  pb::Role has = pb::ROLE_NONE;
  pb::Role takes = pb::ROLE_NONE;  // the required role; ROLE_NONE if none is missing
  std::string tenant;              // empty if any tenant would do
};

/// Checks the requirements of one command or query, and keeps the first one that fails.
class permission_check {
 public:
  /// `who` must outlive this object.
  permission_check(const pb::Who& who, permissions has) noexcept
      : who_(who), has_(std::move(has)) {}

  /// Requires `role` in `tenant`. `what` names the operation in the error, such as "`vm delete`".
  void require(pb::Role role, std::string_view tenant, std::string_view what);
  /// Requires `role` in at least one tenant.
  void require_in_any_tenant(pb::Role role, std::string_view what);
  /// Refuses with a specific error, for example not_found for an object that the caller may not
  /// see.
  void refuse(error why);

  [[nodiscard]] const pb::Who& who() const noexcept { return who_; }
  [[nodiscard]] const permissions& has() const noexcept { return has_; }
  /// Returns the first error, or nullopt if the operation is permitted.
  [[nodiscard]] const std::optional<error>& refusal() const noexcept { return refusal_; }
  /// Returns the missing role, if that is the reason for the refusal.
  [[nodiscard]] const missing_role& lacks() const noexcept { return lacks_; }

 private:
  const pb::Who& who_;
  const permissions has_;
  std::optional<error> refusal_;
  missing_role lacks_;
};

}  // namespace blixard::state
