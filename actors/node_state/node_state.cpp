#include "actors/node_state/node_state.hpp"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <chrono>

#include "actors/frames.hpp"
#include "actors/host/disk_updates.hpp"
#include "actors/node_state/backup_runs.hpp"
#include "actors/node_state/status.hpp"
#include "actors/watchdog.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/config/config.hpp"
#include "runtime/base/os/heap.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/host_clock.hpp"
#include "runtime/disks/io/damage_monitor.hpp"
#include "runtime/disks/io/detached_replicator.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/network/host/host_network.hpp"
#include "runtime/network/host/own_addresses.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/cluster/clock.hpp"
#include "runtime/state/rules/cluster/drains.hpp"
#include "runtime/state/rules/cluster/maintenance.hpp"
#include "runtime/state/rules/data/backup_view.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/tables/host_view.hpp"
#include "runtime/state/tables/permissions_view.hpp"

namespace blixard::actors {
namespace {

// Request ids of this actor's own commands. A controller's request id is the value of its
// consensus::proposal_purpose.
constexpr request_id register_request{
    static_cast<std::uint64_t>(consensus::proposal_purpose::registers)};
constexpr request_id lease_request{100};
constexpr request_id down_request{101};
constexpr request_id report_request{102};
constexpr std::uint64_t ticks_per_node_count = 4;
/// How long puts that are answered wait for the next sync before they are applied anyway.
constexpr std::uint64_t answered_wait_ns = 2'000'000;
constexpr std::uint64_t usual_lease_ns = std::chrono::nanoseconds(limits::lease_duration).count();

/// The Raft actor refuses a node that joins at one of these addresses.
void publish_service_addresses(const state::machine& m, shared_info& info) {
  auto now = state::floating_addresses(m.contents());
  const auto known = info.service_addresses.load();
  if (known ? *known != now : !now.empty())
    info.service_addresses.store(std::make_shared<const std::vector<std::string>>(std::move(now)));
}

}  // namespace

node_state::node_state(caf::actor_config& config, host* where, const links& to, shared_info& info,
                       state::machine machine, std::shared_ptr<const pb::Node> self,
                       net::loop* loop, std::function<bool(const caller&)> accepts_answers,
                       std::function<void(const state::inventory&)> on_nodes)
    : hosted(config, where),
      to_(to),
      info_(info),
      metrics_(*info.registry),
      self_(self),
      replica_(*this, std::move(machine), std::move(self), {.usual_lease_ns = usual_lease_ns}),
      machine_(replica_.state()),
      reader_(system(), to, info, metrics_, machine_, std::move(accepts_answers)),
      controllers_(*this, replica_, info.replica_timeout_ms),
      host_agent_(info.self, info.cluster, path_variable("BLIXARD_MAINTENANCE_ROOT")),
      dispatcher_(info.self, info.cluster),
      loop_(loop),
      on_nodes_(std::move(on_nodes)) {
  set_exception_handler(must_not_throw("node-state"));
  publish_permissions();
  if (loop_ != nullptr) loop_->add_hook(*this);
}

node_state::~node_state() {
  if (loop_ != nullptr) {
    loop_->remove_hook(*this);
    loop_->cancel(apply_timer_);
  }
  if (info_.is_exiting.load(std::memory_order_relaxed)) leak_at_exit(replica_.take_state());
}

void node_state::on_exit() {
  snapshots_.stop();
  reader_.stop();
}

node_state::behavior_type node_state::make_behavior() {
  return {
      [this](committed& batch) { apply(batch); },
      [this](const ready_reads& r) { replica_.read(r); },
      [this](const local_query& q) {
        apply_answered();
        reader_.local(q);
      },
      [this](const install_snapshot& s) { replica_.install(s.snap); },
      [this](machine_loaded& m) { switch_machine(m); },
      [this](const take_snapshot& t) {
        apply_answered();
        // Taking the view is O(1). Another thread encodes it and passes the result to the WAL
        // actor.
        start_snapshot_encoder(snapshots_, system(), info_, to_.wal, machine_.view(),
                               {info_.cluster, t.conf});
      },
      [this](tick_atom) { tick(); },
      [this](const status_query& q) {
        apply_answered();
        reader_.cluster_status(q);
      },
      [this](const local_answer& a) { on_answer(a); },
      [this](longer_lease_atom) { request_longer_lease(); },
      [this](leave_atom) {
        is_leaving_ = true;
        send_command(replica_.registration().departure(moment()), down_request);
      },
  };
}

// ---------------------------------------------------------------- applying entries

void node_state::apply(committed& batch) {
  const auto started = net::monotonic_ns();
  const bool had_answered = static_cast<bool>(replica_.last_answered());
  answers_.list.reserve(batch.origins.size());
  replica_.apply(std::move(batch));
  if (loop_ == nullptr) replica_.apply_answered();
  metrics_.apply_duration.observe(net::monotonic_ns() - started);
  if (had_answered || !replica_.last_answered()) return;
  loop_->cancel(apply_timer_);
  apply_timer_ = loop_->after(answered_wait_ns, [this] { apply_answered(); });
}

// The loop's hook and timer call this too, where CAF's exception handler does not apply.
void node_state::apply_answered() try {
  if (!replica_.last_answered()) return;
  const auto started = net::monotonic_ns();
  replica_.apply_answered();
  metrics_.apply_duration.observe(net::monotonic_ns() - started);
} catch (...) {
  auto thrown = std::current_exception();
  (void)must_not_throw("node-state")(thrown);
}

// The transport's hook has run, so the answers and the next append are on their way. If the log has
// grown, this thread would now only wait for a sync.
void node_state::end_of_turn() noexcept {
  const auto answered = replica_.last_answered();
  if (answered && info_.flags->raft().last > answered) apply_answered();
  reader_.end_turn();
}

void node_state::switch_machine(machine_loaded& m) {
  reader_.drop_lists();
  controllers_.state_replaced();
  replica_.loaded(*m.machine);
  const auto loader = m.loader;
  caf::anon_send(loader, std::move(m));  // the loader frees the old state machine
}

void node_state::load(const snapshot& s) {
  start_snapshot_loader(snapshots_, system(), info_, this, s.data);
}

void node_state::entry_applied(const entry&) {
  ++applied_;
  reader_.entry_applied();
}

void node_state::answer(const origin& to, const entry& e, pb::Answer& result) {
  result.set_node(info_.self.value());
  if (e.kind == entry_kind::conf) add_members(result);
  if (result.has_nodes()) state::show_conditions(current_node_view(info_), result);
  answers_.list.push_back({to, answer_frame(to.request, result)});
}

void node_state::answer_puts(const origin& to, slice result) {
  answers_.list.push_back(
      {to, frame::make({.kind = frame_kind::answer, .request = to.request}, std::move(result))});
}

void node_state::refuse(const origin& to, const error& why) {
  answers_.list.push_back({to, error_answer(to.request, why, info_.self)});
}

void node_state::new_state() {
  if (machine_.permissions_stamp() != permissions_stamp_) publish_permissions();
  publish();
  if (!answers_.list.empty()) send(to_.router, std::exchange(answers_, {}));
}

void node_state::add_members(pb::Answer& answer) const {
  auto& joined = *answer.mutable_joined();
  joined.set_cluster_id(info_.cluster.value());
  // The leader may not have registered yet, but the joining node still needs its address.
  if (machine_.node(info_.self) == nullptr) {
    auto& m = *joined.add_members();
    m.set_node(info_.self.value());
    m.set_address(self_->address());
  }
  const auto known = machine_.for_authenticator();
  machine_.inventory()->nodes.for_each([&](const state::node_usage& n) {
    if (n.info->state() == pb::NODE_LEFT) return;
    auto& m = *joined.add_members();
    m.set_node(n.id.value());
    m.set_address(n.info->address());
    if (!n.info->removed()) m.set_key(known.recorded_key(n.id));
  });
}

// ---------------------------------------------------------------- notifications

void node_state::on_inventory_changed() {
  const auto inventory = machine_.inventory();
  info_.inventory.store(inventory);
  send(to_.cache, inventory_changed{inventory});
  metrics_.set(*inventory);
}

void node_state::on_nodes_changed(std::vector<state::leaseholder>&& holders,
                                  consensus::voter_set&& voters) {
  update_level();
  publish_permissions();
  if (on_nodes_) on_nodes_(*machine_.inventory());
  members_changed members{.all = !info_.witness, .level = machine_.inventory()->level};
  machine_.inventory()->nodes.for_each([&](const state::node_usage& n) {
    if (n.info->state() != pb::NODE_LEFT)
      members.members.push_back({n.id, n.info->address(), n.info->removed()});
  });
  send(to_.router, std::move(members));
  send(to_.raft, leaseholders{std::move(holders), std::move(voters)});
}

void node_state::all_vms(vm_sync&& all) {
  send(to_.vm, std::move(all));
  send(to_.vm, local_replicas(machine_, info_.self));
}

void node_state::vms_changed(vm_update&& changed) {
  controllers_.changed(changed);
  if (replica_.registration().registered()) send(to_.vm, std::move(changed));
}

void node_state::state_applied(log_index index) {
  metrics_.applied.add(std::exchange(applied_, 0));
  const bool registered = replica_.registration().registered();
  info_.registered.store(registered, std::memory_order_release);
  if (info_.network != nullptr) {
    auto view = machine_.for_hosts();
    if (info_.floating != nullptr && registered) info_.floating->update(view);
    info_.network->update(std::move(view), registered);
  }
  send(to_.raft, applied_up_to{index});
}

void node_state::forward_read(read_request& r) {
  if (r.from.is_late(net::monotonic_ns())) return;
  const auto leader = info_.flags->leader();
  send(to_.router, reroute{r.from, std::move(r.query), leader == info_.self ? node_id{} : leader});
}

void node_state::publish_registered_disk() {
  const auto self = machine_.node(info_.self);
  const bool is_present = self && self->state() != pb::NODE_LEFT;
  info_.registered_disk.store(is_present ? self->disk() : 0, std::memory_order_release);
}

void node_state::publish_backups() {
  metrics_.set(state::count_backups(machine_.policies().tables()));
  const auto known = info_.backup_status.load();
  if (!info_.flags->is_leader()) {
    if (known) info_.backup_status.store(nullptr);
  } else if (auto now = state::backup_view::of(machine_.policies()); !known || *known != now) {
    info_.backup_status.store(std::make_shared<const state::backup_view>(std::move(now)));
  }
}

/// Until it knows the running clock, the node uses its host's. That never takes it back behind the
/// saved time, which would revive expired tokens.
void node_state::publish_time() {
  const auto& saved = state::clock_of(machine_.contents());
  const auto raft = info_.raft.load();
  const auto granted = info_.clock.load();
  auto at_boot_ms = raft ? raft->clock.running.time_at_boot_ms(saved) : std::nullopt;
  if (!at_boot_ms && granted) at_boot_ms = granted->time_at_boot_ms(saved);
  if (at_boot_ms && info_.detached != nullptr)
    info_.detached->monitor().set_time(
        {*at_boot_ms + boottime_ms() - saved.shifted_ms(), state::held_ms(saved)});
  if (!at_boot_ms && host_time_ms() < state::saved_time_ms(saved))
    at_boot_ms = state::saved_time_ms(saved) - boottime_ms();
  cluster_time_at_boot_ms.store(at_boot_ms.value_or(0), std::memory_order_relaxed);
}

void node_state::publish_permissions() {
  publish_time();  // a step of the time moves the tokens' expiry
  permissions_stamp_ = machine_.permissions_stamp();
  info_.permissions.store(
      std::make_shared<const state::permissions_view>(machine_.for_authenticator()));
  info_.permissions_version.fetch_add(1, std::memory_order_release);
}

void node_state::publish() {
  const auto inventory = machine_.inventory();
  state_status current;
  current.applied = machine_.applied_index();
  current.keys = machine_.size().keys;
  for (std::size_t i = 0; i < current.vms.size(); ++i)
    current.vms[i] = static_cast<std::uint32_t>(inventory->sums.vms[i]);
  // `initialized` is set, and stays set, once this process knows a leader and has applied all
  // entries up to the commit index.
  if (published_.initialized == 0) {
    const auto raft = info_.flags->raft();
    current.initialized = raft.leader && current.applied >= raft.commit ? 1 : 0;
  } else {
    current.initialized = 1;
  }
  published_ = current;
  info_.flags->set_state(current);
  metrics_.keys.set(current.keys);
  const auto size = machine_.size();
  metrics_.bytes.set(size.bytes);
  metrics_.sessions.set(size.sessions);
  metrics_.events.set(size.events);
}

// ---------------------------------------------------------------- periodic work

void node_state::tick() {
  publish();
  publish_time();
  publish_registered_disk();
  if (auto newer = info_.description.load()) replica_.registration().describe(std::move(newer));
  sync_backup_runs(machine_, info_, targets_stamp_);
  // The log does not record which nodes are unreachable, so they are counted here. That is slow
  // with thousands of nodes, so it is not done on every tick.
  if (ticks_++ % ticks_per_node_count == 0) {
    metrics_.set(state::count_nodes(*machine_.inventory(), current_node_view(info_)));
    publish_backups();
  }
  const auto now = moment();
  reader_.expire(now.now_ns);
  reader_.request_survey();
  if (info_.evacuates.load(std::memory_order_acquire))
    info_.evacuated.store(!state::can_evacuate(machine_, info_.self), std::memory_order_release);
  if (is_leaving_ && !info_.registered.load(std::memory_order_acquire))
    info_.stays_for.store(state::reason_to_stay(machine_, info_.self, current_node_view(info_)));
  report_released_addresses(now.unix_ms);
  serve_maintenance(now);
  send_notifications(now);
  replica_.tick();
  if (loop_ == nullptr) end_of_turn();
  const bool leads = info_.flags->is_leader();
  event_log_.tick(machine_, published_.initialized != 0, leads);
  if (leads) publish_service_addresses(machine_, info_);
  const auto witnesses = leads ? up_to_date_witnesses(info_) : std::vector<std::uint64_t>{};
  const auto raft = info_.raft.load();
  controllers_.tick(
      {info_.flags->leader(), leads, info_.witness, witnesses, current_node_view(info_),
       reader_.watch_problems(), raft ? raft->clock : consensus::clock_view{}},
      now);
  info_.image_bandwidth.store(controllers_.image_bandwidth_of(info_.self),
                              std::memory_order_relaxed);
}

void node_state::propose(consensus::proposal_purpose why, slice command) {
  send_command(std::move(command), request_id{static_cast<std::uint64_t>(why)});
}

void node_state::ask(consensus::step_request request) {
  const frame_header header{
      .kind = request.kind, .deadline_ms = 2000, .request = request.id, .target = request.target};
  send(to_.router, local_request{frame::make(header, std::move(request.body)),
                                 caf::actor_cast<caf::strong_actor_ptr>(this)});
}

void node_state::withhold_leases(std::vector<node_id> nodes) {
  const auto is_hung = [this](node_id node) {
    return current_node_view(info_)(node).host.drive.is_hung();
  };
  for (const auto node : nodes)
    spdlog::warn("{} of node {} {}: its lease is not renewed, so that its VMs fail over",
                 is_hung(node) ? "the drive" : "the link", node.value(),
                 is_hung(node) ? "hangs" : "is failing");
  send(to_.raft, withheld_leases{std::move(nodes)});
}

consensus::registration::moment node_state::moment() const {
  const auto raft = info_.raft.load();
  const auto space = info_.data_dir_space.load(std::memory_order_relaxed);
  // These texts contain program and device names, which may not be valid UTF-8.
  std::vector<std::string> problems;
  if (info_.network != nullptr)
    for (const auto& one : info_.network->problems()) problems.push_back(vm::clean_line(one));
  auto addresses = info_.host_addresses.load();
  if (addresses && addresses->is_truncated())
    problems.emplace_back(network::too_many_addresses_message);
  const auto lans = info_.network != nullptr ? info_.network->lans() : pb::NodeLans{};
  return {.now_ns = net::monotonic_ns(),
          .boottime_ns = net::boottime_ns(),
          .unix_ms = unix_time_ms(),
          .cluster = info_.cluster,
          .lease_ends_ns = info_.lease_ends_ns.load(std::memory_order_relaxed),
          .disk_full = (raft && raft->disk_full) || space != storage::free_space::enough,
          .read_only = space == storage::free_space::read_only,
          .certificate_ends = info_.certificate_ends.load(std::memory_order_relaxed),
          .guest_missing = info_.has_guest.load(std::memory_order_relaxed)
                               ? std::string{}
                               : vm::clean_line(self_->guest_missing()),
          .network_reason = vm::clean_line(self_->network_reason()),
          .network_problems = std::move(problems),
          .lans = lans ? std::make_shared<const pb::NodeLans>(*lans) : nullptr,
          .host_addresses = std::move(addresses),
          .has_maintenance_hook = host_agent_.has_hook(),
          .drive = raft ? raft->drive : drive_status{}};
}

void node_state::update_level() {
  const auto level = machine_.inventory()->level;
  info_.level.store(level, std::memory_order_relaxed);
  // This node was started with an older version after the cluster's feature level had risen.
  if (level > limits::level && info_.fatal != nullptr)
    info_.fatal(static_cast<int>(exit_code::format_too_new), state::too_new(level));
}

/// A node without VM networking may still have to release an address from its previous run.
void node_state::report_released_addresses(std::int64_t unix_ms) {
  if (info_.floating == nullptr || !replica_.registration().registered()) return;
  info_.floating->update(machine_.for_hosts());
  for (auto& release : info_.floating->take_releases()) {
    pb::Command c;
    c.set_time_ms(unix_ms);
    *c.mutable_address_release() = std::move(release);
    send_command(to_slice(c), report_request);
  }
}

/// Until this process has registered, its state may be old, and show a step that is long over.
void node_state::serve_maintenance(const consensus::registration::moment& now) {
  const bool is_current = replica_.registration().registered() && info_.flags->leader();
  const auto* running = is_current ? state::running_maintenance(machine_.contents()) : nullptr;
  auto report = host_agent_.tick(running, now.now_ns);
  if (!report) return;
  pb::Command c;
  c.set_time_ms(now.unix_ms);
  *c.mutable_maintenance_update() = std::move(*report);
  send_command(to_slice(c), report_request);
}

void node_state::send_notifications(const consensus::registration::moment& now) {
  const bool has_leader = static_cast<bool>(info_.flags->leader());
  const notifications::dispatcher::moment at{
      .unix_ms = now.unix_ms,
      .now_ns = now.now_ns,
      .leads = info_.flags->is_leader(),
      .has_leader = has_leader,
      .is_spokesman = !has_leader && is_lowest_reachable_node(info_)};
  for (auto& result : dispatcher_.tick(machine_, at)) {
    pb::Command c;
    c.set_time_ms(now.unix_ms);
    *c.mutable_notify_result() = std::move(result);
    send_command(to_slice(c), report_request);
  }
}

void node_state::request_longer_lease() {
  const auto vms = machine_.vms_on(info_.self);
  const bool has_running_vms = std::ranges::any_of(vms, [](const auto& vm) {
    return vm->desired() == pb::DESIRED_RUNNING || vm->desired() == pb::DESIRED_PAUSED;
  });
  auto& registration = replica_.registration();
  const bool evacuates = info_.evacuates.load(std::memory_order_acquire);
  if (evacuates) send_command(registration.host_shutdown(moment()), report_request);
  const std::chrono::seconds time{state::shutdown_drain_seconds(machine_.settings())};
  const bool is_needed =
      evacuates ? time.count() != 0 && state::can_evacuate(machine_, info_.self) : has_running_vms;
  if (!registration.registered() || !is_needed || !info_.flags->leader())
    return info_.plan.store(longer_lease_state::refused, std::memory_order_release);
  const auto seconds = info_.planned_lease.load(std::memory_order_acquire).count();
  info_.evacuation_time.store(time, std::memory_order_release);
  send_command(registration.longer_lease(static_cast<std::uint32_t>(seconds), moment(), evacuates),
               lease_request);
}

void node_state::send_command(slice command, request_id id) {
  if (command.empty()) return;
  metrics_.command_encodes.add();
  send(to_.router,
       local_request{frame::make({.kind = frame_kind::command, .deadline_ms = 2000, .request = id},
                                 std::move(command)),
                     caf::actor_cast<caf::strong_actor_ptr>(this)});
}

// The outcome of most commands is visible in the state. The reason for a rejected registration is
// not, so it is logged here.
void node_state::on_answer(const local_answer& a) {
  pb::Answer result;
  if (!parse(result, a.frame->body())) return;
  if (a.request.value() >= consensus::workflow_controller::first_request)
    return controllers_.answered(a.request, result, moment());
  if (a.request == lease_request) {
    if (result.error() == 0)
      send(to_.lease, longer_lease_atom::value);
    else
      info_.plan.store(longer_lease_state::refused, std::memory_order_release);
  }
  if (a.request != register_request) return;
  if (result.error() != 0 && result.message() != refusal_)
    spdlog::warn("not registered: {}", result.message());
  refusal_ = result.error() != 0 ? result.message() : std::string{};
}

}  // namespace blixard::actors
