#include "runtime/backups/run.hpp"

#include <unistd.h>

#include <chrono>
#include <filesystem>
#include <utility>
#include <vector>

#include "messages/retention.hpp"
#include "messages/vm_next.hpp"
#include "runtime/backups/catalog.hpp"
#include "runtime/backups/store.hpp"
#include "runtime/base/process.hpp"
#include "runtime/base/system.hpp"
#include "runtime/base/unix_time.hpp"
#include "runtime/repl/manifest.hpp"

namespace blixard::backups {
namespace {

namespace fs = std::filesystem;

pb::RunEnd end_of(const checked& done, pb::RunEnd end) {
  if (done) return end;
  end.set_error(static_cast<std::uint32_t>(done.error().code));
  end.set_said(done.error().message + (done.error().hint.empty() ? "" : "; " + done.error().hint));
  return end;
}

checked as_checked(const store::done& done) {
  return done ? checked{} : checked{tl::unexpected<error>(done.error())};
}

/// restic would read a hole as it reads data; a qcow2 has none.
checked pack(const std::string& raw, const std::string& to, const std::function<bool()>& goes_on) {
  const auto program = find_program("qemu-img");
  if (program.empty())
    return tl::unexpected(make_error(errc::unsupported, "qemu-img is not installed on this host",
                                     "apt-get install qemu-utils"));
  const auto done =
      run_program(in_background({program, "convert", "-f", "raw", "-O", "qcow2", raw, to}),
                  {.limit = std::chrono::milliseconds{0}, .errors_only = true, .goes_on = goes_on});
  if (done.ok()) return {};
  return tl::unexpected(make_error(errc::invalid_state, "qemu-img failed: " + done.reason()));
}

class backup_run {
 public:
  backup_run(const assignment& work, const workplace& here, backup_target target,
             const watcher& watch, const std::function<bool()>& goes_on)
      : work_(work),
        run_(work.run),
        here_(here),
        target_(std::move(target)),
        watch_(watch),
        options_{
            .goes_on = goes_on,
            .progress = [&watch](std::uint64_t done,
                                 std::uint64_t total) { watch(pb::Task::SENDING, done, total); },
            .upload_kib = run_.upload_kib()} {
    backup_.set_policy(run_.policy());
    backup_.set_date(run_.date());
  }

  pb::RunEnd go() {
    // The target first: one that is away costs the guest nothing.
    const auto done = as_checked(open()).and_then([this] { return gather(); }).and_then([this] {
      return as_checked(put());
    });
    if (!done) return end_of(done, {});
    end_.set_taken_ms(backup_.taken_ms());
    end_.set_bytes(backup_.bytes());
    end_.set_store(store_at(number_).path());
    if (const auto tidied = tidy(); !tidied)
      end_.set_warning("older backups were not deleted: " + tidied.error().message);
    return end_;
  }

 private:
  [[nodiscard]] std::string files() const { return here_.folder + "/files"; }

  /// A second attempt begins only when the first has ended, or its node's lease has.
  [[nodiscard]] store store_at(int number) const {
    auto path = run_.vm_id() == 0
                    ? path_of_cluster(here_.cluster)
                    : path_of_vm(here_.cluster, run_.tenant(), run_.vm(), run_.vm_id());
    if (number > 1) path += "-" + std::to_string(number);
    return {target_, std::move(path), options_,
            run_.attempt() > 1 ? store::locks::all_go : store::locks::stale_go};
  }

  /// The last one that there is. Asking for one that is not there costs next to nothing.
  store::done open() {
    auto found = store_at(2).list();
    const auto is = [](const auto& list, trouble cause) {
      return !list && list.error().cause == cause;
    };
    number_ = is(found, trouble::no_store) ? 1 : 2;
    if (number_ == 1) found = store_at(1).list();
    while (number_ > 1 && number_ < stores_max && (found || is(found, trouble::damaged))) {
      auto next = store_at(number_ + 1).list();
      if (is(next, trouble::no_store)) break;
      found = std::move(next);
      ++number_;
    }
    if (is(found, trouble::no_store)) return begin_store();
    if (is(found, trouble::damaged)) return leave_store(found.error());
    if (!found) return tl::unexpected(found.error());
    former_ = std::move(*found);
    return former_.empty() ? name_store() : store::done{};
  }

  [[nodiscard]] store::done name_store() const {
    pb::BackupStore which;
    which.set_path(store_at(number_).path());
    which.set_cluster(here_.cluster);
    return announce(target_, which, true, options_);
  }

  [[nodiscard]] store::done begin_store() const {
    return name_store().and_then([this] { return store_at(number_).create(); });
  }

  store::done leave_store(const failure& damage) {
    if (number_ == stores_max) return tl::unexpected(damage);
    end_.set_warning(damage.message + "; this backup has begun a new one");
    former_.clear();
    ++number_;
    return begin_store();
  }

  // ---------------------------------------------------------------- the files

  checked gather() {
    auto done = make_folder(here_.folder).and_then([this] { return make_folder(files()); });
    backup_.set_taken_ms(unix_time_ms());
    if (done)
      done = run_.vm_id() == 0 ? work_.save_state(files() + "/" + state_file, options_.goes_on)
                               : gather_vm();
    std::error_code unknown;
    for (fs::directory_iterator it{files(), unknown}, end; !unknown && it != end;
         it.increment(unknown))
      backup_.set_bytes(backup_.bytes() + it->file_size(unknown));
    return done;
  }

  checked gather_vm() {
    pb::JobStart job;
    job.set_id(run_.id());
    job.mutable_snapshot()->set_tenant(run_.tenant());
    job.mutable_snapshot()->set_vm(run_.vm());
    const auto image = here_.do_job(job, watch_, options_.goes_on);
    if (!image) return tl::unexpected(image.error());
    // All at once: where they are, files go that nobody reads.
    checked done;
    for (const auto& file : image->files())
      if (::rename(here_.path_of(file).c_str(), raw_of(file).c_str()) != 0)
        done = tl::unexpected(system_error("cannot move " + here_.path_of(file)));
    if (image->source().vm_id() != run_.vm_id())
      done = tl::unexpected(make_error(errc::conflict, "another VM has its name now"));
    auto vm = work_.vm;
    take_next(vm);  // what it gets with its next start
    repl::manifest about;
    about.taken_ms = backup_.taken_ms();
    about.frozen = image->source().frozen();
    about.spec = vm.spec();
    about.had.set_uuid(vm.uuid());
    *about.had.mutable_nics() = vm.nics();
    backup_.set_frozen(about.frozen);
    for (const auto& file : image->files())
      if (done) done = add_disk(file, about);
    return done.and_then(
        [&] { return write_file(files() + "/" + manifest_file, repl::text_of(about), false); });
  }

  [[nodiscard]] std::string raw_of(const pb::ImageFile& file) const {
    return here_.folder + "/raw-" + file.disk();
  }

  checked add_disk(const pb::ImageFile& file, repl::manifest& about) const {
    repl::manifest::file entry;
    entry.disk = file.disk();
    entry.path = files() + "/" + disk_file(file.disk());
    entry.disk_bytes = file.disk_bytes();
    auto done = here_.has_room_for(raw_of(file)).and_then([&] {
      return pack(raw_of(file), entry.path, options_.goes_on);
    });
    ::unlink(raw_of(file).c_str());
    std::error_code unknown;
    entry.bytes = fs::file_size(entry.path, unknown);
    about.files.push_back(std::move(entry));
    return done;
  }

  // ---------------------------------------------------------------- the store

  store::done put() {
    auto done = put_once();
    if (!done && done.error().cause == trouble::damaged)
      done = leave_store(done.error()).and_then([this] { return put_once(); });
    // What this attempt has left there takes the room that others need.
    if (!done && done.error().cause == trouble::full && run_.attempt() <= 1)
      (void)store_at(number_).prune(false);
    return done;
  }

  store::done put_once() {
    const auto to = store_at(number_);
    const auto added = to.add(files(), run_.vm_id() == 0 ? "cluster" : run_.vm(), backup_);
    if (!added) return tl::unexpected(added.error());
    end_.set_added_bytes(added->bytes);
    watch_(pb::Task::CHECKING, 0, 0);
    auto done = to.check(run_.subset(), parts_read);
    // restic also calls a store damaged when the target has failed to deliver a file for a while.
    if (!done && done.error().cause == trouble::damaged) done = to.check(run_.subset(), parts_read);
    return done.and_then([&] { return to.mark_good(added->id); });
  }

  /// The new backup is not among them: only those that were there before it can go.
  [[nodiscard]] std::vector<std::string> surplus() const {
    std::vector<std::string> out;
    std::vector<const pb::StoredBackup*> own;  // another policy keeps its backups by its rules
    std::vector<dated> dates;
    for (const auto& one : former_) {
      if (!one.good()) out.push_back(one.id());
      if (!one.good() || one.policy() != run_.policy()) continue;
      own.push_back(&one);
      dates.push_back({one.date(), one.taken_ms()});
    }
    dates.push_back({backup_.date(), backup_.taken_ms()});
    for (const auto i : to_forget(dates, run_.keep(), run_.date()))
      if (i < own.size()) out.push_back(own[i]->id());
    return out;
  }

  /// Beside a writer whose lock was removed, `prune` loses data without a word. So an attempt that
  /// may remove locks leaves it to the next date.
  store::done tidy() {
    const auto in = store_at(number_);
    auto done = in.forget(surplus());
    if (!done || !run_.prunes() || run_.attempt() > 1) return done;
    if (!former_.empty()) done = in.prune();
    end_.set_pruned(done.has_value());
    return done;
  }

  const assignment& work_;
  const pb::Run& run_;
  const workplace& here_;
  const backup_target target_;
  const watcher& watch_;
  const restic_options options_;
  int number_ = 1;                        // of the store
  std::vector<pb::StoredBackup> former_;  // in that
  pb::StoredBackup backup_;
  pb::RunEnd end_;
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

pb::RunEnd carry_out(const assignment& work, const workplace& here, const watcher& watch,
                     const std::function<bool()>& goes_on) {
  if (work.run.kind() != pb::Run::BACKUP) {
    pb::RunEnd end;
    end.set_taken_ms(unix_time_ms());
    return end_of(here.do_job(job_of(work.run), watch, goes_on).map([](const pb::Image&) {}), end);
  }
  auto target = parse_target(work.run.url(), work.target.secrets());
  if (!target) return end_of(tl::unexpected(target.error()), {});
  auto end = backup_run{work, here, std::move(*target), watch, goes_on}.go();
  std::error_code ignored;
  fs::remove_all(here.folder, ignored);
  return end;
}

}  // namespace blixard::backups
