// What the nodes agree about: a log whose entries are refused by the real rules
// (runtime/state/core/replicas.hpp), and that each node applies in its own time. How they agree is
// another simulation's matter (tests/sim): here an entry is committed when whoever proposes it
// reaches a node that reaches a majority.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/disks/replication/decision.hpp"

namespace blixard::sim::disks {

class host;
class world;
using us = std::uint64_t;

/// The state after an entry.
struct view {
  pb::Vm vm;
  bool leaving = false;  // the VM is to end where it is, in order
  /// The host that was declared down with it, and the stay that it had there; until the VM
  /// starts again.
  std::uint64_t left_on = 0;
  std::uint64_t left_as = 0;
};

class cluster {
 public:
  explicit cluster(world& w) : world_(w) {}
  /// Copies on the first `copies` hosts, as they are when a VM is created.
  void begin(std::uint32_t copies);

  [[nodiscard]] const view& latest() const { return *views_.back(); }
  [[nodiscard]] std::size_t index() const { return views_.size() - 1; }
  [[nodiscard]] const view& at(std::size_t index) const { return *views_[index]; }

  /// An entry: change(view&) is false where it is refused.
  template <class Change>
  bool commit(const Change& change) {
    auto next = std::make_shared<view>(latest());
    if (!change(*next)) return false;
    follow(*next);
    views_.push_back(std::move(next));
    return true;
  }
  /// By way of the leader: may come late, twice or never.
  void propose(host& from, std::function<bool(view&)> change, std::uint64_t late_one_in = 40);
  /// A wish of the relay on that host.
  void propose(host& from, const replication::wish& wish);

  /// Null: nobody reaches a majority.
  [[nodiscard]] host* leader();
  [[nodiscard]] bool is_in_touch(const host& h);
  /// The entry with which a host registers again, which has the VM of that stay frozen.
  /// False: it does not get it back.
  [[nodiscard]] bool give_back(const host& h, std::uint64_t stay);
  /// Nobody is left who has the newest state: an older one is the beginning of another cluster.
  /// False: by no older one any host has a copy that is good now.
  [[nodiscard]] bool begin_again();
  /// Whether the VM is to start again when it has ended.
  void stop(bool is_stopped) noexcept { is_stopped_ = is_stopped; }

 private:
  /// As fleet::put_vm does with each change.
  void follow(view& next) const;
  void look_after();
  void renew_leases();
  void declare_down();
  void start_somewhere();
  void place_copies();
  void cancel_hopeless_move();
  bool hand_over(view& v, const pb::CopiesChange& change);
  bool carry_out(view& v, const pb::CopiesChange& change);

  world& world_;
  std::uint32_t copies_ = 2;
  std::vector<std::shared_ptr<const view>> views_;
  host* leader_ = nullptr;
  std::vector<us> lease_ends_;        // as the leader counts them, by host
  std::vector<std::size_t> down_at_;  // the entry that declared it down
  std::vector<us> away_since_;
  bool is_stopped_ = false;
};

}  // namespace blixard::sim::disks
