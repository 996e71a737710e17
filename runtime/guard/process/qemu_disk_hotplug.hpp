// Disks that come and go while QEMU runs, by the guard's monitor.
//
//   plug      its sockets and files ─► block nodes ─► a device in a free port
//   unplug    the guest lets go of the device ─► the nodes go
//
// A guest may not answer, or not for long: then the disk stays as it is, why() says so, and it
// still goes when the guest lets go later, as it does when it reboots.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/guard/process/monitor.hpp"

namespace blixard::vm {

/// A disk that the node has made: raw.
struct plugged_disk {
  std::string id;  // in text
  std::string name;
  std::string path;
  unique_fd copies;  // QEMU's end of the socket behind which its copies are; none: it has none
  unique_fd lock;    // of its folder: held as long as QEMU lives
};

class disk_plugs {
 public:
  static constexpr std::uint64_t let_go_within_ms = 20'000;

  /// As in launch_plan. `qemu` outlives this.
  disk_plugs(guard_monitor& qemu, std::vector<std::string> disks, std::vector<std::string> ports)
      : qemu_(qemu), disks_(std::move(disks)), ports_(std::move(ports)) {}
  disk_plugs(const disk_plugs&) = delete;
  disk_plugs& operator=(const disk_plugs&) = delete;

  void plug(plugged_disk disk);
  /// Also again: then the guest is asked again.
  void unplug(const std::string& id, std::uint64_t now_ms);
  void hear(const std::vector<qmp_message>& events);
  void tick(std::uint64_t now_ms);
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;

  [[nodiscard]] const std::vector<std::string>& disks() const noexcept { return disks_; }
  [[nodiscard]] const std::vector<std::string>& ports() const noexcept { return ports_; }
  /// For a person: why a disk has not come, or not gone; empty: all is well.
  [[nodiscard]] const std::string& why() const noexcept { return why_; }

 private:
  struct step {
    const char* command;
    std::string arguments;
    int file = -1;
  };
  using steps = std::vector<step>;
  using outcome = std::function<void(const std::string& failure)>;

  [[nodiscard]] static steps coming(const plugged_disk& disk, const std::string& port);
  [[nodiscard]] static steps going(const std::string& id);
  void run(std::shared_ptr<const steps> all, std::size_t at, bool all_must_work, outcome then);
  void is_gone(const std::string& id);

  guard_monitor& qemu_;
  std::vector<std::string> disks_;
  std::vector<std::string> ports_;
  std::map<std::string, std::uint64_t> leaving_;  // until when the guest is waited for; 0: it was
  std::string why_;
};

}  // namespace blixard::vm
