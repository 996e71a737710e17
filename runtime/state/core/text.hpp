// Helpers for the state machine's error messages, mostly imported from runtime/describe.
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

/// Returns the pb::Task.key for a task id: zero-padded, so that keys sort numerically.
[[nodiscard]] inline std::string task_key(std::uint64_t id) {
  constexpr std::size_t digits = 20;
  auto text = std::to_string(id);
  return text.insert(0, digits - text.size(), '0');
}

}  // namespace blixard::state
