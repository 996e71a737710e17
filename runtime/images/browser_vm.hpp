// The temporary VM in which a backup's file systems are mounted, so that the host's kernel never
// parses them.
//
// It is confined like any VM, but is a child of its job's thread and not an object of the cluster.
// So it takes no quota and no command, and cannot outlive its task. It has no NIC, its disks are
// read-only, and each of its serial ports serves one request (backups/archive/browsing.hpp).
#pragma once

#include <sys/types.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <deque>
#include <mutex>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/backups/archive/browsing.hpp"
#include "runtime/images/files.hpp"

namespace blixard::images {

/// One thread calls start(), pump() and stop(). Any thread may call the rest.
class browser_vm {
 public:
  using clock = std::chrono::steady_clock;
  struct disk {
    std::string name;  // a DNS label
    unique_fd socket;  // QEMU's end of its NBD connection
  };

  /// Checks that this host has QEMU, the guest and enough free memory.
  [[nodiscard]] static checked check_host();
  /// `secrets` are as in vm::confinement_plan.
  [[nodiscard]] checked start(const std::vector<disk>& disks, std::vector<std::string> secrets);
  /// Waits briefly for the VM's output, and gives up on clients that have been silent for a minute.
  /// Fails once the VM has exited or broken the protocol.
  [[nodiscard]] checked pump();
  void stop();

  [[nodiscard]] bool is_ready() const;
  /// Never blocks. While all ports are busy, the piece is empty. A check reads nothing if the same
  /// path has been downloaded lately, or is being downloaded: it gets the gaps of that download.
  [[nodiscard]] tl::expected<pb::BackupPiece, error> read(const pb::BackupRead& request);
  /// The guest may hide a failed read of a disk, for example as an empty directory. Requests
  /// continue if the backup itself is damaged, because no later attempt would get more.
  void report_read_error(const error& why, bool is_damage);

 private:
  struct port {
    unique_fd socket;
    archive::browse_channel channel;
    std::string unsent;
    std::uint64_t request = 0;  // pb::BackupRead.id
    std::string downloaded;     // its path; empty for a listing
    clock::time_point asked = clock::now();
    clock::time_point heard = clock::now();
  };
  static constexpr std::size_t port_count = 4;
  static constexpr std::size_t remembered_downloads_max = 16;

  [[nodiscard]] static checked serve(port& p);
  [[nodiscard]] std::optional<pb::BackupPiece> check_from_download(const std::string& path) const;

  pid_t pid_ = 0;
  unique_fd console_;
  std::string last_output_;
  mutable std::mutex mutex_;  // for ports_ and gaps_
  std::array<port, port_count> ports_;
  std::deque<std::pair<std::string, pb::BackupGaps>> gaps_;  // by path, newest first
};

}  // namespace blixard::images
