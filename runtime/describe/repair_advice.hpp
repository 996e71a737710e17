// What to do about a disk that is damaged, or whose replicas differ. The list of problems and
// `disk verify` give the same advice.
#pragma once

#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/advice.hpp"

namespace blixard::describe {

struct damaged_disk {
  const pb::Disk& disk;
  const pb::Verified& found;
  std::string name;                          // as commands take it
  std::string running_vm = {};               // likewise; empty if no guest has the disk
  std::vector<std::uint64_t> unusable = {};  // the nodes whose replicas cannot be read now
};

[[nodiscard]] std::vector<pb::Advice> repair_advice(const damaged_disk& about, const namer& names);

}  // namespace blixard::describe
