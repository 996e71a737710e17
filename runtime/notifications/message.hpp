// Renders a notification as the request that its target expects. Pure.
//
// An alert's text can contain what a guest or a user wrote. It stays plain text everywhere: control
// characters are escaped, headers are encoded, and chats get it in a code block.
#pragma once

#include <cstdint>

#include "messages/ids.hpp"
#include "messages/schema/notifications.pb.h"
#include "runtime/base/os/curl.hpp"

namespace blixard::notifications {

/// `now_ms` is the time of this attempt, which is part of a webhook's signature.
[[nodiscard]] curl_request request_for(const pb::Notifier& target, const pb::Notification& message,
                                       cluster_id cluster, std::int64_t now_ms);

}  // namespace blixard::notifications
