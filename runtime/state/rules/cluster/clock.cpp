// See clock.hpp.
#include "runtime/state/rules/cluster/clock.hpp"

#include <algorithm>
#include <cstdlib>
#include <functional>
#include <string>
#include <type_traits>
#include <utility>

#include "messages/domain/kept_states.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/object_keys.hpp"
#include "messages/domain/trash.hpp"
#include "messages/host_report.hpp"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

constexpr const char* clock_row = "clock";
/// A busy cluster saves its running time with any command, but not more often than this.
constexpr std::int64_t save_after_ms = 1'000;

void put_clock(machine::tables& t, pb::Clock clock) {
  pb::ClusterSettings row;
  row.set_name(clock_row);
  *row.mutable_clock() = std::move(clock);
  std::get<settings_table>(t.all).put(std::move(row));
}

/// Replaces each row for which `changes` returns true.
template <class Table, class Change>
void change_rows(machine::tables& t, const Change& changes) {
  auto& table = std::get<Table>(t.all);
  table.frozen().items.for_each([&](const Table::item& i) {
    if (auto next = *i.message; changes(next)) table.put(std::move(next));
  });
}

/// Adds `ms_for(index)` to each deadline that deletes something, where `index` is the entry that
/// has set the deadline.
void shift_deadlines(machine::tables& t, const std::function<std::int64_t(std::uint64_t)>& ms_for) {
  if (injected(bug::expires_by_calendar)) return;
  vm_tree{t.vms_and_nodes.vms()}.for_each([&](const vm_item& i) {
    const auto since = i.vm->lifetime().since_index();
    if (since == 0 || ms_for(since) == 0) return;
    pb::Vm next = *i.vm;
    next.mutable_lifetime()->set_ends_ms(next.lifetime().ends_ms() + ms_for(since));
    t.vms_and_nodes.put_vm(std::move(next));
  });
  change_rows<trash_table>(t, [&](pb::DeletedVm& deleted) {
    deleted.set_deleted_ms(deleted.deleted_ms() + ms_for(deleted.deleted_index()));
    return true;
  });
  change_rows<image_table>(t, [&](pb::Image& image) {
    image.set_created_ms(image.created_ms() + ms_for(image.created_index()));
    return image.source().has_kept();
  });
}

/// Moves the times that delete nothing. They count downtime at once, so a step that corrects the
/// length of a downtime does not move those from before it. For example, a leader starts after an
/// hour with a clock that is a day ahead. The step back by a day then moves only the times that
/// this leader has stamped.
class timer_shift {
 public:
  explicit timer_shift(std::int64_t ms) : ms_(ms), older_ms_(ms) {}
  timer_shift(std::int64_t ms, const pb::Clock::Jump& corrected, std::int64_t now_ms)
      : ms_(ms),
        older_ms_(std::min<std::int64_t>(corrected.ms() + ms, 0) -
                  std::min<std::int64_t>(corrected.ms(), 0)),
        newer_from_ms_(corrected.from_ms() + corrected.ms()),
        newer_until_ms_(now_ms) {}

  /// Moves a time that has passed. A time of 0 is unset.
  [[nodiscard]] std::int64_t operator()(std::int64_t time_ms) const noexcept {
    return end(time_ms, time_ms);
  }
  /// Moves the end of something that began at `start_ms`.
  [[nodiscard]] std::int64_t end(std::int64_t time_ms, std::int64_t start_ms) const noexcept {
    const bool is_newer = start_ms >= newer_from_ms_ && start_ms <= newer_until_ms_;
    return time_ms == 0 ? 0 : std::max<std::int64_t>(time_ms + (is_newer ? ms_ : older_ms_), 1);
  }
  /// The same if the start is not known. In doubt, it ends early.
  [[nodiscard]] std::int64_t end(std::int64_t time_ms) const noexcept {
    return end(time_ms, ms_ < 0 ? std::min(time_ms, newer_until_ms_) : 0);
  }

 private:
  std::int64_t ms_;
  std::int64_t older_ms_;
  std::int64_t newer_from_ms_ = 0;
  std::int64_t newer_until_ms_ = 0;
};

void shift_tokens(machine::tables& t, const timer_shift& shift) {
  change_rows<token_table>(t, [&](pb::Token& token) {
    token.set_ends_ms(shift.end(token.ends_ms(), token.created_ms()));
    for (auto& session : *token.mutable_web_sessions())
      session.set_ends_ms(shift.end(session.ends_ms()));
    token.set_created_ms(shift(token.created_ms()));
    token.set_used_ms(shift(token.used_ms()));
    return true;
  });
}

void shift_disk(pb::Disk& disk, const timer_shift& shift) {
  disk.clear_is_read();  // it holds for some minutes after a verification, whose time does not move
  disk.set_damage_reported_ms(shift(disk.damage_reported_ms()));
  for (auto& copy : *disk.mutable_copies()) {
    copy.set_since_ms(shift(copy.since_ms()));
    copy.set_failing_ms(shift(copy.failing_ms()));
  }
}

/// A result keeps its time unless that is in the future, because it does no harm to verify early.
template <class VmOrDisk>
void shift_verification(VmOrDisk& of, const timer_shift& shift, std::int64_t now_ms) {
  if (of.has_verifying()) of.mutable_verifying()->set_since_ms(shift(of.verifying().since_ms()));
  if (!of.has_verified()) return;
  of.mutable_verified()->set_time_ms(std::min(of.verified().time_ms(), now_ms));
  of.mutable_verified()->set_repaired_ms(std::min(of.verified().repaired_ms(), now_ms));
}

void shift_timers(machine::tables& t, const timer_shift& shift, std::int64_t now_ms) {
  auto& all = t.vms_and_nodes;
  vm_tree{all.vms()}.for_each([&](const vm_item& i) {
    pb::Vm vm = *i.vm;
    vm.set_retry_ms(shift.end(vm.retry_ms(), vm.phase_ms()));
    vm.set_phase_ms(shift(vm.phase_ms()));
    vm.set_health_ms(shift(vm.health_ms()));
    if (vm.has_outage()) {
      auto& outage = *vm.mutable_outage();
      outage.set_since_ms(shift(outage.since_ms()));
      outage.set_until_ms(shift(outage.until_ms()));
      outage.set_series_ms(shift(outage.series_ms()));
    }
    shift_verification(vm, shift, now_ms);
    for (auto& disk : *vm.mutable_disks()) shift_disk(disk, shift);
    all.put_vm(std::move(vm));
  });
  all.detached_disks().frozen().items.for_each([&](const disk_table::item& i) {
    pb::NamedDisk disk = *i.message;
    shift_verification(disk, shift, now_ms);
    shift_disk(*disk.mutable_disk(), shift);
    all.put_disk(std::move(disk));
  });
  all.publish()->nodes.for_each([&](const node_usage& n) {
    if (n.info->awaited_until_ms() == 0 && n.info->purges().empty() && !n.info->draining()) return;
    pb::Node node = *n.info;
    node.set_awaited_until_ms(shift.end(node.awaited_until_ms()));
    node.set_draining_since_ms(shift(node.draining_since_ms()));
    for (auto& purge : *node.mutable_purges())
      purge.set_until_ms(shift.end(purge.until_ms(), purge.time_ms()));
    all.put_node(std::move(node));
  });
  change_rows<task_table>(t, [&](pb::Task& task) {
    task.set_since_ms(shift(task.since_ms()));
    return true;
  });
  change_rows<silence_table>(t, [&](pb::Silence& silence) {
    silence.set_until_ms(shift.end(silence.until_ms()));
    return true;
  });
  change_rows<image_table>(t, [&](pb::Image& image) {
    image.set_created_ms(shift(image.created_ms()));
    return image.passing();
  });
}

/// Records a jump from the saved time, and adds it to the deadlines.
void jump(machine::tables& t, pb::Clock& clock, std::int64_t ms, bool is_downtime) {
  auto& all = *clock.mutable_jumps();
  if (all.size() >= clock_jumps_max) {
    all[0].set_ms(all[0].ms() + all[1].ms());
    all[0].set_is_downtime(all[0].is_downtime() || all[1].is_downtime());
    all.erase(all.begin() + 1);
  }
  auto& one = *all.Add();
  one.set_index(t.applied.value());
  one.set_ms(ms);
  one.set_from_ms(saved_time_ms(clock));
  one.set_is_downtime(is_downtime);
  clock.set_shifted_ms(clock.shifted_ms() + ms);
  shift_deadlines(t, [ms](std::uint64_t) { return ms; });
}

void begin_epoch(machine::tables& t, pb::Clock& clock, std::int64_t now_ms) {
  if (clock.saved().epoch() == 0) {
    // Any node may have stamped the last event, so its time moves no deadline closer.
    const auto last_ms = std::min(std::get<event_table>(t.all).last_ms(), now_ms);
    clock.mutable_saved()->set_running_ms(last_ms == 0 ? now_ms : last_ms);
  }
  const auto ms = now_ms - saved_time_ms(clock);
  jump(t, clock, ms, true);
  clock.set_offset_ms(0);
  // A token may have expired after the time was last saved.
  change_rows<token_table>(t, [&, saved_ms = now_ms - ms](pb::Token& token) {
    const bool may_have_expired = token.ends_ms() <= saved_ms + clock_save_every_ms;
    token.set_ends_ms(std::min(token.ends_ms(), saved_ms));
    return may_have_expired;
  });
  if (ms < 0) shift_tokens(t, timer_shift{ms});
  if (ms < -clock_report::tolerance_ms) shift_timers(t, timer_shift{ms}, now_ms);
}

/// Returns the downtime whose length the step corrects, or null. One clock that jumps ahead is
/// believed only if it was behind the saved time when it started.
const pb::Clock::Jump* corrected_downtime(const pb::Clock& clock, std::int64_t step_ms,
                                          pb::ClockSet::Basis basis) {
  if (clock.jumps().empty()) return nullptr;
  const auto& last = *clock.jumps().rbegin();
  const bool is_credible =
      step_ms < 0 || basis != pb::ClockSet::ONE_CLOCK || last.ms() < -clock_report::tolerance_ms;
  return last.is_downtime() && is_credible ? &last : nullptr;
}

void step_clock(const command_context& w, pb::Clock& clock, const pb::ClockSet& request) {
  const auto ms = request.offset_ms() - clock.offset_ms();
  const auto* downtime = corrected_downtime(clock, ms, request.basis());
  const auto shift = downtime != nullptr ? timer_shift{ms, *downtime, w.time_ms} : timer_shift{ms};
  // Only a majority can take back the expiry of a token.
  const bool may_revive = ms < 0 && request.basis() != pb::ClockSet::MAJORITY;
  shift_tokens(w.tables, may_revive ? timer_shift{ms} : shift);
  clock.mutable_saved()->set_running_ms(w.time_ms - clock.offset_ms());
  jump(w.tables, clock, ms, false);
  clock.set_offset_ms(request.offset_ms());
  w.tables.time_ms = w.time_ms + ms;
  if (std::abs(ms) <= clock_report::tolerance_ms) return;
  shift_timers(w.tables, shift, w.time_ms + ms);
  emit_event(w, {"cluster"},
             make_reason(reason::CLOCK_STEPPED,
                         {static_cast<std::uint64_t>(std::abs(ms) / 1000), ms < 0 ? 1U : 0U,
                          static_cast<std::uint64_t>(request.basis())}));
}

/// Between two confirmed times, the sum of the jumps is the true downtime. It is not known how that
/// was divided, so it counts only for the deadlines that are older than all of it.
void count_downtime(machine::tables& t, pb::Clock& clock) {
  const auto first = std::ranges::find(clock.jumps(), true, &pb::Clock::Jump::is_downtime);
  const auto ms = held_ms(clock);
  if (first == clock.jumps().end() || ms == 0) return;
  shift_deadlines(t, [&](std::uint64_t index) { return index < first->index() ? -ms : 0; });
  clock.set_shifted_ms(clock.shifted_ms() - ms);
}

void put_confirmed(machine::tables& t, pb::Clock clock) {
  clock.clear_jumps();
  put_clock(t, std::move(clock));
}

void set_clock(const command_context& w, const pb::ClockSet& request, pb::Answer& answer) {
  auto clock = clock_of(w.tables);
  if (request.epoch() == 0 || request.epoch() != clock.saved().epoch() ||
      std::abs(request.offset_ms()) > time_max_ms)
    return refuse(answer, errc::conflict, "another leader has started the clock anew");
  answer.mutable_done();
  if (request.offset_ms() != clock.offset_ms()) step_clock(w, clock, request);
  if (request.basis() == pb::ClockSet::ONE_CLOCK) return put_clock(w.tables, std::move(clock));
  count_downtime(w.tables, clock);
  put_confirmed(w.tables, std::move(clock));
}

/// It deletes in the same entry, so that its dry run says what is lost.
void confirm_clock(const command_context& w, const pb::Empty& /*request*/, pb::Answer& answer) {
  auto clock = clock_of(w.tables);
  const held_deletions held{clock, w.vms_and_nodes.names(), std::get<trash_table>(w.tables.all),
                            std::get<image_table>(w.tables.all), w.time_ms};
  shift_deadlines(w.tables, [&](std::uint64_t index) { return -held_ms(clock, index); });
  clock.set_shifted_ms(clock.shifted_ms() - held_ms(clock));
  put_confirmed(w.tables, std::move(clock));
  for (const auto& command : held.commands) (void)apply_nested_command(w, command);
  answer.mutable_done();
}

}  // namespace

const pb::Clock& clock_of(const settings_table& settings) {
  const auto* row = settings.find(clock_row);
  return row != nullptr ? row->clock() : pb::Clock::default_instance();
}

const pb::Clock& clock_of(const machine::tables& t) {
  return clock_of(std::get<settings_table>(t.all));
}

std::int64_t held_ms(const pb::Clock& clock, std::uint64_t index) noexcept {
  std::int64_t before = 0;
  std::int64_t since = 0;
  std::int64_t downtime_since = 0;
  for (const auto& one : clock.jumps()) {
    (one.index() > index ? since : before) += one.ms();
    if (one.index() > index && one.is_downtime()) downtime_since += one.ms();
  }
  // If the time was behind at that entry, a later step has merely corrected it.
  const bool was_behind = before < -clock_report::tolerance_ms;
  return std::max<std::int64_t>(was_behind ? std::min(since, downtime_since) : since, 0);
}

std::uint32_t held_days(const pb::Clock& clock) noexcept {
  return static_cast<std::uint32_t>(held_ms(clock) / 86'400'000);
}

std::int64_t advance_clock(machine::tables& t, const pb::ClockStamp& stamp) {
  const auto running_ms = std::clamp<std::int64_t>(stamp.running_ms(), 0, time_max_ms);
  const auto& known = clock_of(t);
  const bool is_new = stamp.epoch() != known.saved().epoch();
  if (is_new || running_ms - known.saved().running_ms() >= save_after_ms) {
    auto clock = known;
    if (is_new) begin_epoch(t, clock, running_ms);
    clock.mutable_saved()->set_epoch(stamp.epoch());
    clock.mutable_saved()->set_running_ms(running_ms);
    put_clock(t, std::move(clock));
  }
  return running_ms + clock_of(t).offset_ms();
}

held_deletions::held_deletions(const pb::Clock& clock, const vm_name_tree& vms,
                               const trash_table& trash, const image_table& images,
                               std::int64_t now_ms) {
  if (clock.jumps().empty()) return;
  const auto is_held = [&](std::int64_t until_ms, std::uint64_t index) {
    return until_ms > now_ms && until_ms - held_ms(clock, index) <= now_ms;
  };
  vms.for_each([&](const vm_ptr& vm) {
    const auto& lifetime = vm->lifetime();
    if (!is_held(lifetime.ends_ms(), lifetime.since_index()) ||
        vm->desired() == pb::DESIRED_DELETED)
      return;
    auto& expire = *commands.emplace_back().mutable_vm_expire();
    expire.set_vm(vm->id());
    expire.set_since_index(lifetime.since_index());
    names.push_back(vm->spec().name());
  });
  trash.items().for_each([&](const trash_table::item& i) {
    if (!is_held(kept_until_ms(*i.message), i.message->deleted_index())) return;
    commands.emplace_back().mutable_trash_expire()->set_key(i.message->key());
    names.push_back(i.message->vm().spec().name());
  });
  images.items().for_each([&](const image_table::item& i) {
    if (!is_held(expiry_ms_of(*i.message), i.message->created_index())) return;
    auto& expire = *commands.emplace_back().mutable_trash_expire();
    expire.set_key(key_of_image(*i.message));
    expire.set_snapshot(i.message->created_index());
    names.push_back(i.message->name());
  });
}

const rule_set& clock_rules() {
  using c = pb::Command;
  static const rule_set all{
      .commands = {
          {c::kClockSetFieldNumber, one_clock_level, proposer::node, size_check::not_needed,
           replica_effect::none, data_flow::none, needs::nodes_only, run<&c::clock_set, set_clock>},
          {c::kClockConfirmFieldNumber, one_clock_level, proposer::client, size_check::not_needed,
           replica_effect::remove, data_flow::none, needs::admin_of_all,
           run<&c::clock_confirm, confirm_clock>}}};
  return all;
}

}  // namespace blixard::state
