#include "runtime/backups/targets/run.hpp"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <utility>
#include <vector>

#include "messages/domain/retention.hpp"
#include "messages/domain/vm_pending.hpp"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/backups/targets/catalog.hpp"
#include "runtime/backups/targets/packing.hpp"
#include "runtime/backups/targets/store.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"

namespace blixard::backups {
namespace {

namespace fs = std::filesystem;

/// A run that deletes this many backups follows a change of the rules, and frees their space.
constexpr std::uint32_t prune_after_expired = 3;

pb::RunEnd with_outcome(const checked& done, pb::RunEnd end) {
  if (done) return end;
  end.set_error(static_cast<std::uint32_t>(done.error().code));
  end.set_said(done.error().message + (done.error().hint.empty() ? "" : "; " + done.error().hint));
  return end;
}

checked as_checked(const store::done& done) {
  return done ? checked{} : checked{tl::unexpected<error>(done.error())};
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
            .lease_left = here.lease_left} {
    backup_.set_policy(run_.policy());
    backup_.set_run(run_.id());
    backup_.set_date(run_.date());
    backup_.set_asked(!run_.is_owed());
  }

  pb::RunEnd execute() {
    // Open the target first, so that the guest is not disturbed if the target is unreachable.
    const auto done =
        as_checked(open().map_error([this](failure f) { return with_fix(std::move(f)); }))
            .and_then([this] { return prepare_files(); })
            .and_then([this] {
              return as_checked(
                  upload().map_error([this](failure f) { return with_fix(std::move(f)); }));
            });
    if (!done) {
      pb::RunEnd failed;
      if (result_.has_expired()) *failed.mutable_expired() = result_.expired();
      return with_outcome(done, failed);
    }
    result_.set_taken_ms(backup_.taken_ms());
    result_.set_bytes(backup_.bytes());
    result_.set_store(store_at(store_number_).path());
    if (const auto retained = apply_retention(); !retained)
      result_.set_warning("older backups were not deleted: " + retained.error().message);
    return result_;
  }

 private:
  /// Adds the policy's commands to the hint of a failure that they can fix.
  [[nodiscard]] failure with_fix(failure f) const {
    const auto& policy = run_.policy();
    if (f.cause == problem::no_store)
      f.hint += std::string{f.hint.empty() ? "" : "; "} + "if its backups are lost, `policy set " +
                policy + " --init` starts over";
    pb::KeepRules fewer;
    fewer.set_last(
        std::max<std::uint32_t>(static_cast<std::uint32_t>(own_backups().size() / 2), 1));
    if (f.cause == problem::full && !expired_backups(fewer, false).empty())
      f.hint += ", or keep fewer backups: `policy set " + policy + " --keep " +
                std::to_string(fewer.last()) + "`, then `policy run " + policy + "`";
    return f;
  }

  [[nodiscard]] std::string files() const { return environment_.directory + "/files"; }

  /// A retry may remove all locks, because it starts only after the previous attempt or its node's
  /// lease has ended.
  [[nodiscard]] store store_at(int number) const {
    auto path = run_.vm_id() == 0
                    ? path_of_cluster(environment_.cluster)
                    : path_of_vm(environment_.cluster, run_.tenant(), run_.vm(), run_.vm_id());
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
    if (failed_with(found, problem::no_store)) return create_store();
    if (failed_with(found, problem::damaged)) return abandon_store(found.error());
    if (!found) return tl::unexpected(found.error());
    existing_backups_ = std::move(*found);
    for (const auto& one : existing_backups_)
      if (one.good()) parent_ = one;
    if (existing_backups_.empty()) return announce_store();
    if (run_.subset() == 1)
      if (const auto listed = announce_store_if_missing(); !listed)
        result_.set_warning("restores may not find this backup: " + listed.error().message);
    return {};
  }

  /// A target that was initialised again may still have repositories that its catalog lacks.
  [[nodiscard]] store::done announce_store_if_missing() const {
    return list_stores(target_, options_).and_then([this](const std::vector<pb::BackupStore>& all) {
      const auto path = store_at(store_number_).path();
      return std::ranges::count(all, path, &pb::BackupStore::path) != 0 ? store::done{}
                                                                        : announce_store();
    });
  }

  [[nodiscard]] store::done announce_store() const {
    pb::BackupStore which;
    which.set_path(store_at(store_number_).path());
    which.set_cluster(environment_.cluster);
    return announce(target_, which, true, options_);
  }

  [[nodiscard]] store::done create_store() const {
    return announce_store().and_then([this] { return store_at(store_number_).create(); });
  }

  store::done abandon_store(const failure& damage) {
    if (store_number_ == stores_max) return tl::unexpected(damage);
    result_.set_warning(damage.message + "; this backup started a new repository");
    existing_backups_.clear();
    ++store_number_;
    return create_store();
  }

  // ---------------------------------------------------------------- preparing the files

  checked prepare_files() {
    auto done =
        make_directory(environment_.directory).and_then([this] { return make_directory(files()); });
    backup_.set_taken_ms(unix_time_ms());
    // Without a later timestamp, a changed file could look unchanged to restic.
    if (parent_.taken_ms() >= backup_.taken_ms()) parent_.Clear();
    if (done)
      done = run_.vm_id() == 0
                 ? work_.save_state(files() + "/" + state_file, options_.should_continue)
                 : prepare_vm_files();
    std::error_code unknown;
    for (fs::directory_iterator it{files(), unknown}, end; !unknown && it != end;
         it.increment(unknown))
      backup_.set_bytes(backup_.bytes() + it->file_size(unknown));
    return done;
  }

  /// If there are placeholders, takes a new snapshot and converts all disks in full.
  store::done prepare_files_in_full() {
    if (std::exchange(placeholders_, 0) == 0) return {};
    parent_.Clear();
    backup_.clear_bytes();
    backup_.clear_disks();
    std::error_code ignored;
    fs::remove_all(environment_.directory, ignored);
    return prepare_files().map_error([](const error& why) { return failure{why}; });
  }

  checked prepare_vm_files() {
    pb::JobStart job;
    job.set_id(run_.id());
    job.mutable_snapshot()->set_tenant(run_.tenant());
    job.mutable_snapshot()->set_vm(run_.vm());
    const auto image = environment_.do_job(job, watch_, options_.should_continue);
    if (!image) return tl::unexpected(image.error());
    // Move all files now, because the image store deletes backup files that are not being read.
    checked done;
    for (const auto& file : image->files())
      if (::rename(environment_.path_of(file).c_str(), raw_path_of(file).c_str()) != 0)
        done = tl::unexpected(system_error("cannot move " + environment_.path_of(file)));
    if (image->source().vm_id() != run_.vm_id())
      done = tl::unexpected(make_error(errc::conflict, "the VM's name now belongs to another VM"));
    auto vm = work_.vm;
    apply_pending_settings(vm);  // include changes that are pending until the next start
    archive::manifest about;
    about.taken_ms = backup_.taken_ms();
    about.frozen = image->source().frozen();
    about.spec = vm.spec();
    about.had.set_uuid(vm.uuid());
    *about.had.mutable_nics() = vm.nics();
    backup_.set_frozen(about.frozen);
    for (const auto& file : image->files())
      if (done) done = add_disk(file, about);
    const auto path = files() + "/" + manifest_file;
    return done.and_then([&] { return write_file(path, archive::text_of(about), false); })
        .and_then([&] { return set_modified(path, backup_.taken_ms()); });
  }

  [[nodiscard]] std::string raw_path_of(const pb::ImageFile& file) const {
    return environment_.directory + "/raw-" + file.disk();
  }

  checked add_disk(const pb::ImageFile& file, archive::manifest& about) {
    archive::manifest::file entry;
    entry.disk = file.disk();
    entry.path = files() + "/" + disk_file(file.disk());
    entry.disk_bytes = file.disk_bytes();
    const auto& known = parent_.disks();
    const auto former = std::ranges::find(known, file.disk(), &pb::PackedDisk::name);
    auto packed = pack_disk({.raw = raw_path_of(file),
                             .to = entry.path,
                             .now_ms = backup_.taken_ms(),
                             .former = former == known.end() ? nullptr : &*former,
                             .check_space_for_copy = environment_.check_space_for_copy,
                             .should_continue = options_.should_continue});
    ::unlink(raw_path_of(file).c_str());
    if (!packed) return tl::unexpected(packed.error());
    if (packed->packed_ms() != backup_.taken_ms()) ++placeholders_;
    packed->set_name(file.disk());
    entry.bytes = packed->bytes();
    about.files.push_back(std::move(entry));
    *backup_.add_disks() = std::move(*packed);
    return {};
  }

  // ---------------------------------------------------------------- writing the repository

  store::done upload() {
    auto done = upload_once();
    if (!done && done.error().cause == problem::damaged)
      done = abandon_store(done.error())
                 .and_then([this] { return prepare_files_in_full(); })
                 .and_then([this] { return upload_once(); });
    // On a full target, free the space of unwanted backups and try once more. Also remove this
    // attempt's data, which takes space that other backups need.
    for (bool may_retry = !existing_backups_.empty();
         !done && done.error().cause == problem::full && run_.attempt() <= 1; may_retry = false) {
      (void)forget_unwanted(false);
      if (!store_at(store_number_).prune(false) || !may_retry) break;
      done = upload_once();
    }
    return done;
  }

  /// Runs `restic backup`. If the repository lacks a chunk of a placeholder's file, restic reads
  /// the placeholder and then reports a failure. A backup in which a placeholder was read for any
  /// reason must never be marked good, so it is repeated in full.
  tl::expected<store::added, failure> add_files(const store& to) {
    const auto add = [&] {
      return to.add(files(), run_.vm_id() == 0 ? "cluster" : run_.vm(), backup_,
                    placeholders_ == 0 ? std::string{} : parent_.id());
    };
    auto added = add();
    const bool is_doubtful =
        added ? added->unread != placeholders_ : added.error().cause == problem::other;
    if (placeholders_ == 0 || !is_doubtful) return added;
    // Refresh the list, so that the bad backup is deleted later.
    if (auto now = to.list()) existing_backups_ = std::move(*now);
    return prepare_files_in_full().and_then(add);
  }

  store::done upload_once() {
    const auto to = store_at(store_number_);
    const auto added = add_files(to);
    if (!added) return tl::unexpected(added.error());
    result_.set_added_bytes(added->bytes);
    watch_(pb::Task::CHECKING, 0, 0);
    auto done = to.check(run_.subset(), check_subsets);
    // Check again, because restic also reports damage if the target temporarily fails to deliver a
    // file.
    if (!done && done.error().cause == problem::damaged)
      done = to.check(run_.subset(), check_subsets);
    return done.and_then([&] { return to.mark_good(added->id); });
  }

  /// Returns the policy's good backups, oldest first. Other policies have their own retention.
  [[nodiscard]] std::vector<pb::StoredBackup> own_backups() const {
    auto out = existing_backups_;
    std::erase_if(out, [this](const auto& b) { return !b.good() || b.policy() != run_.policy(); });
    return out;
  }

  /// Returns the existing backups that no rule keeps. `with_new` counts this run's backup too.
  [[nodiscard]] std::vector<pb::StoredBackup> expired_backups(const pb::KeepRules& rules,
                                                              bool with_new) const {
    const auto own = own_backups();
    std::vector<dated> dates;
    dates.reserve(own.size() + 1);
    for (const auto& one : own) dates.push_back({one.date(), std::ssize(dates), one.asked()});
    if (with_new) dates.push_back({backup_.date(), std::ssize(dates), backup_.asked()});
    std::vector<pb::StoredBackup> out;
    for (const auto i : to_expire(dates, rules, run_.date()))
      if (i + 1 < dates.size()) out.push_back(own[i]);  // never the newest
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

  /// Deletes old backups. `prune` silently loses data if it runs alongside a writer whose lock was
  /// removed, so an attempt that may remove locks leaves pruning to the next scheduled run.
  store::done apply_retention() {
    const auto in = store_at(store_number_);
    const bool had_backups = !existing_backups_.empty();
    auto done = forget_unwanted(true);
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
  int store_number_ = 1;                            // number of the current repository
  std::vector<pb::StoredBackup> existing_backups_;  // its existing backups
  pb::StoredBackup parent_;                         // the last good one among them
  std::uint64_t placeholders_ =
      0;  // files that are placeholders for those of `parent_` (packing.hpp)
  pb::StoredBackup backup_;
  pb::RunEnd result_;
};

pb::JobStart job_of(const pb::Run& run) {
  pb::JobStart job;
  job.set_id(run.id());
  if (run.kind() == pb::Run::SNAPSHOT) {
    auto& take = *job.mutable_snapshot();
    take.set_tenant(run.tenant());
    take.set_vm(run.vm());
    take.set_name(run.snapshot());
  } else {
    auto& fetch = *job.mutable_restore();
    fetch.set_tenant(run.tenant());
    fetch.set_vm(run.vm());
    fetch.mutable_from()->set_url(run.url());
    fetch.mutable_test()->set_expect(run.expect());
  }
  return job;
}

}  // namespace

pb::RunEnd execute_run(const assignment& work, const run_environment& here, const watcher& watch,
                       const std::function<bool()>& should_continue) {
  if (work.run.kind() != pb::Run::BACKUP) {
    pb::RunEnd end;
    end.set_taken_ms(unix_time_ms());
    return with_outcome(
        here.do_job(job_of(work.run), watch, should_continue).map([](const pb::Image&) {}), end);
  }
  auto target = parse_target(work.run.url(), work.target.secrets());
  if (!target) return with_outcome(tl::unexpected(target.error()), {});
  auto end = backup_run{work, here, std::move(*target), watch, should_continue}.execute();
  std::error_code ignored;
  fs::remove_all(here.directory, ignored);
  return end;
}

}  // namespace blixard::backups
