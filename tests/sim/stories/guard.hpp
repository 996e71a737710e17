// The guard of the running VM. It carries out each action of the product's relay at once; races are
// left to tests/sim/disks.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <set>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/disks/replication/relay.hpp"
#include "tests/sim/stories/file.hpp"

namespace blixard::sim::stories {

class world;

/// A relay is pure, so a new one that gets the same inputs is a copy of it.
class copyable_relay {
 public:
  using input = std::function<void(replication::relay&)>;
  explicit copyable_relay(replication::relay::settings s);
  copyable_relay(const copyable_relay& other);
  copyable_relay& operator=(const copyable_relay&) = delete;
  ~copyable_relay() = default;

  template <class F>
  auto feed(F f) {
    inputs_.emplace_back([f](replication::relay& r) { (void)f(r); });
    return f(relay_);
  }
  [[nodiscard]] std::vector<replication::action> take_actions();
  const replication::relay* operator->() const { return &relay_; }

 private:
  replication::relay::settings settings_;
  replication::relay relay_{settings_};
  std::vector<input> inputs_;
};

class guard {
 public:
  guard(world& w, node_id self, std::shared_ptr<const pb::Vm> vm);

  /// Passes the cluster's decision, carries out the actions, and applies the proposal.
  void run(world& w);
  void pass_time(world& w);
  /// Writes and flushes the sectors that are not bad_sector. Returns true if the guest got no
  /// error.
  bool write(world& w, std::uint64_t range, const block& data);
  /// Reads the whole disk, which makes the relay rewrite what is unreadable.
  void read(world& w);
  void end(world& w, bool is_clean);
  void lose(node_id replica);

  [[nodiscard]] bool is_finished() const {
    return has_ended && (!is_relayed_ || relay_->is_finished());
  }
  [[nodiscard]] std::string summary() const;

  const node_id node;
  const std::shared_ptr<const pb::Vm> started_as;
  bool has_begun = false;
  bool has_ended = false;
  bool has_written = false;

 private:
  using action = replication::action;

  [[nodiscard]] file* file_on(world& w, node_id replica, std::uint64_t range) const;
  [[nodiscard]] std::vector<file*> files_on(world& w, node_id replica) const;
  [[nodiscard]] block_sum sum_on(world& w, node_id replica, std::uint64_t range) const;
  void act(world& w);
  void perform(world& w, const action& a);
  void dial(world& w, node_id replica);
  void forward(world& w, const action& a);
  void run_job(world& w, const action& a);
  std::vector<replication::anomaly> check(world& w, const action& a);
  void verify(world& w, const action& a);
  void repair(world& w, const action& a);
  void update_checksums(world& w, const action& a);
  void fail(node_id replica);
  bool lose_drive();

  const bool is_relayed_;
  copyable_relay relay_;
  std::uint64_t now_ms_ = 1;
  replication::decision decided_;
  std::set<node_id> seen_;        // the replicas that have been mirroring
  std::set<node_id> with_marks_;  // those that have the kept marks
  std::vector<checksum_list> new_lists_;
  std::pair<std::uint64_t, block> writing_;
};

}  // namespace blixard::sim::stories
