// /metrics/vms: the VMs of this node by name and tenant, as Prometheus reads them.
//
// A page of its own, since it grows with the VMs and names them, and /metrics does neither. What is
// not known has no series. Pure.
#pragma once

#include <string>
#include <vector>

#include "runtime/stats/recorder.hpp"

namespace blixard::stats {

[[nodiscard]] std::string exposition_of(const std::vector<measured_vm>& vms);

}  // namespace blixard::stats
