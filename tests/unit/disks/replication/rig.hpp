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
using mode = replica_status::mode;

inline constexpr node_id local_id{1};
inline constexpr node_id remote_id{2};
inline constexpr node_id third_id{3};
inline constexpr std::uint64_t own_opener = 77;

inline stamp complete_stamp(std::uint64_t generation, std::uint64_t basis = 0) {
  return {generation, stamp::condition::complete, basis};
}
inline stamp partial_stamp(std::uint64_t generation) {
  return {generation, stamp::condition::inconsistent};
}

class rig {
 public:
  /// Creates replicas on nodes 1, 2, ... in the given states, with stamps of `generation`.
  explicit rig(std::vector<replica_state> states, bool open = false, std::uint64_t generation = 5,
               std::uint64_t ranges = 1'000, stamp own = complete_stamp(5),
               std::uint64_t lag_ms = 0)
      : relay_(std::make_unique<relay>(relay::settings{.self = local_id,
                                                       .ranges = ranges,
                                                       .own = own,
                                                       .opener = own_opener,
                                                       .lag_ms = lag_ms})) {
    decision_.generation = generation;
    decision_.open = open;
    for (std::uint64_t n = 1; n <= states.size(); ++n)
      decision_.replicas.push_back({.node = node_id{n},
                                    .state = states[n - 1],
                                    .stamp = generation,
                                    .turn = turn_state::full_copy});
    decide();
  }

  relay* operator->() { return relay_.get(); }
  [[nodiscard]] std::uint64_t now() const { return now_; }

  /// Returns the actions that the relay has requested and that no earlier call has returned.
  std::vector<action> take_actions() {
    std::vector<action> fresh;
    relay_->take_actions(fresh);
    auto all = std::exchange(unseen_, {});
    all.insert(all.end(), fresh.begin(), fresh.end());
    return all;
  }
  /// Returns only the new actions of one kind. Other actions are kept for a later call.
  std::vector<action> take_actions(kind what) {
    std::vector<action> seen;
    for (const auto& a : take_actions()) (a.what == what ? seen : unseen_).push_back(a);
    return seen;
  }
  /// Returns the operations that the relay has acknowledged since the last call.
  std::vector<std::uint32_t> answers() {
    std::vector<std::uint32_t> ops;
    for (const auto& a : take_actions(kind::answer)) ops.push_back(a.op);
    return ops;
  }
  [[nodiscard]] mode mode_of(node_id node) const {
    for (const auto& s : relay_->replica_statuses())
      if (s.node == node) return s.status;
    ADD_FAILURE() << "no replica on node " << node.value();
    return mode::held;
  }
  [[nodiscard]] std::string why(node_id node) const {
    for (const auto& s : relay_->replica_statuses())
      if (s.node == node) return s.why;
    return {};
  }
  [[nodiscard]] bool proposes(change what, node_id node = {}) const {
    const auto& w = relay_->wanted();
    return w && w->what == what && w->replica == node && w->generation == decision_.generation;
  }

  // Simulated events

  /// Passes the cluster's current decision to the relay, and immediately completes the write that
  /// records the decision in the local stamp. The overload first advances the generation and
  /// applies `change`.
  void decide() {
    relay_->decide(decision_, now_);
    for (const auto& a : take_actions()) {
      const bool notes =
          a.what == kind::write_stamp && a.replica == local_id && a.mark.basis % 2 == 1;
      if (notes && a.mark.basis / 2 == decision_.generation)
        relay_->finished(a.job, 0, now_);
      else
        unseen_.push_back(a);
    }
  }
  template <class Change>
  void decide(const Change& change) {
    ++decision_.generation;
    change(decision_);
    decide();
  }
  /// Simulates a recovered cluster, in which it is unknown which replica is the newest.
  void recover_cluster() {
    decide([](decision& d) {
      d.open = true;
      d.opener = any_may_be_newest;
      d.generation += 1'000;
    });
  }
  void decide_state(node_id node, replica_state state) {
    decide([&](decision& d) { of(d, node).state = state; });
  }
  static replica& of(decision& d, node_id node) {
    return *std::ranges::find(d.replicas, node, &replica::node);
  }
  void decide_open() {
    decide([](decision& d) {
      if (d.open)
        for (auto& c : d.replicas)
          if (c.node != local_id && c.state == replica_state::in_sync) c.state = replica_state::out;
      d.open = true;
      d.opener = own_opener;
    });
  }
  void connect(node_id node, stamp remote_stamp) { relay_->connected(node, remote_stamp, now_); }
  void advance(std::uint64_t ms) {
    now_ += ms;
    relay_->tick(now_);
  }

  /// Completes all jobs successfully until none remain. Each comparison returns the bit mask
  /// `differ`. Returns the completed jobs.
  std::vector<action> finish_jobs(std::uint64_t differ = 0) {
    std::vector<action> done;
    for (std::size_t next = 0;; ++next) {
      for (auto& a : take_actions()) {
        if (a.job != 0)
          done.push_back(a);
        else
          other_actions_.push_back(a);
      }
      if (next == done.size()) return done;
      relay_->finished(done[next].job, done[next].what == kind::compare ? differ : 0, now_);
    }
  }
  /// Returns true if finish_jobs() has seen an action of this kind, other than a job, since the
  /// last call.
  bool saw(kind what) {
    const bool any = std::ranges::count(other_actions_, what, &action::what) != 0;
    other_actions_.clear();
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
  static rig out_of_date(std::uint64_t differ, std::uint64_t ranges = 64) {
    rig r({replica_state::in_sync, replica_state::out}, false, 5, ranges);
    r.finish_jobs();
    r.decide_open();
    r.take_actions();
    r.connect(remote_id, complete_stamp(3));
    r.finish_jobs(differ);
    return r;
  }
  /// Accepts the relay's proposal to rewrite and confirms every pause of the guest, until the
  /// replica on node 2 is in sync. Returns the ranges that were copied.
  std::vector<range_run> catch_up() {
    std::vector<range_run> copied;
    for (int n = 0; n < 10 && mode_of(remote_id) != mode::mirroring; ++n) {
      for (const auto& a : finish_jobs())
        if (a.what == kind::copy_ranges) copied.push_back(a.ranges);
      if (proposes(change::rewrite, remote_id)) decide_state(remote_id, replica_state::rewritten);
      relay_->paused(now_);
    }
    for (const auto& a : finish_jobs())
      if (a.what == kind::copy_ranges) copied.push_back(a.ranges);
    return copied;
  }

  /// Returns a rig whose guest is running and whose remote replicas (node 2, and optionally node 3)
  /// are in sync.
  static rig running(std::size_t replicas = 2, std::uint64_t ranges = 1'000,
                     std::uint64_t lag_ms = 0) {
    rig r(std::vector<replica_state>(replicas, replica_state::in_sync), false, 5, ranges,
          complete_stamp(5), lag_ms);
    r.take_actions();
    for (std::uint64_t n = 2; n <= replicas; ++n) r.connect(node_id{n}, complete_stamp(5));
    r.finish_jobs();
    r.decide_open();
    r.finish_jobs();  // the replicas get the stored checksums
    r.other_actions_.clear();
    return r;
  }

 private:
  decision decision_;
  std::uint64_t now_ = 10'000;
  std::unique_ptr<relay> relay_;
  std::vector<action> unseen_;
  std::vector<action> other_actions_;
};

}  // namespace blixard::replication
