// The entry points of the state machine: applies entries, dispatches commands and queries to their
// rules, and computes the digest. See machine.hpp.
#include "runtime/state/tables/machine.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/tables/dry_run.hpp"

#include <algorithm>
#include <array>
#include <type_traits>

#include "messages/byte_limits.hpp"
#include "messages/domain/error_details.hpp"
#include "messages/domain/identities.hpp"
#include "messages/domain/image_holders.hpp"
#include "messages/domain/principal.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_access_bugs.hpp"
#include "runtime/base/os/heap.hpp"
#include "runtime/describe/annotate.hpp"
#include "runtime/state/core/condition.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/list_chunks.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/core/node_names.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/placement/live_move.hpp"
#include "runtime/state/placement/replica_placement.hpp"
#include "runtime/state/rules/cluster/clock.hpp"
#include "runtime/state/rules/cluster/event_record.hpp"
#include "runtime/state/rules/cluster/revisions.hpp"
#include "runtime/state/rules/cluster/setting_changes.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/rescue.hpp"
#include "runtime/state/rules/network/firewall_rules.hpp"
#include "runtime/state/rules/network/nics.hpp"
#include "runtime/state/rules/network/services.hpp"
#include "runtime/state/rules/workflows/workflows.hpp"
#include "runtime/state/tables/host_view.hpp"
#include "runtime/state/tables/key_requests.hpp"
#include "runtime/state/tables/replica_invariants.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

applied_result::applied_result() : answer(std::make_unique<pb::Answer>()) {}
applied_result::~applied_result() = default;
applied_result::applied_result(applied_result&&) noexcept = default;
applied_result& applied_result::operator=(applied_result&&) noexcept = default;

namespace {

// The heap is tidied once per this many entries (os/heap.hpp). The snapshot thread frees little
// memory in between.
constexpr std::uint64_t entries_per_heap_tidy = 16;

template <class Ids>
void sort_unique(Ids& ids) {
  std::sort(ids.begin(), ids.end());
  ids.erase(std::unique(ids.begin(), ids.end()), ids.end());
}

/// `is_put` keeps the memory of an earlier put's result. A put always overwrites or drops it.
void reset(applied_result& r, bool is_put) {
  if (!r.answer) r.answer = std::make_unique<pb::Answer>();
  auto* const kept = is_put ? r.answer->release_kv() : nullptr;
  r.answer->Clear();
  if (kept != nullptr) r.answer->set_allocated_kv(kept);
  r.changed = {};
  r.duplicate = false;
  r.refused_puts.clear();
}

/// Encodes the message, hint and details of a remembered answer. They are not part of the digest,
/// so they may differ between versions.
std::string answer_text(const pb::Answer& answer) {
  pb::Answer texts;
  texts.set_message(bounded(answer.message(), limits::remembered_text_max_bytes));
  texts.set_hint(bounded(answer.hint(), limits::remembered_text_max_bytes));
  if (answer.has_details()) *texts.mutable_details() = answer.details();
  return texts.SerializeAsString();
}

/// Adds the derived text that is neither in the state nor in a remembered answer.
void add_derived_text(const fleet& all, pb::Answer& answer) {
  const auto& in = all.inventory();
  if (answer.has_vm()) {
    show_down_links(in, *answer.mutable_vm());
    show_misplaced_replicas(in, *answer.mutable_vm());
    show_removed_replicas(in, *answer.mutable_vm());
    for (auto& disk : *answer.mutable_vm()->mutable_disks()) show_pool_move(in, answer.vm(), disk);
  }
  if (answer.has_rescue()) explain_rescue(in, answer);
  if (answer.has_disks())
    for (auto& disk : *answer.mutable_disks()->mutable_items()) {
      show_removed_replicas(in, *disk.mutable_disk());
      if (const auto vm = all.owner_of(disk.disk().id()))
        show_pool_move(in, *vm, *disk.mutable_disk());
    }
  if (answer.has_vm() || answer.has_decision()) describe::annotate(answer, names_of(in));
  if (answer.error() != 0 && !answer.decision().fix().empty())
    answer.set_hint(answer.decision().fix());
  if (answer.has_nodes())
    for (auto& node : *answer.mutable_nodes()->mutable_nodes()) append_problems_to_reason(node);
  show_conditions({}, answer);
}

/// The router checks these commands, which are too frequent to carry a caller.
bool is_about_keys(const pb::Command& c) {
  return c.has_kv_put() || c.has_kv_puts() || c.has_kv_cas() || c.has_kv_delete();
}

/// Hashes the caller's name for its session; 0 if there is no caller. Root on any node has the same
/// hash.
std::uint64_t hash_of_name(const pb::Who& who) {
  if (who.name().empty() && who.node() == 0) return 0;
  return hash_of(object_kind::session, 0, who.name()).low | 1;
}

std::string without_texts(pb::Answer answer) {
  answer.clear_message();
  answer.clear_hint();
  answer.clear_details();
  return answer.SerializeAsString();
}

/// Runs `change`. Test builds then check what it has done to replicas.
template <class Change>
void with_replica_invariants([[maybe_unused]] const fleet& all,
                             [[maybe_unused]] const changes& changed,
                             [[maybe_unused]] replica_effect declared, const Change& change) {
#ifdef BLIXARD_FAULT_POINTS
  const auto before = all.frozen();
  change();
  CHECK_EQ(broken_replica_invariant(before, all, changed, declared), std::string{});
#else
  change();
#endif
}

}  // namespace

void refuse(pb::Answer& answer, errc code, std::string message, std::string hint,
            const error_details& details) {
  set_error(answer, make_error(code, std::move(message), std::move(hint), details));
}

// ---------------------------------------------------------------- apply

void machine::tables::apply(const entry& e, applied_result& out) {
  CHECK_EQ(e.index, applied.next());
  const bool has_plain_puts = read_plain_puts(*this, e, plain_puts);
  reset(out, has_plain_puts);
  applied = e.index;
  applied_term = e.term;
  if (applied.value() % entries_per_heap_tidy == 0) sort_freed_chunks();
  vms_and_nodes.begin(e.index, &out.changed);
  out.answer->set_index(e.index.value());
  out.answer->set_term(e.term.value());
  if (e.kind == entry_kind::conf) {
    pb::ConfChange change;
    if (change.ParseFromArray(e.data.data(), static_cast<int>(e.data.size()))) {
      begin_change(*this, change);
      with_replica_invariants(vms_and_nodes, out.changed, replica_effect::run,
                              [&] { apply_membership_change(command_context{*this}, change); });
    }
    out.answer->mutable_done();
  } else if (e.data.empty()) {
    out.answer->mutable_done();
  } else if (has_plain_puts) {
    put_keys(command_context{*this}, plain_puts, e.data, out);
  } else if (const auto put = view_kv_put(e.data)) {
    execute_once(put->client, put->seq, 0, e, out,
                 [&](pb::Answer&) { put_key(command_context{*this}, *put, out); });
    if (out.duplicate) add_derived_text(vms_and_nodes, *out.answer);
  } else {
    execute(e, out);
    add_derived_text(vms_and_nodes, *out.answer);
    if (out.answer->has_vm()) warn_of_suspect_base(*this, caller_permissions, *out.answer);
    if (out.answer->has_rules() && !out.duplicate)
      for (auto& rule : *out.answer->mutable_rules()->mutable_items())
        show_rule_warning(*this, caller_permissions, rule);
  }
  if (!out.changed.vms.empty() || !out.changed.nodes.empty() || !out.changed.disks.empty())
    update_policies(command_context{*this}, out.changed.disks);
  if (!out.changed.nodes.empty()) update_floating_addresses(command_context{*this});
  // A drain also waits for snapshots, whose changes are not in `changed`.
  if (out.changed.summary || !out.changed.vms.empty() ||
      (level() >= drained_snapshots_level && !vms_and_nodes.drains().empty()))
    update_tasks(command_context{*this}, !out.changed.nodes.empty());
  if (!out.changed.vms.empty()) record_finished_vm_tasks(command_context{*this});
  vms_and_nodes.begin(e.index, nullptr);
  if (may_have_events(*this)) record_events(*this, out.answer->error());
  sort_unique(out.changed.vms);
  sort_unique(out.changed.nodes);
}

template <class Run>
void machine::tables::execute_once(std::string_view client, std::uint64_t seq, std::uint64_t caller,
                                   const entry& e, applied_result& out, Run&& run) {
  pb::Answer& answer = *out.answer;
  if (client.empty()) return run(answer);
  if (client.size() > limits::client_name_max_bytes)
    return refuse(answer, errc::invalid_argument, "the client's name is longer than 255 bytes");
  if (seq == 0) return refuse(answer, errc::invalid_argument, "a client's sequence starts at 1");
  const auto command = level() == 0 ? 0 : fingerprint(e.data.text(), level() >= one_clock_level);
  const auto known = sessions.look_up(client, seq, command, caller);
  switch (known.what) {
    case session_table::verdict::fresh:
      run(answer);
      if (level() < codes_level || answer.error() == 0) {
        answer.clear_details();  // here, the whole answer is in the digest
        sessions.remember(client, seq, applied.value(), answer.SerializeAsString(), command, {},
                          caller);
      } else {
        sessions.remember(client, seq, applied.value(), without_texts(answer), command,
                          answer_text(answer), caller);
      }
      return;
    case session_table::verdict::repeated:
      CHECK(answer.ParseFromString(*known.answer));
      if (known.texts) CHECK(answer.MergeFromString(*known.texts));
      out.duplicate = true;
      if (injected(access_bug::event_for_repeat)) has_pending_event = !view_kv_put(e.data);
      break;
    case session_table::verdict::different_command:
      refuse(answer, errc::conflict,
             "sequence " + std::to_string(seq) + " of client " + quote(client) +
                 " was another command, which has been carried out",
             "nothing was done now; each command needs a sequence of its own",
             {.cause = error_cause::sequence_reused});
      break;
    case session_table::verdict::forgotten:
      // Not invalid_state, which would imply that the command never ran. It may have.
      refuse(answer, errc::internal,
             "sequence " + std::to_string(seq) + " of client " + quote(client) +
                 " is too old: answers up to " + std::to_string(known.floor) +
                 " are forgotten, and with them what became of it",
             "nothing was done now; use a higher sequence for a new command",
             {.cause = error_cause::sequence_forgotten});
      break;
  }
  sessions.touch(client, applied.value());
}

void machine::tables::execute(const entry& e, applied_result& out) {
  if (!scratch.ParseFromArray(e.data.data(), static_cast<int>(e.data.size()))) {
    refuse(*out.answer, errc::internal, "the entry is not a command");
    return;
  }
  if (level() < permissions_level) scratch.clear_who();
  if (level() >= one_clock_level && scratch.clock().epoch() != 0)
    scratch.set_time_ms(advance_clock(*this, scratch.clock()));
  // This precedes the session, so that a command which an old node has passed on can be retried.
  if (level() >= callers_level && is_nameless(scratch.who()) && !is_about_keys(scratch))
    return refuse(*out.answer, errc::unavailable, "the command has no caller, and was not applied",
                  "try again");
  if (injected(access_bug::checked_before_repeat) && !scratch.who().name().empty() &&
      permissions_of(scratch.who()).highest_role() == pb::ROLE_NONE &&
      sessions.look_up(scratch.client(), scratch.seq(), 0, 0).what != session_table::verdict::fresh)
    return dispatch(scratch, out);
  execute_once(scratch.client(), scratch.seq(), hash_of_name(scratch.who()), e, out,
               [&](pb::Answer&) { dispatch_with_workflows(*this, out); });
}

void machine::tables::dispatch(const pb::Command& c, applied_result& out) {
  time_ms = std::clamp<std::int64_t>(c.time_ms(), 0, time_max_ms);
  const auto* rule = rule_of_command(static_cast<std::uint32_t>(c.op_case()));
  if (rule == nullptr || rule->level > level())
    return refuse(*out.answer, errc::internal, "the entry's command is not known to this version");
  if (!injected(access_bug::permissions_of_last_caller) || who.name().empty() ||
      who.name() != c.who().name())
    caller_permissions = permissions_of(c.who());
  who = c.who();
  permission_check j{c.who(), caller_permissions};
  rule->needs(*this, c, j);
  needs::right_to_read(*this, rule->flow, c, j);
  // What nodes report and decide by themselves is recorded as the cluster's work.
  if (rule->from == proposer::node && level() >= callers_level && who.node() != 0 &&
      who.from().empty())
    who.Clear();
  has_pending_event = true;
  denied_role = j.lacks();
  if (const auto& why = j.refusal()) return set_error(*out.answer, *why);
  if (!check_conditions(*this, c, *out.answer)) return;
  const auto before = level() >= audit_level ? settings_changed_by(*this, c) : nullptr;
  with_replica_invariants(vms_and_nodes, out.changed, rule->effect,
                          [&] { rule->run(command_context{*this}, c, out); });
  if (before && out.answer->error() == 0)
    add_changes(*before, *settings_changed_by(*this, c), pending_changes);
}

std::uint64_t machine::tables::stored_bytes() const noexcept {
  return std::apply([](const auto&... table) { return (table.stored_bytes() + ...); }, all);
}

bool machine::tables::has_capacity(std::uint64_t bytes, pb::Answer& answer) const {
  if (stored_bytes() + bytes <= limits::state_max_bytes) return true;
  refuse(answer, errc::quota_exceeded,
         "the keys and VMs of the cluster would have more than " +
             size_text(limits::state_max_bytes, level()) + ", their limit",
         "delete keys or VMs that are not needed any more");
  return false;
}

// ---------------------------------------------------------------- digest

hash128 machine::tables::counters_hash() const {
  const auto& in = vms_and_nodes.inventory();
  const std::array<std::uint64_t, 7> counters{applied.value(),
                                              applied_term.value(),
                                              next_vm_id,
                                              in.version.value(),
                                              in.summary_version.value(),
                                              in.round_robin.value(),
                                              in.level};
  // Level 0 is not hashed, so that the digest matches that of the first release, which has no
  // level.
  const std::size_t hashed = counters.size() - (in.level == 0 ? 1 : 0);
  return hash_of(object_kind::counters, 0,
                 {reinterpret_cast<const char*>(counters.data()), hashed * sizeof counters[0]});
}

hash128 machine::tables::digest() const {
  hash128 out = counters_hash();
  std::apply([&](const auto&... table) { ((out += table.sum()), ...); }, all);
  return out;
}

hash128 machine::tables::digest_from_scratch() const {
  hash128 out = counters_hash();
  std::apply([&](const auto&... table) { ((out += table.sum_from_scratch()), ...); }, all);
  return out;
}

// ---------------------------------------------------------------- rules

namespace {

/// The rules of all rule sets, indexed by field number.
struct rule_index {
  static constexpr std::size_t numbers = 512;
  std::array<const command_rule*, numbers> commands{};
  std::array<const query_rule*, numbers> queries{};
  std::array<const names_rule*, numbers> names{};
  std::vector<decltype(rule_set::check_quota)> check_quota;

  rule_index() {
    const auto enter = [](auto& into, std::size_t number, const auto& rule) {
      CHECK_LT(number, numbers);
      CHECK(into[number] == nullptr);
      into[number] = &rule;
    };
    const auto add = [&](const std::vector<const rule_set*>& rule_sets) {
      for (const auto* n : rule_sets) {
        for (const auto& r : n->commands) enter(commands, static_cast<std::size_t>(r.field), r);
        if (n->check_quota != nullptr) check_quota.push_back(n->check_quota);
        for (const auto& r : n->queries) enter(queries, static_cast<std::size_t>(r.field), r);
        for (const auto& r : n->names) enter(names, static_cast<std::size_t>(r.what), r);
      }
    };
    [&]<replicated_table... Tables>(std::type_identity<std::tuple<Tables...>>) {
      (add(Tables::rule_sets()), ...);
    }
    (std::type_identity<all_tables>{});
  }
};

const rule_index& rules() {
  static const rule_index book;
  return book;
}

}  // namespace

bool check_quotas(const command_context& w, const demand& more, pb::Answer& answer) {
  return std::ranges::all_of(rules().check_quota,
                             [&](const auto check_quota) { return check_quota(w, more, answer); });
}

pb::Answer apply_nested_command(const command_context& w, const pb::Command& c) {
  applied_result out;
  out.answer = std::make_unique<pb::Answer>();
  rule_of_command(static_cast<std::uint32_t>(c.op_case()))->run(w, c, out);
  return std::move(*out.answer);
}

const rule_set& no_rules() {
  static const rule_set none;
  return none;
}

const command_rule* rule_of_command(std::uint32_t field) noexcept {
  return field < rule_index::numbers ? rules().commands[field] : nullptr;
}
const query_rule* rule_of_query(std::uint32_t field) noexcept {
  return field < rule_index::numbers ? rules().queries[field] : nullptr;
}
const names_rule* rule_of_names(std::uint32_t what) noexcept {
  return what < rule_index::numbers ? rules().names[what] : nullptr;
}

// ---------------------------------------------------------------- queries

void machine::tables::answer(const pb::Query& query, pb::Answer& out) const {
  out.Clear();
  out.set_index(applied.value());
  out.set_term(applied_term.value());
  const auto* rule = rule_of_query(static_cast<std::uint32_t>(query.q_case()));
  if (rule != nullptr && rule->answer != nullptr) {
    rule->answer(*this, query, out);
    return add_derived_text(vms_and_nodes, out);
  }
  if (rule != nullptr || query.has_complete()) return answer_with_full_list(query, out);
  refuse(out, errc::unsupported, "the replicated state cannot answer this query");
}

void machine::tables::answer_with_full_list(const pb::Query& query, pb::Answer& out) const {
  const auto made = list(query, {});
  while (made->proceed()) {
  }
  std::string bytes;
  for (const slice& chunk : made->take(out)) bytes += chunk.text();
  CHECK(out.ParseFromString(bytes));
}

std::unique_ptr<listing> machine::tables::list(const pb::Query& query,
                                               const list_options& asked) const {
  auto options = asked;
  options.caller_permissions = permissions_of(query.who());
  if (!query.has_complete()) {
    const auto* rule = rule_of_query(static_cast<std::uint32_t>(query.q_case()));
    return rule == nullptr || rule->list == nullptr ? nullptr : rule->list(*this, query, options);
  }
  const auto* rule = rule_of_names(static_cast<std::uint32_t>(query.complete().what()));
  // A kind of name that only a newer version supports gets an empty list.
  return rule == nullptr ? std::make_unique<name_listing>(std::string{})
                         : rule->list(*this, query.complete().prefix(), options.caller_permissions);
}

// ---------------------------------------------------------------- machine

machine::machine() : t_(std::make_unique<tables>()) {}
machine::~machine() = default;
machine::machine(machine&&) noexcept = default;
machine& machine::operator=(machine&&) noexcept = default;

void machine::apply(const entry& e, applied_result& out) { t_->apply(e, out); }

applied_result machine::apply(const entry& e) {
  applied_result out;
  t_->apply(e, out);
  return out;
}

void machine::skip_to_index(log_index index, blixard::term term) noexcept {
  t_->applied = index;
  t_->applied_term = term;
}

log_index machine::applied_index() const noexcept { return t_->applied; }
blixard::term machine::applied_term() const noexcept { return t_->applied_term; }
log_index machine::last_event_index() const noexcept {
  return std::get<event_table>(t_->all).last_index();
}

void machine::answer(const pb::Query& query, pb::Answer& out) const { t_->answer(query, out); }

pb::Answer machine::answer_own(pb::Query query) const {
  query.mutable_who()->set_node(UINT64_MAX);  // not this node's id, which may have been removed
  return answer(query);
}

pb::Answer machine::answer(const pb::Query& query) const {
  pb::Answer out;
  t_->answer(query, out);
  return out;
}

std::unique_ptr<listing> machine::list(const pb::Query& query, const list_options& options) const {
  return t_->list(query, options);
}

std::shared_ptr<const state::inventory> machine::inventory() const {
  return t_->vms_and_nodes.publish();
}

std::shared_ptr<const pb::Vm> machine::vm(vm_id id) const { return t_->vms_and_nodes.vm(id); }

std::shared_ptr<const pb::Vm> machine::vm(std::string_view tenant, std::string_view name) const {
  return t_->vms_and_nodes.vm(tenant_or_default(tenant), name);
}

std::vector<std::shared_ptr<const pb::Vm>> machine::vms_on(node_id node) const {
  std::vector<vm_ptr> out;
  for (const vm_id id : t_->vms_and_nodes.vms_on(node)) out.push_back(t_->vms_and_nodes.vm(id));
  return out;
}

std::vector<std::shared_ptr<const pb::Vm>> machine::vms_after(vm_id after, std::size_t max) const {
  std::vector<vm_ptr> out;
  t_->vms_and_nodes.vms().for_each_from(vm_id{after.value() + 1}, [&](const vm_item& i) {
    out.push_back(i.vm);
    return out.size() < max;
  });
  return out;
}

std::shared_ptr<const pb::NamedDisk> machine::disk(const std::string& key) const {
  const auto* item = t_->vms_and_nodes.detached_disks().items().find(std::string_view{key});
  return item == nullptr ? nullptr : item->message;
}

std::vector<std::shared_ptr<const pb::NamedDisk>> machine::disks_after(const std::string& after,
                                                                       std::size_t max) const {
  std::vector<std::shared_ptr<const pb::NamedDisk>> out;
  const std::string_view key{after};
  t_->vms_and_nodes.detached_disks().items().for_each_from(key, [&](const disk_table::item& i) {
    if (i.message->key() != key) out.push_back(i.message);
    return out.size() < max;
  });
  return out;
}

std::vector<std::shared_ptr<const pb::Vm>> machine::pending_vms(const pb::Vm* after,
                                                                std::size_t max) const {
  const auto& pending = t_->vms_and_nodes.by<node_index>().pending();
  std::vector<vm_ptr> out;
  auto it = after == nullptr ? pending.begin() : pending.upper_bound(pending_position::of(*after));
  for (; it != pending.end() && out.size() < max; ++it) out.push_back(t_->vms_and_nodes.vm(it->id));
  return out;
}

std::shared_ptr<const pb::Node> machine::node(node_id id) const {
  return t_->vms_and_nodes.node(id);
}

host_view machine::for_hosts() const {
  const auto copy = [&]<class... Tables>(std::type_identity<std::tuple<Tables...>>) {
    return std::tuple{std::get<Tables>(t_->all).frozen()...};
  };
  return {inventory(), t_->vms_and_nodes.vms(), t_->vms_and_nodes.names(),
          t_->vms_and_nodes.by<label_index>(), copy(std::type_identity<host_tables>{})};
}

machine::sizes machine::size() const noexcept {
  return {t_->kv.size(),
          t_->vms_and_nodes.vms().size(),
          t_->vms_and_nodes.inventory().nodes.size(),
          t_->sessions.clients().size(),
          t_->sessions.results().size(),
          t_->stored_bytes(),
          std::get<event_table>(t_->all).size()};
}

hash128 machine::digest() const { return t_->digest(); }
hash128 machine::digest_from_scratch() const { return t_->digest_from_scratch(); }
snapshot_view machine::view() const { return t_->view(); }

}  // namespace blixard::state
