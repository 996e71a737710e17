// Renders /metrics/vms: Prometheus metrics for this node's VMs, labelled by VM name and tenant.
//
// It is separate from /metrics because it grows with the number of VMs and reveals their names.
// Unknown values have no series.
#pragma once

#include <string>
#include <vector>

#include "runtime/stats/recorder.hpp"

namespace blixard::stats {

[[nodiscard]] std::string exposition_of(const std::vector<measured_vm>& vms);

}  // namespace blixard::stats
