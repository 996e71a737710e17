// What a client wants of a guest's agent or of its screen, on its way to the supervisor.
#pragma once

#include <functional>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::vm {

struct guest_request {
  pb::Query query;  // has guest_exec, guest_file or screen
  /// Called once, on the supervisor's thread: with an answer that has only its result.
  std::function<void(tl::expected<pb::Answer, error>)> done;
};

}  // namespace blixard::vm
