// Runs: attempts at a backup, a snapshot or a restore test. Chooses the node for each run and
// records the outcome. See policies.hpp.
#include <algorithm>
#include <array>
#include <cstdlib>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/domain/check_share.hpp"
#include "messages/domain/idle_disks.hpp"
#include "messages/domain/image_holders.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/provenance.hpp"
#include "messages/domain/retention.hpp"
#include "messages/domain/run_limit.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/faults/injected_policy_bugs.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/usability.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/rules/cluster/clock.hpp"
#include "runtime/state/rules/cluster/events.hpp"
#include "runtime/state/rules/cluster/tasks.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/data/policies.hpp"
#include "runtime/state/rules/data/policy_view.hpp"
#include "runtime/state/rules/data/restores.hpp"
#include "runtime/state/rules/data/snapshot_identity.hpp"
#include "runtime/state/rules/standby/standby.hpp"
#include "runtime/state/rules/workflows/workflows.hpp"

namespace blixard::state {
namespace {

constexpr std::int64_t minute_ms = 60'000;
/// Delays between the attempts for one date. After the last attempt, the next date is awaited.
constexpr std::array<std::int64_t, 3> retry_delays_ms{5 * minute_ms, 15 * minute_ms,
                                                      45 * minute_ms};
// Six and a half days, so that every seventh nightly run prunes.
constexpr std::int64_t prune_every_ms = (7 * 24 - 12) * (60 * minute_ms);
constexpr std::size_t run_text_max_bytes = 400;
constexpr std::size_t state_backup_nodes_max = 8;

coverage_table& coverage_rows_of(const command_context& w) {
  return std::get<coverage_table>(w.tables.all);
}
run_table& run_rows(const command_context& w) { return std::get<run_table>(w.tables.all); }

/// A retry time that is further ahead than the longest delay comes from a wrong clock, and is
/// ignored.
bool is_retry_due(const pb::Cover& row, std::int64_t now_ms) noexcept {
  return row.retry_ms() <= now_ms || row.retry_ms() - now_ms > retry_delays_ms.back() + minute_ms;
}

/// Chooses a node for a run that any node can execute. Each retry uses another node, in case the
/// previous one could not reach the target.
std::uint64_t any_node_for(const inventory& in, const pb::Cover& row) {
  std::vector<std::uint64_t> nodes_up;
  in.nodes.for_each_from(node_id{}, [&](const node_usage& n) {
    if (is_healthy(*n.info)) nodes_up.push_back(n.id.value());
    return nodes_up.size() < state_backup_nodes_max;
  });
  return nodes_up.empty() ? 0 : nodes_up[row.attempts() % nodes_up.size()];
}

/// Returns a node with a healthy replica of an idle VM that has not failed to read it, or 0.
std::uint64_t untried_replica(const inventory& in, const pb::Vm& vm, const pb::Cover& row) {
  if (in.level < backup_coverage_level) return 0;
  for (const auto node : healthy_idle_replicas(vm, in))
    if (std::ranges::count(row.unreadable_on(), node) == 0) return node;
  return 0;
}

/// Records in the snapshot that `policy` took it, and will eventually delete it.
void record_policy(const command_context& w, pb::Image image, const std::string& policy,
                   std::uint32_t date, bool is_manual) {
  auto& source = *image.mutable_source();
  source.set_policy(policy);
  source.set_date(date);
  source.set_asked(is_manual);
  std::get<image_table>(w.tables.all).put(std::move(image));
}

/// Returns a name such as "web@nightly-20261226". Appends the run's id if that name is taken.
std::string name_for_snapshot(const command_context& w, const pb::Run& run) {
  snapshot_name name{run.tenant(), run.vm(), run.policy() + "-" + std::to_string(run.date())};
  if (std::get<image_table>(w.tables.all).find(name.text()) != nullptr)
    name.name += "-" + std::to_string(run.id());
  return name.text();
}

/// A policy with an interval reads a part of the repository only once a day.
std::uint32_t subset_to_check(const pb::Policy& policy, const pb::Cover& row, std::int64_t now_ms) {
  const auto day_number = [](std::int64_t ms) {
    return static_cast<std::uint64_t>(ms / (minute_ms * 60 * 24));
  };
  const auto subsets = check_parts_of(policy);
  if (subsets == 0) return 0;
  if (policy.every_minutes() == 0) return static_cast<std::uint32_t>(row.good_runs() % subsets) + 1;
  if (day_number(row.good_ms()) == day_number(now_ms)) return 0;
  return static_cast<std::uint32_t>(day_number(now_ms) % subsets) + 1;
}

/// Creates the task for a backup. Snapshots and tests are node jobs, which create their own tasks.
void begin_backup_task(const command_context& w, const pb::Run& run, const pb::Cover& row) {
  pb::Task task;
  task.set_id(run.id());
  task.set_key(task_key(run.id()));
  task.set_kind(run.vm_id() == 0 ? pb::Task::CLUSTER_BACKUP : pb::Task::BACKUP);
  task.set_by(row.asked() != 0 ? row.asked_by() : "policy " + run.policy());
  task.set_since_ms(w.time_ms);
  task.set_tenant(run.tenant());
  task.set_vm(run.vm());
  task.set_node(run.node());
  task.set_incarnation(run.incarnation());
  std::get<task_table>(w.tables.all).put(std::move(task));
}

void remove_run(const command_context& w, const pb::Run& run) {
  std::get<task_table>(w.tables.all).erase(task_key(run.id()));
  run_rows(w).erase(run.key());
}

void clear_request(pb::Cover& row) {
  row.clear_asked();
  row.clear_asked_by();
  row.clear_options();
}

void put_test_result(const command_context& w, pb::Cover row, const pb::BackupTest& test) {
  row.clear_untried();
  const bool has_verdict = test.verdict() != pb::BackupTest::NOT_TRIED;
  *(has_verdict ? row.mutable_test() : row.mutable_untried()) = test;
  coverage_rows_of(w).put(std::move(row));
}

/// Records the end of one run.
class run_ending : command_context {
 public:
  run_ending(const command_context& w, pb::Run run) : command_context(w), run_(std::move(run)) {
    const auto* policy = std::get<policy_table>(tables.all).find(policy_key_of(run_));
    const auto* known = coverage_rows_of(w).find(cover_key(policy_key_of(run_), run_.vm_id()));
    // Meanwhile the VM may have lost its label, or the policy may have been deleted or given
    // another target.
    updates_row_ = known != nullptr && policy != nullptr && policy->url_index() < run_.id();
    if (updates_row_) row_ = *known;
    row_.set_policy(run_.policy());
    row_.set_vm_id(run_.vm_id());
    row_.set_tenant(run_.tenant());
    row_.set_vm(run_.vm());
    was_cancelled_ = policy_view{tables}.is_cancelled(run_);
  }

  /// `failure` is empty if the node reports success. `was_lost` means that the node went down or
  /// restarted without a report, or that the VM has migrated to another node.
  void end(const pb::RunEnd& report, reason failure, bool was_lost) {
    if (const auto* task = std::get<task_table>(tables.all).find(task_key(run_.id())))
      record_outcome(*this, *task, failure.code() == reason::NOTHING,
                     was_cancelled_ ? reason{} : failure);
    remove_run(*this, run_);
    if (was_cancelled_ && failure.code() != reason::NOTHING)
      failure = make_reason(reason::RUN_CANCELLED);
    // A snapshot has succeeded once it is in the state, whatever has happened to its node since.
    const auto* snapshot = snapshot_of_run();
    const bool is_in_sync =
        run_.kind() == pb::Run::SNAPSHOT ? snapshot != nullptr : failure.code() == reason::NOTHING;
    if (run_.kind() == pb::Run::TEST) {
      end_test(failure);
    } else if (run_.kind() == pb::Run::PLACE || run_.kind() == pb::Run::REFRESH) {
      if (updates_row_) end_standby_run(report, failure, was_lost);
    } else {
      // A manually requested run that was lost is retried only once, because the run itself may be
      // what brings its node down.
      const bool has_other = !is_in_sync && report.unreadable() && skip_this_replica();
      if (!has_other) row_.clear_unreadable_on();
      const bool retries_request =
          has_other || (!is_in_sync && was_lost && row_.ended_id() < row_.asked());
      row_.set_ended_id(run_.id());
      if (level() >= standby_level && report.has_rival()) *row_.mutable_rival() = report.rival();
      if (row_.asked() < run_.id() && !retries_request) clear_request(row_);
      if (!is_in_sync)
        fail(failure, was_lost || has_other);
      else if (snapshot == nullptr)
        record_backup(report);
      else if (level() >= retention_records_level)
        record_snapshot(*snapshot);
      else
        record_snapshot_in_row(*snapshot);
      if (level() >= retention_records_level) record_expired_backups(report.expired());
    }
    if (updates_row_) coverage_rows_of(*this).put(std::move(row_));
  }

 private:
  [[nodiscard]] const pb::Image* snapshot_of_run() const {
    const auto* image = std::get<image_table>(tables.all).find(run_.snapshot());
    const bool is_from_run = image != nullptr && image->created_index() > run_.id() &&
                             image->source().vm_id() == run_.vm_id();
    return is_from_run ? image : nullptr;
  }

  /// Returns true if the next attempt can read another replica.
  bool skip_this_replica() {
    const auto vm = subject_of(vms_and_nodes, run_);
    row_.add_unreadable_on(run_.node());
    return vm && !was_cancelled_ && untried_replica(vms_and_nodes.inventory(), *vm, row_) != 0;
  }

  void end_standby_run(const pb::RunEnd& report, reason failure, bool was_lost) {
    const bool retries_request = was_lost && row_.ended_id() < row_.asked();
    failure = record_standby_run(*this, run_, report, std::move(failure), row_);
    if (report.has_more() && failure.code() == reason::NOTHING) return;
    row_.set_ended_id(run_.id());
    if (row_.asked() < run_.id() && !retries_request) clear_request(row_);
    failure.code() == reason::NOTHING ? succeed(0) : fail(failure, was_lost);
    if (run_.kind() == pb::Run::REFRESH) review_copies(*this, row_);
  }

  /// The verdict arrives separately, through record_test_result().
  void end_test(const reason& failure) {
    row_.clear_test_owed();
    if (failure.code() == reason::NOTHING ||
        std::max(row_.test().time_ms(), row_.untried().time_ms()) >= run_.since_ms())
      return;
    auto& untried = *row_.mutable_untried();
    untried.Clear();
    untried.set_time_ms(time_ms);
    *untried.mutable_why() = failure;
  }

  void succeed(std::int64_t taken_ms) {
    row_.set_good_ms(taken_ms > 0 ? taken_ms : run_.since_ms());
    row_.set_good_id(run_.id());
    row_.set_good_runs(row_.good_runs() + 1);
    row_.clear_failure();
    row_.clear_failed_ms();
    row_.clear_late_ms();
    row_.clear_retry_ms();
    if (run_.id() > row_.due_index()) row_.clear_owed();
  }

  /// From now on the rows tell where the target is, and not the policy's first contact.
  void record_locality(bool is_local) {
    auto& policies = std::get<policy_table>(tables.all);
    pb::Policy policy = *policies.find(policy_key_of(run_));
    row_.set_is_local(is_local && !policy.accepts_local_target());
    if (!policy.is_target_local()) return;
    policy.clear_is_target_local();
    policies.put(std::move(policy));
  }

  void record_backup(const pb::RunEnd& report) {
    succeed(report.taken_ms());
    row_.set_bytes(report.bytes());
    row_.set_added_bytes(report.added_bytes());
    row_.set_store(bounded(report.store(), run_text_max_bytes));
    row_.set_warning(bounded(report.warning(), run_text_max_bytes));
    if (updates_row_ && level() >= safe_backups_level) record_locality(report.is_local());
    if (report.pruned()) row_.set_pruned_ms(time_ms);
    const auto took_ms = std::max<std::int64_t>(time_ms - run_.since_ms(), 0);
    auto why =
        make_reason(reason::BACKED_UP,
                    {report.bytes(), report.added_bytes(), static_cast<std::uint64_t>(took_ms)},
                    {run_.policy()});
    why.set_said(row_.warning());
    if (run_.writes_layers()) {
      row_.set_read_bytes(report.read_bytes());
      row_.set_why_full(bounded(report.why_full(), run_text_max_bytes));
      if (!row_.why_full().empty()) why.add_names(row_.why_full());
    }
    emit_coverage_event(*this, row_, run_.node(), std::move(why));
  }

  void record_expired_backups(const pb::ExpiredBackups& expired) {
    row_.clear_expired();
    if (expired.taken_ms().empty() || expired.taken_ms_size() > expired_listed_max) return;
    *row_.mutable_expired() = expired;
    const auto newest_ms = static_cast<std::uint64_t>(*expired.taken_ms().rbegin());
    emit_coverage_event(*this, row_, run_.node(),
                        make_reason(reason::BACKUP_WAS_DELETED, {newest_ms, expired.count()},
                                    {std::string_view{}, run_.policy()}));
  }

  void expire_snapshot(const std::string& name) {
    auto& images = std::get<image_table>(tables.all);
    if (is_image_needed(*this, *images.find(name))) return;  // a later run deletes it
    images.erase(name);
    emit_coverage_event(*this, row_, 0,
                        make_reason(reason::SNAPSHOT_EXPIRED, {}, {run_.policy(), name}));
  }

  void record_snapshot(const pb::Image& image) {
    succeed(image.created_ms());
    record_policy(*this, image, run_.policy(), run_.date(), !run_.is_owed());
    if (!updates_row_) return;
    const auto images = std::get<image_table>(tables.all).frozen();
    std::vector<const pb::Image*> own;
    images.items.for_each([&](const image_table::item& i) {
      const auto& source = i.message->source();
      if (source.vm_id() == run_.vm_id() && source.policy() == run_.policy())
        own.push_back(i.message.get());
    });
    std::ranges::sort(own, {}, &pb::Image::created_index);
    std::vector<dated> dates;
    dates.reserve(own.size());
    for (const auto* one : own)
      dates.push_back({one->source().date(), std::ssize(dates), one->source().asked(),
                       is_suspect(one->source()) || is_damaged(*one)});
    const auto expired = level() >= damage_level
                             ? backups_to_expire(dates, run_.keep(), retention_date_of(run_))
                             : to_expire(dates, run_.keep(), run_.date());
    for (const std::size_t index : expired) expire_snapshot(own[index]->name());
  }

  /// The form of record_snapshot() below retention_records_level.
  void record_snapshot_in_row(const pb::Image& image) {
    succeed(image.created_ms());
    auto& images = std::get<image_table>(tables.all);
    auto& all = *row_.mutable_kept();
    auto& fresh = *all.Add();
    fresh.set_name(image.name());
    fresh.set_created_index(image.created_index());
    fresh.set_date(run_.date());
    fresh.set_taken_ms(image.created_ms());
    fresh.set_asked(!run_.is_owed());
    const auto drop_gone = [&] {
      const auto is_gone = [&](const pb::Cover::Kept& one) {
        const auto* now = images.find(one.name());
        return now == nullptr || now->created_index() != one.created_index();
      };
      all.erase(std::remove_if(all.begin(), all.end(), is_gone), all.end());
    };
    drop_gone();
    std::vector<dated> dates;
    dates.reserve(static_cast<std::size_t>(all.size()));
    // Order by log index, which a wrong clock cannot disturb.
    for (const auto& one : all)
      dates.push_back({one.date(), static_cast<std::int64_t>(one.created_index()), one.asked()});
    for (const std::size_t index : to_forget(dates, run_.keep(), run_.date()))
      expire_snapshot(all[static_cast<int>(index)].name());
    drop_gone();
  }

  void fail(reason cause, bool was_lost) {
    if (cause.code() == reason::NOTHING) cause = make_reason(reason::VM_IS_GONE);
    std::uint64_t pause_ms = 0;
    if (run_.is_owed() && run_.id() > row_.due_index() && row_.owed()) {
      const auto failed = row_.attempts();
      // Do not retry a run that hit its time limit: it would time out again while the node's other
      // VMs wait.
      const bool will_retry = failed < retry_delays_ms.size() && !was_cancelled_ &&
                              cause.code() != reason::RUN_OVERDUE &&
                              !(was_lost && injected(policy_bug::lost_run_is_done));
      // Retry a lost run immediately: nothing is wrong with the VM or the target.
      if (will_retry) pause_ms = was_lost ? 1 : static_cast<std::uint64_t>(retry_delays_ms[failed]);
      row_.set_attempts(failed + 1);
      row_.set_owed(will_retry);
      row_.set_retry_ms(will_retry && !was_lost ? time_ms + retry_delays_ms[failed] : 0);
    }
    const auto code =
        run_.kind() == pb::Run::SNAPSHOT ? reason::SNAPSHOT_FAILED : reason::BACKUP_FAILED;
    const std::uint64_t attempt = run_.is_owed() ? run_.attempt() : 0;
    if (!row_.has_followed())  // the tenant and the VM are another cluster's
      emit_coverage_event(*this, row_, run_.node(),
                          because(make_reason(code, {attempt, pause_ms}, {run_.policy()}), cause));
    *row_.mutable_failure() = std::move(cause);
    row_.set_failed_ms(time_ms);
  }

  const pb::Run run_;
  pb::Cover row_;
  bool updates_row_ =
      false;  // the run updates its coverage row; otherwise it only records an event
  bool was_cancelled_ = false;
};

}  // namespace

/// Prefers a healthy replica of an idle VM, then the VM's node if it is up, then any in-sync
/// replica that is up. Disks without replicas are read from their image, preferably on a node that
/// has it.
std::uint64_t node_for_vm(const inventory& in, const image_table& images, const pb::Vm& vm,
                          const pb::Cover& row) {
  const auto is_up = [&in](std::uint64_t node) {
    const auto* known = in.find(node_id{node});
    return known != nullptr && is_healthy(*known->info);
  };
  if (const auto healthy = untried_replica(in, vm, row)) return healthy;
  if (is_up(vm.node())) return vm.node();
  if (vm.disks().empty()) return 0;
  const auto& disk = vm.disks(0);
  for (const auto& replica : disk.copies())
    if (is_readable(usability_of(in, vm, node_id{replica.node()})) ||
        (injected(policy_bug::backup_of_old_replica) && is_up(replica.node())))
      return replica.node();
  if (!disk.copies().empty() || in.level < unstarted_backups_level) return 0;
  const auto* image = image_named(images, vm.spec().image(), vm.spec().tenant());
  if (image != nullptr && image->files(0).hash() == disk.base())
    for (const auto node : image->files(0).nodes())
      if (is_up(node)) return node;
  return any_node_for(in, row);
}

/// Only the first attempt of a run prunes, so backups that always need a retry never do.
std::string warning_of(const pb::Policy& policy, const pb::Cover& row) {
  const auto pruned_ms = row.pruned_ms() != 0 ? row.pruned_ms() : row.since_ms();
  if (!row.warning().empty() || policy.action() != pb::Policy::BACKUP ||
      row.good_ms() - pruned_ms < 3 * prune_every_ms)
    return row.warning();
  return "the space of deleted backups has not been reclaimed since " + format_utc(pruned_ms) +
         ", because no backup has succeeded at its first attempt";
}

run_load::run_load(const machine::tables& t) {
  std::get<run_table>(t.all).items().for_each([this](const run_table::item& i) {
    add(i.message->node(), i.message->vm_id(), i.message->url());
  });
}

bool run_load::has_capacity(std::uint64_t node, std::uint64_t vm, const std::string& url) const {
  const auto target = targets_.find(url);
  return !is_full() && !nodes_.contains(node) &&
         (!vms_.contains(vm) || injected(policy_bug::two_runs_of_a_vm)) &&
         (target == targets_.end() || target->second < runs_of_a_target_max);
}

void run_load::add(std::uint64_t node, std::uint64_t vm, const std::string& url) {
  nodes_.insert(node);
  vms_.insert(vm);
  if (!url.empty()) ++targets_[url];
}

next_run next_run_of(const machine::tables& t, const pb::Cover& row, const run_load& load,
                     std::int64_t now_ms) {
  next_run out;
  const auto blocked_by = [&](reason::Code why) {
    out.waits = why;
    return out;
  };
  out.policy = std::get<policy_table>(t.all).find(policy_key_of(row));
  if (out.policy == nullptr) return out;
  const auto& url = out.policy->url();
  const bool is_asked = row.asked() != 0;
  // A copy matters most while its refreshes fail, so its test does not wait for them.
  const bool may_test = row.has_followed() && row.test_owed()
                            ? t.vms_and_nodes.is_present(node_id{node_of_copies(t, row)})
                            : !row.owed();
  const bool tests = row.test_owed() && may_test && !is_asked && row.good_id() != 0;
  if (!row.owed() && !is_asked && !tests) return out;
  const bool tests_copy = tests && row.has_followed();
  if (lacks_secrets(std::get<target_table>(t.all), *out.policy) && !tests_copy)
    return blocked_by(reason::LACKS_SECRETS);
  if (out.policy->paused() && !is_asked && !tests_copy) return blocked_by(reason::POLICY_PAUSED);
  out.is_owed = row.owed() && !tests && is_retry_due(row, now_ms);
  if (!out.is_owed && !is_asked && !tests) return out;
  const auto& all = t.vms_and_nodes;
  const auto& images = std::get<image_table>(t.all);
  const auto vm = subject_of(all, row);
  const auto node = vm                   ? node_for_vm(all.inventory(), images, *vm, row)
                    : row.vm_id() == 0   ? any_node_for(all.inventory(), row)
                    : tests_copy         ? node_of_copies(t, row)
                    : row.has_followed() ? node_for_refresh(t, row)
                                         : 0;
  if (node == 0 || (row.has_followed() && !all.is_present(node_id{node})))
    return blocked_by(reason::DISK_UNREACHED);
  if (!load.has_capacity(node, row.vm_id(), url)) return blocked_by(reason::RUN_IN_LINE);
  out.node = node;
  out.kind = tests ? pb::Run::TEST : url.empty() ? pb::Run::SNAPSHOT : pb::Run::BACKUP;
  if (row.has_followed() && !tests) out.kind = row.vm_id() == 0 ? pb::Run::PLACE : pb::Run::REFRESH;
  return out;
}

void begin_run(const command_context& w, const pb::RunBegin& request, pb::Answer& answer) {
  const auto* row = coverage_rows_of(w).find(request.cover());
  const auto next =
      row != nullptr ? next_run_of(w.tables, *row, run_load{w.tables}, w.time_ms) : next_run{};
  if (next.node == 0 || next.node != request.node())
    return refuse(answer, errc::conflict, "this run cannot start on that node now");
  const auto& policy = *next.policy;
  pb::Run run;
  run.set_key(task_key(next.node));
  run.set_id(w.applied.value());
  run.set_kind(next.kind);
  run.set_node(next.node);
  run.set_incarnation(w.vms_and_nodes.node(node_id{next.node})->incarnation());
  run.set_policy(policy.name());
  run.set_policy_key(policy.key());
  run.set_vm_id(row->vm_id());
  run.set_tenant(row->tenant());
  run.set_vm(row->vm());
  run.set_is_owed(next.is_owed);
  run.set_date(next.is_owed && row->asked() == 0 && row->date() != 0
                   ? std::min(row->date(), request.today())
                   : request.today());
  run.set_attempt(next.is_owed ? row->attempts() + 1 : 1);
  run.set_since_ms(w.time_ms);
  run.set_held_days(held_days(clock_of(w.tables)));
  run.set_url(policy.url());
  *run.mutable_keep() = w.level() >= safe_backups_level ? keep_rules_of(policy) : policy.keep();
  run.set_upload_kib(policy.upload_kib());
  run.set_expect(policy.expect());
  run.set_freeze_seconds(policy.freeze_seconds());
  run.set_limit_seconds(run_limit::seconds_of(policy));
  if (next.kind == pb::Run::SNAPSHOT) run.set_snapshot(name_for_snapshot(w, run));
  if (next.kind == pb::Run::REFRESH) prepare_refresh(policy, *row, run);
  if (next.kind == pb::Run::BACKUP) {
    const auto since_ms = row->pruned_ms() != 0 ? row->pruned_ms() : row->since_ms();
    run.set_prunes(std::llabs(w.time_ms - since_ms) >= prune_every_ms);
    run.set_subset(subset_to_check(policy, *row, w.time_ms));
    run.set_check_parts(policy.check_parts());
    run.set_writes_layers(w.level() >= layers_level);
    if (row->has_options()) *run.mutable_options() = row->options();
    begin_backup_task(w, run, *row);
  }
  run_rows(w).put(std::move(run));
  answer.mutable_done();
}

void end_run(const command_context& w, const pb::RunEnd& report, pb::Answer& answer) {
  const auto* run = run_rows(w).find(task_key(report.node()));
  if (run == nullptr || (run->id() != report.id() && !injected(policy_bug::old_attempt_counts)))
    return refuse(answer, errc::conflict,
                  "run " + std::to_string(report.id()) + " has already ended");
  reason failure;
  if (report.error() != 0 && report.overdue()) {
    failure = make_reason(reason::RUN_OVERDUE, {run->limit_seconds()});
  } else if (report.error() != 0) {
    failure.set_code(reason::SAID);
    failure.set_said(report.said().empty() ? "error " + std::to_string(report.error())
                                           : bounded(report.said(), run_text_max_bytes));
  }
  // If the VM has migrated, its old node cannot take the snapshot. Count the run as lost, so that
  // it is retried on the new node.
  const auto vm = w.vms_and_nodes.vm(vm_id{run->vm_id()});
  const bool reads_any_replica = vm && w.level() >= backup_coverage_level &&
                                 has_idle_disks(*vm, w.level()) &&
                                 is_in_sync_on(*vm, node_id{run->node()});
  const bool vm_has_migrated = vm && vm->node() != run->node() && !reads_any_replica &&
                               w.vms_and_nodes.is_present(node_id{vm->node()}) &&
                               !policy_view{w.tables}.is_cancelled(*run);
  run_ending{w, *run}.end(report, std::move(failure), vm_has_migrated);
  answer.mutable_done();
}

bool withdraw_runs(const command_context& w, std::uint64_t index) {
  if (w.level() < backup_coverage_level || index == 0) return false;
  auto& covers = coverage_rows_of(w);
  std::vector<pb::Cover> requested;
  for (const auto& [position, key] : covers.queue())
    if (const auto* row = covers.find(key);
        row->asked() == index && row->vm_id() != 0 &&
        w.tables.caller_permissions.in(row->tenant()) >= pb::ROLE_OPERATOR)
      requested.push_back(*row);
  for (auto& row : requested) {
    run_rows(w).frozen().items.for_each([&](const run_table::item& i) {
      pb::Run run = *i.message;
      if (cover_key(policy_key_of(run), run.vm_id()) != row.key() || run.id() < index ||
          run.is_owed())
        return;
      run.set_cancelled(true);
      run_rows(w).put(std::move(run));
    });
    clear_request(row);
    covers.put(row);
  }
  return !requested.empty();
}

void update_policies(const command_context& w, const std::vector<std::string>& disks) {
  if (!std::get<policy_table>(w.tables.all).items().empty()) update_coverage_rows(w, disks);
  if (w.vms_and_nodes.replaced().nodes.empty() || injected(policy_bug::run_outlives_its_node))
    return;
  const auto runs = run_rows(w).frozen();
  runs.items.for_each([&](const run_table::item& i) {
    auto why = node_gone_reason(w.vms_and_nodes, i.message->node(), i.message->incarnation());
    if (why.code() != reason::NOTHING) run_ending{w, *i.message}.end({}, std::move(why), true);
  });
}

void end_all_runs(const command_context& w) {
  const auto runs = run_rows(w).frozen();
  runs.items.for_each([&](const run_table::item& i) { remove_run(w, *i.message); });
}

void record_policies_in_snapshots(const command_context& w) {
  coverage_rows_of(w).frozen().items.for_each([&](const coverage_table::rows::item& i) {
    if (i.message->kept().empty()) return;
    pb::Cover row = *i.message;
    for (const auto& one : row.kept())
      if (const auto* image = std::get<image_table>(w.tables.all).find(one.name());
          image != nullptr && image->created_index() == one.created_index())
        record_policy(w, *image, row.policy(), one.date(), one.asked());
    row.clear_kept();
    coverage_rows_of(w).put(std::move(row));
  });
}

void record_test_result(const command_context& w, const pb::Task& task,
                        const pb::BackupTest& test) {
  if (const auto* known = coverage_rows_of(w).find(task.name()); known && known->has_followed())
    return put_test_result(w, *known, test);
  const auto tested = w.vms_and_nodes.vm(task.tenant(), task.vm());
  // A VM that is newer than the task only has the name of the tested VM.
  if (!tested || (w.level() >= snapshot_identity_level && tested->created_index() > task.id()))
    return;
  std::vector<std::pair<std::string_view, pb::Cover>> rows;  // with their target URLs
  std::get<policy_table>(w.tables.all).items().for_each([&](const policy_table::item& i) {
    const auto* known =
        coverage_rows_of(w).find(cover_key(key_of_policy(*i.message), tested->id()));
    if (known != nullptr && i.message->action() == pb::Policy::BACKUP)
      rows.emplace_back(i.message->url(), *known);
  });
  // The result applies only to the target that the tested backup came from.
  std::string_view tested_url;
  run_rows(w).items().for_each([&](const run_table::item& i) {
    if (i.message->kind() == pb::Run::TEST && i.message->vm_id() == tested->id())
      tested_url = i.message->url();
  });
  for (const auto& [url, row] : rows)
    if (row.good_id() != 0 && row.good_ms() == test.taken_ms() && tested_url.empty())
      tested_url = url;
  for (auto& [url, row] : rows)
    if (tested_url.empty() || url == tested_url) put_test_result(w, std::move(row), test);
}

}  // namespace blixard::state
