// Applies a policy's due dates, and sweeps over the VMs to find those that it selects. See
// policies.hpp.
#include <algorithm>
#include <iterator>
#include <limits>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "runtime/base/faults/injected_policy_bugs.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/data/disks.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/trash.hpp"
#include "runtime/state/rules/standby/standby.hpp"
#include "runtime/state/rules/vm/power_off.hpp"

namespace blixard::state {
namespace {

// VMs started or stopped per log entry. Small, because a start may have to run the planner.
constexpr std::size_t switched_max = 32;

bool has_label(const pb::Vm& vm, const pb::Policy::Selector& wanted) {
  const auto& labels = vm.spec().labels();
  const auto it = std::ranges::find(labels, wanted.key(), &pb::Label::key);
  return (it != labels.end() && (wanted.exists() || it->value() == wanted.value())) !=
         wanted.negate();
}

/// Returns true if the VM is not yet what a policy that starts or stops VMs wants. A paused VM is
/// not started.
bool needs_switch(const pb::Policy& policy, const pb::Vm& vm) {
  if (policy.action() == pb::Policy::STOP) return vm.desired() != pb::DESIRED_STOPPED;
  return vm.desired() == pb::DESIRED_STOPPED ||
         (vm.desired() == pb::DESIRED_RUNNING && vm.phase() == pb::PHASE_STOPPED);
}

void emit_policy_event(const command_context& w, const pb::Policy& policy, reason why) {
  emit_event(w, {"policy", tenant_of(policy), policy.name()}, std::move(why));
}

/// Until its first run, a restored VM's last good backup is the one that it came from.
void count_restored_backup(const pb::Policy& policy, const pb::Vm& vm, pb::Cover& row) {
  if (!vm.has_origin() || row.good_id() != 0) return;
  const auto& origin = vm.origin();
  const bool counts = policy.action() == pb::Policy::BACKUP && origin.url() == policy.url() &&
                      policy.url_index() < vm.created_index();
  row.set_good_ms(counts ? origin.taken_ms() : 0);
  row.set_is_local(counts && origin.is_local() && !policy.accepts_local_target());
}

/// Resets the row if its last backup went to a previous target, since the new target has none.
void forget_former_target(const pb::Policy& policy, pb::Cover& row) {
  if (row.good_id() == 0 || row.good_id() > policy.url_index()) return;
  pb::Cover fresh;
  fresh.set_key(row.key());
  fresh.set_policy(row.policy());
  fresh.set_vm_id(row.vm_id());
  fresh.set_tenant(row.tenant());
  fresh.set_vm(row.vm());
  fresh.set_since_ms(row.since_ms());
  fresh.set_owed(row.owed());
  fresh.set_asked(row.asked());
  fresh.set_asked_by(row.asked_by());
  if (row.has_options()) *fresh.mutable_options() = row.options();
  fresh.set_ended_id(row.ended_id());
  row = std::move(fresh);
}

/// Fills the batch with the unattached disks, which follow the VMs in the order of their ids.
void add_disks_after(const fleet& all, std::uint64_t after, std::vector<vm_ptr>& batch) {
  std::vector<std::pair<std::uint64_t, const pb::NamedDisk*>> disks;
  all.detached_disks().items().for_each([&](const disk_table::item& i) {
    if (const auto id = vm_id_of(*i.message); id > after && i.message->waits_for().empty())
      disks.emplace_back(id, i.message.get());
  });
  std::ranges::stable_sort(disks, {}, [](const auto& one) { return one.first; });
  disks.resize(std::min(disks.size(), vms_of_a_sweep_max - batch.size()));
  for (const auto& [id, disk] : disks) batch.push_back(std::make_shared<pb::Vm>(disk_as_vm(*disk)));
}

/// Returns the VMs that the policy may select, if an index can tell.
std::optional<std::vector<vm_id>> candidates_for_policy(const fleet& all,
                                                        const pb::Policy& policy) {
  if (!policy.vms().empty()) {
    std::vector<vm_id> ids;
    for (const auto& name : policy.vms())
      std::ranges::copy(all.by<mention_index>().candidates(name), std::back_inserter(ids));
    return ids;
  }
  for (const auto& wanted : policy.labels()) {
    if (wanted.exists() || wanted.negate()) continue;
    pb::LabelMatch label;
    label.set_key(wanted.key());
    label.set_value(wanted.value());
    return all.by<label_index>().candidates(tenant_of(policy), label);
  }
  return std::nullopt;
}

class sweeper : command_context {
 public:
  sweeper(const command_context& w, pb::Policy policy)
      : command_context(w),
        covers_(std::get<coverage_table>(w.tables.all)),
        policy_(std::move(policy)),
        sweep_(*policy_.mutable_sweep()),
        performs_actions_(sweep_.is_due() || sweep_.asked() != 0),
        is_powering_off_(is_power_off_planned(vms_and_nodes.inventory())) {}

  void run_batch() {
    // Attribute the changes to the policy in events and VM histories, not to the proposing node.
    tables.who.Clear();
    tables.who.set_name("policy " + policy_.name());
    if (sweep_.after() == 0 && !is_power_policy(policy_)) update_row(nullptr, policy_.with_state());
    std::vector<vm_ptr> batch;
    if (performs_actions_ || !is_power_policy(policy_) ||
        covers_.of(key_of_policy(policy_)).counts.failing() != 0)
      batch = next_vms();
    if (batch.size() < vms_of_a_sweep_max && policy_.action() == pb::Policy::BACKUP &&
        level() >= backup_coverage_level)
      add_disks_after(vms_and_nodes, sweep_.after(), batch);
    bool is_finished = batch.size() < vms_of_a_sweep_max;
    for (const auto& vm : batch) {
      if (switched_ == switched_max) {
        is_finished = false;
        break;
      }
      sweep_.set_after(vm->id());
      const bool is_selected = policy_selects(policy_, *vm);
      if (!is_power_policy(policy_) || !is_selected)
        update_row(vm.get(), is_selected);
      else if (performs_actions_)
        start_or_stop_vm(*vm);
    }
    if (is_finished) end();
    std::get<policy_table>(tables.all).put(std::move(policy_));
  }

 private:
  /// Returns the next batch, in order of id. If an index finds the VMs that the policy selects, the
  /// batch has only those, and the ones that still have a row.
  [[nodiscard]] std::vector<vm_ptr> next_vms() const {
    std::vector<vm_ptr> batch;
    const vm_id first{sweep_.after() + 1};
    auto ids = level() >= backup_coverage_level ? candidates_for_policy(vms_and_nodes, policy_)
                                                : std::nullopt;
    if (!ids) {
      vms_and_nodes.vms().for_each_from(first, [&](const vm_item& i) {
        batch.push_back(i.vm);
        return batch.size() < vms_of_a_sweep_max;
      });
      return batch;
    }
    const auto enough = ids->size() + vms_of_a_sweep_max;
    covers_.items().for_each_from(
        std::string_view{cover_key(key_of_policy(policy_), first.value())},
        [&](const coverage_table::rows::item& i) {
          if (policy_key_of(*i.message) != key_of_policy(policy_)) return false;
          ids->emplace_back(i.message->vm_id());
          return ids->size() < enough;
        });
    std::ranges::sort(*ids);
    for (auto id = std::ranges::lower_bound(*ids, first);
         id != ids->end() && batch.size() < vms_of_a_sweep_max;
         id = std::upper_bound(id, ids->end(), *id))
      if (auto vm = vms_and_nodes.vm(*id);
          vm && (policy_selects(policy_, *vm) ||
                 covers_.find(cover_key(key_of_policy(policy_), id->value())) != nullptr))
        batch.push_back(std::move(vm));
    return batch;
  }

  void update_row(const pb::Vm* vm, bool is_selected) {
    if (!is_selected)
      return covers_.erase(cover_key(key_of_policy(policy_), vm != nullptr ? vm->id() : 0));
    auto row = coverage_row_for(*this, policy_, vm);
    forget_former_target(policy_, row);
    if (vm != nullptr) count_restored_backup(policy_, *vm, row);
    if (policy_.accepts_local_target()) row.clear_is_local();
    const bool chooses_test = performs_actions_ && (!sweep_.is_repeat() || sweep_.asked() != 0);
    if (chooses_test || !policy_.tests()) row.clear_test_owed();
    if (performs_actions_ && (vm == nullptr || !has_no_disk_data(*vm, level()))) {
      if (sweep_.is_due() && row.due_index() != policy_.due_index()) mark_run_owed(row);
      if (sweep_.asked() > std::max(row.ended_id(), row.asked())) {
        row.set_asked(sweep_.asked());
        row.set_asked_by(sweep_.asked_by());
        if (sweep_.has_options()) row.mutable_options()->MergeFrom(sweep_.options());
      }
      const bool can_boot = vm != nullptr && !stands_for_disk(vm->id());
      if (can_boot && policy_.tests() && chooses_test) offer_for_test(row);
    }
    covers_.put(std::move(row));
  }

  void mark_run_owed(pb::Cover& row) const {
    const bool missed_last_date = row.good_id() < row.due_index();
    if (row.late_ms() == 0 && (missed_last_date || sweep_.skipped())) {
      row.set_late_ms(std::max<std::int64_t>(time_ms, 1));
      // Skipped dates are already reported by the policy's own event.
      const auto code =
          policy_.action() == pb::Policy::BACKUP ? reason::BACKUP_LATE : reason::SNAPSHOT_LATE;
      if (missed_last_date)
        emit_coverage_event(
            *this, row, 0,
            make_reason(code, {static_cast<std::uint64_t>(row.good_ms())}, {row.policy()}));
    }
    row.set_date(policy_.date());
    row.set_due_index(policy_.due_index());
    row.set_owed(row.good_id() < policy_.due_index());
    row.clear_attempts();
    row.clear_retry_ms();
  }

  /// Selects the VM that was tested longest ago. A late VM comes last: a test waits for its backup,
  /// so a VM that never gets one would otherwise block all tests.
  void offer_for_test(const pb::Cover& row) {
    auto tested_ms = std::max(row.test().time_ms(), row.untried().time_ms());
    if (level() >= clock_steps_level && tested_ms > time_ms) tested_ms = 0;
    if (row.late_ms() != 0) tested_ms = std::numeric_limits<std::int64_t>::max();
    if (sweep_.to_test() != 0 && sweep_.tested_ms() <= tested_ms) return;
    sweep_.set_to_test(row.vm_id());
    sweep_.set_tested_ms(tested_ms);
  }

  /// Runs `vm start` or `vm stop`.
  void start_or_stop_vm(const pb::Vm& vm) {
    covers_.erase(cover_key(key_of_policy(policy_), vm.id()));
    const bool starts = policy_.action() == pb::Policy::START;
    // During a planned power-off, the policy only decides whether the VM starts at power-on.
    if (is_powering_off_ && vm.desired() == pb::DESIRED_STOPPED) {
      if (starts == vm.has_after_power_on()) return;
      pb::Vm next = vm;
      starts ? next.set_after_power_on(pb::DESIRED_RUNNING) : next.clear_after_power_on();
      vms_and_nodes.put_vm(std::move(next));
      ++switched_;
      return sweep_.set_acted(sweep_.acted() + 1);
    }
    if (!needs_switch(policy_, vm)) return;
    pb::Command command;
    auto& action = *command.mutable_vm_action();
    action.set_tenant(vm.spec().tenant());
    action.set_name(vm.spec().name());
    // A guest that is waiting to be resumed cannot shut down, so it stays suspended.
    const auto stop = vm.has_suspension() ? pb::VM_SUSPEND : pb::VM_STOP;
    action.set_action(starts ? pb::VM_START : stop);
    applied_result result;
    rule_of_command(pb::Command::kVmActionFieldNumber)->run(*this, command, result);
    ++switched_;
    const auto failure = result.answer->error();
    if (failure == 0) return sweep_.set_acted(sweep_.acted() + 1);
    sweep_.set_refused(sweep_.refused() + 1);
    record_skipped_switch(vm, failure);
  }

  void record_skipped_switch(const pb::Vm& vm, std::uint32_t failure) {
    auto row = coverage_row_for(*this, policy_, &vm);
    *row.mutable_failure() =
        make_reason(reason::POLICY_SKIPPED, {action_number(), failure}, {policy_.name()});
    row.set_failed_ms(time_ms);
    row.set_ended_id(applied.value());
    emit_coverage_event(*this, row, 0, row.failure());
    if (level() >= skipped_switches_level) covers_.put(std::move(row));
  }

  void end() {
    if (performs_actions_ && is_power_policy(policy_))
      emit_policy_event(
          *this, policy_,
          make_reason(reason::POLICY_ACTED, {action_number(), sweep_.acted(), sweep_.refused()}));
    const auto* chosen = covers_.find(cover_key(key_of_policy(policy_), sweep_.to_test()));
    if (sweep_.to_test() != 0 && chosen != nullptr) {
      pb::Cover row = *chosen;
      row.set_test_owed(true);
      covers_.put(std::move(row));
    }
    policy_.clear_sweep();
  }

  [[nodiscard]] std::uint64_t action_number() const {
    return static_cast<std::uint64_t>(policy_.action());
  }

  coverage_table& covers_;
  pb::Policy policy_;
  pb::Policy::Sweep& sweep_;     // part of policy_; valid until end()
  const bool performs_actions_;  // if false, the sweep only updates which VMs are selected
  const bool is_powering_off_;
  std::size_t switched_ = 0;
};

/// Returns true if a policy might select one version of the VM but not the other.
bool selection_may_differ(const pb::Vm& a, const pb::Vm& b) noexcept {
  return a.set_index() != b.set_index() || a.spec().name() != b.spec().name() ||
         a.disks().empty() != b.disks().empty() ||
         (a.desired() == pb::DESIRED_DELETED) != (b.desired() == pb::DESIRED_DELETED) ||
         !std::ranges::equal(a.spec().labels(), b.spec().labels(),
                             [](const pb::Label& x, const pb::Label& y) {
                               return x.key() == y.key() && x.value() == y.value();
                             });
}

/// The id of a disk that is gone is not known any more, so all rows of disks are checked.
void update_rows_of_disks(const command_context& w, const std::vector<std::string>& changed) {
  auto& covers = std::get<coverage_table>(w.tables.all);
  const std::set<std::string_view> keys(changed.begin(), changed.end());
  std::get<policy_table>(w.tables.all).items().for_each([&](const policy_table::item& p) {
    const pb::Policy& policy = *p.message;
    if (!policy.unattached_disks() && !policy.has_sweep()) return;
    const auto first = cover_key(key_of_policy(policy), disk_vm_id_bit);
    covers.frozen().items.for_each_from(std::string_view{first}, [&](const auto& i) {
      const pb::Cover& row = *i.message;
      if (policy_key_of(row) != key_of_policy(policy)) return false;
      if (!keys.contains(disk_key(row.tenant(), row.vm()))) return true;
      if (const auto disk = subject_of(w.vms_and_nodes, row);
          !disk || disk->disks(0).skips_backup())
        covers.erase(row.key());
      return true;
    });
    for (const auto key : keys) {
      const auto slash = key.find('/');
      const auto disk =
          unattached_disk(w.vms_and_nodes, key.substr(0, slash), key.substr(slash + 1));
      if (disk && policy_selects(policy, *disk))
        covers.put(coverage_row_for(w, policy, disk.get()));
    }
  });
}

}  // namespace

bool policy_selects(const pb::Policy& policy, const pb::Vm& vm) {
  const auto& spec = vm.spec();
  if (vm.desired() == pb::DESIRED_DELETED || vm.has_test() || is_following(policy)) return false;
  if (!is_power_policy(policy) && (vm.disks().empty() || spec.backend() == pb::BACKEND_PROCESS))
    return false;
  if (policy.tenant() != everywhere && policy.tenant() != spec.tenant()) return false;
  if (stands_for_disk(vm.id()))  // disks have no labels
    return policy.unattached_disks() && !vm.disks(0).skips_backup();
  return (policy.vms().empty() || std::ranges::count(policy.vms(), spec.name()) != 0) &&
         std::ranges::all_of(policy.labels(), [&](const auto& l) { return has_label(vm, l); });
}

vm_ptr unattached_disk(const fleet& all, std::string_view tenant, std::string_view name) {
  const auto* disk = all.detached_disks().find(disk_key(tenant, name));
  if (disk == nullptr || !disk->waits_for().empty()) return nullptr;
  return std::make_shared<pb::Vm>(disk_as_vm(*disk));
}

bool has_no_disk_data(const pb::Vm& vm, std::uint32_t level) noexcept {
  return std::ranges::all_of(vm.disks(), [level](const pb::Disk& d) {
    return d.copies().empty() && (d.base().empty() || level < unstarted_backups_level);
  });
}

pb::Cover coverage_row_for(const command_context& w, const pb::Policy& policy, const pb::Vm* vm) {
  auto key = cover_key(key_of_policy(policy), vm != nullptr ? vm->id() : 0);
  if (const auto* known = std::get<coverage_table>(w.tables.all).find(key)) return *known;
  pb::Cover row;
  row.set_key(std::move(key));
  row.set_policy(policy.name());
  row.set_since_ms(w.time_ms);
  if (vm == nullptr) return row;
  row.set_vm_id(vm->id());
  row.set_tenant(vm->spec().tenant());
  row.set_vm(vm->spec().name());
  count_restored_backup(policy, *vm, row);
  return row;
}

void emit_coverage_event(const command_context& w, const pb::Cover& row, std::uint64_t node,
                         describe::reason why) {
  const auto* noun = row.vm_id() == 0 ? "cluster" : stands_for_disk(row.vm_id()) ? "disk" : "vm";
  emit_event(w, {noun, row.tenant(), row.vm(), node}, std::move(why));
}

pb::Policy::Sweep& begin_sweep(pb::Policy& policy) {
  auto& sweep = *policy.mutable_sweep();
  sweep.clear_after();
  sweep.clear_to_test();
  return sweep;
}

void apply_policy_due(const command_context& w, const pb::PolicyDue& due, pb::Answer& answer) {
  auto& all = std::get<policy_table>(w.tables.all);
  const auto* old = all.find(due.name());
  if (old == nullptr || (old->turn() != due.turn() && !injected(policy_bug::date_due_twice)))
    return refuse(answer, errc::conflict, "the policy has changed in the meantime");
  pb::Policy policy = *old;
  policy.set_turn(w.applied.value());
  policy.set_turn_ms(w.time_ms);
  policy.set_next_ms(due.next_ms());
  policy.set_zone_unknown(due.zone_unknown());
  if (due.rewinds()) {
    emit_policy_event(w, policy, make_reason(reason::CLOCK_PUT_BACK, {policy.date()}));
    policy.clear_date();
    policy.clear_due_ms();
  }
  if (due.date() != 0) {
    const bool is_repeat = policy.every_minutes() != 0 && due.date() == policy.date();
    if (!is_repeat || due.skipped() != 0)
      emit_policy_event(w, policy, make_reason(reason::POLICY_DUE, {due.date(), due.skipped()}));
    policy.set_date(due.date());
    policy.set_due_ms(due.due_ms());
    policy.set_due_index(w.applied.value());
    auto& sweep = begin_sweep(policy);
    sweep.set_is_due(true);
    sweep.set_is_repeat(is_repeat);
    sweep.set_skipped(due.skipped() != 0);
  }
  all.put(std::move(policy));
  answer.mutable_done();
}

void continue_sweep(const command_context& w, const pb::PolicySweep& request, pb::Answer& answer) {
  const auto* policy = std::get<policy_table>(w.tables.all).find(request.name());
  if (policy == nullptr || !policy->has_sweep() || policy->sweep().after() != request.after())
    return refuse(answer, errc::conflict, "the policy's sweep has advanced in the meantime");
  is_following(*policy) ? sweep_followed_vms(w, *policy) : sweeper{w, *policy}.run_batch();
  answer.mutable_done();
}

void update_coverage_rows(const command_context& w, const std::vector<std::string>& disks) {
  auto& covers = std::get<coverage_table>(w.tables.all);
  if (!disks.empty()) update_rows_of_disks(w, disks);
  for (const auto& one : w.vms_and_nodes.replaced().vms) {
    const bool keeps_selection = one.before && one.after &&
                                 (!selection_may_differ(*one.before, *one.after) ||
                                  injected(policy_bug::cover_outlives_label));
    if (keeps_selection && one.before->generation() == one.after->generation()) continue;
    const auto id = (one.after ? one.after : one.before)->id();
    std::get<policy_table>(w.tables.all).items().for_each([&](const policy_table::item& i) {
      const pb::Policy& policy = *i.message;
      const bool switches = is_power_policy(policy);
      if (switches ? covers.of(key_of_policy(policy)).counts.failing() == 0 : keeps_selection)
        return;
      const auto key = cover_key(key_of_policy(policy), id);
      if (!one.after || !policy_selects(policy, *one.after) ||
          (switches && !needs_switch(policy, *one.after)))
        covers.erase(key);
      else if (!switches && covers.find(key) == nullptr)
        covers.put(coverage_row_for(w, policy, one.after.get()));
    });
  }
}

}  // namespace blixard::state
