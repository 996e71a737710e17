// What QEMU calls disks that come and go while it runs: its command line has the same names as the
// commands that plug them, copy them and let them grow.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace blixard::vm {

/// What QEMU calls a disk that was attached, its device, and a port.
[[nodiscard]] std::string node_of_disk(std::string_view id);
[[nodiscard]] std::string device_of_disk(std::string_view id);
[[nodiscard]] std::string name_of_port(std::size_t port);
/// By which the guest finds it, as long as virtio takes it.
[[nodiscard]] std::string serial_of_disk(const std::string& name);

/// The QMP command, and its arguments, that open and close a port of the first network card.
/// `forward` is in QEMU's notation: "tcp:127.0.0.1:8080-:80".
inline constexpr const char* human_command = "human-monitor-command";
[[nodiscard]] std::string hostfwd_add(const std::string& forward);
[[nodiscard]] std::string hostfwd_remove(const std::string& forward);

}  // namespace blixard::vm
