// The job that fetches a backup from its target, for `backup restore`, `backup test` and `backup
// attach`.
//
//   choose a backup ─► read its manifest ─► validate the VM ─► download the disks
//     ─► with --replace: take a snapshot ─► store image and VM in one log entry
//     ─► for a test: watch the boot, record the verdict
//
//   choose a backup ─► read its index ─► plug a disk into the VM ─► serve it until the task ends
//
// Foreseeable errors are reported before the first disk is downloaded. Nothing in a repository is
// trusted: the state machine validates the manifest's VM like any other
// (runtime/state/rules/data/restores.hpp), and the disks are checked like any image. Until the log
// entry is committed, only temporary files exist.
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <future>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "messages/domain/file_ids.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/provenance.hpp"
#include "messages/domain/restores.hpp"
#include "runtime/backups/archive/restore_plan.hpp"
#include "runtime/backups/restore/disk_server.hpp"
#include "runtime/backups/targets/catalog.hpp"
#include "runtime/backups/targets/store.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/data_safety.hpp"
#include "runtime/describe/restores.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/disks/io/nbd.hpp"
#include "runtime/images/boot_watch.hpp"
#include "runtime/images/jobs.hpp"

namespace blixard::images {
namespace {

constexpr std::chrono::milliseconds boot_poll_interval{250};
constexpr std::size_t verdict_max_bytes = 400;

/// Returns a name such as "web@before-restore-20261226-020007".
std::string snapshot_before_restore(const std::string& tenant, const std::string& vm) {
  auto time = format_utc(unix_time_ms());
  std::erase_if(time, [](char c) { return c == ':' || c == '-' || c == 'Z'; });
  std::ranges::replace(time, ' ', '-');
  return snapshot_name{tenant, vm, "before-restore-" + time}.text();
}

/// Names the disks of a backup that the VM does not have, or returns an empty string.
std::string describe_unattached(const archive::manifest& backup, const pb::Vm& vm) {
  std::string names;
  for (const auto& file : backup.files)
    if (is_dns_label(file.disk) && std::ranges::count(vm.disks(), file.disk, &pb::Disk::name) == 0)
      names += (names.empty() ? "" : ", ") + file.disk;
  return names.empty() ? "" : "not restored, because the VM no longer has them: " + names;
}

/// Returns an upper bound for the size of a qcow2 file that holds a disk of this size.
std::uint64_t largest_file_of(std::uint64_t disk_bytes) {
  return disk_bytes + disk_bytes / 64 + 16 * limits::MiB;
}

}  // namespace

class jobs::backup_restorer {
 public:
  backup_restorer(const jobs& all, job& j)
      : all_(all),
        job_(j),
        wanted_(j.wanted.restore()),
        tenant_(tenant_or_default(wanted_.tenant())) {}
  ~backup_restorer() {
    // Remove the files that were not moved into the store.
    for (const auto& path : paths_) ::unlink(path.c_str());
  }
  backup_restorer(const backup_restorer&) = delete;
  backup_restorer& operator=(const backup_restorer&) = delete;

  [[nodiscard]] checked run() {
    const auto found =
        check_request().and_then([&] { return all_.wait_for_task(job_); }).and_then([&] {
          return find();
        });
    if (wanted_.has_attach()) return record_damage(found.and_then([&] { return attach(); }));
    auto done =
        found.and_then([&] { return read_manifest(); }).and_then([&] { return check_vm(); });
    if (wanted_.restore().dry_run()) return done;
    done = done.and_then([&] { return save_replaced_disks(); })
               .and_then([&] { return download_disks(); })
               .and_then([&] { return make_vm(); });
    // After any other error, the proposal may have been applied.
    if (!done && (!job_.is_proposed || done.error().code == errc::conflict ||
                  done.error().code == errc::quota_exceeded))
      discard_snapshot();
    done = record_damage(done);
    return wanted_.has_test() ? record_verdict(done.and_then([&] { return watch_boot(); })) : done;
  }
  [[nodiscard]] const pb::BackupFetched& fetched() const noexcept { return out_; }

 private:
  void note_rescue(const pb::Rescue& rescue) {
    for (const auto& disk : rescue.disks())
      add_note(describe::rescue_text(disk, "node " + std::to_string(disk.node())));
  }
  [[nodiscard]] checked check_request() const;
  [[nodiscard]] tl::expected<std::vector<backup_target>, error> targets() const;
  [[nodiscard]] checked find();
  [[nodiscard]] tl::expected<std::uint64_t, error> id_of_existing_vm() const;
  [[nodiscard]] checked choose_backup(std::vector<pb::StoredBackup> all);
  [[nodiscard]] checked read_manifest();
  [[nodiscard]] checked check_vm();
  [[nodiscard]] checked download_disks();
  [[nodiscard]] checked fetch_layers(int place, std::uint64_t bytes_before);
  [[nodiscard]] checked fetch_qcow2(int place, std::uint64_t bytes_before);
  [[nodiscard]] checked save_replaced_disks();
  void discard_snapshot() const;
  [[nodiscard]] tl::expected<pb::Answer, error> ask_to_check() const;
  [[nodiscard]] checked make_vm();
  [[nodiscard]] tl::expected<pb::BackupIndex::Disk, error> find_disk_to_attach();
  [[nodiscard]] checked attach();
  [[nodiscard]] std::future<checked> ask_to_plug(std::shared_ptr<unique_fd> socket,
                                                 std::weak_ptr<vm::backup_reads> reads) const;
  [[nodiscard]] backups::store::done mark_damaged() const;
  [[nodiscard]] checked record_damage(checked done) const;
  [[nodiscard]] tl::expected<pb::BackupTest, error> watch_boot() const;
  [[nodiscard]] checked record_verdict(const tl::expected<pb::BackupTest, error>& seen);

  [[nodiscard]] backups::store backup_store(const progress_fn& progress) const {
    return {target_,
            backup_.store().path(),
            {.should_continue = [progress] { return progress(0); },
             .temporary_directory = all_.files_.directory()}};
  }
  [[nodiscard]] bool should_continue() const { return all_.should_continue(job_); }
  [[nodiscard]] std::uint64_t task() const { return job_.task.status().id; }
  /// Returns true if a policy started this job, in which case a backup is expected to exist.
  [[nodiscard]] bool is_scheduled() const {
    return static_cast<bool>(job_.watcher.should_continue);
  }
  /// The cluster records a verdict only for a VM's newest backup on the cluster's own targets.
  [[nodiscard]] bool records_verdict() const {
    return wanted_.has_test() && wanted_.taken().empty() && wanted_.from().secrets().empty();
  }
  [[nodiscard]] tl::expected<pb::Answer, error> propose(pb::Command c) const {
    if (job_.who.via() != 0) *c.mutable_who() = job_.who;
    return all_.request_with_retries(
        job_, [&](auto done) { all_.services_.propose(c, std::move(done)); });
  }
  [[nodiscard]] pb::Answer look_up(const pb::Query& q) const {
    return all_.request_once(job_, [&](auto done) { all_.services_.look_up(q, std::move(done)); });
  }
  /// Returns an error that is attributed to the backup itself.
  [[nodiscard]] tl::unexpected<error> backup_error(std::string why) {
    is_backup_at_fault_ = true;
    return tl::unexpected(
        make_error(errc::invalid_state, std::move(why),
                   "`backup list " + wanted_.vm() +
                       "` shows the other backups; select one with --taken TIME"));
  }
  [[nodiscard]] tl::unexpected<error> failed(const backups::failure& f) {
    const error& why = f;
    return backups::blames_backup(f) ? backup_error(f.message) : tl::unexpected(why);
  }
  void add_note(const std::string& note) {
    if (!note.empty()) out_.set_note(out_.note() + (out_.note().empty() ? "" : "; ") + note);
  }

  const jobs& all_;
  job& job_;
  const pb::BackupFetch& wanted_;
  const std::string tenant_;
  backup_target target_;
  pb::StoredBackup backup_;
  archive::manifest manifest_;
  pb::BackupReturn restore_command_;
  std::string pool_;                // of the VM's disks
  std::vector<std::string> paths_;  // local disk files, in manifest order
  bool is_backup_at_fault_ = false;
  pb::BackupFetched out_;
};

// ------------------------------------------------------------------ choosing the backup

checked jobs::backup_restorer::check_request() const {
  if (!is_dns_label(tenant_) || !is_dns_label(wanted_.vm()) || !is_in_bounds(wanted_.test()))
    return tl::unexpected(make_error(errc::invalid_argument,
                                     "the request has an invalid tenant, VM name or test option"));
  if ((wanted_.has_attach() || wanted_.restore().replace()) && all_.level() < file_ids_level)
    return tl::unexpected(make_error(errc::unsupported, "some nodes run an earlier release"));
  return {};
}

tl::expected<std::vector<backup_target>, error> jobs::backup_restorer::targets() const {
  const auto& from = wanted_.from();
  auto named = !from.secrets().empty()  ? std::vector{from}
               : all_.services_.targets ? all_.services_.targets()
                                        : std::vector<pb::BackupTarget>{};
  std::erase_if(named, [&](const pb::BackupTarget& one) {
    return one.secrets().empty() || (wanted_.has_from() && one.url() != from.url());
  });
  if (named.empty())
    return tl::unexpected(make_error(errc::not_found,
                                     "the cluster has no target that could contain this backup",
                                     "specify a target with --from URL --secrets FILE"));
  std::vector<backup_target> out;
  for (const auto& one : named) {
    auto parsed = parse_target(one.url(), one.secrets());
    if (!parsed) return tl::unexpected(parsed.error());
    out.push_back(std::move(*parsed));
  }
  return out;
}

/// Searches all targets. An unreachable target does not prevent using the backups on the others.
checked jobs::backup_restorer::find() {
  const auto sources = targets();
  if (!sources) return tl::unexpected(sources.error());
  if (task() == 0)
    return tl::unexpected(make_error(errc::overloaded,
                                     "the cluster cannot start another task at the moment",
                                     "see `task list`, and run the command again"));
  std::vector<pb::StoredBackup> all;
  std::optional<backups::failure> problem;
  for (const auto& place : *sources) {
    const auto listed = backups::backups_of(
        place, tenant_, wanted_.vm(), {.should_continue = [this] { return should_continue(); }},
        all_.services_.renamed ? all_.services_.renamed() : backups::current_names{});
    if (listed)
      all.insert(all.end(), listed->begin(), listed->end());
    else
      problem = listed.error();
  }
  if (!wanted_.store().empty())
    std::erase_if(all, [this](const auto& one) { return one.store().path() != wanted_.store(); });
  if (problem && all.empty()) return failed(*problem);
  if (problem) add_note("there may be a newer backup: " + problem->message);
  return choose_backup(std::move(all)).map([&] {
    target_ = *std::ranges::find(*sources, backup_.store().url(), &backup_target::url);
  });
}

/// Returns the id of the existing VM with this name, or else of the unattached disk if a policy
/// covers it, or else 0.
tl::expected<std::uint64_t, error> jobs::backup_restorer::id_of_existing_vm() const {
  const auto shown = all_.find_vm(job_, tenant_, wanted_.vm());
  if (shown) return shown->id();
  if (shown.error().code != errc::not_found) return tl::unexpected(shown.error());
  if (all_.level() < disk_backups_level) return 0;
  const auto disk = all_.find_disk(job_, tenant_, wanted_.vm());
  return disk && !disk->policies().empty() ? disk->id() : 0;
}

/// Chooses the backup. Earlier VMs, or VMs of other clusters that share the target, may have had
/// the same name. Their backups are used only if the existing VM has none, and never for its
/// recorded verdict.
checked jobs::backup_restorer::choose_backup(std::vector<pb::StoredBackup> all) {
  const auto existing = id_of_existing_vm();
  if (!existing) return tl::unexpected(existing.error());
  const auto cluster = all_.services_.cluster();
  if (is_scheduled())
    std::erase_if(all, [cluster](const auto& one) { return one.store().cluster() != cluster; });
  auto found = backups::choose_backup(all, wanted_.taken(), cluster, *existing);
  const bool is_its_own = found && backups::is_store_of(found->store(), cluster, *existing);
  const auto see = all.empty() ? "see `backup list`" : "see `backup list " + wanted_.vm() + "`";
  const auto has_none = [&](const std::string& more, const std::string& hint) {
    is_backup_at_fault_ = is_scheduled();
    return tl::unexpected(
        make_error(errc::not_found, "VM '" + wanted_.vm() + "' has no good backup" + more, hint));
  };
  if (!found) return has_none(wanted_.taken().empty() ? "" : " that was taken at this time", see);
  if (*existing != 0 && !is_its_own && records_verdict())
    return has_none(" of its own: the backups with this name belong to another VM",
                    "`backup run " + wanted_.vm() +
                        "` creates a backup; --taken TIME tests one of the other VM's backups");
  if (found->store().cluster() != cluster)
    add_note("the backup is from cluster " + hex_digits(found->store().cluster()));
  else if (*existing != 0 && !is_its_own)
    add_note("the backup is from an earlier VM with the same name");
  if (backups::is_future_dated(*found, unix_time_ms()))
    add_note("that time is in the future, so a clock is or was wrong: " + see);
  if (is_suspect(*found)) add_note(suspect_warning("the backup", found->provenance()));
  if (found->damaged()) add_note("damage was found in the backup's repository");
  backup_ = std::move(*found);
  out_.set_taken_ms(backup_.taken_ms());
  return {};
}

// ------------------------------------------------------------------ the VM to create

/// The catalog determines the tenant and the VM name, regardless of the manifest: the VM may have
/// been renamed since.
checked jobs::backup_restorer::read_manifest() {
  const auto text = backup_store([this](std::uint64_t) {
                      return should_continue();
                    }).read(backup_, backups::manifest_file(backup_));
  if (!text) return failed(text.error());
  auto parsed = archive::parse_manifest(*text, backups::disk_file({}));
  if (!parsed) return backup_error("the backup is damaged: " + parsed.error().message);
  manifest_ = std::move(*parsed);
  const auto& spec = manifest_.spec;
  const bool is_of_level_4 =
      manifest_.is_disk || spec.tracks_changes() || spec.out_of_services() || spec.is_protected();
  if (all_.level() < (is_of_level_4          ? disk_backups_level
                      : manifest_.has_layers ? file_ids_level
                                             : 0))
    return tl::unexpected(make_error(errc::unsupported,
                                     "the backup has a format that some nodes do not support",
                                     "update them first: see `cluster status`"));
  if (manifest_.is_disk && (wanted_.has_test() || wanted_.restore().replace()))
    return tl::unexpected(make_error(
        errc::invalid_argument, "the backup is of an unattached disk, and not of a VM",
        wanted_.has_test() ? "`backup run " + wanted_.vm() + " --full-check` reads all its backups"
                           : "restore it under another name with --as NAME, and attach it"));
  manifest_.spec.set_name(wanted_.vm());
  manifest_.spec.set_tenant(tenant_);

  auto options = wanted_.restore();
  if (wanted_.has_test()) options.set_name(vm_of_test(task()));
  auto create = archive::vm_of(manifest_, options);
  if (!create) return tl::unexpected(create.error());
  create->set_uuid(random_id());
  create->set_disk_id(random_id());
  if (wanted_.has_test()) create->mutable_restored()->mutable_test();
  if (!wanted_.store().empty()) create->mutable_restored()->clear_beside();  // `restore --all`
  restore_command_.set_as_disk(manifest_.is_disk);
  out_.set_is_disk(manifest_.is_disk);
  *restore_command_.mutable_image() = archive::image_of(manifest_, {}, create->spec().name());
  *restore_command_.mutable_create() = std::move(*create);
  restore_command_.set_task(task());
  restore_command_.set_of(wanted_.vm());
  restore_command_.set_taken_ms(backup_.taken_ms());
  if (!options.replace()) return {};
  for (int i = 0; const auto& file : manifest_.files)  // for the quota, until they are fetched
    restore_command_.mutable_image()->mutable_files(i++)->set_bytes(file.bytes);
  return all_.find_vm(job_, tenant_, target_vm_of(wanted_)).map([&](const pb::Vm& vm) {
    auto& replace = *restore_command_.mutable_replace();
    replace.set_vm(vm.id());
    replace.set_generation(vm.generation());
    replace.set_accept_loss(options.accept_loss());
  });
}

tl::expected<pb::Answer, error> jobs::backup_restorer::ask_to_check() const {
  pb::Command c;
  *c.mutable_backup_return() = restore_command_;
  c.mutable_backup_return()->set_only_check(true);
  return propose(std::move(c));
}

checked jobs::backup_restorer::check_vm() {
  auto is = ask_to_check();
  if (is) {
    pool_ = is->vm().spec().pool();
    if (wanted_.restore().dry_run()) note_rescue(is->rescue());
    if (restore_command_.has_replace())
      add_note(describe_unattached(manifest_, is->vm()));
    else if (!wanted_.has_test() && !manifest_.is_disk)
      add_note(archive::describe_differences(manifest_, restore_command_.create(),
                                             restore_command_.image(), &is->vm()));
    return {};
  }
  auto& why = is.error();
  if (why.code == errc::already_exists && !wanted_.has_test())
    why.hint = std::string{"choose another name with --as NAME"} +
               (manifest_.is_disk ? "" : ", or give the existing VM these disks with --replace");
  return tl::unexpected(why);
}

// ------------------------------------------------------------------ disks

checked jobs::backup_restorer::download_disks() {
  std::uint64_t needed = 0;
  for (const auto& file : manifest_.files) needed += std::min(file.bytes, file.disk_bytes);
  if (!manifest_.has_layers) needed = backup_.bytes();
  // A test must not fail for lack of space. A qcow2 file is also unpacked, and copied for the disk.
  const std::uint64_t times = wanted_.has_test() && !manifest_.has_layers ? 3 : 1;
  const auto directory = all_.files_.directory_in(pool_);
  auto done = check_fits(directory, "the backup", needed, times * needed);
  std::uint64_t bytes = 0;
  for (int i = 0; done && i < restore_command_.image().files_size(); ++i) {
    paths_.push_back(all_.file_of_job(job_, "-fetched-" + std::to_string(i), pool_));
    done = manifest_.has_layers ? fetch_layers(i, bytes) : fetch_qcow2(i, bytes);
    bytes += manifest_.files[static_cast<std::size_t>(i)].bytes;
  }
  return done;
}

checked jobs::backup_restorer::fetch_layers(int place, std::uint64_t bytes_before) {
  const auto& entry = manifest_.files[static_cast<std::size_t>(place)];
  const auto& path = paths_.back();
  if (auto made = make_empty(path, entry.disk_bytes); !made) return made;
  const unique_fd fd{::open(path.c_str(), O_WRONLY | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("cannot open " + path));
  std::atomic<std::uint64_t> received{bytes_before};
  const auto progress = all_.progress_of(job_, pb::Task::DOWNLOADING, backup_.bytes());
  const auto from = backup_store(
      [&](std::uint64_t) { return progress(std::min(received.load(), backup_.bytes())); });
  const auto fetched = backups::fetch_disk({from, backup_, entry.disk, entry.disk_bytes},
                                           entry.bytes, fd.get(), received);
  if (!fetched) return failed(fetched.error());
  if (received - bytes_before < entry.bytes)
    return backup_error("the backup is damaged: it lacks layers");
  auto& file = *restore_command_.mutable_image()->mutable_files(place);
  file.set_hash(file_id_of(random_id(), file_kind::restored));
  file.set_bytes(entry.disk_bytes);
  file.set_used_bytes(std::max<std::uint64_t>(allocated_bytes_of(path), 1));
  file.set_pool(pool_);
  return {};
}

checked jobs::backup_restorer::fetch_qcow2(int place, std::uint64_t bytes_before) {
  const auto& entry = manifest_.files[static_cast<std::size_t>(place)];
  const auto name = backups::disk_file(entry.disk);
  const auto& path = paths_.back();
  const auto progress = all_.progress_of(job_, pb::Task::DOWNLOADING, backup_.bytes());
  const auto dumped = backup_store([&](std::uint64_t) {
                        return progress(std::min(bytes_before + size_of(path), backup_.bytes()));
                      }).dump(backup_, name, path, largest_file_of(entry.disk_bytes));
  if (!dumped) return failed(dumped.error());

  auto& file = *restore_command_.mutable_image()->mutable_files(place);
  const incoming_file coming{path, name, entry.sha256, file.disk()};
  if (const auto taken = all_.verify_and_describe(job_, coming, file); !taken) {
    const auto code = taken.error().code;
    const bool is_local_failure = code == errc::cancelled || code == errc::disk_full ||
                                  code == errc::internal || !should_continue();
    return is_local_failure ? taken
                            : backup_error("the backup is damaged: " + taken.error().message);
  }
  if (file.format() != "qcow2" || file.disk_bytes() != entry.disk_bytes)
    return backup_error("the backup is damaged: " + name +
                        " is not the disk that its manifest describes");
  return {};
}

/// The state refuses the replacement if the VM changes from now on. The snapshot comes before the
/// download, so that a lack of space or quota for both shows early.
checked jobs::backup_restorer::save_replaced_disks() {
  if (!restore_command_.has_replace() || restore_command_.replace().accept_loss()) return {};
  pb::SnapshotTake what;
  what.set_tenant(tenant_);
  what.set_vm(target_vm_of(wanted_));
  what.set_name(snapshot_before_restore(tenant_, what.vm()));
  return all_.take_snapshot(job_, what)
      .and_then([&](const pb::Image& taken) { return all_.propose_image(job_, taken, 0); })
      .and_then([&](const pb::Image& added) {
        out_.set_snapshot(added.name());
        return ask_to_check();
      })
      .map([](const pb::Answer&) {});
}

/// Does not wait for the answer, because the job may have been cancelled.
void jobs::backup_restorer::discard_snapshot() const {
  if (out_.snapshot().empty()) return;
  pb::Command c;
  c.set_image_delete(out_.snapshot());
  if (job_.who.via() != 0) *c.mutable_who() = job_.who;
  all_.services_.propose(c, [](const pb::Answer&) {});
}

checked jobs::backup_restorer::make_vm() {
  if (!should_continue()) return tl::unexpected(all_.cancellation_error(job_));
  for (std::size_t i = 0; i < paths_.size(); ++i) {
    const auto& hash = restore_command_.image().files(static_cast<int>(i)).hash();
    if (auto placed = all_.files_.place(paths_[i], hash); !placed) return placed;
  }
  job_.is_proposed = !wanted_.has_test();
  pb::Command c;
  *c.mutable_backup_return() = restore_command_;
  return propose(std::move(c)).map([&](const pb::Answer& answer) {
    note_rescue(answer.rescue());
    out_.set_vm(wanted_.has_test() ? wanted_.vm() : restore_command_.create().spec().name());
  });
}

/// Tells the target that the backup could not be read, so that no cluster lists it as good, or
/// builds on it. Another cluster's repository is changed only if the request names the target.
backups::store::done jobs::backup_restorer::mark_damaged() const {
  if (backup_.store().cluster() != all_.services_.cluster() && !wanted_.has_from()) return {};
  return backup_store([this](std::uint64_t) { return !all_.stopping_; }).mark_damaged(backup_);
}

checked jobs::backup_restorer::record_damage(checked done) const {
  if (done || !is_backup_at_fault_ || backup_.id().empty()) return done;
  if (const auto marked = mark_damaged(); !marked)
    done.error().hint += "; it is still listed as good: " + marked.error().message;
  return done;
}

// ------------------------------------------------------------------ backup attach

tl::expected<pb::BackupIndex::Disk, error> jobs::backup_restorer::find_disk_to_attach() {
  if (!backup_.has_layers())
    return tl::unexpected(make_error(errc::unsupported,
                                     "the backup has the format of an earlier release",
                                     "restore it as another VM: see `help backup restore`"));
  const auto bytes = backup_store([this](std::uint64_t) {
                       return should_continue();
                     }).read(backup_, backups::index_file);
  if (!bytes) return failed(bytes.error());
  const auto index = backups::parse_index(*bytes);
  if (!index) return backup_error("the backup is damaged: its index is invalid");
  const auto& name = wanted_.attach().disk();
  if (const auto* disk = backups::find_disk(*index, name == wanted_.vm() ? "" : name)) return *disk;
  std::string known = wanted_.vm();
  for (const auto& disk : index->disks())
    if (is_dns_label(disk.name())) known += ", " + disk.name();
  return tl::unexpected(
      make_error(errc::not_found, "the backup has no such disk", "its disks are: " + known));
}

std::future<checked> jobs::backup_restorer::ask_to_plug(
    std::shared_ptr<unique_fd> socket, std::weak_ptr<vm::backup_reads> reads) const {
  const auto ready = std::make_shared<std::promise<checked>>();
  auto answer = ready->get_future();
  all_.services_.attach({.tenant = tenant_,
                         .vm = wanted_.attach().vm(),
                         .socket = std::move(socket),
                         .job = std::move(reads),
                         .done = [ready](const checked& r) { ready->set_value(r); }});
  return answer;
}

/// The client is told that the job has ended once the guest has the disk. The task continues.
checked jobs::backup_restorer::attach() {
  auto disk = find_disk_to_attach();
  if (!disk) return tl::unexpected(disk.error());
  const auto& name = wanted_.attach().vm();
  if (const auto vm = all_.find_vm(job_, tenant_, name); vm && vm->node() == 0)
    return tl::unexpected(
        make_error(errc::invalid_state, "VM '" + name + "' is not a running QEMU VM"));
  auto answer = ask_to_plug(nullptr, {});  // before the download, which may be slow
  while (answer.wait_for(boot_poll_interval) != std::future_status::ready)
    if (!should_continue()) return tl::unexpected(all_.cancellation_error(job_));
  checked plugged = answer.get();
  if (!plugged) return plugged;
  auto sockets = disks::make_nbd_pair();
  if (!sockets) return tl::unexpected(sockets.error());
  const auto keep_serving = [&] {
    if (answer.valid() && answer.wait_for(std::chrono::seconds{0}) == std::future_status::ready) {
      plugged = answer.get();
      out_.set_vm(wanted_.attach().vm());
      const std::scoped_lock lock{job_.mutex};
      *job_.shown.mutable_fetched() = out_;
      job_.shown.set_ended(plugged.has_value());
    }
    return plugged && should_continue();
  };
  auto shared = std::make_shared<vm::backup_reads>();
  std::atomic<bool> is_served{true};
  const auto from = backup_store([&](std::uint64_t) { return is_served && should_continue(); });
  const auto directory = all_.files_.directory();
  checked reads;
  std::future<backups::store::done> marking;
  backups::disk_server server{
      {from, backup_, disk->name(), disk->bytes()},
      *disk,
      {.directory = directory,
       .free_bytes = usable_bytes_in(directory),
       .should_continue = keep_serving,
       .on_read_error =
           [&](const backups::failure& f) {
             reads = failed(f);
             // At once, because the backup may stay attached for days.
             if (is_backup_at_fault_ && !marking.valid())
               marking = std::async(std::launch::async, [this] { return mark_damaged(); });
           },
       .on_progress =
           [this](std::uint64_t done, std::uint64_t total) {
             if (total == 0) return job_.task.progress(pb::Task::SENDING, 0, 0);
             (void)all_.progress_of(job_, pb::Task::DOWNLOADING, total)(done);
           },
       .should_defer =
           [&shared](bool are_waiting) {
             shared->are_waiting = are_waiting;
             return shared->should_defer.load();
           }}};
  if (const auto opened = server.open(); !opened) return failed(opened.error());
  answer = ask_to_plug(std::make_shared<unique_fd>(std::move(sockets->second)), shared);
  const auto served = server.serve(std::move(sockets->first));
  is_served = false;
  if (marking.valid() && marking.get()) is_backup_at_fault_ = false;  // it is marked already
  // A refusal closes QEMU's socket, possibly before its reason has arrived.
  while (served && answer.valid() && keep_serving())
    std::this_thread::sleep_for(boot_poll_interval);
  if (!should_continue()) return tl::unexpected(all_.cancellation_error(job_));
  return !plugged ? plugged : !served ? served : reads;
}

// ------------------------------------------------------------------ backup test

/// Polls the test VM through the leader, so it may run on any node. The console is read after the
/// VM's state, so that output from just before the guest exits still counts.
tl::expected<pb::BackupTest, error> jobs::backup_restorer::watch_boot() const {
  pb::Query show;
  show.mutable_vm_show()->set_tenant(tenant_);
  show.mutable_vm_show()->set_name(vm_of_test(task()));
  pb::Query read;
  read.mutable_console_read()->set_tenant(tenant_);
  read.mutable_console_read()->set_name(vm_of_test(task()));
  boot_watch guest{wanted_.test()};
  const auto progress = all_.progress_of(job_, pb::Task::BOOTING, 0);
  for (const auto begin = clock::now(); progress(0);) {
    const auto vm = look_up(show);
    if (vm.error() == static_cast<std::uint32_t>(errc::not_found))
      return tl::unexpected(make_error(errc::cancelled, "the test VM was deleted"));
    const auto printed = look_up(read).console();
    guest.add_output(printed.data());
    if (!printed.data().empty())
      read.mutable_console_read()->set_offset(printed.offset() + printed.data().size());
    const auto age = std::chrono::duration_cast<std::chrono::milliseconds>(clock::now() - begin);
    if (vm.has_vm())
      if (auto verdict = guest.verdict(vm.vm(), static_cast<std::uint64_t>(age.count())))
        return std::move(*verdict);
    if (printed.data().size() < limits::KiB) std::this_thread::sleep_for(boot_poll_interval);
  }
  const std::scoped_lock lock{job_.mutex};
  return tl::unexpected(job_.space_error.code == errc::ok ? all_.cancellation_error(job_)
                                                          : job_.space_error);
}

checked jobs::backup_restorer::record_verdict(const tl::expected<pb::BackupTest, error>& seen) {
  const bool no_backup_matched =
      !seen && seen.error().code == errc::not_found && backup_.id().empty();
  if (!seen && (!should_continue() || (no_backup_matched && !is_scheduled())))
    return tl::unexpected(seen.error());
  auto& test = *out_.mutable_test();
  if (seen) {
    test = *seen;
  } else {
    test.set_verdict(is_backup_at_fault_ ? pb::BackupTest::FAILED : pb::BackupTest::NOT_TRIED);
    *test.mutable_why() =
        describe::verbatim_reason(describe::bounded(seen.error().message, verdict_max_bytes));
  }
  test.set_taken_ms(backup_.taken_ms());
  if (records_verdict()) {
    job_.is_proposed = true;
    pb::Command c;
    c.mutable_backup_tested()->set_task(task());
    *c.mutable_backup_tested()->mutable_test() = test;
    if (const auto recorded = propose(std::move(c)); !recorded) {
      out_.clear_test();
      return tl::unexpected(recorded.error());
    }
  }
  test.set_reason(describe::sentence_for(test.why()));
  if (test.verdict() == pb::BackupTest::PASSED || is_scheduled()) return {};
  const auto unseen =
      test.verdict() == pb::BackupTest::FAILED ? errc::invalid_state : errc::unavailable;
  return tl::unexpected(
      make_error(seen ? unseen : seen.error().code,
                 "VM '" + wanted_.vm() + "': " + describe::sentence_for(describe::reason_of(test)),
                 seen ? std::string{} : seen.error().hint));
}

tl::expected<pb::Image, error> jobs::restore_backup(job& j) const {
  backup_restorer work{*this, j};
  const auto done = work.run();
  const std::scoped_lock lock{j.mutex};
  *j.shown.mutable_fetched() = work.fetched();
  return done.map([&] {
    pb::Image image;
    image.set_name(image_of_task(j.task.status().id));
    return image;
  });
}

}  // namespace blixard::images
