// A guest and its QEMU: writes numbered records to cells of its disk, some at a time, syncs now and
// then, and remembers what it was told is done. QEMU gives each write to the local file and to the
// relay, in any order, and the guest hears "done" when both have it.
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
    bool here = false;   // the file has it
    bool given = false;  // the relay was told
    bool there = false;  // the relay has answered
    std::uint64_t number = 0;
    std::size_t first = 0;  // cells
    std::size_t count = 0;
    record what = 0;
    us since = 0;
    std::vector<record> covers;  // of a flush
  };

  guest(world& w, host& on, guard& g) : world_(w), host_(on), guard_(g) {}

  void begin();
  void pause_guest();
  void go_on();
  /// While it stands still. It goes on when the new one lets it.
  void change_relay();
  void go_on_again();
  void copies_while_still(std::uint64_t ranges);
  /// The relay has answered.
  void answered(std::uint32_t op);
  void end_in_order();
  /// Killed: of its writes to the file here some arrive.
  void die();
  /// For a guard that lives on: gives the relay what QEMU had sent, or some of it.
  void hand_in_rest();
  /// For a move: it begins nothing new, whatever the relay says.
  void hold(bool held) noexcept { held_ = held; }
  /// QEMU stops it by itself for the last of its memory, and lets it go on if that fails.
  void switch_over(bool switches) noexcept { switches_ = switches; }
  /// With the memory of that one, and held.
  void load(const guest& from) noexcept;
  void arrive();
  [[nodiscard]] bool is_held() const noexcept { return held_; }
  [[nodiscard]] bool runs() const noexcept { return runs_; }
  [[nodiscard]] bool is_idle() const;
  [[nodiscard]] const request& at(std::uint32_t op) const { return requests_[op]; }

 private:
  void next();
  void step();
  void issue();
  void start(std::uint32_t op);
  void reach_file(std::uint32_t op);
  void reach_relay(std::uint32_t op);
  void end_if_done(std::uint32_t op);
  void check_copies(const request& r) const;
  void check_alone() const;
  /// Nothing is under way: syncs, then stands still or ends.
  void come_to_rest();
  [[nodiscard]] bool is_written(std::size_t first, std::size_t count) const;
  [[nodiscard]] replication::stretch ranges_of(const request& r) const;

  world& world_;
  host& host_;
  guard& guard_;
  std::array<request, 8> requests_;
  std::uint64_t last_ = 0;
  std::uint64_t copied_ = 0;     // ranges, in this standstill
  std::uint64_t last_step_ = 0;  // that its memory knows of
  bool runs_ = false;
  bool held_ = false;
  bool switches_ = false;
  bool stands_ = false;  // still, or about to
  bool is_still_ = false;
  bool ends_ = false;
  bool last_flush_ = false;  // the one before it rests
};

}  // namespace blixard::sim::disks
