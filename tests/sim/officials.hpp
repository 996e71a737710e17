// People with names and tokens, and hosts with invitations. They give and take rights, work, and
// claim ids, without waiting for answers; and they repeat what they sent lately, by way of other
// nodes and under other names. What has to come of it is rights_model's to say.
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

  /// The next command, as the door of `via` passes it on.
  [[nodiscard]] slice next(node_id via, std::int64_t now_ms);

 private:
  struct secret {
    std::string id;
    std::string name;  // empty: an invitation
  };

  [[nodiscard]] pb::Command fresh(node_id via);
  [[nodiscard]] pb::Command claim();
  void name_caller(pb::Command& c, node_id via);
  void set_access(pb::AccessSet& out);
  void create_token(pb::TokenCreate& out);
  /// One of the last few.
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
