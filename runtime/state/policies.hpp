// Policies: what the cluster does to VMs by the clock.
#pragma once

#include <string_view>

#include "messages/cluster.pb.h"
#include "runtime/state/tables.hpp"

namespace blixard::state {

/// What a test of that VM's backup has shown.
void note_test(const at_work& w, std::string_view tenant, std::string_view vm,
               const pb::BackupTest& test);

}  // namespace blixard::state
