// A guest and its QEMU. The guest writes numbered records to the cells of its disk, several at a
// time, flushes occasionally, and records which requests were acknowledged. Each write goes
// to the local file and to the other replicas, in any order, and is acknowledged when both have
// completed it. With --marks, the local write also waits for its intent.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "runtime/disks/replication/range_set.hpp"
#include "tests/sim/disks/memory.hpp"

namespace blixard::sim::disks {

class guard;
class host;
class world;

class guest {
 public:
  struct request {
    bool used = false;
    bool is_flush = false;
    bool is_allowed = true;  // it may reach the local file
    bool here = false;       // the local file has completed it
    bool given = false;      // the relay has received it
    bool there = false;      // the relay has completed it
    std::uint64_t number = 0;
    std::size_t first = 0;  // the first cell
    std::size_t count = 0;
    record what = 0;
    us since = 0;
    std::vector<record> covers;  // for a flush: the writes that it makes durable
  };

  guest(world& w, host& on, guard& g) : world_(w), host_(on), guard_(g) {}

  void begin();
  void pause_guest();
  void resume_guest();
  /// Called while the guest is paused. The guest resumes when the new relay allows it.
  void change_relay();
  void resume_with_new_relay();
  void count_copied_ranges(std::uint64_t ranges);
  /// Called when the relay has completed a request.
  void answered(std::uint32_t op);
  /// Acknowledges the requests that were held after the drive had failed.
  void release_requests();
  void shut_down();
  /// Kills QEMU. Some of its pending writes still reach the local file.
  void die();
  /// If the guard survives QEMU, gives the relay some of the requests that QEMU had already sent.
  void submit_pending();
  /// While held for a migration, the guest starts no requests, even if the relay allows them.
  void hold(bool held) noexcept { held_ = held; }
  /// QEMU pauses the guest to send the last of its memory, and resumes it if that fails.
  void switch_over(bool switches) noexcept { switches_ = switches; }
  /// Takes over the memory of another guest, and stays held.
  void load(const guest& from) noexcept;
  void arrive();
  [[nodiscard]] bool is_held() const noexcept { return held_; }
  [[nodiscard]] bool runs() const noexcept { return runs_; }
  [[nodiscard]] bool is_idle() const;
  [[nodiscard]] const request& at(std::uint32_t op) const { return requests_[op]; }
  [[nodiscard]] replication::range_run ranges_of(const request& r) const;
  /// Returns the writes that the relay has received and the local file has not completed.
  [[nodiscard]] std::vector<replication::range_run> local_writes() const;

 private:
  void next();
  void step();
  void issue();
  void start(std::uint32_t op);
  void reach_file(std::uint32_t op);
  void reach_relay(std::uint32_t op);
  void end_if_done(std::uint32_t op);
  void check_replicas(const request& r) const;
  void check_alone() const;
  /// Called when no request is in flight. If a pause or shutdown is pending, flushes and then
  /// completes it.
  void finish_quiescing();
  [[nodiscard]] bool is_written(std::size_t first, std::size_t count) const;

  world& world_;
  host& host_;
  guard& guard_;
  std::array<request, 8> requests_;
  std::uint64_t last_ = 0;
  std::uint64_t unflushed_ = 0;  // writes since the last flush
  std::uint64_t copied_ = 0;     // ranges copied during the current pause
  std::uint64_t last_step_ = 0;  // the last step that this guest's memory includes
  bool runs_ = false;
  bool held_ = false;
  bool switches_ = false;
  bool pausing_ = false;  // paused, or about to be
  bool is_paused_ = false;
  bool ends_ = false;
  bool last_flush_ = false;  // the flush before a pause or shutdown has been issued
};

}  // namespace blixard::sim::disks
