// Listings of VMs and of VM names. A listing is produced in steps, from a view of the state taken
// when it began.
#pragma once

#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

[[nodiscard]] std::unique_ptr<listing> list_vms(const machine::tables& t, const pb::Query& query,
                                                const list_options& options);
[[nodiscard]] std::unique_ptr<listing> list_vm_names(const machine::tables& t,
                                                     const std::string& prefix,
                                                     const permissions& caller);

}  // namespace blixard::state
