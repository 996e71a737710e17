#include "actors/host/vm.hpp"

#include <algorithm>
#include <chrono>

#include "actors/frames.hpp"
#include "actors/host/remote_console.hpp"
#include "actors/watchdog.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/vm_incoming.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/uuid.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/disks/replication/entries.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/network/host/host_network.hpp"
#include "runtime/network/host/own_addresses.hpp"
#include "runtime/state/core/inventory.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/vm/host/host.hpp"

namespace blixard::actors {
namespace {

using metrics::metric;
using metrics::vm_operation;

constexpr std::size_t reports_per_command = 256;
constexpr std::uint32_t report_deadline_ms = 3000;
constexpr std::uint64_t files_interval_ns = 3'000'000'000;
constexpr std::uint64_t ns_per_s = 1'000'000'000;
constexpr std::uint64_t host_check_interval_ns = 2'000'000'000;

}  // namespace

vm_manager::vm_manager(caf::actor_config& config, const links& to, shared_info& info,
                       vm::supervisor& supervisor)
    : vm_actor::base(config),
      to_(to),
      info_(info),
      supervisor_(supervisor),
      consoles_(to, info, supervisor),
      idle_(info, supervisor),
      pools_(info),
      trash_(info, supervisor),
      encodes_(info.registry->counter<metric::raft_command_encodes>()),
      unhealthy_count_(info.registry->gauge<metric::vm_unhealthy>()),
      suspended_count_(info.registry->gauge<metric::vm_suspended>()),
      suspended_bytes_(info.registry->gauge<metric::vm_suspended_bytes>()) {
  set_exception_handler(must_not_throw("vm"));
  auto& r = *info.registry;
  for (int p = 0; p < pb::Phase_ARRAYSIZE; ++p)
    by_phase_.push_back(r.gauge<metric::vm_local>(static_cast<pb::Phase>(p)));
  for (unsigned o = 0; o <= static_cast<unsigned>(vm_operation::adopt); ++o) {
    durations_.push_back(r.histogram<metric::vm_operation_duration>(static_cast<vm_operation>(o)));
    failures_.push_back(r.counter<metric::vm_operation_failures>(static_cast<vm_operation>(o)));
  }
  bind(r);
  check_host();
}

void vm_manager::bind(metrics::registry& r) {
  const auto counted = [&]<metric M>(std::uint64_t vm::supervisor_stats::*what) {
    bindings_.push_back(
        r.bind<M>([this, what] { return static_cast<double>(supervisor_.stats().*what); }));
  };
  counted.operator()<metric::vm_starts>(&vm::supervisor_stats::starts);
  counted.operator()<metric::vm_restarts>(&vm::supervisor_stats::restarts);
  counted.operator()<metric::vm_crashes>(&vm::supervisor_stats::crashes);
  counted.operator()<metric::vm_adopted>(&vm::supervisor_stats::adopted);
  counted.operator()<metric::vm_lease_kills>(&vm::supervisor_stats::lease_kills);
  counted.operator()<metric::vm_qmp_timeouts>(&vm::supervisor_stats::qmp_timeouts);
  bindings_.push_back(r.bind<metric::vm_host_access_blocked>([host = info_.network] {
    return host == nullptr ? 0 : static_cast<double>(host->blocked_host_access());
  }));
}

vm_manager::behavior_type vm_manager::make_behavior() {
  return {
      [this](const vm_update& u) { update(u); },
      [this](const vm_sync& all) { sync(all); },
      [this](const vm_observed& o) { observe(o); },
      [this](const replica_proposal& w) { propose_replica_change(w); },
      [this](const disk_replicated& d) { on_idle_task(d); },
      [this](const logs_request& r) { logs(r); },
      [this](const console_request& r) {
        consoles_.handle(r);
        poll_consoles();
      },
      [this](poll_atom) {
        is_poll_scheduled_ = false;
        poll_consoles();
      },
      [this](const local_answer& a) { on_report_answer(a); },
      [this](tick_atom) { tick(); },
      [](const heartbeat& h) { beat(h); },
  };
}

// ---------------------------------------------------------------- desired state

/// Passes a VM to the supervisor, with the addresses of its replica nodes and of its migration
/// target. A VM that is assigned to another node is an incoming migration.
void vm_manager::pass_to_supervisor(const std::shared_ptr<const pb::Vm>& vm) {
  const vm_id id{vm->id()};
  std::vector<std::uint64_t> others;
  if (is_replicated(*vm))
    for (const auto& copy : vm->disks(0).copies()) others.push_back(copy.node());
  if (vm->move_to() != 0) others.push_back(vm->move_to());
  replication::node_addresses where;
  for (const auto node : others)
    if (const auto* n = nodes_ ? nodes_->find(node_id{node}) : nullptr)
      where[n->id] = data_address(detours_.get(), n->id, n->info->address());
  needs_addresses_.erase(id);
  if (!others.empty()) needs_addresses_[id] = vm;
  auto passed = vm;
  const bool waits = nodes_ && waits_for_pool_move(*vm, *nodes_);
  if (!others.empty() && (waits || resync_bandwidth_ != 0)) {
    auto annotated = std::make_shared<pb::Vm>(*vm);
    annotated->set_resync_bandwidth(resync_bandwidth_);
    annotated->set_waits_for_pool_move(waits);
    passed = std::move(annotated);
  }
  if (assigned_.contains(id))
    supervisor_.set_desired(std::move(passed), std::move(where));
  else
    supervisor_.expect(id, std::move(passed), std::move(where));
}

/// Passes the nodes' addresses, which can change, and the bandwidth limit to the guards.
void vm_manager::update_nodes(std::shared_ptr<const state::inventory> nodes,
                              std::uint64_t resync_bandwidth) {
  if (!nodes) return;
  nodes_ = std::move(nodes);
  resync_bandwidth_ = resync_bandwidth;
  if (info_.detached != nullptr) info_.detached->set_bandwidth(resync_bandwidth_);
  const auto all = needs_addresses_;
  for (const auto& [id, vm] : all) pass_to_supervisor(vm);
}

/// Returns the ids of the VM's disks if the VM is on another node and has replicas on this one.
std::set<std::string> vm_manager::replica_ids_of(const pb::Vm* vm) const {
  std::set<std::string> ids;
  if (vm == nullptr || vm->node() == info_.self.value() || replica_on(*vm, info_.self) == nullptr)
    return ids;
  for (const auto& disk : vm->disks()) ids.insert(uuid_text(disk.id()));
  return ids;
}

void vm_manager::update(const vm_update& u) {
  if (u.nodes) terms_.usual_ns = u.usual_lease_s * ns_per_s;
  send_lease_terms();
  pools_.update(u);
  update_nodes(u.nodes, u.resync_bandwidth);
  idle_.update(u);
  // First, so that files that belong in the trash are never set aside.
  if (u.node) trash_.update_node(*u.node);
  for (const auto& one : u.list) {
    const vm_id id{one.id};
    supervisor_.set_replicas(id, replica_ids_of(one.vm.get()));
    trash_.update_vm(id, one.assigned ? one.vm.get() : nullptr);
    if (one.assigned) {
      assigned_.insert(id);
      operations_.wanted(*one.vm, false, net::monotonic_ns());
      pass_to_supervisor(one.vm);
      continue;
    }
    const bool was_known = needs_addresses_.erase(id) != 0;
    if (assigned_.erase(id) != 0) {
      supervisor_.forget(id);
      unacknowledged_.erase(id);
    }
    if (one.vm && is_migrating_to(*one.vm, info_.self))
      pass_to_supervisor(one.vm);
    else if (was_known)
      supervisor_.expect(id, nullptr);
  }
  if (u.node) apply_removals(*(node_ = u.node));
}

void vm_manager::sync(const vm_sync& all) {
  assigned_.clear();
  needs_addresses_.clear();
  supervisor_.set_replicas({});  // an update with the replicas follows
  idle_.sync(all);
  trash_.forget_vms();
  if (all.node) trash_.update_node(*all.node);
  for (const auto& vm : all.list) trash_.update_vm(vm_id{vm->id()}, vm.get());
  pools_.sync(all);
  update_nodes(all.nodes, all.resync_bandwidth);
  for (const auto& vm : all.list) assigned_.insert(vm_id{vm->id()});
  const auto found = supervisor_.held();
  // If the incarnation is unchanged, the node was not declared down, so none of its VMs was
  // reassigned.
  const bool same_incarnation = terms_.incarnation == all.incarnation && !terms_.has_stale_vms;
  const bool old_lease_is_valid = same_incarnation || found.empty() || has_lease();
  vm::supervisor::placements own;
  for (const auto& vm : all.list) own[vm_id{vm->id()}] = vm->placed_index();
  supervisor_.retain(std::move(own), !old_lease_is_valid);
  for (const auto& vm : all.list) {
    operations_.wanted(*vm, found.contains(vm_id{vm->id()}), net::monotonic_ns());
    pass_to_supervisor(vm);
  }
  if (all.node) apply_removals(*(node_ = all.node));
  terms_ = {all.incarnation, !old_lease_is_valid, all.usual_lease_s * ns_per_s};
  tick();
}

// ---------------------------------------------------------------- reports

void vm_manager::observe(const vm_observed& o) {
  const vm_id id{o.report->vm()};
  update_metrics(o.report);
  unacknowledged_[id] = o.report;
  early_reports_.erase(id);
  if (o.report->has_files() && info_.level.load(std::memory_order_relaxed) < process_files_level)
    early_reports_[id] = o.report;
  report();
}

/// Proposes a replica change without retrying. The guard repeats a proposal that is lost, and the
/// state machine rejects one that is stale.
void vm_manager::propose_replica_change(const replica_proposal& w) {
  if (terms_.incarnation == 0 || !assigned_.contains(w.vm)) return;
  pb::Command c;
  c.set_time_ms(unix_time_ms());
  *c.mutable_copies_change() = replication::change_of(w.change, w.vm, info_.self);
  propose_throttled(c);
}

void vm_manager::on_idle_task(const disk_replicated& d) {
  if (d.progress) {
    if (const auto report = idle_.progress_report(d.what, *d.progress)) propose_throttled(*report);
    return;
  }
  idle_.on_task_done(d.what, d.unfit);
  if (d.what.turn != replication::turn_state::none) tick();  // the next copy waits for this result
}

void vm_manager::report() {
  if (unacknowledged_.empty() || in_flight_request_ || terms_.incarnation == 0) return;
  pb::Command c;
  c.set_time_ms(unix_time_ms());
  auto& list = *c.mutable_vm_report();
  list.set_node(info_.self.value());
  const auto now = net::monotonic_ns();
  for (auto it = unacknowledged_.begin();
       it != unacknowledged_.end() && in_flight_.size() < reports_per_command;) {
    const auto next = it++;
    if (!throttle_.try_acquire(*next->second, now)) continue;
    *list.add_vms() = *next->second;
    in_flight_.insert(unacknowledged_.extract(next));
  }
  if (!in_flight_.empty()) in_flight_request_ = propose(c);
}

/// Drops the command if the throttle rejects it. The caller repeats it later, as it does for a lost
/// command.
void vm_manager::propose_throttled(const pb::Command& c) {
  if (throttle_.try_acquire(c, net::monotonic_ns())) propose(c);
}

request_id vm_manager::propose(const pb::Command& c) {
  last_request_ = last_request_.next();
  send(to_.router, local_request{frame::make({.kind = frame_kind::command,
                                              .deadline_ms = report_deadline_ms,
                                              .request = last_request_},
                                             encode_command(c, encodes_)),
                                 caf::actor_cast<caf::strong_actor_ptr>(this)});
  return last_request_;
}

void vm_manager::on_report_answer(const local_answer& a) {
  if (a.request != in_flight_request_) return;
  in_flight_request_ = {};
  pb::Answer result;
  const bool applied = parse(result, a.frame->body()) && result.error() == 0;
  if (!applied && result.index() == 0)
    for (const auto& [id, one] : in_flight_) throttle_.undo_acquire(consensus::subject_of(*one));
  // Failed reports are resent on the next tick, unless newer ones have replaced them.
  if (!applied) unacknowledged_.merge(in_flight_);
  in_flight_.clear();
  if (applied) report();
}

// ---------------------------------------------------------------- files

void vm_manager::apply_removals(const pb::Node& node) {
  std::map<std::string, std::string> now;
  for (const auto& removal : node.removals())
    if (auto id = state::id_of_removal(removal, info_.cluster); !id.empty())
      now.emplace(std::move(id), removal);
  if (now == removals_) return;
  removals_ = std::move(now);
  std::vector<std::string> ids;
  ids.reserve(removals_.size());
  for (const auto& [id, removal] : removals_) ids.push_back(id);
  supervisor_.remove_set_aside(std::move(ids));
}

/// Reports file changes that the cluster state does not reflect yet. A lost report is sent again.
void vm_manager::report_files() {
  const auto files = supervisor_.kept();
  const auto now = net::monotonic_ns();
  if (!files || !node_ || (files_sent_ns_ != 0 && now - files_sent_ns_ < files_interval_ns)) return;
  pb::Command c;
  c.set_time_ms(unix_time_ms());
  auto& file_report = *c.mutable_node_files();
  file_report.set_node(info_.self.value());
  file_report.set_incarnation(terms_.incarnation);
  for (auto kept : files->list) {
    // After a recovery, a disk without a description may be newer than the state.
    const cluster_id by{kept.found().cluster()};
    if (kept.has_found() && (by ? by != info_.cluster : node_->has_survey()))
      kept.mutable_found()->set_is_foreign(true);
    *file_report.add_kept() = std::move(kept);
  }
  for (const auto& id : files->removed)
    if (const auto it = removals_.find(id); it != removals_.end())
      file_report.add_removed(it->second);
  const auto same = [](const pb::KeptFiles& a, const pb::KeptFiles& b) {
    return a.SerializeAsString() == b.SerializeAsString();
  };
  trash_monitor::add_updates(*files, *node_, file_report);
  if (const auto purge = trash_monitor::purge_command(*files, *node_)) {
    files_sent_ns_ = now;
    propose_throttled(*purge);
  }
  if (file_report.removed().empty() && file_report.trash().empty() &&
      std::ranges::equal(file_report.kept(), node_->kept(), same))
    return;
  files_sent_ns_ = now;
  propose_throttled(c);
}

/// Checks the default guest, the addresses and the free disk space, which can change while the node
/// runs.
void vm_manager::check_host() {
  const auto now = net::monotonic_ns();
  if (now - host_checked_ns_ < host_check_interval_ns) return;
  host_checked_ns_ = now;
  info_.has_guest.store(vm::default_guest().has_value(), std::memory_order_relaxed);
  if (info_.data_dir.empty()) return;
  info_.host_addresses.store(
      std::make_shared<const pb::HostAddresses>(network::read_host_addresses()));
  const auto before = info_.data_dir_space.load(std::memory_order_relaxed);
  info_.data_dir_space.store(storage::check_free_space(info_.data_dir, before),
                             std::memory_order_relaxed);
}

void vm_manager::update_metrics(const std::shared_ptr<const pb::VmReport_One>& seen) {
  const auto& r = *seen;
  if (const auto ended = operations_.seen(r, net::monotonic_ns())) {
    const auto i = static_cast<std::size_t>(ended->what);
    durations_[i].observe(ended->took_ns);
    if (ended->failed) failures_[i].add();
  }
  const vm_id id{r.vm()};
  if (r.gone())
    last_reports_.erase(id);
  else
    last_reports_[id] = seen;
  std::vector<std::size_t> counts(by_phase_.size());
  for (const auto& [vm, last] : last_reports_) ++counts[static_cast<std::size_t>(last->phase())];
  for (std::size_t i = 0; i < counts.size(); ++i) by_phase_[i].set(counts[i]);
  // An unhealthy VM stays in the count while it is restarted on this node.
  if (r.health() == pb::HEALTH_UNWELL)
    unhealthy_.insert(id);
  else if (r.gone() || r.phase() == pb::PHASE_STOPPED ||
           (r.phase() == pb::PHASE_RUNNING && r.health() != pb::HEALTH_STARTING))
    unhealthy_.erase(id);
  unhealthy_count_.set(unhealthy_.size());
  if (r.memory().step() == pb::MemoryReport::SAVED)
    suspended_[id] = r.memory().bytes();
  else if (suspended_.erase(id) == 0)
    return;
  std::uint64_t saved_bytes = 0;
  for (const auto& each : suspended_) saved_bytes += each.second;
  suspended_count_.set(suspended_.size());
  suspended_bytes_.set(saved_bytes);
}

void vm_manager::logs(const logs_request& r) {
  if (r.from.is_late(net::monotonic_ns())) return;
  pb::Answer a;
  a.set_index(r.index.value());
  a.set_term(info_.flags->term().value());
  a.set_node(info_.self.value());
  auto& lines = *a.mutable_lines();
  auto output = supervisor_.console(vm_id{r.vm}, r.lines, r.after);
  for (auto& line : merge_previous_output(std::move(output.lines), r.before, r.lines))
    lines.add_lines(std::move(line));
  lines.set_next(std::move(output.next));
  lines.set_skipped(output.skipped);
  lines.set_partial(output.partial);
  send(to_.router, answers{{{r.from, answer_frame(r.from.request, a)}}});
}

void vm_manager::poll_consoles() {
  consoles_.poll();
  if (consoles_.has_waiting_readers() && !std::exchange(is_poll_scheduled_, true))
    delayed_send(this, consoles::poll_interval, poll_atom::value);
}

// ---------------------------------------------------------------- lease

bool vm_manager::has_lease() const {
  return boottime_ns() < info_.lease_ends_ns.load(std::memory_order_relaxed);
}

void vm_manager::send_lease_terms() {
  if (terms_.has_stale_vms && supervisor_.stale_vms_stopped()) terms_.has_stale_vms = false;
  terms_.vms = assigned_.size();
  if (std::exchange(sent_terms_, terms_) != terms_) send(to_.lease, terms_);
}

void vm_manager::tick() {
  if (const auto now = info_.detours.load(); std::exchange(detours_, now) != now)
    update_nodes(nodes_, resync_bandwidth_);
  send_lease_terms();
  if (info_.level.load(std::memory_order_relaxed) >= process_files_level)
    unacknowledged_.merge(std::exchange(early_reports_, {}));
  report();
  report_files();
  if (const auto command = pools_.tick(terms_.incarnation, net::monotonic_ns()))
    propose_throttled(*command);
  for (const auto& command : idle_.tick(has_lease())) propose_throttled(command);
  check_host();
}

}  // namespace blixard::actors
