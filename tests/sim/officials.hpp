// Generates the commands of "officials": named users with tokens, and hosts with join tokens. They
// grant and revoke roles, operate VMs and nodes, and claim node ids, without waiting for answers.
// They also repeat recent commands through other nodes and under other names.
// models/permissions_model.hpp checks the results.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "tests/sim/dice.hpp"

namespace blixard::sim {

class officials {
 public:
  explicit officials(std::uint64_t seed) : dice_(seed) {}

  /// Returns the next command, as the authenticator of node `via` would forward it.
  [[nodiscard]] slice next(node_id via, std::int64_t now_ms);

 private:
  struct secret {
    std::string id;
    std::string name;  // empty for a join token
  };

  [[nodiscard]] pb::Command fresh(node_id via);
  [[nodiscard]] pb::Command claim();
  void name_caller(pb::Command& c, node_id via);
  void set_access(pb::AccessSet& out);
  void create_token(pb::TokenCreate& out);
  /// Picks one of the last eight elements.
  template <class T>
  [[nodiscard]] const T& recent(const std::vector<T>& all) {
    return all[all.size() - 1 - dice_.below(std::min<std::size_t>(all.size(), 8))];
  }

  dice dice_;
  std::vector<pb::Command> sent_;
  std::vector<secret> tokens_;
  std::vector<secret> invitations_;
};

}  // namespace blixard::sim
