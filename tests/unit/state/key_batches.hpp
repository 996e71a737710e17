// Helpers for tests of batches of puts.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "tests/unit/state/helpers.hpp"

namespace blixard::state::testing {

using pairs = std::vector<std::pair<std::string, std::string>>;

inline pb::Command batch_of(const pairs& puts) {
  pb::Command c;
  for (const auto& [key, value] : puts) {
    auto& put = *c.mutable_kv_puts()->add_puts();
    put.set_key(key);
    put.set_value(value);
  }
  return c;
}

/// Registers node 1 with that feature level, and raises the cluster to it.
inline void raise_level_to(fixture& f, std::uint32_t level) {
  auto node = fixture::node_of(1);
  node.set_level(level);
  node.set_incarnation(level);
  ASSERT_EQ(code_of(f.register_node(node)), errc::ok);
  pb::Command c;
  c.mutable_cluster_level()->set_level(level);
  ASSERT_EQ(code_of(f.run(c)), errc::ok);
}

}  // namespace blixard::state::testing
