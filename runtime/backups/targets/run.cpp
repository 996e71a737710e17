#include "runtime/backups/targets/run.hpp"

#include <algorithm>
#include <filesystem>
#include <optional>
#include <utility>
#include <vector>

#include "messages/domain/check_share.hpp"
#include "messages/domain/disk_as_vm.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/provenance.hpp"
#include "messages/domain/restores.hpp"
#include "messages/domain/retention.hpp"
#include "messages/domain/standby.hpp"
#include "messages/domain/verification.hpp"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/backups/layers/layer_writer.hpp"
#include "runtime/backups/targets/catalog.hpp"
#include "runtime/backups/targets/first_contact.hpp"
#include "runtime/backups/targets/follow.hpp"
#include "runtime/backups/targets/store.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/disks/pools/pool_files.hpp"

namespace blixard::backups {
namespace {

using upload_result = tl::expected<store::added, failure>;

constexpr const char* run_directory = "/backup";
/// A run that deletes this many backups follows a change of the rules, and frees their space.
constexpr std::uint32_t prune_after_expired = 3;
/// A reader that delays the deletion of old backups for longer than this causes a warning.
constexpr std::int64_t reader_patience_ms = 86'400'000;

pb::RunEnd with_outcome(const checked& done, pb::RunEnd end) {
  if (done) return end;
  end.set_error(static_cast<std::uint32_t>(done.error().code));
  end.set_said(done.error().message + (done.error().hint.empty() ? "" : "; " + done.error().hint));
  return end;
}

checked as_checked(const store::done& done) {
  return done ? checked{} : checked{tl::unexpected<error>(done.error())};
}

tl::unexpected<failure> local_failure(const error& why) { return tl::unexpected(failure{why}); }

pb::SnapshotTake snapshot_of(const pb::Run& run) {
  pb::SnapshotTake take;
  take.set_tenant(run.tenant());
  take.set_vm(run.vm());
  take.set_name(run.snapshot());
  take.set_freeze_seconds(run.freeze_seconds());
  take.set_is_disk(stands_for_disk(run.vm_id()));
  return take;
}

/// Returns the VM's pool if the node can use it, or else the data directory.
std::string temporary_directory_for(const pb::Vm& vm, const std::string& data_dir) {
  const auto& pool = vm.spec().pool();
  return disks::pool_root(data_dir, disks::check_pool(data_dir, pool) ? pool : std::string{});
}

class backup_run {
 public:
  backup_run(const assignment& work, const run_environment& here, backup_target target,
             const watcher& watch, const std::function<bool()>& should_continue)
      : work_(work),
        run_(work.run),
        environment_(here),
        target_(std::move(target)),
        watch_(watch),
        options_{
            .should_continue = should_continue,
            .progress = [&watch](std::uint64_t done,
                                 std::uint64_t total) { watch(pb::Task::SENDING, done, total); },
            .upload_kib = run_.upload_kib(),
            .lease_left = here.lease_left,
            .temporary_directory = temporary_directory_for(work.vm, here.data_dir)} {
    backup_.set_policy(run_.policy());
    backup_.set_run(run_.id());
    backup_.set_date(run_.date());
    backup_.set_asked(!run_.is_owed());
    for (const auto& disk : work.vm.disks())
      if (disk.skips_backup() && !disk.name().empty()) backup_.add_omitted_disks(disk.name());
  }

  pb::RunEnd execute() {
    // Open the target first, so that the guest is not disturbed if the target is unreachable.
    const auto done =
        as_checked(open().and_then([this] { return upload(); }).map_error([this](failure f) {
          return with_fix(std::move(f));
        }));
    if (!done) {
      pb::RunEnd failed;
      failed.set_unreadable(is_replica_unreadable_);
      if (result_.has_expired()) *failed.mutable_expired() = result_.expired();
      return with_outcome(done, failed);
    }
    result_.set_taken_ms(backup_.taken_ms());
    result_.set_bytes(backup_.bytes());
    result_.set_store(store_at(store_number_).path());
    result_.set_is_local(is_local_target(target_, environment_.data_dir));
    if (const auto retained = apply_retention(); !retained)
      result_.set_warning("older backups were not deleted: " + retained.error().message);
    if (environment_.rivals && !work_.vm.uuid().empty())
      if (const auto rival =
              environment_.rivals->find(target_, work_.vm, environment_.cluster, options_))
        *result_.mutable_rival() = *rival;
    if (run_.options().full_check()) check_abandoned_stores();
    if (backup_.provenance().replicas_differed())
      result_.set_warning(suspect_warning("this backup", backup_.provenance()) +
                          (result_.warning().empty() ? "" : "; " + result_.warning()));
    return result_;
  }

 private:
  /// Adds the policy's commands to the hint of a failure that they can fix.
  [[nodiscard]] failure with_fix(failure f) const {
    const auto& policy = run_.policy();
    if (f.cause == problem::no_store)
      f.hint += std::string{f.hint.empty() ? "" : "; "} + "if its backups are lost, `policy set " +
                policy + " --init` starts over";
    if (f.cause == problem::refused && is_checking_)
      f.hint += "; until then, `policy set " + policy +
                " --check-share none` lets backups pass without reading old data";
    pb::KeepRules fewer;
    fewer.set_last(
        std::max<std::uint32_t>(static_cast<std::uint32_t>(own_backups().size() / 2), 1));
    if (f.cause == problem::full && !expired_backups(fewer, false).empty())
      f.hint += ", or keep fewer backups: `policy set " + policy + " --keep " +
                std::to_string(fewer.last()) + "`, then `policy run " + policy + "`";
    return f;
  }

  /// A retry may remove all locks, because it starts only after the previous attempt or its node's
  /// lease has ended.
  [[nodiscard]] store store_at(int number) const {
    const auto& name = work_.vm.first_name().empty() ? run_.vm() : work_.vm.first_name();
    auto path = run_.vm_id() == 0
                    ? path_of_cluster(environment_.cluster)
                    : path_of_vm(environment_.cluster, run_.tenant(), name, run_.vm_id());
    if (number > 1) path += "-" + std::to_string(number);
    return {target_, std::move(path), options_,
            run_.attempt() > 1 ? store::locks::remove_all_locks : store::locks::remove_stale};
  }

  /// Opens the repository with the highest number. Probing one that does not exist is cheap.
  store::done open() {
    const auto failed_with = [](const auto& result, problem cause) {
      return !result && result.error().cause == cause;
    };
    // Since version 0.17, restic retries an unreachable server for a quarter of an hour.
    if (auto probed = store_at(2).probe();
        failed_with(probed, problem::unreachable) || failed_with(probed, problem::stalled))
      return probed;
    auto found = store_at(2).list();
    store_number_ = failed_with(found, problem::no_store) ? 1 : 2;
    if (store_number_ == 1) found = store_at(1).list();
    while (store_number_ > 1 && store_number_ < stores_max &&
           (found || failed_with(found, problem::damaged))) {
      auto next = store_at(store_number_ + 1).list();
      if (failed_with(next, problem::no_store)) break;
      found = std::move(next);
      ++store_number_;
    }
    first_store_number_ = store_number_;
    if (failed_with(found, problem::no_store)) return create_store();
    if (failed_with(found, problem::damaged)) return abandon_store(found.error());
    if (!found) return tl::unexpected(found.error());
    existing_backups_ = std::move(*found);
    for (const auto& one : existing_backups_)
      if (one.good()) parent_ = one;
    if (existing_backups_.empty()) return announce_store();
    if (run_.subset() == 1 || run_.prunes() || !work_.vm.first_name().empty() ||
        work_.vm.has_origin())
      if (const auto listed = announce_store_if_missing(); !listed)
        result_.set_warning("restores may not find this backup: " + listed.error().message);
    return {};
  }

  /// A target that was initialised again may still have repositories that its catalog lacks, and
  /// the catalog may have an earlier name or identity of the VM.
  [[nodiscard]] store::done announce_store_if_missing() const {
    return announce_if_outdated(target_, catalog_entry(), options_, identity_of(work_.vm));
  }

  [[nodiscard]] store::done announce_store() const {
    return announce(target_, catalog_entry(), true, options_, identity_of(work_.vm));
  }

  [[nodiscard]] pb::BackupStore catalog_entry() const {
    pb::BackupStore which;
    which.set_path(store_at(store_number_).path());
    which.set_cluster(environment_.cluster);
    which.set_vm(run_.vm());
    return which;
  }

  [[nodiscard]] store::done create_store() const {
    return announce_store().and_then([this] { return store_at(store_number_).create(); });
  }

  store::done abandon_store(const failure& damage) {
    if (store_number_ == stores_max) return tl::unexpected(damage);
    result_.set_warning(damage.message + "; this backup started a new repository");
    existing_backups_.clear();
    parent_.Clear();
    ++store_number_;
    return create_store();
  }

  // ---------------------------------------------------------------- adding the files

  /// Returns a failure to read the disks, which another replica may not have.
  tl::unexpected<failure> replica_failure(const error& why) {
    is_replica_unreadable_ = true;
    return local_failure(why);
  }

  /// Returns true if damage was found in the repository, and no full check has passed since.
  [[nodiscard]] bool is_in_doubt() const {
    return has_damage_since(work_.test, parent_) ||
           std::ranges::any_of(existing_backups_, &pb::StoredBackup::doubted);
  }

  checked create_directory(const std::string& pool) {
    directory_ = disks::pool_root(environment_.data_dir, pool) + run_directory;
    return make_directory(directory_);
  }

  /// The state can be saved only once, so a repeated upload uses the same file.
  upload_result add_state(const store& to) {
    if (directory_.empty()) {
      backup_.set_taken_ms(unix_time_ms());
      const auto saved = create_directory({}).and_then([this] {
        return work_.save_state(directory_ + "/" + state_file, options_.should_continue);
      });
      if (!saved) return local_failure(saved.error());
      std::error_code unknown;
      backup_.set_bytes(std::filesystem::file_size(directory_ + "/" + state_file, unknown));
    }
    return to.add(directory_, "cluster", backup_, {});
  }

  tl::expected<disks::vm_view, error> open_view(const disks::mark_request& mark) {
    remove_run_files(environment_.data_dir);
    auto view = environment_.open_view(snapshot_of(run_), mark, watch_, options_.should_continue);
    if (!view) return view;
    if (view->vm != run_.vm_id())
      return tl::unexpected(make_error(errc::conflict, "the VM's name now belongs to another VM"));
    std::erase_if(view->disks, [this](const disks::view_source& disk) {
      return std::ranges::contains(backup_.omitted_disks(), disk.name);
    });
    backup_.set_taken_ms(unix_time_ms());
    backup_.set_frozen(view->is_frozen);
    // A suspended guest has writes in its memory that its disks lack.
    backup_.set_stopped(view->is_stopped && !work_.vm.has_suspension());
    backup_.mutable_provenance()->set_blixard(view->blixard_version);
    backup_.mutable_provenance()->set_qemu(view->qemu_version);
    has_damage_ = view->has_damage;
    backup_.set_has_layers(true);
    return create_directory(disks::pool_of_disk(environment_.data_dir, view->disks.front().id))
        .map([&] { return std::move(*view); });
  }

  checked write_manifest(std::vector<archive::manifest::file> files) {
    backup_.mutable_provenance()->set_replicas_differed(*has_damage_);
    const auto& vm = work_.vm;
    archive::manifest about;
    archive::record_vm(vm, about);
    about.has_layers = backup_.has_layers();
    about.taken_ms = backup_.taken_ms();
    about.frozen = backup_.frozen();
    about.stopped = backup_.stopped();
    about.provenance = backup_.provenance();
    about.networks = work_.networks;
    about.rules = work_.rules;
    about.services = work_.services;
    about.files = std::move(files);
    about.omitted_disks.assign(backup_.omitted_disks().begin(), backup_.omitted_disks().end());
    backup_.clear_bytes();
    for (const auto& file : about.files) backup_.set_bytes(backup_.bytes() + file.bytes);
    return write_file(directory_ + "/" + manifest_file(backup_), archive::text_of(about), false);
  }

  /// Returns an empty index, and records why, if the backup cannot be based on the last good one.
  tl::expected<pb::BackupIndex, failure> read_parent_index(const store& from) {
    const auto start_over = [this](const char* why) {
      result_.set_why_full(why);
      return pb::BackupIndex{};
    };
    if (parent_.id().empty()) return start_over("it is the first backup in its repository");
    if (!parent_.has_layers()) return start_over("the previous backup has an earlier format");
    if (is_suspect(parent_)) return start_over("the previous backup is suspect");
    if (run_.options().full()) return start_over("a full backup was requested");
    if (is_in_doubt() || parent_.damaged()) return start_over("a backup could not be restored");
    if (has_known_damage(work_.vm) || has_differed_since(work_.vm, parent_.run()))
      return start_over("a verification has found that the replicas differ");
    if (is_parent_unusable_)
      return start_over("the repository lacks a part of the previous backup");
    const auto bytes = from.read(parent_, index_file);
    if (!bytes && !blames_backup(bytes.error())) return tl::unexpected(bytes.error());
    auto index = parse_index(bytes.value_or(""));
    if (!index) return start_over("the index of the previous backup is damaged");
    result_.clear_why_full();
    return std::move(*index);
  }

  /// Runs `restic backup`. If the repository lacks a chunk of a placeholder's file, restic reads
  /// the placeholder and then reports a failure. A backup in which a placeholder was read for any
  /// reason must never be marked good.
  upload_result add_batch(const store& to, const std::string& parent, std::uint64_t placeholders) {
    auto added = to.add(directory_, run_.vm(), backup_, placeholders == 0 ? std::string{} : parent);
    if (added && added->unread != placeholders)
      added =
          local_failure(make_error(errc::invalid_state, "restic did not reuse the earlier layers"));
    if (!added && added.error().cause == problem::other && placeholders != 0)
      is_parent_unusable_ = true;
    return added;
  }

  /// Each batch is a restic snapshot that is based on the one before. Only the last is complete.
  upload_result add_layers(const store& to) {
    const auto parent = read_parent_index(to);
    if (!parent) return tl::unexpected(parent.error());
    auto view = open_view({disks::new_kept_mark(run_.url()), marks_of(*parent)});
    if (!view) return replica_failure(view.error());
    const auto progress = [this](std::uint64_t done, std::uint64_t total) {
      watch_(pb::Task::COPYING, done, total);
    };
    layer_writer writer{
        std::move(*view),
        {directory_, environment_.free_bytes(directory_), options_.should_continue, progress}};
    if (const auto begun = writer.begin(*parent); !begun) return replica_failure(begun.error());
    result_.set_read_bytes(writer.read_bytes());
    if (!writer.why_full().empty()) result_.set_why_full(writer.why_full());
    std::vector<archive::manifest::file> files;
    for (const auto& disk : writer.index().disks())
      files.push_back({.disk = disk.name(),
                       .path = disk_directory(disk.name()),
                       .disk_bytes = disk.bytes(),
                       .bytes = layer_bytes(disk)});
    for (store::added total{.id = parent_.id()};;) {
      auto written = writer.write_batch();
      if (written && writer.is_complete()) written = write_manifest(files);
      if (!written) return replica_failure(written.error());
      const auto added = add_batch(to, total.id, writer.placeholders());
      if (!added) return added;
      total = {added->id, total.bytes + added->bytes};
      if (writer.is_complete()) return total;
      existing_backups_.emplace_back().set_id(added->id);  // it is not good, so it gets deleted
    }
  }

  upload_result add_files(const store& to) {
    if (run_.vm_id() == 0) return add_state(to);
    const bool may_repeat = !is_parent_unusable_;
    auto added = add_layers(to);
    if (added || !may_repeat || !is_parent_unusable_) return added;
    // Refresh the list, so that the bad backup is deleted later.
    if (auto now = to.list()) existing_backups_ = std::move(*now);
    return add_layers(to);
  }

  // ---------------------------------------------------------------- writing the repository

  store::done upload() {
    auto done = upload_once();
    if (!done && done.error().cause == problem::damaged)
      done = abandon_store(done.error()).and_then([this] { return upload_once(); });
    // On a full target, free the space of unwanted backups and try once more. Also remove this
    // attempt's data, which takes space that other backups need.
    for (bool may_retry = !existing_backups_.empty();
         !done && done.error().cause == problem::full && run_.attempt() <= 1; may_retry = false) {
      if (reader()) break;
      (void)forget_unwanted(false);
      if (!store_at(store_number_).prune(false) || !may_retry) break;
      done = upload_once();
    }
    return done;
  }

  store::done upload_once() {
    const auto to = store_at(store_number_);
    const auto added = add_files(to);
    if (!added) return tl::unexpected(added.error());
    result_.set_added_bytes(added->bytes);
    watch_(pb::Task::CHECKING, 0, 0);
    is_checking_ = true;
    const auto check = [&] {
      return is_in_doubt() || run_.options().full_check()
                 ? to.check(1, 1)
                 : to.check(run_.subset(),
                            run_.check_parts() != 0 ? run_.check_parts() : default_check_parts);
    };
    auto done = check();
    // Check again, because restic also reports damage if the target temporarily fails to deliver a
    // file.
    if (!done && done.error().cause == problem::damaged) done = check();
    return done.and_then([&] { return to.mark_good(added->id); });
  }

  /// Returns the good backups that the policy's rules apply to, oldest first. Other policies have
  /// their own rules.
  [[nodiscard]] std::vector<pb::StoredBackup> own_backups() const {
    auto out = existing_backups_;
    std::erase_if(out, [this](const auto& b) {
      return !b.good() || b.is_protected() || b.policy() != run_.policy();
    });
    return out;
  }

  /// Returns the existing backups that no rule keeps. `with_new` counts this run's backup too.
  [[nodiscard]] std::vector<pb::StoredBackup> expired_backups(const pb::KeepRules& rules,
                                                              bool with_new) const {
    auto own = own_backups();
    // Without a new backup that has passed its check, any of these may be the last sound one.
    if (!with_new && is_in_doubt()) return {};
    if (with_new) own.push_back(backup_);
    std::vector<dated> dates;
    dates.reserve(own.size());
    for (const auto& one : own)
      dates.push_back({one.date(), std::ssize(dates), one.asked(),
                       is_suspect(one) || one.damaged() || has_found_damage_in(work_.test, one)});
    std::vector<pb::StoredBackup> out;
    for (const auto i : backups_to_expire(dates, rules, retention_date_of(run_)))
      out.push_back(own[i]);
    return out;
  }

  /// Deletes the unchecked and the expired backups, and adds the expired ones to the result.
  store::done forget_unwanted(bool with_new) {
    const auto expired = expired_backups(run_.keep(), with_new);
    std::vector<std::string> ids;
    for (const auto& one : existing_backups_)
      if (!one.good()) ids.push_back(one.id());
    for (const auto& one : expired) ids.push_back(one.id());
    if (auto done = store_at(store_number_).forget(ids); !done) return done;
    std::erase_if(existing_backups_,
                  [&](const auto& b) { return std::ranges::count(ids, b.id()) != 0; });
    for (const auto& one : expired) {
      auto& report = *result_.mutable_expired();
      report.set_count(report.count() + 1);
      if (report.taken_ms_size() == expired_listed_max)
        report.mutable_taken_ms()->erase(report.taken_ms().begin());
      report.add_taken_ms(one.taken_ms());
    }
    return {};
  }

  /// A repository may have been abandoned for a fault of its server that has been repaired since.
  void check_abandoned_stores() {
    for (int number = 1; number < first_store_number_; ++number) {
      const auto old = store_at(number);
      auto done = old.check(1, 1).and_then([&old] { return old.clear_damage(true); });
      if (!done && done.error().cause == problem::damaged) done = old.withdraw_clearance();
      if (!done && done.error().cause == problem::refused && result_.warning().empty())
        result_.set_warning("an earlier repository was not checked: " + done.error().message);
    }
  }

  store::done clear_doubt(const store& in) {
    const bool has_read_all = is_in_doubt() || run_.options().full_check();
    if (!has_read_all || std::ranges::none_of(existing_backups_, &pb::StoredBackup::damaged))
      return {};
    return in.clear_damage(false).and_then([&] { return in.list(); }).map([this](auto now) {
      existing_backups_ = std::move(now);
      std::erase_if(existing_backups_, [this](const auto& b) {
        return b.good() && b.run() == run_.id() && b.taken_ms() == backup_.taken_ms();
      });
    });
  }

  /// Returns the oldest task of this cluster that restores, tests or browses one of the VM's
  /// backups. If the leader does not answer, a task that has just begun stands in for it.
  [[nodiscard]] std::optional<pb::Task> reader() const {
    if (run_.vm_id() == 0) return std::nullopt;
    pb::Query q;
    q.mutable_task_list()->set_tenant(run_.tenant());
    q.mutable_task_list()->set_only_jobs(true);
    const auto answer = environment_.look_up(q, options_.should_continue);
    for (const auto& task : answer.tasks().items())
      if (task.backup_of() == run_.vm()) return task;
    if (answer.error() == 0) return std::nullopt;
    pb::Task unknown;
    unknown.set_since_ms(unix_time_ms());
    return unknown;
  }

  /// Deletes old backups, unless one is being read. `prune` silently loses data if it runs
  /// alongside a writer whose lock was removed, so an attempt that may remove locks leaves pruning
  /// to the next scheduled run.
  store::done apply_retention() {
    const auto in = store_at(store_number_);
    const bool had_backups = !existing_backups_.empty();
    auto done = clear_doubt(in);
    if (const auto task = done && had_backups ? reader() : std::nullopt) {
      if (unix_time_ms() - task->since_ms() < reader_patience_ms) return {};
      return local_failure(make_error(errc::conflict, "task " + std::to_string(task->id()) +
                                                          " has been reading one since " +
                                                          format_utc(task->since_ms())));
    }
    done = done.and_then([this] { return forget_unwanted(true); });
    const bool prunes = run_.prunes() || result_.expired().count() >= prune_after_expired;
    if (!done || !prunes || run_.attempt() > 1) return done;
    if (had_backups) done = in.prune();
    result_.set_pruned(done.has_value());
    return done;
  }

  const assignment& work_;
  const pb::Run& run_;
  const run_environment& environment_;
  const backup_target target_;
  const watcher& watch_;
  const restic_options options_;
  int store_number_ = 1;                                 // number of the current repository
  int first_store_number_ = 1;                           // when this run began
  std::vector<pb::StoredBackup> existing_backups_;       // its existing backups
  pb::StoredBackup parent_;                              // the last good one among them
  std::shared_ptr<const std::atomic<bool>> has_damage_;  // of the view
  bool is_checking_ = false;
  bool is_parent_unusable_ = false;
  bool is_replica_unreadable_ = false;
  std::string directory_;  // of the files that restic stores
  pb::StoredBackup backup_;
  pb::RunEnd result_;
};

pb::JobStart job_of(const assignment& work) {
  const auto& run = work.run;
  pb::JobStart job;
  job.set_id(run.id());
  if (run.kind() == pb::Run::SNAPSHOT) {
    *job.mutable_snapshot() = snapshot_of(run);
  } else {
    auto& fetch = *job.mutable_restore();
    fetch.set_tenant(run.tenant());
    fetch.set_vm(run.vm());
    fetch.mutable_from()->set_url(run.url());
    fetch.mutable_test()->set_expect(run.expect());
    if (is_following(work.policy)) {
      fetch.set_tenant(std::string{standby_test_tenant});
      *fetch.mutable_copy() = work.tested;
    }
  }
  return job;
}

}  // namespace

void remove_run_files(const std::string& data_dir) {
  auto pools = disks::linked_pools(data_dir);
  pools.emplace_back();
  std::error_code ignored;
  for (const auto& pool : pools)
    std::filesystem::remove_all(disks::pool_root(data_dir, pool) + run_directory, ignored);
}

pb::RunEnd execute_run(const assignment& work, const run_environment& here, const watcher& watch,
                       const std::function<bool()>& should_continue) {
  if (work.run.kind() == pb::Run::SNAPSHOT || work.run.kind() == pb::Run::TEST) {
    pb::RunEnd end;
    end.set_taken_ms(unix_time_ms());
    return with_outcome(
        here.do_job(job_of(work), watch, should_continue).map([](const pb::Image&) {}), end);
  }
  auto target = parse_target(work.run.url(), work.target.secrets());
  if (!target) return with_outcome(tl::unexpected(target.error()), {});
  if (work.run.kind() != pb::Run::BACKUP) {
    pb::RunEnd end;
    const restic_options options{.should_continue = should_continue,
                                 .temporary_directory = here.data_dir};
    const follow_context c{work, here, *target, options, end};
    const auto done = work.run.kind() == pb::Run::PLACE ? place_followed_vms(c) : refresh_copy(c);
    return with_outcome(as_checked(done), std::move(end));
  }
  auto end = backup_run{work, here, std::move(*target), watch, should_continue}.execute();
  remove_run_files(here.data_dir);
  return end;
}

}  // namespace blixard::backups
