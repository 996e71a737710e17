// Sentences about VMs that go by themselves.
#pragma once

#include <string>

#include "messages/schema/reasons.pb.h"

namespace blixard::describe {

/// Empty: that reason is about something else. `cause`: its `because`, as a sentence.
[[nodiscard]] std::string of_jobs(const pb::Why& why, const std::string& cause);

}  // namespace blixard::describe
