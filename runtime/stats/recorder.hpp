// Keeps the figures of this node's VMs and of its host.
//
//   supervisor ── which VMs, where they run, what their guests say ──► recorder ──► answers,
//                                    its thread ── every 5 s, /proc ──►             /metrics/vms
//
// Everything is in memory, for as long as the VM is this node's and the process lives: 8 KiB a VM.
// Any thread may call anything. The lock is not held while files are read, so a disk that hangs
// holds up nobody else; figures that are not fresh any more are then not known.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/stats/history.hpp"
#include "runtime/stats/kernel.hpp"
#include "runtime/stats/meter.hpp"

namespace blixard::pb {
class Vm;
}

namespace blixard::stats {

inline constexpr std::uint64_t measure_every_ms = 5'000;
/// Guests are asked less often: each question wakes QEMU and the guest, for half a millisecond.
inline constexpr std::uint64_t guest_memory_every_ms = 60'000;
inline constexpr std::uint64_t guest_files_every_ms = 120'000;
/// What was not heard again within so many of its turns is not known any more.
inline constexpr std::uint64_t fresh_for_turns = 3;

/// By the clock that the recorder's thread goes by.
[[nodiscard]] moment this_moment() noexcept;

/// A VM of this node as the cluster knows it, and what it uses now.
struct measured_vm {
  std::shared_ptr<const pb::Vm> vm;
  pb::VmFigures stats;
};

class recorder {
 public:
  explicit recorder(std::string data_dir, std::string proc = "/proc");
  ~recorder();
  recorder(const recorder&) = delete;
  recorder& operator=(const recorder&) = delete;

  /// From now on a thread calls measure(). Once.
  void start();
  void measure(moment now);

  /// The VM is this node's. `where` it runs; nothing: it does not.
  void track(std::shared_ptr<const pb::Vm> vm, std::optional<source> where);
  /// With its history.
  void forget(vm_id id);
  void guest_uses(vm_id id, std::uint64_t memory_bytes, moment now);
  void guest_has(vm_id id, std::vector<pb::GuestFileSystem> file_systems, moment now);

  /// The host, and those VMs that run, of the tenants that `sees` is true of.
  [[nodiscard]] pb::TopItems top(const pb::Top& wanted,
                                 const std::function<bool(std::string_view)>& sees,
                                 moment now) const;
  /// With their history; none where the VM is not known here.
  [[nodiscard]] pb::VmFigures of(const pb::Vm& vm, moment now) const;
  /// Also those that do not run.
  [[nodiscard]] std::vector<measured_vm> all(moment now) const;

 private:
  struct record {
    std::shared_ptr<const pb::Vm> vm;
    std::shared_ptr<const source> where;  // null: it does not run; another one for each change
    meter used;
    history hour{history::hour};
    history day{history::day};
    double guest_memory = unknown;
    std::uint64_t guest_memory_until_ms = 0;
    std::vector<pb::GuestFileSystem> file_systems;
    std::uint64_t file_systems_until_ms = 0;
  };

  void run();
  static void take(record& r, values reading, std::uint64_t now_ms);
  [[nodiscard]] bool is_fresh(moment now) const noexcept;
  [[nodiscard]] pb::VmFigures stats_of(const record& r, moment now) const;
  [[nodiscard]] pb::NodeFigures host_stats(moment now) const;

  const std::string data_dir_;
  const std::string proc_;

  mutable std::mutex mutex_;  // protects what follows
  std::map<vm_id, record> vms_;
  host_reading host_;
  meter host_used_;
  std::uint64_t measured_ms_ = 0;
  bool stopping_ = false;
  std::condition_variable stop_;
  std::thread thread_;
};

}  // namespace blixard::stats
