// The cluster's users, tokens and certificate authorities, for code outside the state machine: the
// authenticator and the certificate signer. A view is an immutable copy, taken in O(1), that any
// thread may read.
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
  log_index index{};  // the applied index

  /// Returns true if access control is enabled: the cluster has user rows or its own certificate
  /// authority.
  [[nodiscard]] bool is_enforced() const noexcept { return !names.empty() || !authorities.empty(); }
  [[nodiscard]] permissions of(const pb::Who& who) const;
  /// Finds a token by the SHA-256 of its secret. Returns null if there is none. The token may have
  /// expired.
  [[nodiscard]] const pb::Token* token(std::string_view hash) const;
  /// Returns the key (pb::Node.key) that is recorded for the id, for a member or for a host that
  /// has claimed the id and is about to join. Empty if there is none.
  [[nodiscard]] std::string recorded_key(node_id id) const;
};

/// Returns the pb::Token.id for that hash.
[[nodiscard]] std::string token_id(std::string_view hash);

}  // namespace blixard::state
