// The names of hot-pluggable disks and ports in QEMU. The command line and the QMP commands that
// plug, copy and resize disks must all use the same names.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace blixard::vm {

/// The block node of a VM's system disk.
inline constexpr const char* system_disk_node = "scratch";
/// The id and the serial number of the disk that `backup attach` plugs in.
inline constexpr const char* backup_disk = "backup";
/// The thread in which QEMU serves all virtio disks, and the argument that creates it.
inline constexpr const char* disk_thread = "disks";
inline constexpr const char* disk_thread_object = "iothread,id=disks";
/// Return the block node name and the device id of an attached disk, and the id of a PCIe port.
[[nodiscard]] std::string node_of_disk(std::string_view id);
[[nodiscard]] std::string device_of_disk(std::string_view id);
[[nodiscard]] std::string name_of_port(std::size_t port);

/// The QMP command, and its arguments, for adding or removing a port forward on the first NIC.
/// `forward` is in QEMU's notation: "tcp:127.0.0.1:8080-:80".
inline constexpr const char* hmp_command = "human-monitor-command";
[[nodiscard]] std::string hostfwd_add(const std::string& forward);
[[nodiscard]] std::string hostfwd_remove(const std::string& forward);

}  // namespace blixard::vm
