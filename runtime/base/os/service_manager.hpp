// What a service manager is told that started this process (systemd: Type=notify): a datagram of
// lines KEY=VALUE to the socket that $NOTIFY_SOCKET names. Without one nobody is told.
#pragma once

#include <chrono>
#include <string>

namespace blixard {

/// "READY=1", "STOPPING=1", "STATUS=...": sd_notify(3) has them all. Any thread; never waits.
void tell_service_manager(const std::string& lines);

/// The stop may take that long from now on, whatever the unit says.
void ask_for_time(std::chrono::microseconds duration);

}  // namespace blixard
