// A client's request for a guest's agent or screen, as it is passed to the supervisor.
#pragma once

#include <functional>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::vm {

struct guest_request {
  pb::Query query;  // has guest_exec, guest_file or screen
  /// Called once, on the supervisor's thread. Only the result field of the answer is set.
  std::function<void(tl::expected<pb::Answer, error>)> done;
};

}  // namespace blixard::vm
