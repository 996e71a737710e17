// The quota check for images and snapshots. VMs and disks use check_quotas() (tables/table.hpp).
#pragma once

#include <cstdint>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Returns false and sets the error in `answer` if the new image exceeds its tenant's disk quota.
[[nodiscard]] bool check_image_quota(const command_context& w, const pb::Image& image,
                                     pb::Answer& answer);

/// Returns all quotas, each with its tenant's usage.
[[nodiscard]] std::vector<pb::Quota> quotas_with_usage(const machine::tables& t);

}  // namespace blixard::state
