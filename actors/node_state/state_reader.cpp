#include "actors/node_state/state_reader.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>

#include "actors/frames.hpp"
#include "actors/host/remote_console.hpp"
#include "actors/node_state/backup_runs.hpp"
#include "actors/node_state/explanation.hpp"
#include "actors/node_state/status.hpp"
#include "actors/post.hpp"
#include "messages/domain/error_details.hpp"
#include "messages/domain/restores.hpp"
#include "messages/guest_limits.hpp"
#include "metrics/registry.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/net/io/loop.hpp"
#include "runtime/net/tls/tls_credentials.hpp"
#include "runtime/net/tls/token.hpp"
#include "runtime/network/host/host_network.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/survey.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"
#include "runtime/vm/host/snapshot_readiness.hpp"

namespace blixard::actors {
namespace {

// The cost charged if another actor builds the answer.
constexpr std::size_t delegated_read_bytes = 16 * limits::KiB;
// The number of list chunks built on the I/O loop: about 50 us of work.
constexpr std::size_t chunks_on_loop = 4;

bool is_forwarded(const frame& query) {
  return query.header().kind == frame_kind::local && query.header().target;
}

std::uint32_t lines_of(const pb::VmLogs& wanted) {
  return wanted.lines() == 0 ? default_log_lines : wanted.lines();
}

/// Returns true if the node may still hold files of the VM. That is assumed for a node that is
/// unhealthy or whose list of files is truncated.
bool may_keep_files(const pb::Node& node, const pb::VmSpec& vm) {
  if (!state::is_healthy(node) ||
      static_cast<std::size_t>(node.kept_size()) >= limits::kept_files_max)
    return true;
  return std::ranges::any_of(node.kept(), [&](const pb::KeptFiles& files) {
    return files.vm() == vm.name() && tenant_or_default(files.tenant()) == vm.tenant() &&
           std::ranges::find(node.removals(), files.id()) == node.removals().end();
  });
}

/// Reduces the status to what a joining node needs: the cluster's id, and whether that node is a
/// member.
pb::Answer status_for_non_member(pb::Answer a, std::uint64_t node) {
  pb::ClusterStatus reduced;
  reduced.set_cluster_id(a.status().cluster_id());
  reduced.set_term(a.status().term());
  for (const auto& member : a.status().members())
    if (member.id() == node) *reduced.add_members() = member;
  *a.mutable_status() = std::move(reduced);
  return a;
}

/// Removes the VM's previous nodes from `traces` if they report that they no longer hold its files.
void drop_stale_traces(const state::inventory& nodes, pb::Vm& vm) {
  const auto has_none = [&](std::uint64_t id) {
    const auto* node = nodes.find(node_id{id});
    return node != nullptr && !may_keep_files(*node->info, vm.spec());
  };
  auto& traces = *vm.mutable_traces();
  traces.erase(std::remove_if(traces.begin(), traces.end(), has_none), traces.end());
}

}  // namespace

void state_reader::answer(const origin& to, const pb::Answer& a) {
  if (to.where == origin::kind::nobody) return;
  post(to_.router, answers{{{to, answer_frame(to.request, a)}}});
}

void state_reader::refuse(const origin& to, const error& e) {
  if (to.where == origin::kind::nobody) return;
  post(to_.router, answers{{{to, error_answer(to.request, e, info_.self)}}});
}

void state_reader::read(const ready_reads& r) {
  answers out;
  out.list.reserve(r.list.size());
  for (const auto& one : r.list) serve(one.from, one.query, out);
  if (!out.list.empty()) post(to_.router, std::move(out));
}

void state_reader::local(const local_query& l) {
  if (l.from.is_late(net::monotonic_ns())) return;
  answers out;
  serve(l.from, l.query, out);
  if (!out.list.empty()) post(to_.router, std::move(out));
}

// Evaluates the query now, or queues it until the caller can accept the answer and a turn has
// budget left.
void state_reader::serve(const origin& from, const frame_ptr& query, answers& out) {
  if (reads_.is_due(from))
    evaluate(from, query, out);
  else
    wait(from, query, false);
}

void state_reader::wait(const origin& from, const frame_ptr& query, bool is_list) {
  if (reads_.wait(from, query, is_list)) return;
  auto e = make_error(errc::overloaded, "too many reads are waiting on this node",
                      "wait for the answers, or send fewer requests");
  e.retry_after_ms = 100;
  refuse(from, e);
}

void state_reader::evaluate(const origin& from, const frame_ptr& query, answers& out) {
  if (answer_gets(from, *query, out)) return;
  pb::Query q;
  if (!parse(q, query->body())) {
    refuse(from, make_error(errc::invalid_argument, "not a query"));
    return;
  }
  if (q.stale()) metrics_.stale_reads.add();
  const auto before = out.list.size();
  const auto began_ns = q.has_kv_get() ? 0 : net::monotonic_ns();
  answer_query(from, q, query, out);
  reads_.spend(per_read_bytes + (out.list.size() > before ? out.list.back().frame->wire_size()
                                                          : delegated_read_bytes),
               began_ns == 0 ? 0 : net::monotonic_ns() - began_ns);
}

void state_reader::end_turn() {
  if (!event_waiters_.empty() && machine_.last_event_index() != checked_event_index_)
    serve_event_waiters(net::monotonic_ns());
  answers out;
  reads_.end_turn(net::monotonic_ns(),
                  [&](const read_request& r) { evaluate(r.from, r.query, out); });
  if (!out.list.empty()) post(to_.router, std::move(out));
}

/// A short list is answered immediately, even if all list workers are busy.
void state_reader::begin_list(list_read r, answers& out) {
  if (auto answer = continue_list(r, chunks_on_loop)) {
    out.list.push_back({r.asked.from, std::move(answer)});
    return;
  }
  if (reads_.lists_are_full()) return wait(r.asked.from, r.asked.query, true);
  r.asked.query = with_own_memory(r.asked.query);
  reads_.lists()->in_progress.fetch_add(1, std::memory_order_relaxed);
  system_.spawn<list_worker>(to_, reads_.lists(), std::make_shared<list_read>(std::move(r)));
}

const state_reader::rule* state_reader::find_rule(pb::Query::QCase what) {
  using q = pb::Query;
  namespace needs = state::needs;
  static constexpr std::array rules{
      rule{q::kClusterStatus, uses::nothing, needs::any_role_or_itself, &state_reader::ask_raft},
      rule{q::kVmExplain, uses::nothing, needs::vm_viewer, &state_reader::explain},
      rule{q::kVmReach, uses::data, needs::vm_viewer, &state_reader::explain_reach},
      rule{q::kVmLogs, uses::nothing, needs::vm_viewer, &state_reader::logs},
      rule{q::kVmLeftLogs, uses::nothing, needs::vm_viewer, &state_reader::leftover_logs},
      rule{q::kConsoleRead, uses::nothing, needs::vm_viewer, &state_reader::console},
      rule{q::kConsoleWrite, uses::nothing, needs::console_write, &state_reader::console},
      rule{q::kGuestExec, uses::nothing, needs::console_write, &state_reader::console},
      rule{q::kGuestFile, uses::nothing, needs::console_write, &state_reader::console},
      rule{q::kScreen, uses::nothing, needs::console_write, &state_reader::console},
      rule{q::kCacheStats, uses::nothing, needs::any_role, &state_reader::ask_cache},
      rule{q::kNodeReport, uses::nothing, needs::admin_of_all, &state_reader::node_report},
      rule{q::kPathList, uses::nothing, needs::any_role, &state_reader::list_paths},
      rule{q::kMetrics, uses::nothing, needs::any_role, &state_reader::metrics_text},
      rule{q::kTop, uses::data, needs::any_role, &state_reader::answer_stats},
      rule{q::kVmFigures, uses::data, needs::vm_viewer, &state_reader::answer_stats},
      rule{q::kWhoami, uses::data, needs::nothing, &state_reader::whoami},
      rule{q::kSignIn, uses::data, needs::nothing, &state_reader::sign_in},
      rule{q::kSsoCheck, uses::data, needs::admin_of_all, &state_reader::check_sso},
      rule{q::kHostCertificate, uses::data, needs::host_certificate, &state_reader::ask_enrollment},
      rule{q::kRekey, uses::data, needs::admin_of_all, &state_reader::ask_enrollment},
      rule{q::kTrial, uses::data, needs::dry_run, &state_reader::dry_run},
      rule{q::kTrials, uses::data, needs::any_operator, &state_reader::dry_run},
      rule{q::kDigest, uses::data, needs::any_role, &state_reader::digest},
      rule{q::kStoreErrand, uses::data, needs::target_request, &state_reader::answer_store_query},
      rule{q::kFileRead, uses::data, needs::file_read, &state_reader::answer_image_query},
      rule{q::kUpload, uses::data, needs::any_operator, &state_reader::answer_image_query},
      rule{q::kJobStart, uses::data, needs::job_start, &state_reader::answer_image_query},
      rule{q::kBackupRead, uses::data, needs::job_start, &state_reader::answer_image_query},
      rule{q::kJobShow, uses::data, needs::any_operator, &state_reader::answer_image_query},
      rule{q::kJobEnd, uses::data, needs::any_operator, &state_reader::answer_image_query}};
  const auto* found = std::ranges::find(rules, what, &rule::what);
  return found == rules.end() ? nullptr : found;
}

std::optional<error> state_reader::refusal_of(const pb::Query& q, const rule* special) const {
  if (q.has_kv_get()) return std::nullopt;  // hot path; the authenticator checks it
  if (q.path_list().measures_speed()) return machine_.refusal_of(q, state::needs::any_operator);
  if (q.has_backup()) return machine_.refusal_of(q, state::needs::admin_of_all);
  return special != nullptr ? machine_.refusal_of(q, special->needs) : machine_.refusal_of(q);
}

void state_reader::answer_query(const origin& from, const pb::Query& q, const frame_ptr& frame,
                                answers& out) {
  const auto* special = find_rule(q.q_case());
  if (info_.witness && (special == nullptr || special->data_use == uses::data))
    return refuse(from, witness_has_no_data());
  const auto why = refusal_of(q, special);
  if (!q.has_kv_get()) audit_read(from, q, frame, why ? why->code : errc::ok);
  if (why) {
    // Use the format of the state machine's errors, so that hidden objects look like missing ones.
    pb::Answer a;
    set_error(a, *why);
    a.set_index(machine_.applied_index().value());
    complete_header(a);
    out.list.push_back({from, answer_frame(from.request, a)});
    return;
  }
  if (special != nullptr) return (this->*special->answer)(from, q, frame);
  if (q.has_event_list() && queue_for_events(from, q, frame)) return;
  ask_state(from, q, frame, out);
}

void state_reader::ask_raft(const origin& from, const pb::Query& /*q*/, const frame_ptr& frame) {
  post(to_.raft, status_query{from, frame});
}

void state_reader::ask_enrollment(const origin& from, const pb::Query& /*q*/,
                                  const frame_ptr& frame) {
  post(to_.enrollment, local_query{from, with_own_memory(frame)});
}

/// If the caller has a role, the answer also holds the CA and the node addresses that a token
/// contains.
void state_reader::whoami(const origin& from, const pb::Query& q, const frame_ptr& /*frame*/) {
  pb::Answer a;
  machine_.answer(q, a);
  complete_header(a);
  auto& caller = *a.mutable_caller();
  if (!info_.tls || caller.grants().empty()) return answer(from, a);
  caller.set_authority(info_.tls->authority());
  for (auto& one : addresses_for_clients(info_, *machine_.inventory()))
    caller.add_addresses(std::move(one));
  answer(from, a);
}

void state_reader::dry_run(const origin& from, const pb::Query& q, const frame_ptr& /*frame*/) {
  if (const auto why = dry_runs_.begin(from, q, machine_)) refuse(from, *why);
}

void state_reader::ask_cache(const origin& from, const pb::Query& /*q*/, const frame_ptr& frame) {
  post(to_.cache, local_query{from, frame});
}

/// Lets the state machine answer the query or reject it.
void state_reader::ask_state(const origin& from, const pb::Query& q, const frame_ptr& frame,
                             answers& out) {
  const auto forwarding_peer = frame->header().target == from.peer ? from.peer : node_id{};
  if (q.has_backup()) return backup(from, q, forwarding_peer, out);
  if (auto list = machine_.list(q, list_options_for(q))) {
    begin_list({.asked = {from, frame},
                .forwarding_peer = forwarding_peer,
                .index = machine_.applied_index(),
                .term = info_.flags->term(),
                .self = info_.self,
                .list = std::move(list)},
               out);
    return;
  }
  pb::Answer a;
  machine_.answer(q, a);
  add_node_condition(a, q.stale());
  if (a.has_vm()) drop_stale_traces(*machine_.inventory(), *a.mutable_vm());
  if (a.has_nodes()) state::show_conditions(current_node_view(info_), a);
  complete_header(a);
  const auto size = forwarding_peer ? a.ByteSizeLong() : 0;
  if (size <= peer_answer_max_bytes) {
    out.list.push_back({from, answer_frame(from.request, a)});
    return;
  }
  reads_.spend(size);  // the answer was built even though it is not sent
  a.clear_result();
  out.list.push_back({from, delegate_to_peer(from, a)});
}

/// Returns a frame that asks the forwarding peer to answer the query itself, from this state or a
/// newer one.
frame_ptr state_reader::delegate_to_peer(const origin& from, const pb::Answer& head) {
  const auto confirmed = answer_frame(from.request, head);
  auto header = confirmed->header();
  header.target = from.peer;
  return confirmed->with_header(header);
}

void state_reader::backup(const origin& from, const pb::Query& q, node_id forwarding_peer,
                          answers& out) {
  const auto id = q.backup().id();
  if (id == 0 && forwarding_peer) {
    pb::Answer a;
    a.set_index(machine_.applied_index().value());
    complete_header(a);
    out.list.push_back({from, delegate_to_peer(from, a)});
    return;
  }
  const auto code =
      id == 0 ? backups_.begin(system_, from, q.who(), machine_) : backups_.send_next(from, id);
  if (code == errc::ok) return;
  auto e = code == errc::overloaded
               ? make_error(code, "this node is already sending as many backups as it can")
               : make_error(code, "this node does not have that backup any more",
                            "start the backup again");
  if (code == errc::overloaded) e.retry_after_ms = 1000;
  refuse(from, e);
}

/// If this node has no lease, the answer to a stale read shows its VMs as frozen.
state::list_options state_reader::list_options_for(const pb::Query& q) const {
  const auto ended = q.stale() ? lease_expired_at_ms() : std::nullopt;
  const bool names_nodes = q.has_node_list() || q.has_vm_list() || q.has_vm_search() ||
                           q.has_task_list() || q.has_task_show() || q.has_cluster_plan();
  return {.without_lease = ended ? info_.self : node_id{},
          .since_ms = ended.value_or(0),
          .observer = names_nodes ? current_node_view(info_) : state::node_observer{},
          .now_ms = unix_time_ms()};
}

/// Returns the wall-clock time at which the lease expired, 0 if the node has had no lease since the
/// host booted, or nullopt if the lease is valid.
std::optional<std::int64_t> state_reader::lease_expired_at_ms() const {
  const auto now = net::boottime_ns();
  const auto ends = info_.lease_ends_ns.load(std::memory_order_relaxed);
  if (now < ends) return std::nullopt;
  return ends == 0 ? 0 : unix_time_ms() - static_cast<std::int64_t>((now - ends) / 1'000'000);
}

void state_reader::add_node_condition(pb::Answer& a, bool stale) const {
  if (!a.has_vm() || a.vm().node() == 0) return;
  const node_id where{a.vm().node()};
  const auto ended = lease_expired_at_ms();
  if (stale && where == info_.self && ended)
    return state::show_without_lease(*a.mutable_vm(), *ended);
  const auto observer = current_node_view(info_);
  const auto node = machine_.node(where);
  if (observer && node && !is_responsive(*node, observer(where)))
    state::show_unreachable(*a.mutable_vm(), state::names_of(*machine_.inventory()));
}

error state_reader::witness_has_no_data() const {
  return make_error(errc::invalid_state,
                    "node " + to_string(info_.self) + " is a witness: it has no data",
                    "omit --stale, or ask another node");
}

void state_reader::complete_header(pb::Answer& a) const {
  a.set_node(info_.self.value());
  a.set_term(info_.flags->term().value());
}

// The Raft actor has just updated shared_info::raft. The members' progress and the commit index are
// therefore consistent, and no entry that was committed later has been applied yet.
void state_reader::cluster_status(const status_query& question) {
  pb::Query q;
  CHECK(parse(q, question.query->body()));  // it was already parsed on arrival
  auto a = std::make_shared<pb::Answer>();
  machine_.answer(q, *a);
  complete_header(*a);
  auto& status = *a->mutable_status();
  const auto view = info_.raft.load();
  status.set_cluster_id(info_.cluster.value());
  if (view) complete_status(*view, info_, *machine_.inventory(), status);
  if (q.who().outside()) return answer(question.from, status_for_non_member(*a, q.who().node()));
  status.set_applied_index(machine_.applied_index().value());
  status.set_voters(machine_.voters_wanted());
  status.set_failover_after_seconds(machine_.failover_after_seconds());
  const auto witnesses = up_to_date_witnesses(info_);
  auto& behind = *status.mutable_behind();
  for (const auto id : witnesses)
    behind.erase(std::remove(behind.begin(), behind.end(), id), behind.end());
  if (const auto* found = problems_.for_status())
    *status.mutable_problems() = state::shown_problems(*found, machine_.permissions_of(q.who()));
  const survey_input now{machine_.for_hosts(), machine_.applied_index(), survey_};
  if (const auto survey = info_.witness ? nullptr : survey_for_status(now))
    *status.mutable_reserve() =
        survey->shown(now.of, current_node_view(info_), machine_.permissions_of(q.who()));
  post(to_.cache, complete_answer{question.from, std::move(a), machine_.inventory(), nullptr});
}

void state_reader::request_survey() {
  survey_input now{machine_.for_hosts(), machine_.applied_index(), survey_};
  if (const auto latest = survey_->load(); !latest || !latest->is_current_for(now.of))
    post(to_.planner, survey_request{std::make_shared<survey_input>(std::move(now))});
}

const state::problem_list* state_reader::watch_problems() {
  const auto survey = survey_->load();
  problems_.tick(survey ? survey->vms_without_room() : 0);
  return problems_.latest();
}

/// Returns the state machine's answer for a VM that does not exist, including the applied index.
pb::Answer state_reader::vm_not_found_answer(const std::string& tenant, const std::string& name,
                                             const frame& asked) const {
  pb::Query q;
  CHECK(parse(q, asked.body()));  // for its caller, who decides what the hint may reveal
  q.clear_q();
  q.mutable_vm_show()->set_tenant(tenant);
  q.mutable_vm_show()->set_name(name);
  pb::Answer a;
  machine_.answer(q, a);
  complete_header(a);
  return a;
}

void state_reader::explain(const origin& from, const pb::Query& q, const frame_ptr& frame) {
  const auto& wanted = q.vm_explain();
  auto vm = machine_.vm(wanted.tenant(), wanted.name());
  if (!vm) {
    answer(from, vm_not_found_answer(wanted.tenant(), wanted.name(), *frame));
    return;
  }
  if (vm->has_move() || state::explains_migration(*machine_.inventory(), *vm, wanted)) {
    pb::Answer a;  // a rare query, so it is not cached
    machine_.answer(q, a);
    if (a.has_decision())
      add_local_view(current_node_view(info_), *machine_.inventory(), *vm, *a.mutable_decision());
    complete_header(a);
    answer(from, a);
    return;
  }
  auto a = std::make_shared<pb::Answer>();
  complete_header(*a);
  a->set_index(machine_.applied_index().value());
  post(to_.cache, complete_answer{from, std::move(a), machine_.inventory(), std::move(vm)});
}

/// Returns the VM if it is on this node. Otherwise returns null, after forwarding the query to the
/// VM's node or answering with an error. If the VM has no node, `consequence` completes the error
/// message.
vm_ptr state_reader::local_vm_or_forward(const origin& from, const pb::VmRef& wanted,
                                         const char* consequence, const frame_ptr& frame) {
  auto vm = machine_.vm(wanted.tenant(), wanted.name());
  if (!vm) {
    answer(from, vm_not_found_answer(wanted.tenant(), wanted.name(), *frame));
    return nullptr;
  }
  const node_id where{vm->node()};
  if (where == info_.self) return vm;
  if (!where) {
    pb::Answer a;
    complete_header(a);
    a.set_index(machine_.applied_index().value());
    a.set_error(static_cast<std::uint32_t>(errc::invalid_state));
    a.set_message("VM '" + wanted.name() + "' is not on any node, so " + consequence);
    a.set_hint(describe::sentence_for(state::why_of(*vm), limits::level,
                                      state::names_of(*machine_.inventory())));
    if (vm->desired() == pb::DESIRED_STOPPED)
      a.set_hint("`vm start " + wanted.name() + "` places it on a node");
    answer(from, a);
    return nullptr;
  }
  forward_to_node(from, *vm, frame, where);
  return nullptr;
}

void state_reader::forward_to_node(const origin& from, const pb::Vm& vm, const frame_ptr& frame,
                                   node_id where) {
  // The node that has forwarded the query here knows a later or an earlier state of the VM.
  if (is_forwarded(*frame))
    return refuse(from, make_error(errc::invalid_state,
                                   "VM " + vm.spec().name() + " is migrating, starting or stopping",
                                   "try again in a few seconds"));
  auto header = frame->header();
  header.kind = frame_kind::local;
  post(to_.router, reroute{from, frame->with_header(header), where});
}

bool state_reader::is_reachable(node_id node) const {
  if (node == info_.self) return true;
  const auto view = info_.links.load();
  if (!view) return false;
  const auto link = std::ranges::find(view->links, node, &link_view::one::node);
  return link != view->links.end() && link->connected && !link->silent;
}

/// Answers `vm explain --reach` from the state. If the connection is allowed, the destination VM's
/// node also tests whether the port is open.
void state_reader::explain_reach(const origin& from, const pb::Query& q, const frame_ptr& frame) {
  pb::Answer a;
  machine_.answer(q, a);
  complete_header(a);
  const auto& wanted = q.vm_reach();
  const auto address = parse_ipv4(a.lines().listener());
  if (!address) return answer(from, a);
  a.mutable_lines()->clear_listener();
  pb::VmRef vm;
  vm.set_tenant(wanted.to_tenant().empty() ? wanted.tenant() : wanted.to_tenant());
  vm.set_name(wanted.to());
  const auto answer_untested = [&](const std::string& why) {
    a.mutable_lines()->add_lines("the port was not tested: " + why);
    answer(from, a);
  };
  const auto target_vm = machine_.vm(vm.tenant(), vm.name());
  if (target_vm && target_vm->node() != 0 && !is_reachable(node_id{target_vm->node()}))
    return answer_untested("node " + std::to_string(target_vm->node()) +
                           ", which runs the VM, does not respond");
  if (!local_vm_or_forward(from, vm, "it is not listening on any port", frame)) return;
  if (info_.network == nullptr) return answer(from, a);
  const auto port = static_cast<std::uint16_t>(wanted.port());
  const auto started = port_probes_.start([this, from, a, address = *address, port] mutable {
    a.mutable_lines()->add_lines(info_.network->probe_port(address, port));
    post(to_.router, answers{{{from, answer_frame(from.request, a)}}});
  });
  if (started) return;
  answer_untested(started.error().code == errc::overloaded
                      ? "this node is already testing as many ports as it can; try again"
                      : started.error().message);
}

/// Answers with the VM's output on its current node, preceded by its last output on the previous
/// node. For a VM that has no node, answers with the output that remains on its last node.
void state_reader::logs(const origin& from, const pb::Query& q, const frame_ptr& frame) {
  const auto& wanted = q.vm_logs();
  const auto vm = machine_.vm(wanted.tenant(), wanted.name());
  const node_id former{vm && !vm->traces().empty() ? *vm->traces().rbegin() : 0};
  if (former && vm->node() == 0) return logs_of_unplaced_vm(from, q, frame, former);
  pb::VmRef ref;
  ref.set_tenant(wanted.tenant());
  ref.set_name(wanted.name());
  const auto here = local_vm_or_forward(from, ref, "it has no console", frame);
  if (!here) return;
  logs_request r{from, here->id(), lines_of(wanted), machine_.applied_index(), wanted.after(), {}};
  if (former && wanted.after().empty() && is_reachable(former))
    logs_with_previous_node(std::move(r), wanted, former);
  else
    post(to_.vm, std::move(r));
}

/// Answers with the output that remains on this node, wherever the VM runs now.
void state_reader::leftover_logs(const origin& from, const pb::Query& q, const frame_ptr& frame) {
  const auto& wanted = q.vm_left_logs();
  const auto vm = machine_.vm(wanted.tenant(), wanted.name());
  if (!vm) return answer(from, vm_not_found_answer(wanted.tenant(), wanted.name(), *frame));
  post(to_.vm, logs_request{
                   from, vm->id(), lines_of(wanted), machine_.applied_index(), wanted.after(), {}});
}

void state_reader::logs_of_unplaced_vm(const origin& from, const pb::Query& asked,
                                       const frame_ptr& frame, node_id last) {
  const auto& wanted = asked.vm_logs();
  pb::Query q;
  *q.mutable_who() = asked.who();
  *q.mutable_vm_left_logs() = wanted;
  if (last == info_.self) return leftover_logs(from, q, frame);
  if (!is_reachable(last))
    return refuse(from, make_error(errc::unavailable,
                                   "VM '" + wanted.name() + "' is not on any node, and node " +
                                       state::names_of(*machine_.inventory())(last.value()) +
                                       ", where it last ran, does not respond",
                                   "see `vm show " + wanted.name() + "`"));
  auto header = frame->header();
  header.kind = frame_kind::local;
  post(to_.router, reroute{from, frame::make(header, to_slice(q)), last});
}

void state_reader::logs_with_previous_node(logs_request here, const pb::VmLogs& wanted,
                                           node_id former) {
  const auto names = state::names_of(*machine_.inventory());
  const auto separator = "---- above: on node " + names(former.value()) + "; below: on node " +
                         names(info_.self.value()) + " ----";
  system_.spawn<remote_console>(
      to_, former, wanted,
      [&to = to_, here = std::move(here), separator](std::vector<std::string> left) mutable {
        if (!left.empty()) left.push_back(separator);
        here.before = std::move(left);
        post(to.vm, std::move(here));
      });
}

void state_reader::console(const origin& from, const pb::Query& q, const frame_ptr& frame) {
  pb::VmRef vm;
  const auto set_vm_from = [&vm](const auto& request) {
    vm.set_tenant(request.tenant());
    vm.set_name(request.name());
  };
  if (q.has_console_read()) set_vm_from(q.console_read());
  if (q.has_console_write()) set_vm_from(q.console_write());
  if (q.has_guest_exec()) set_vm_from(q.guest_exec());
  if (q.has_guest_file()) set_vm_from(q.guest_file());
  if (q.has_screen()) set_vm_from(q.screen());
  const bool for_agent = q.has_guest_exec() || q.has_guest_file();
  if (for_agent && is_forwarded(*frame) && !machine_.vm(vm.tenant(), vm.name())) {
    // The forwarding node has the VM in its state, but this node has not applied its creation yet.
    auto why = make_error(errc::invalid_state, "VM '" + vm.name() + "' is not on its node yet");
    why.retry_after_ms = guest_limits::ask_again_ms;
    return refuse(from, why);
  }
  const char* missing = q.has_screen() ? "it has no screen" : "it has no console";
  if (const auto here =
          local_vm_or_forward(from, vm, for_agent ? "its guest is not running" : missing, frame))
    post(to_.vm,
         console_request{from, here->id(), machine_.applied_index(), with_own_memory(frame)});
}

/// A job that needs a VM's disks runs on the VM's node. If the VM has no guest, the job can run on
/// any node that has its disks, or on this node if none has.
void state_reader::start_job_near_disks(const origin& from, const std::string& tenant,
                                        const std::string& name, const frame_ptr& frame) {
  const auto vm = machine_.vm(tenant, name);
  if (!vm) return answer(from, vm_not_found_answer(tenant, name, *frame));
  const auto take_on = [&](node_id node) {
    if (node != info_.self) return forward_to_node(from, *vm, frame, node);
    post(to_.images, local_query{from, with_own_memory(frame)});
  };
  const node_id own{vm->node()};
  const auto idle = state::healthy_idle_replicas(*vm, *machine_.inventory());
  const auto locations = state::locations_of(*vm, machine_.inventory()->level);
  // The sender may not reach a node that this one would prefer.
  const auto& usable = idle.empty() && blixard::vm::is_at_rest(*vm) ? locations : idle;
  if (is_forwarded(*frame) && std::ranges::count(usable, info_.self.value()) != 0)
    return take_on(info_.self);
  for (const auto healthy : idle)
    if (const node_id node{healthy}; is_reachable(node)) return take_on(node);
  if (own && (is_reachable(own) || !blixard::vm::is_at_rest(*vm))) return take_on(own);
  if (locations.empty()) return take_on(own ? own : info_.self);
  if (std::ranges::find(locations, info_.self.value()) != locations.end())
    return take_on(info_.self);
  for (const auto location : locations)
    if (const node_id node{location}; is_reachable(node)) return take_on(node);
  refuse(from, make_error(errc::unavailable,
                          "the disks of VM '" + name + "' are on node " +
                              state::names_of(*machine_.inventory())(locations.front()) +
                              ", which does not respond",
                          "see `node list`"));
}

/// Handles queries about image files and image jobs.
void state_reader::answer_image_query(const origin& from, const pb::Query& q,
                                      const frame_ptr& frame) {
  const bool has_its_node = q.job_start().workflow() != 0;
  if (const auto& take = q.job_start().snapshot(); q.job_start().has_snapshot() && !has_its_node)
    return start_job_near_disks(from, take.tenant(), take.vm(), frame);
  if (q.job_start().has_restore()) sync_backup_targets(machine_, info_);
  const auto& fetch = q.job_start().restore();
  if (fetch.has_attach() ||
      (fetch.restore().replace() && !fetch.restore().accept_loss() && !has_its_node))
    return start_job_near_disks(from, fetch.tenant(), target_vm_of(fetch), frame);
  post(to_.images, local_query{from, with_own_memory(frame)});
}

void state_reader::expire(std::uint64_t now_ns) {
  std::erase_if(digests_, [&](const waiting_digest& w) { return w.from.is_late(now_ns); });
  reads_.expire(now_ns);
  if (!event_waiters_.empty()) serve_event_waiters(now_ns);
}

}  // namespace blixard::actors
