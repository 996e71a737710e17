// The driver's state machine handling: applying entries, reads and snapshots. Also runs the node's
// VMs and renews its lease.
#include <algorithm>
#include <cstring>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/consensus/controllers/place_command.hpp"
#include "runtime/consensus/member/startup.hpp"
#include "runtime/consensus/storage/compression.hpp"
#include "tests/sim/driver/driver.hpp"
#include "tests/sim/models/clock_model.hpp"
#include "tests/sim/models/hardware_model.hpp"

namespace blixard::sim {
namespace {

constexpr std::uint64_t vms_wanted = 2;

slice bytes_of(const google::protobuf::MessageLite& m) {
  return slice::copy_of(m.SerializeAsString());
}

}  // namespace

std::shared_ptr<const pb::Node> described(const site& where) {
  auto n = std::make_shared<pb::Node>();
  n->set_id(where.id.value());
  n->set_name("n" + to_string(where.id));
  n->set_address(where.at.to_string());
  n->mutable_capacity()->set_vcpus(64);
  n->mutable_capacity()->set_memory_bytes(1ULL << 40);
  n->mutable_capacity()->set_disk_bytes(1ULL << 40);
  n->add_backends(pb::BACKEND_PROCESS);
  n->set_disk(where.page);
  n->set_level(where.level);
  return n;
}

slice context_of(node_id id) {
  pb::NodeAddress address;
  address.set_node(id.value());
  address.set_address(address_of(id, 0).to_string());
  return bytes_of(address);
}

slice without_session(const slice& command) {
  pb::Command c;
  if (!c.ParseFromArray(command.data(), static_cast<int>(command.size()))) return command;
  c.clear_client();
  c.clear_seq();
  return bytes_of(c);
}

// ---------------------------------------------------------------- applying entries

void driver::put(state_mail m) {
  state_mail_.push_back(std::move(m));
  if (std::exchange(machine_woken_, true)) return;
  world_.wake(where_.id, turn::machine);
}

void driver::run_machine() {
  machine_woken_ = false;
  for (auto mails = std::exchange(state_mail_, {}); auto& mail : mails)
    std::visit([this](auto& what) { on_state(what); }, mail);
  if (state_->last_answered() && world_.chance().one_in(3)) state_->apply_answered();
}

void driver::on_state(const conf_state& conf) {
  const auto view = machine().view();
  snapshot s{.index = view.index(), .term = view.term(), .conf = conf};
  s.data = view.encode({where_.cluster, conf});
  if (common_.packed_snapshots) {
    storage::packer packed;
    packed.add(s.data.bytes());
    s.data = packed.finish();
  }
  mail_.emplace_back(std::move(s));
}

void driver::load(const snapshot& s) {
  loading_ = s;
  world_.wake(where_.id, turn::loader);
}

std::pair<state::machine, cluster_id> state_of(const snapshot& s) {
  auto loaded = consensus::load_state(s.data);
  if (!loaded) throw failure("snapshot", loaded.error().message);
  return {std::move(loaded->machine), loaded->context.cluster};
}

void driver::finish_load() {
  auto m = state_of(*std::exchange(loading_, std::nullopt)).first;
  world_.trace("install", where_.id, m.applied_index().value(), m.digest().low);
  if (!where_.witness) checks_.applied(where_.id, m.applied_index(), m.digest());
  controllers_->state_replaced();
  state_->loaded(m);
}

void driver::entry_applied(const entry& e) {
  if (where_.witness) return;
  world_.applied(where_, e, *state_->result().answer, machine());
  checks_.applied(where_.id, e.index, machine().digest());
  if (common_.hardware_checks && where_.generation == 0)
    common_.hardware_checks->applied(e, machine());
  deliver_task_answers(e);
  check_job_deletion(e);
}

void driver::answer(const consensus::origin& to, const entry&, pb::Answer& result) {
  answer(to, reply_kind::answered, std::make_shared<const pb::Answer>(result));
}

void driver::answer_puts(const consensus::origin& to, slice result) {
  pb::Answer a;
  if (!parse(a, result) || a.kv_answers().answers_size() != to.batch_size)
    throw failure("answers", "the answer does not match the batch");
  const auto& last = to.batch_size == 0 ? a : *a.kv_answers().answers().rbegin();
  answer(to, reply_kind::answered, std::make_shared<const pb::Answer>(last));
}

void driver::on_nodes_changed(std::vector<state::leaseholder>&& holders,
                              consensus::voter_set&& voters) {
  member_->leaseholders(holders);
  voters.wanted = common_.voters;
  member_->update_voter_set(std::move(voters));
  note_removals();
  world_.on_peers_changed(where_, machine());
  world_.on_feature_level(where_, machine().inventory()->level);
}

void driver::all_vms(consensus::vm_sync&& all) {
  where_.announced_level = where_.level;
  assigned_.clear();
  for (const auto& vm : all.list) assigned_.insert(vm->id());
  const bool same_incarnation = lease_.incarnation() == all.incarnation && !lease_.has_stale_vms();
  const bool old_lease_is_valid = same_incarnation || now_ns() < where_.lease_end;
  lease_.set_usual_duration(all.usual_lease_s * std::uint64_t{1000} * ms);
  lease_.begin(all.incarnation, old_lease_is_valid);
  stale_vms_.clear();
  if (!old_lease_is_valid) find_stale_vms();
  run_vms();
}

/// Decides as the product's supervisor does: a frozen VM continues if its placement is unchanged.
/// All others are stale and are stopped, which takes a moment.
void driver::find_stale_vms() {
  where_.expire(world_.now());
  for (const auto vm : where_.frozen) {
    const auto now = machine().vm(vm_id{vm});
    const auto placed = assigned_.contains(vm) ? now->placed_index() : 0;
    if (placed == 0 || where_.runs_of[vm].placed != placed) stale_vms_.insert(vm);
  }
  stale_vms_stop_ns_ = now_ns() + (stale_vms_.empty() ? 0 : world_.chance().below(50 * ms));
}

void driver::vms_changed(consensus::vm_update&& changed) {
  for (const auto& one : changed.list)
    if (one.vm) world_.on_vm_changed(where_, *one.vm);
  controllers_->changed(changed);
  if (changed.nodes) lease_.set_usual_duration(changed.usual_lease_s * std::uint64_t{1000} * ms);
  if (!state_->registration().registered()) return;
  for (const auto& vm : changed.list)
    if (vm.assigned)
      assigned_.insert(vm.id);
    else
      assigned_.erase(vm.id);
  run_vms();
}

void driver::state_applied(log_index index) {
  world_.trace("applied", where_.id, index.value(), machine().digest().low);
  member_->applied(index);
}

// ---------------------------------------------------------------- reads

void driver::evaluate(const consensus::ready_reads& r) {
  for (const auto& one : r.list) answer_read(one);
}

void driver::forward_read(consensus::read_request& r) { answer(r.from, reply_kind::not_applied); }

void driver::answer_read(const consensus::read_request& r) {
  if (r.from.where == consensus::origin::kind::nobody) return;
  if (r.from.connection == connection_id{admission_client}) {
    const node_id id{r.from.request.value() >> 32};
    const bool known = core().configuration().contains(id) ||
                       (machine().node(id) != nullptr && !has(mutant::removed_id_is_new));
    return answer(r.from, reply_kind::answered, nullptr, known);
  }
  const auto& key = r.query->body();
  pb::Query q;
  q.mutable_kv_get()->set_key(key.data(), key.size());
  auto a = std::make_shared<pb::Answer>();
  machine().answer(q, *a);
  answer(r.from, reply_kind::answered, std::move(a));
}

// ---------------------------------------------------------------- nodes and VMs

void driver::run_vms() {
  where_.expire(world_.now());
  if (!state_->registration().registered()) return;
  const auto not_ours = [this](std::uint64_t vm) {
    return !assigned_.contains(vm) && !stale_vms_.contains(vm);
  };
  std::erase_if(where_.running, not_ours);
  std::erase_if(where_.frozen, not_ours);
  if (lease_.has_stale_vms() && now_ns() >= stale_vms_stop_ns_) {
    for (const auto vm : std::exchange(stale_vms_, {})) where_.end_vm(vm);
    lease_.stale_vms_stopped();
  }
  if (now_ns() >= where_.lease_end) return;
  for (const auto vm : assigned_) {
    const auto placed = machine().vm(vm_id{vm})->placed_index();
    if (where_.running.contains(vm)) where_.runs_of[vm].placed = placed;
    if (where_.running.contains(vm) || where_.frozen.contains(vm) || !open_disk(vm) ||
        !prepare_resume(vm))
      continue;
    where_.runs_of[vm] = {placed, world_.vm_starts(where_, vm)};
    where_.running.insert(vm);
    world_.trace("vm_start", where_.id, vm, state_->registration().incarnation());
  }
}

consensus::registration::moment driver::moment() const {
  const auto now = now_ns();
  return {.now_ns = now,
          .boottime_ns = now,
          .unix_ms = common_.clock_checks ? unix_ms() : static_cast<std::int64_t>(now / ms),
          .lease_ends_ns = where_.lease_end,
          .disk_full = disk_full_,
          .guest_missing = {},
          .network_reason = {},
          .network_problems = {},
          .drive = member_->drive()};
}

void driver::run_controllers() {
  std::vector<std::uint64_t> upgraded_witnesses;  // witnesses always have the current program
  for (const node_id id : core().configuration().witnesses)
    upgraded_witnesses.push_back(id.value());
  if (has(mutant::absent_know_all))
    for (const node_id id : core().configuration().voters)
      if (!world_.is_up(id)) upgraded_witnesses.push_back(id.value());
  if (common_.clock_checks && is_leader())
    common_.clock_checks->leads_with(member_->clock().running);
  // Only the end of a run or lasting faults need the observer, which is costly.
  auto seen = is_leader() && common_.checks_forecast ? observer() : nullptr;
  controllers_->tick({core().lead(), is_leader(), where_.witness, upgraded_witnesses,
                      std::move(seen), nullptr, member_->clock()},
                     moment());
}

void driver::propose(consensus::proposal_purpose why, slice command) {
  const bool knows = why != consensus::proposal_purpose::raise_level ||
                     where_.level == limits::level || level() < where_.level;
  if (knows) send_own(command);
  if (why == consensus::proposal_purpose::registers) world_.registers(where_);
}

/// Returns a random ready node, or 0 if there is none.
std::uint64_t driver::any_ready_node() {
  std::vector<std::uint64_t> ready;
  machine().inventory()->nodes.for_each([&](const state::node_usage& n) {
    if (n.info->state() == pb::NODE_READY) ready.push_back(n.id.value());
  });
  return ready.empty() ? 0 : ready[world_.chance().below(ready.size())];
}

/// Acts as the planner. It normally picks a random node, so that the state machine has to validate
/// the placement.
void driver::place(std::vector<consensus::place_vm>&& vms) {
  if (common_.checks_forecast) {
    for (const auto& c : consensus::place_commands(*machine().inventory(), vms))
      propose_own(bytes_of(c));
    return;
  }
  for (const auto& wanted : vms) {
    const auto node = any_ready_node();
    if (node == 0) return;
    pb::Command c;
    c.mutable_vm_place()->set_vm(wanted.vm->id());
    c.mutable_vm_place()->set_generation(wanted.vm->generation());
    c.mutable_vm_place()->mutable_decision()->set_node(node);
    propose_own(bytes_of(c));
  }
}

void driver::send_own(const slice& command) {
  if (command.empty()) return;
  if (is_leader())
    propose_own(command);
  else if (core().lead())
    post(core().lead(), false,
         frame::make({.kind = frame_kind::command, .cls = priority::normal},
                     signed_by_this_node(command)));
}

void driver::ask_for_longer_lease() {
  const auto command =
      state_->registration().longer_lease(planned_lease_s, moment(), common_.tasks != 0);
  if (!command.empty()) lease_.accept_longer_lease();
  send_own(command);
  flush();
}

void driver::report_down(const pb::Node& node) {
  pb::Command c;
  c.mutable_node_down()->set_node(node.id());
  c.mutable_node_down()->set_incarnation(node.incarnation());
  send_command(c);
  flush();
}

void driver::set_failover(std::uint32_t seconds) {
  pb::Command c;
  c.mutable_cluster_set()->set_failover_after_seconds(seconds);
  send_command(c);
  flush();
}

// ---------------------------------------------------------------- leases

void driver::renew_lease() {
  const auto now = now_ns();
  if (has(mutant::lease_waits_for_drive) && is_drive_busy()) return;
  const auto leader = core().lead();
  if (lease_.should_request(leader, now))
    send_report(leader, lease_.incarnation());
  else if ((common_.measures_paths || common_.clock_checks) && lease_.should_report(leader, now))
    send_report(leader, 0);
  if (!common_.measures_paths || where_.witness || has(mutant::stranded_node_is_silent) ||
      !contact_.should_tell_voters(now))
    return;
  for (const auto voter : core().configuration().voters)
    if (voter != leader && voter != where_.id) send_report(voter, 0);
}

void driver::send_report(node_id to, std::uint64_t incarnation) {
  consensus::lease_request r{where_.id, incarnation, now_ns(), {member_->drive(), report_paths()}};
  if (has(mutant::slow_drive_unreported) && !r.host.drive.is_stalled()) r.host.drive = {};
  if (common_.clock_checks) r.host.clock = {host_clock().unix_ms - uptime_ms(), where_.has_ntp};
  if (to == where_.id) return take_report(r);
  post(to, false,
       frame::make({.kind = frame_kind::lease, .cls = priority::high},
                   consensus::encode_lease_request(r)));
}

void driver::grant(const consensus::lease_request& asked, std::uint64_t lease_ns) {
  if (lease_ns == 0 && !common_.measures_paths) return;
  const auto& clock = member_->clock().running;
  const std::uint64_t words[5] = {asked.incarnation, asked.sent_ns, lease_ns, clock.epoch,
                                  static_cast<std::uint64_t>(clock.at_boot_ms)};
  const auto body = slice::copy_of(std::as_bytes(std::span{words}));
  if (asked.node == where_.id) return granted(where_.id, body);
  post(asked.node, false,
       frame::make({.kind = frame_kind::lease_grant, .cls = priority::high}, body));
}

// Handles a lease grant. Like the lease page that the guards watch, the expiry time never
// decreases.
void driver::granted(node_id from, const slice& body) {
  std::uint64_t words[5];
  std::memcpy(words, body.data(), sizeof words);
  if (words[3] != 0 && from == core().lead())
    granted_clock_ = {words[3], static_cast<std::int64_t>(words[4])};
  contact_.answered(now_ns());
  if (words[2] == 0) return;
  const auto until = lease_.granted({from, words[0], words[1], words[2]}, now_ns());
  where_.expire(world_.now());
  if (!until || words[0] < where_.lease_incarnation || *until <= where_.lease_end) return;
  where_.lease_incarnation = words[0];
  where_.lease_end = *until;
  if (now_ns() >= where_.lease_end) return;  // the grant arrived too late
  where_.running.merge(where_.frozen);
  for (const auto vm : where_.running) world_.vm_resumes(where_, vm);
  run_vms();
}

/// Acts as a client that keeps two VMs without disks in existence.
void driver::create_vms() {
  if (!is_leader() || machine().applied_index() < core().commit()) return;
  for (std::uint64_t i = 0; i < vms_wanted; ++i) {
    if (machine().vm("default", "vm" + std::to_string(i))) continue;
    pb::Command c;
    auto& spec = *c.mutable_vm_create()->mutable_spec();
    spec.set_name("vm" + std::to_string(i));
    spec.set_desired(pb::DESIRED_RUNNING);
    spec.set_backend(pb::BACKEND_PROCESS);
    spec.mutable_process()->add_argv("/bin/true");
    c.mutable_vm_create()->mutable_decision()->set_node(any_ready_node());
    return propose_own(bytes_of(c));
  }
}

}  // namespace blixard::sim
