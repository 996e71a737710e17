// Records the statistics of this node's VMs and of its host.
//
//   supervisor ── VMs, their processes, guest reports ──► recorder ──► query answers,
//                  recorder thread ── /proc, every 5 s ──►             /metrics/vms
//
// The history takes 8 KiB of memory per VM. It is kept for a day after the VM has left this node,
// so that `vm stats` can join the parts from several nodes, and it is saved in the data directory,
// so that it survives a restart. Thread-safe. The lock is not held while files are read or written,
// so a hung disk blocks no caller; stale values are then reported as unknown.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/stats/history.hpp"
#include "runtime/stats/kernel.hpp"
#include "runtime/stats/meter.hpp"

namespace blixard::pb {
class Vm;
}

namespace blixard::stats {

inline constexpr std::uint64_t measure_every_ms = 5'000;
/// Guests are polled less often, because each query wakes QEMU and the guest for half a
/// millisecond.
inline constexpr std::uint64_t guest_memory_every_ms = 60'000;
inline constexpr std::uint64_t guest_files_every_ms = 120'000;
/// A value becomes unknown if it is not refreshed within this many polling intervals.
inline constexpr std::uint64_t fresh_for_intervals = 3;
/// The history is also saved when the recorder stops, so only a crash loses this much of it.
inline constexpr std::uint64_t save_every_ms = 600'000;
/// The maximum number of histories of VMs that have left. Those of the oldest VMs are dropped
/// first.
inline constexpr std::size_t earlier_histories_max = 2048;

/// Returns the current time on the clock that the recorder's thread uses.
[[nodiscard]] moment this_moment() noexcept;

/// A VM on this node: its record in the cluster state, and its current usage.
struct measured_vm {
  std::shared_ptr<const pb::Vm> vm;
  pb::VmFigures stats;
};

class recorder {
 public:
  explicit recorder(std::string data_dir, std::string proc = "/proc");

  /// Starts the thread that calls load(), measure() and save(). Call at most once.
  void start();
  void measure(moment now);
  /// Reads the saved history. A missing or damaged file is ignored.
  void load();
  /// Drops the histories that are over a day old, and saves the others. A failure is ignored.
  void save(moment now);

  /// Adds or updates a VM of this node. `where` is nullopt if the VM is not running.
  void track(std::shared_ptr<const pb::Vm> vm, std::optional<source> where);
  /// Removes a VM. Its history is kept, unless the VM is being deleted.
  void forget(vm_id id, moment now);
  void set_guest_memory(vm_id id, std::uint64_t memory_bytes, moment now);
  void set_guest_file_systems(vm_id id, std::vector<pb::GuestFileSystem> file_systems, moment now);

  /// Returns the host's statistics, and those of the running VMs whose tenant passes `sees`. A
  /// query for no VMs gets the host's history instead.
  [[nodiscard]] pb::TopItems top(const pb::Top& wanted,
                                 const std::function<bool(std::string_view)>& sees,
                                 moment now) const;
  /// Returns a VM's statistics with the part of their history that this node has recorded.
  [[nodiscard]] pb::VmFigures of(const pb::Vm& vm, moment now) const;
  /// Returns all tracked VMs, including those that are not running.
  [[nodiscard]] std::vector<measured_vm> all(moment now) const;

 private:
  struct rings {
    history hour{history::hour};
    history day{history::day};
  };
  struct record {
    std::shared_ptr<const pb::Vm> vm;
    std::shared_ptr<const source> where;  // null if not running; replaced on every change
    meter used;
    rings past;
    double guest_memory = unknown;
    std::uint64_t guest_memory_until_ms = 0;
    std::vector<pb::GuestFileSystem> file_systems;
    std::uint64_t file_systems_until_ms = 0;
  };

  void run();
  static void add_reading(record& r, values reading, std::uint64_t now_ms);
  [[nodiscard]] bool is_fresh(moment now) const noexcept;
  [[nodiscard]] pb::VmFigures stats_of(const record& r, moment now) const;
  [[nodiscard]] values host_values() const;
  [[nodiscard]] pb::NodeFigures host_stats(moment now) const;
  [[nodiscard]] stat_list with_history(vm_id id, const stat_list& current, moment now) const;

  const std::string data_dir_;
  const std::string proc_;

  mutable std::mutex mutex_;  // guards the members below
  std::map<vm_id, record> vms_;
  /// Histories from before a VM last left this node, or before the process started. The id 0
  /// stands for the host, here and in with_history().
  std::map<vm_id, stat_list> earlier_;
  rings host_past_;
  host_reading host_;
  meter host_used_;
  std::uint64_t measured_ms_ = 0;
  worker worker_{"blixard-stats"};
};

}  // namespace blixard::stats
