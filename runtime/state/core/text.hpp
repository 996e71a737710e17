// What refusals are made of: the names and amounts of runtime/describe.
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/text.hpp"

namespace blixard::state {

using describe::backend_name;
using describe::bounded;
using describe::node_state_name;
using describe::phase_name;
using describe::quote;
using describe::size_text;

inline std::string vm_label(const pb::Vm& vm) { return "VM " + quote(vm.spec().name()); }

/// pb::Task.key of a task with an id.
[[nodiscard]] inline std::string task_key(std::uint64_t id) {
  constexpr std::size_t digits = 20;
  auto text = std::to_string(id);
  return text.insert(0, digits - text.size(), '0');
}

}  // namespace blixard::state
