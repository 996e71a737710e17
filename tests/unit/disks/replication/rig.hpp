// A test rig for the relay's state machine on node 1, with replicas on other nodes. The rig does no
// I/O: a test feeds in events and inspects the actions that the relay requests.
#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "runtime/disks/replication/relay.hpp"

namespace blixard::replication {

using kind = action::kind;
using mode = standing::mode;

inline constexpr node_id here{1};
inline constexpr node_id there{2};
inline constexpr node_id third{3};
inline constexpr std::uint64_t own_opener = 77;

inline stamp complete_stamp(std::uint64_t generation, std::uint64_t member_context = 0) {
  return {generation, stamp::word::whole, member_context};
}
inline stamp partial_stamp(std::uint64_t generation) { return {generation, stamp::word::mixture}; }

class rig {
 public:
  /// Creates replicas on nodes 1, 2, ... in the given states, with stamps of `generation`.
  explicit rig(std::vector<copy_state> states, bool open = false, std::uint64_t generation = 5,
               std::uint64_t ranges = 1'000, stamp own = complete_stamp(5),
               std::uint64_t lag_ms = 0)
      : relay_(std::make_unique<relay>(relay::settings{
            .self = here, .ranges = ranges, .own = own, .opener = own_opener, .lag_ms = lag_ms})) {
    known_.generation = generation;
    known_.open = open;
    for (std::uint64_t n = 1; n <= states.size(); ++n)
      known_.copies.push_back({.node = node_id{n}, .state = states[n - 1], .stamp = generation});
    decide();
  }

  relay* operator->() { return relay_.get(); }
  [[nodiscard]] std::uint64_t now() const { return now_; }

  /// Returns the actions that the relay has requested and that no earlier call has returned.
  std::vector<action> look() {
    std::vector<action> fresh;
    relay_->take(fresh);
    auto all = std::exchange(unseen_, {});
    all.insert(all.end(), fresh.begin(), fresh.end());
    return all;
  }
  /// Returns only the new actions of one kind. Other actions are kept for a later call.
  std::vector<action> look(kind what) {
    std::vector<action> seen;
    for (const auto& a : look()) (a.what == what ? seen : unseen_).push_back(a);
    return seen;
  }
  /// Returns the operations that the relay has acknowledged since the last call.
  std::vector<std::uint32_t> answers() {
    std::vector<std::uint32_t> ops;
    for (const auto& a : look(kind::answer)) ops.push_back(a.op);
    return ops;
  }
  [[nodiscard]] mode mode_of(node_id node) const {
    for (const auto& s : relay_->standings())
      if (s.node == node) return s.is;
    ADD_FAILURE() << "no replica on node " << node.value();
    return mode::held;
  }
  [[nodiscard]] std::string why(node_id node) const {
    for (const auto& s : relay_->standings())
      if (s.node == node) return s.why;
    return {};
  }
  [[nodiscard]] bool wants(change what, node_id node = {}) const {
    const auto& w = relay_->wanted();
    return w && w->what == what && w->copy == node && w->generation == known_.generation;
  }

  // Simulated events

  /// Passes the cluster's current decision to the relay, and immediately completes the write that
  /// records the decision in the local stamp. The overload first advances the generation and
  /// applies `change`.
  void decide() {
    relay_->decide(known_, now_);
    for (const auto& a : look()) {
      const bool notes =
          a.what == kind::write_stamp && a.copy == here && a.mark.member_context % 2 == 1;
      if (notes && a.mark.member_context / 2 == known_.generation)
        relay_->finished(a.job, 0, now_);
      else
        unseen_.push_back(a);
    }
  }
  template <class Change>
  void decide(const Change& change) {
    ++known_.generation;
    change(known_);
    decide();
  }
  /// Simulates a recovered cluster, in which it is unknown which replica is the newest.
  void doubt() {
    decide([](decision& d) {
      d.open = true;
      d.opener = any_may_be_newest;
      d.generation += 1'000;
    });
  }
  void decide_state(node_id node, copy_state state) {
    decide([&](decision& d) { of(d, node).state = state; });
  }
  static copy& of(decision& d, node_id node) {
    return *std::ranges::find(d.copies, node, &copy::node);
  }
  void opens() {
    decide([](decision& d) {
      if (d.open)
        for (auto& c : d.copies)
          if (c.node != here && c.state == copy_state::in_sync) c.state = copy_state::out;
      d.open = true;
      d.opener = own_opener;
    });
  }
  void connect(node_id node, stamp told) { relay_->connected(node, told, now_); }
  void pass(std::uint64_t ms) {
    now_ += ms;
    relay_->tick(now_);
  }

  /// Completes all jobs successfully until none remain. Each comparison returns the bit mask
  /// `differ`. Returns the completed jobs.
  std::vector<action> finish_jobs(std::uint64_t differ = 0) {
    std::vector<action> done;
    for (std::size_t next = 0;; ++next) {
      for (auto& a : look()) {
        if (a.job != 0)
          done.push_back(a);
        else
          rest_.push_back(a);
      }
      if (next == done.size()) return done;
      relay_->finished(done[next].job, done[next].what == kind::compare ? differ : 0, now_);
    }
  }
  /// Returns true if finish_jobs() has seen an action of this kind, other than a job, since the
  /// last call.
  bool saw(kind what) {
    const bool any = std::ranges::count(rest_, what, &action::what) != 0;
    rest_.clear();
    return any;
  }

  /// Returns the total number of ranges in all jobs of one kind.
  static std::uint64_t ranges_of(const std::vector<action>& all, kind what) {
    std::uint64_t count = 0;
    for (const auto& a : all) count += a.what == what ? a.ranges.count : 0;
    return count;
  }

  /// Returns a rig whose guest is running and whose replica on node 2 is out of date and has been
  /// compared. The bit mask `differ` selects which of every 64 ranges differ. The relay has
  /// proposed to rewrite the replica.
  static rig behind(std::uint64_t differ, std::uint64_t ranges = 64) {
    rig r({copy_state::in_sync, copy_state::out}, false, 5, ranges);
    r.finish_jobs();
    r.opens();
    r.look();
    r.connect(there, complete_stamp(3));
    r.finish_jobs(differ);
    return r;
  }
  /// Accepts the relay's proposal to rewrite and confirms every pause of the guest, until the
  /// replica on node 2 is in sync. Returns the ranges that were copied.
  std::vector<stretch> catch_up() {
    std::vector<stretch> copied;
    for (int n = 0; n < 10 && mode_of(there) != mode::in_step; ++n) {
      for (const auto& a : finish_jobs())
        if (a.what == kind::copy_ranges) copied.push_back(a.ranges);
      if (wants(change::rewrite, there)) decide_state(there, copy_state::rewritten);
      relay_->paused(now_);
    }
    for (const auto& a : finish_jobs())
      if (a.what == kind::copy_ranges) copied.push_back(a.ranges);
    return copied;
  }

  /// Returns a rig whose guest is running and whose remote replicas (node 2, and optionally node 3)
  /// are in sync.
  static rig running(std::size_t copies = 2, std::uint64_t ranges = 1'000,
                     std::uint64_t lag_ms = 0) {
    rig r(std::vector<copy_state>(copies, copy_state::in_sync), false, 5, ranges, complete_stamp(5),
          lag_ms);
    r.look();
    for (std::uint64_t n = 2; n <= copies; ++n) r.connect(node_id{n}, complete_stamp(5));
    r.finish_jobs();
    r.opens();
    r.look();
    return r;
  }

 private:
  decision known_;
  std::uint64_t now_ = 10'000;
  std::unique_ptr<relay> relay_;
  std::vector<action> unseen_;
  std::vector<action> rest_;
};

}  // namespace blixard::replication
