// Judges a server's answer to a notification.
#pragma once

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/schema/notifications.pb.h"
#include "runtime/base/os/curl.hpp"

namespace blixard::notifications {

struct delivery {
  std::string failure = {};  // the server's own reason, without secrets; empty after a success
  pb::DeliveryFault fault = pb::DELIVERY_FAULT_UNKNOWN;
  bool is_refused = false;    // the server refuses this message, and may accept others
  bool is_delivered = false;  // despite the failure, to all recipients that exist
  /// If some recipients have got the mail: those that the server has told to try again later.
  std::vector<std::string> remaining = {};
};

[[nodiscard]] delivery delivery_of(const curl_request& request,
                                   const tl::expected<curl_response, error>& response);

}  // namespace blixard::notifications
