// One VM whose disk has copies on several hosts, on one thread and in virtual time: what there is,
// who hears whom, what goes wrong, and what has to be true at the end.
#pragma once

#include <cstdarg>
#include <functional>
#include <memory>
#include <queue>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "tests/sim/dice.hpp"
#include "tests/sim/disks/cluster.hpp"
#include "tests/sim/disks/memory.hpp"
#include "tests/sim/disks/options.hpp"

namespace blixard::sim::disks {

class host;
using task = std::function<void()>;

inline constexpr us ms = 1'000;
inline constexpr us second = 1'000 * ms;

struct outcome {
  bool failed = false;
  std::string check;
  std::string what;
  std::uint64_t hash = 0;  // of the whole history
  us virtual_us = 0;
  std::uint64_t events = 0;
  std::uint64_t writes = 0;
  std::uint64_t starts = 0;     // guests that began
  std::uint64_t thaws = 0;      // guests that went on after a time without a lease
  std::uint64_t decisions = 0;  // entries about the copies
  std::uint64_t caught_up = 0;  // "in sync"
  std::uint64_t outs = 0;       // "out"
  std::uint64_t arrivals = 0;   // guests that went on at the target of a live move
  std::uint64_t stays =
      0;  // guests that went on at its source, though all of their memory had gone
  std::vector<std::string> story;
};

class world {
 public:
  /// `tells`: the outcome has a story.
  world(const options& o, bool tells);
  ~world();
  outcome run();

  // Time and chance
  [[nodiscard]] us now() const noexcept { return now_; }
  void after(us delay, task what);
  dice chance;
  /// Most things take about as long as they can, few take much longer.
  us takes(us usual);

  // What there is
  const options& o;
  std::vector<std::unique_ptr<host>> hosts;
  cluster state;
  memory told;
  std::size_t cells;
  bool guest_writes = true;
  us lag = 0;                  // how far copies may be behind
  bool guest_hurries = false;  // writes small pieces all over its disk, faster than they are copied
  bool reads_slowly = false;   // for a comparison, where the VM runs
  bool has_disk = true;
  bool is_healed = false;
  std::uint64_t last_step = 0;  // that any guest has made
  std::uint64_t last_process = 0;
  outcome counts;

  [[nodiscard]] host& at(node_id node) const;
  /// Something is about to happen that this host has a part in: a good moment for a fault.
  void tempt(host& where, std::uint64_t one_in = 40);
  /// The worst that can happen when a hand-over is wished for, and when it is applied.
  void contradict_hand_over();
  void follow_hand_over(host& source, host& target);
  /// Whether two hosts hear each other.
  [[nodiscard]] bool reach(const host& a, const host& b) const;
  /// All copies that the cluster has for good, and whose files prove it.
  [[nodiscard]] std::vector<const host*> good_copies() const;
  /// What a comparison says differs has rotted.
  void check_found(const replication::wish& w) const;

  /// For a failure: what is known of the copies.
  [[nodiscard]] std::string situation() const;
  void note(const char* format, ...) __attribute__((format(printf, 2, 3)));

 private:
  struct event {
    us time;
    std::uint64_t number;
    mutable task what;
    bool operator<(const event& other) const noexcept {
      return time != other.time ? time > other.time : number > other.number;
    }
  };
  void step();
  void pass(us time);
  /// Until it is true. Fails as `claim` if that takes longer than `most`.
  void until(const std::function<bool()>& is_true, us most, const char* claim);

  // What goes wrong
  void problem();
  void strike(fault what, host& where);
  void cut(host& where);
  void replace(const host& where);
  void bring_back(host& where, bool may_be_older);
  [[nodiscard]] bool is_another_good(const host& where) const;
  void heal();

  // Comparisons
  void ask_to_verify(bool repair);
  void rot(host& where, bool unreadable);
  void verify_to_end(bool repair);
  void check_comparisons();

  // Live moves
  bool move_to(const host& target);
  void tell_to_stay();
  void check_moves();

  // The end
  void check_end();
  [[nodiscard]] bool is_whole() const;
  [[nodiscard]] bool may_wait() const;
  void check_equal(bool durable) const;

  us now_ = 0;
  std::uint64_t last_event_ = 0;
  std::priority_queue<event> events_;
  std::set<std::pair<std::uint64_t, std::uint64_t>> cuts_;
  std::vector<fault> drawn_;
  std::set<std::uint64_t> rotted_;  // ranges, on any host at any time
  std::uint64_t last_noise_ = 0;
  bool tells_;
};

}  // namespace blixard::sim::disks
