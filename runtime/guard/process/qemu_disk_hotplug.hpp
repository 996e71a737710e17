// Adds, grows and removes the disks of a running QEMU, through the guard's monitor.
//
//   plug      pass the descriptors ─► add block nodes ─► add a device in a free PCIe port
//   grow      connect to the relay again ─► change over to that connection ─► tell the guest
//   unplug    the guest releases the device ─► delete the block nodes
//
// If the guest does not release a device in time, the disk stays attached and why() reports that.
// The disk is still removed when the guest releases it later, for example at a reboot.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/guard/process/monitor.hpp"
#include "runtime/guard/shared/record.hpp"

namespace blixard::vm {

/// A raw disk that the node manages.
struct plugged_disk {
  std::string id;  // the UUID as text
  std::string name;
  std::string path;
  unique_fd replicas;       // QEMU's NBD socket to the relay; invalid if not replicated
  unique_fd lock;           // the lock of the disk's directory, which QEMU keeps open
  std::uint64_t bytes = 0;  // replicated disks only
};

class qemu_disk_hotplug {
 public:
  static constexpr std::uint64_t unplug_timeout_ms = 20'000;

  /// `qemu` was started from `plan`, and must outlive this object.
  qemu_disk_hotplug(guard_monitor& qemu, const launch_plan& plan);
  qemu_disk_hotplug(const qemu_disk_hotplug&) = delete;
  qemu_disk_hotplug& operator=(const qemu_disk_hotplug&) = delete;

  void plug(plugged_disk disk);
  /// Grows a replicated disk. An NBD connection has a fixed size, so `disk` has a new socket.
  void grow(plugged_disk disk);
  /// Asks the guest to release a disk. May be called again to repeat the request.
  void unplug(const std::string& id, std::uint64_t now_ms);
  void handle(const std::vector<qmp_message>& events);
  void tick(std::uint64_t now_ms);
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;

  [[nodiscard]] const std::vector<std::string>& disks() const noexcept { return disks_; }
  /// Returns the id of the disk in each hot-plug port, or an empty string for a free port.
  [[nodiscard]] const std::vector<std::string>& ports() const noexcept { return ports_; }
  /// Returns the size that the guest sees of each replicated disk, by id.
  [[nodiscard]] const std::map<std::string, std::uint64_t>& sizes() const noexcept {
    return sizes_;
  }
  /// Describes why a disk could not be changed, for the user; empty if nothing has failed.
  [[nodiscard]] const std::string& why() const noexcept { return why_; }

 private:
  struct step {
    const char* command;
    std::string arguments;
    int file = -1;
    passed_file disk = {};  // the file that the command opens
  };
  using steps = std::vector<step>;
  using outcome = std::function<void(const std::string& failure)>;

  [[nodiscard]] steps plug_steps(const plugged_disk& disk, const std::string& port) const;
  [[nodiscard]] static steps unplug_steps(const std::string& id);
  void run(std::shared_ptr<const steps> all, std::size_t at, bool stop_on_error, outcome then);
  void finish_unplug(const std::string& id);

  guard_monitor& qemu_;
  std::vector<std::string> disks_;
  std::vector<std::string> ports_;
  std::map<std::string, std::uint64_t> sizes_;
  std::set<std::string> on_second_node_;  // disks that have grown an odd number of times
  bool offers_trim_ = false;
  bool has_4k_blocks_ = false;
  bool uses_io_thread_;
  std::map<std::string, std::uint64_t> unplugging_;  // deadline for each unplug; 0: timed out
  std::string why_;
};

}  // namespace blixard::vm
