#include "runtime/consensus/member/registration.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/drains.hpp"
#include "messages/domain/levels.hpp"
#include "messages/limits.hpp"
#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/tables/machine.hpp"

namespace blixard::consensus {

bool registration::on_state_changed(const state::machine& m) {
  const auto known = m.node(node_id{self_->id()});
  const auto state = known ? known->state() : pb::NODE_LEFT;
  // Once the node is declared down, nothing blocks a new incarnation, so register again without
  // delay.
  if (state == pb::NODE_DOWN) register_sent_ns_ = 0;
  const bool alive = incarnation_ != 0 && state != pb::NODE_DOWN && state != pb::NODE_LEFT &&
                     state != pb::NODE_JOINING && known->incarnation() == incarnation_ &&
                     known->disk() == self_->disk();
  const bool is_new = !std::exchange(registered_, alive) && alive;
  if (is_new) register_sent_ns_ = 0;  // an update may be due at once
  return is_new;
}

/// Returns the remainder, in seconds and rounded up, of the longer lease that this node held when
/// it stopped. Returns 0 if the remainder does not exceed a normal lease. Guards follow the lease
/// page regardless of what has happened to the node since.
std::uint32_t registration::former_lease_seconds(const moment& at,
                                                 std::uint32_t usual_seconds) const noexcept {
  const auto usual_ns =
      std::max(pace_.usual_lease_ns, std::uint64_t{usual_seconds} * 1'000'000'000);
  if (at.lease_ends_ns <= at.boottime_ns + usual_ns) return 0;
  return static_cast<std::uint32_t>((at.lease_ends_ns - at.boottime_ns) / 1'000'000'000 + 1);
}

// A registered node updates its record when its longer lease has run out, when the default guest
// was created or deleted (placement depends on it), when its certificate's expiry changed, when its
// maintenance hook was installed or removed, or when its networks or addresses changed. It keeps
// its incarnation, because a new one ends the node's tasks.
slice registration::register_node(const state::machine& m, const moment& at) {
  if (m.inventory()->level < limits::level_min) return {};
  const auto known = m.node(node_id{self_->id()});
  const auto usual = m.usual_lease_seconds();
  const auto lease = former_lease_seconds(at, usual);
  pb::Node network;
  state::set_network_problems(network, at.network_reason, at.network_problems,
                              m.inventory()->level);
  const bool shortens_lease = known && known->lease_seconds() > usual && lease == 0;
  const bool lans_changed =
      known && at.lans &&
      (known->lans().SerializeAsString() != at.lans->SerializeAsString() ||
       (!known->has_lans() && state::reach_of(*known).who != pb::Node::REACH_NONE));
  const bool reports_addresses = at.host_addresses && m.inventory()->level >= host_protection_level;
  const bool addresses_changed =
      known && reports_addresses &&
      known->host_addresses().SerializeAsString() != at.host_addresses->SerializeAsString();
  const bool is_update = known && (shortens_lease || lans_changed || addresses_changed ||
                                   known->guest_missing() != at.guest_missing ||
                                   known->certificate_ends() != at.certificate_ends ||
                                   known->has_maintenance_hook() != at.has_maintenance_hook ||
                                   known->accelerator() != self_->accelerator() ||
                                   known->network_reason() != network.network_reason() ||
                                   !std::ranges::equal(known->troubles(), network.troubles()));
  // A node that was declared down for its hung drive stays down until that responds.
  if (stopping_ || at.drive.is_hung() || (registered_ && !is_update)) return {};
  if (register_sent_ns_ != 0 && at.now_ns - register_sent_ns_ < pace_.register_ns) return {};
  register_sent_ns_ = at.now_ns;
  // The incarnation must exceed any that the state has for this node: use the wall clock, or the
  // last one plus one.
  const auto last = known ? known->incarnation() : 0;
  if (!registered_ && incarnation_ <= last)
    incarnation_ = std::max(static_cast<std::uint64_t>(at.unix_ms), last + 1);
  pb::Command c;
  c.set_time_ms(at.unix_ms);
  auto& node = *c.mutable_node_register()->mutable_node();
  node = *self_;
  node.set_incarnation(incarnation_);
  if (registered_) node.set_updated_index(known->updated_index());
  node.set_disk_full(at.cannot_write());
  node.set_read_only(at.is_read_only());
  node.set_guest_missing(at.guest_missing);
  node.set_certificate_ends(at.certificate_ends);
  node.set_has_maintenance_hook(at.has_maintenance_hook);
  node.set_network_reason(network.network_reason());
  *node.mutable_troubles() = network.troubles();
  if (at.lans) *node.mutable_lans() = *at.lans;
  if (reports_addresses) *node.mutable_host_addresses() = *at.host_addresses;
  // The local state may be out of date. If the normal lease has been shortened since, the lease
  // page still holds a lease of the former length.
  node.set_lease_seconds(injected(bug::lowered_lease_forgotten) ? lease : std::max(lease, usual));
  return to_slice(c);
}

// The report that this node's disk is full is committed on the other nodes' disks. If all disks are
// full, it cannot be committed, but then no node could act on it anyway.
slice registration::disk_report(const state::machine& m, const moment& at) {
  const auto known = m.node(node_id{self_->id()});
  const bool read_only = at.is_read_only();
  // Without a drive the node may never see its report applied, and would repeat it forever.
  if (!registered_ || !known || at.drive.is_hung() ||
      (known->disk_full() == at.cannot_write() && known->read_only() == read_only) ||
      at.now_ns - disk_sent_ns_ < pace_.report_ns * (at.drive.is_stalled() ? 10 : 1))
    return {};
  disk_sent_ns_ = at.now_ns;
  pb::Command c;
  c.set_time_ms(at.unix_ms);
  c.mutable_node_disk()->set_node(self_->id());
  c.mutable_node_disk()->set_incarnation(incarnation_);
  c.mutable_node_disk()->set_full(at.cannot_write());
  c.mutable_node_disk()->set_read_only(read_only);
  return to_slice(c);
}

slice registration::longer_lease(std::uint32_t seconds, const moment& at, bool evacuate) {
  if (!registered_) return {};
  stopping_ = true;
  pb::Command c;
  c.set_time_ms(at.unix_ms);
  c.mutable_node_lease()->set_node(self_->id());
  c.mutable_node_lease()->set_incarnation(incarnation_);
  c.mutable_node_lease()->set_lease_seconds(seconds);
  c.mutable_node_lease()->set_evacuate(evacuate);
  return to_slice(c);
}

slice registration::host_shutdown(const moment& at) {
  if (!registered_) return {};
  stopping_ = true;
  pb::Command c;
  c.set_time_ms(at.unix_ms);
  c.mutable_node_lease()->set_node(self_->id());
  c.mutable_node_lease()->set_incarnation(incarnation_);
  c.mutable_node_lease()->set_shuts_down(true);
  return to_slice(c);
}

slice registration::departure(const moment& at) {
  stopping_ = true;
  if (!registered_) return {};
  pb::Command c;
  c.set_time_ms(at.unix_ms);
  c.mutable_node_down()->set_node(self_->id());
  c.mutable_node_down()->set_incarnation(incarnation_);
  return to_slice(c);
}

slice registration::level(const state::machine& m,
                          std::span<const std::uint64_t> upgraded_witnesses, const moment& at) {
  const auto in = m.inventory();
  if (in->level >= limits::level || at.now_ns - level_sent_ns_ < pace_.report_ns) return {};
  pb::Command c;
  auto& raise = *c.mutable_cluster_level();
  if (in->level < limits::level_min) {
    // No older program passes the handshake, so even a dead member cannot return with one.
    raise.set_level(limits::level_min);
    for (const auto id : state::members_below_level(*in, limits::level_min))
      raise.add_vouched(id.value());
  } else if (!in->nodes.empty() &&
             state::members_below_level(*in, limits::level, upgraded_witnesses).empty()) {
    raise.set_level(limits::level);
    raise.mutable_vouched()->Assign(upgraded_witnesses.begin(), upgraded_witnesses.end());
  } else {
    return {};
  }
  level_sent_ns_ = at.now_ns;
  c.set_time_ms(at.unix_ms);
  raise.set_cluster_id(at.cluster.value());
  return to_slice(c);
}

}  // namespace blixard::consensus
