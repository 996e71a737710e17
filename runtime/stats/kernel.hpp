// What the kernel has counted of a VM and of the host, out of /proc. QEMU is not asked: a question
// to it costs ten times as much, and one that hangs is just the one to look at.
//
// Readings are as meter::take() wants them. What cannot be read is not known.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "runtime/stats/values.hpp"

namespace blixard::stats {

/// Where the counters of one run of a VM are.
struct source {
  std::uint64_t pid = 0;
  std::uint64_t pid_start = 0;  // as process_start_time()
  /// Its guard, of which all that the VM starts descends; 0: it is `pid` alone, as QEMU is.
  std::uint64_t ancestor = 0;
  std::vector<std::string> disks;  // files
  std::vector<std::string> links;  // taps
  std::string network_space;       // of these, "/proc/PID/ns/net"; empty: the host's

  friend bool operator==(const source&, const source&) = default;
};

struct host_reading {
  values used = nothing_known;
  // What it has; 0: not known.
  std::uint32_t cpus = 0;
  std::uint64_t memory_bytes = 0;
  std::uint64_t disk_bytes = 0;
};

/// One round of looks: what several VMs share is read once.
class kernel {
 public:
  /// Of a VM with more threads than this, processor, memory and I/O are not known.
  static constexpr std::size_t threads_max = 4096;

  /// `proc` is another folder in tests.
  explicit kernel(std::string proc = "/proc") : proc_(std::move(proc)) {}

  [[nodiscard]] values read(const source& vm);
  /// Its disk is the file system of `data_dir`.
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
  /// Valid until the next call; empty: it cannot be read.
  [[nodiscard]] std::string_view text_of(const std::string& name);

  std::string proc_;
  std::string buffer_;
  std::map<std::string, links> spaces_;
};

}  // namespace blixard::stats
