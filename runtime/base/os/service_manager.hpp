// Sends notifications to the service manager that started this process (Type=notify in systemd). A
// notification is a datagram of KEY=VALUE lines, sent to the socket in $NOTIFY_SOCKET. If that
// variable is not set, the functions do nothing.
#pragma once

#include <chrono>
#include <string>

namespace blixard {

/// Sends lines such as "READY=1", "STOPPING=1" or "STATUS=..."; see sd_notify(3). Thread-safe, and
/// never blocks.
void notify_service_manager(const std::string& lines);

/// Extends the stop timeout to `duration` from now, overriding the unit's setting.
void extend_service_timeout(std::chrono::microseconds duration);

}  // namespace blixard
