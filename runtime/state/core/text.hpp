// What refusals are made of: the names and amounts of runtime/describe.
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/text.hpp"

namespace blixard::state {

using words::backend_name;
using words::bounded;
using words::node_state_name;
using words::phase_name;
using words::quote;
using words::size_text;

inline std::string vm_label(const pb::Vm& vm) { return "VM " + quote(vm.spec().name()); }

}  // namespace blixard::state
