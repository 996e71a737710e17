// Reads the kernel's counters for a VM and for the host from /proc. QEMU is not queried: a query
// costs ten times as much, and a hung QEMU is exactly when statistics are needed.
//
// Readings hold current values for gauges and cumulative counters for rates, as a `meter` expects
// them. Values that cannot be read are unknown.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "runtime/stats/values.hpp"

namespace blixard::stats {

/// Identifies the processes, files and interfaces of one run of a VM.
struct source {
  std::uint64_t pid = 0;
  std::uint64_t pid_start = 0;  // see process_start_time()
  /// The guard's PID; all of its descendants count towards the VM. If 0, only `pid` counts, as for
  /// QEMU.
  std::uint64_t ancestor = 0;
  std::uint64_t relay = 0;         // the PID of a process that performs disk I/O for `pid`, or 0
  std::vector<std::string> disks;  // file paths
  std::vector<std::string> links;  // tap device names
  std::string network_space;       // the taps' namespace, "/proc/PID/ns/net"; empty for the host's

  friend bool operator==(const source&, const source&) = default;
};

struct host_reading {
  values used = nothing_known;
  // The host's capacity; 0 if unknown.
  std::uint32_t cpus = 0;
  std::uint64_t memory_bytes = 0;
  std::uint64_t disk_bytes = 0;
};

/// One measurement round. Files that several VMs share are read only once.
class kernel {
 public:
  /// CPU, memory and I/O are reported as unknown for a VM with more threads than this.
  static constexpr std::size_t threads_max = 4096;

  /// Tests pass a different directory as `proc`.
  explicit kernel(std::string proc = "/proc") : proc_(std::move(proc)) {}

  [[nodiscard]] values read(const source& vm);
  /// Reads the host's counters. Disk usage is that of the file system containing `data_dir`.
  [[nodiscard]] host_reading read_host(const std::string& data_dir);

 private:
  struct traffic {
    double received = 0;
    double sent = 0;
  };
  using links = std::map<std::string, traffic, std::less<>>;

  void read_processes(const source& vm, values& out);
  void add_children(std::uint64_t pid, bool has_threads, std::vector<std::uint64_t>& to);
  void read_links(const source& vm, values& out);
  [[nodiscard]] const links& links_in(const std::string& space);
  /// Returns a file's text, valid until the next call, or an empty view if it cannot be read.
  [[nodiscard]] std::string_view read_proc_file(const std::string& name);

  std::string proc_;
  std::string buffer_;
  std::map<std::string, links> links_by_namespace_;
};

}  // namespace blixard::stats
