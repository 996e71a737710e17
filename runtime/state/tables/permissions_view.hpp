// Who is known to the cluster, for those who ask outside the state machine: the door, and who signs
// certificates. One immutable copy, taken in O(1); any thread may read it.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "runtime/state/core/permissions.hpp"
#include "runtime/state/tables/table_list.hpp"

namespace blixard::state {

struct permissions_view {
  std::shared_ptr<const inventory> nodes;
  access_table::tree names;
  token_table::tree tokens;
  authority_table::tree authorities;
  log_index index{};  // that was applied

  /// Somebody has said who may do what, or the cluster lets its hosts in itself.
  [[nodiscard]] bool is_in_force() const noexcept { return !names.empty() || !authorities.empty(); }
  [[nodiscard]] permissions of(const pb::Who& who) const;
  /// By the sha256 of its secret; null: there is none. It may have ended.
  [[nodiscard]] const pb::Token* token(std::string_view hash) const;
  /// pb::Node.key that speaks for that id: of a member, or of a host that has claimed the id and is
  /// to join. Empty: none is noted.
  [[nodiscard]] std::string noted_key(node_id id) const;
};

/// pb::Token.id of that hash.
[[nodiscard]] std::string token_id(std::string_view hash);

}  // namespace blixard::state
