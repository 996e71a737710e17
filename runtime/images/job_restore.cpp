// The job that fetches a backup from its target, for `backup restore` and `backup test`.
//
//   choose a backup ─► read its manifest ─► validate the VM ─► with --replace: take a snapshot
//     ─► download the disks ─► make them the VM's in one log entry (job_adoption.cpp)
//     ─► for a test: watch the boot, record the verdict
//
// If the node has a copy of the backup (pb::StandbyCopy), a reflink replaces the download.
//
// Foreseeable errors are reported before the first disk is downloaded. Nothing in a repository is
// trusted: the state machine validates the manifest's VM like any other
// (runtime/state/rules/data/restores.hpp), and the disks are checked like any image. Until the log
// entry is committed, only temporary files exist.
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <map>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "messages/domain/file_ids.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/provenance.hpp"
#include "messages/domain/restores.hpp"
#include "messages/domain/standby.hpp"
#include "messages/uuid.hpp"
#include "runtime/backups/archive/restore_plan.hpp"
#include "runtime/backups/layers/copy_files.hpp"
#include "runtime/backups/restore/layer_reader.hpp"
#include "runtime/backups/targets/catalog.hpp"
#include "runtime/backups/targets/first_contact.hpp"
#include "runtime/backups/targets/store.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/restores.hpp"
#include "runtime/describe/text.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/images/backup_restorer.hpp"
#include "runtime/images/boot_watch.hpp"

namespace blixard::images {
namespace {

constexpr std::size_t verdict_max_bytes = 400;

/// Returns a name such as "web@before-restore-20261226-020007".
std::string snapshot_before_restore(const std::string& tenant, const std::string& vm) {
  auto time = format_utc(unix_time_ms());
  std::erase_if(time, [](char c) { return c == ':' || c == '-' || c == 'Z'; });
  std::ranges::replace(time, ' ', '-');
  return snapshot_name{tenant, vm, "before-restore-" + time}.text();
}

/// Returns an upper bound for the size of a qcow2 file that holds a disk of this size.
std::uint64_t largest_file_of(std::uint64_t disk_bytes) {
  return disk_bytes + disk_bytes / 64 + 16 * limits::MiB;
}

}  // namespace

// ------------------------------------------------------------------ choosing the backup

checked jobs::backup_restorer::check_request() const {
  if (!is_dns_label(tenant_) || !is_dns_label(wanted_.vm()) || !is_in_bounds(wanted_.test()))
    return tl::unexpected(make_error(errc::invalid_argument,
                                     "the request has an invalid tenant, VM name or test option"));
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

/// Searches all targets.
checked jobs::backup_restorer::find() {
  const auto sources = targets();
  if (!sources) return tl::unexpected(sources.error());
  if (task() == 0)
    return tl::unexpected(make_error(errc::overloaded,
                                     "the cluster cannot start another task at the moment",
                                     "see `task list`, and run the command again"));
  const auto existing = existing_vm();
  if (!existing) return tl::unexpected(existing.error());
  std::vector<pb::StoredBackup> all;
  std::optional<backups::failure> problem;
  std::optional<error> unread;
  if (all_.services_.take_choice) choice_ = all_.services_.take_choice(wanted_);
  for (const auto& place : *sources) {
    if (choice_.ended()) {
      if (choice_.backups(0).store().url() == place.url) all.push_back(choice_.backups(0));
      continue;
    }
    const backups::restic_options options{.should_continue = [this] { return should_continue(); }};
    auto listed = backups::backups_of(
        place, tenant_, wanted_.vm(), options,
        all_.services_.renamed ? all_.services_.renamed() : backups::current_names{}, &unread);
    if (!listed) {
      problem = listed.error();
      const auto& users = all_.services_.target_users;
      if (!users || !backups::is_foreign_target(users(), place.url, tenant_)) unread = problem;
      continue;
    }
    for (const auto& row : existing->policies())
      if (row.url() == place.url && !wanted_.has_test())
        backups::apply_verdict(row.test(), all_.services_.cluster(), existing->id(), *listed);
    backups::mark_earlier_vms(place, all_.services_.cluster(), existing->id(),
                              identity_of(*existing), options, *listed);
    all.insert(all.end(), listed->begin(), listed->end());
  }
  if (!wanted_.store().empty())
    std::erase_if(all, [this](const auto& one) { return one.store().path() != wanted_.store(); });
  if (problem && all.empty()) return failed(*problem);
  if (unread && wanted_.has_test()) add_note("there may be a newer backup: " + unread->message);
  return choose_backup(std::move(all), existing->id(), unread).map([&] {
    target_ = *std::ranges::find(*sources, backup_.store().url(), &backup_target::url);
    if (wanted_.has_copy() && all_.services_.copy)
      copy_ = all_.services_.copy(wanted_.copy().key());
    if (copy_ && (copy_->backup().damaged() || !is_same_backup(copy_->backup(), backup_)))
      copy_.reset();
  });
}

checked jobs::backup_restorer::find_copy() {
  if (all_.services_.copy) copy_ = all_.services_.copy(wanted_.copy().key());
  if (!copy_ || task() == 0 || !(wanted_.has_restore() || wanted_.has_test()))
    return tl::unexpected(make_error(errc::conflict, "this node cannot use the copy at the moment",
                                     "it may just have expired: run the command again"));
  backup_ = copy_->backup();
  out_.set_taken_ms(backup_.taken_ms());
  if (is_suspect(backup_)) add_note(suspect_warning("the backup", backup_.provenance()));
  if (backup_.damaged()) add_note("some blocks of this copy are damaged");
  return {};
}

/// Returns the existing VM with this name, or else the unattached disk if a policy covers it, or
/// else a VM with the id 0.
tl::expected<pb::Vm, error> jobs::backup_restorer::existing_vm() const {
  auto shown = all_.find_vm(job_, tenant_, wanted_.vm());
  if (shown || shown.error().code != errc::not_found) return shown;
  const auto disk = all_.find_disk(job_, tenant_, wanted_.vm());
  return disk && !disk->policies().empty() ? *disk : pb::Vm{};
}

/// Chooses the backup. Earlier VMs, or VMs of other clusters that share the target, may have had
/// the same name. Their backups are used only if the existing VM has none, and never for its
/// recorded verdict.
checked jobs::backup_restorer::choose_backup(std::vector<pb::StoredBackup> all,
                                             std::uint64_t existing,
                                             const std::optional<error>& unread) {
  const auto cluster = all_.services_.cluster();
  if (is_scheduled())
    std::erase_if(all, [cluster](const auto& one) { return one.store().cluster() != cluster; });
  auto found = backups::choose_backup(all, wanted_.taken(), cluster, existing);
  const auto see = all.empty() ? "see `backup list`" : "see `backup list " + wanted_.vm() + "`";
  const auto has_none = [&](const std::string& more, const std::string& hint) {
    is_backup_at_fault_ = is_scheduled();
    return tl::unexpected(
        make_error(errc::not_found, "VM '" + wanted_.vm() + "' has no good backup" + more, hint));
  };
  if (!found) return has_none(wanted_.taken().empty() ? "" : " that was taken at this time", see);
  if (found->is_of_earlier_vm() && records_verdict())
    return has_none(" of its own: the backups with this name belong to another VM",
                    "`backup run " + wanted_.vm() +
                        "` creates a backup; --taken TIME tests one of the other VM's backups");
  if (auto ok = describe::check_choice(*found, all, wanted_.taken(), unread);
      !ok && !wanted_.has_test())
    return ok;
  const bool is_foreign = found->store().cluster() != cluster;
  if (is_foreign && !wanted_.restore().has_former())
    add_note("the backup is from cluster " + hex_digits(found->store().cluster()));
  if (found->is_of_earlier_vm() && !wanted_.restore().has_former())
    add_note(describe::earlier_vm_warning);
  if (backups::is_future_dated(*found, unix_time_ms()))
    add_note("that time is in the future, so a clock is or was wrong: " + see);
  if (is_suspect(*found)) add_note(suspect_warning("the backup", found->provenance()));
  if (found->damaged()) add_note("damage was found in the backup's repository");
  backup_ = std::move(*found);
  out_.set_taken_ms(backup_.taken_ms());
  return {};
}

// ------------------------------------------------------------------ the VM to create

checked jobs::backup_restorer::read_manifest() {
  const auto from = backup_store([this](std::uint64_t) { return should_continue(); });
  const auto text = copy_             ? copy_->manifest()
                    : choice_.ended() ? choice_.manifest()
                                      : from.read(backup_, backups::manifest_file(backup_));
  if (!text) return failed(text.error());
  auto parsed = archive::parse_manifest(*text, backups::disk_file({}));
  if (!parsed) return malformed_error(parsed.error().message);
  manifest_ = std::move(*parsed);
  const auto taken_by = backup_.store().cluster();
  manifest_.cluster = taken_by == all_.services_.cluster() ? 0 : taken_by;
  if (wanted_.copy().is_selected()) archive::apply_mapping(wanted_.copy().mapping(), manifest_);
  if (manifest_.is_disk && wanted_.has_test())
    return tl::unexpected(
        make_error(errc::invalid_argument, "the backup is of a detached disk, and not of a VM",
                   "`backup run " + wanted_.vm() + " --full-check` reads all its backups"));
  auto wanted = wanted_;
  if (wanted_.has_test()) wanted.mutable_restore()->set_name(vm_of_test(task()));
  auto command = archive::restore_command_of(manifest_, wanted);
  if (!command) return tl::unexpected(command.error());
  restore_command_ = std::move(*command);
  auto& create = *restore_command_.mutable_create();
  create.set_uuid(random_id());
  create.set_disk_id(random_id());
  auto& origin = *create.mutable_restored()->mutable_origin();
  if (manifest_.cluster == 0) origin.set_store(backup_.store().path());
  if (!backup_.damaged() && !is_suspect(backup_)) origin.set_url(backup_.store().url());
  origin.set_taken_ms(backup_.taken_ms());
  origin.set_is_local(!copy_ && backups::is_local_target(target_, all_.files_.data_dir()));
  if (wanted_.has_test()) create.mutable_restored()->mutable_test();
  out_.set_is_disk(manifest_.is_disk);
  restore_command_.set_task(task());
  restore_command_.set_taken_ms(backup_.taken_ms());
  if (!restore_command_.has_replace()) return {};
  for (int i = 0; const auto& file : manifest_.files)  // for the quota, until they are fetched
    restore_command_.mutable_image()->mutable_files(i++)->set_bytes(file.bytes);
  return all_.find_vm(job_, tenant_, target_vm_of(wanted_)).map([&](pb::Vm vm) {
    replaced_ = std::move(vm);
    restore_command_.mutable_replace()->set_vm(replaced_.id());
    restore_command_.mutable_replace()->set_generation(replaced_.generation());
  });
}

/// If the request names no nodes and the disks do not belong here, they go through an image.
checked jobs::backup_restorer::check_vm() {
  auto command = restore_command_;
  command.set_adopts(!command.nodes().empty() || !wanted_.has_test());
  if (command.adopts())
    for (auto& file : *command.mutable_image()->mutable_files()) file.set_disk_id(random_id());
  auto plan = all_.check_return(job_, command);
  if (!plan && plan.error().code == errc::unplaceable && command.adopts() &&
      command.nodes().empty()) {
    command = restore_command_;
    plan = all_.check_return(job_, command);
  }
  if (!plan)
    return tl::unexpected(wanted_.has_test() ? plan.error()
                                             : archive::explain_refusal(command, plan.error()));
  restore_command_ = std::move(command);
  plan_ = std::move(*plan);
  return {};
}

// ------------------------------------------------------------------ disks

/// Returns nothing if no disk needs the file.
std::optional<std::string> jobs::backup_restorer::pool_of_file(int place) const {
  const auto& file = restore_command_.image().files(place);
  const bool adopts = restore_command_.adopts();
  for (const auto& disk : archive::disks_in(plan_))
    if (adopts ? disk.id() == file.disk_id() : disk.name() == file.disk()) return disk.pool();
  return adopts ? std::nullopt : std::optional{plan_.vm().spec().pool()};
}

std::map<std::string, std::uint64_t> jobs::backup_restorer::bytes_by_directory() const {
  std::map<std::string, std::uint64_t> out;
  for (int i = 0; const auto& file : manifest_.files)
    if (const auto pool = pool_of_file(i++))
      out[all_.files_.directory_in(*pool)] += copy_ ? 0 : std::min(file.bytes, file.disk_bytes);
  return out;
}

checked jobs::backup_restorer::download_disks() {
  // A test must not fail for lack of space. A qcow2 file is also unpacked, and copied for the disk.
  const std::uint64_t times = wanted_.has_test() && !manifest_.has_layers ? 3 : 1;
  checked done;
  for (const auto& [directory, needed] : bytes_by_directory())
    if (done) done = check_fits(directory, "the backup", needed, times * needed);
  for (int i = 0; const auto& file : manifest_.files)
    total_bytes_ += pool_of_file(i++) ? file.bytes : 0;
  std::uint64_t bytes = 0;
  for (int i = 0; done && i < restore_command_.image().files_size(); ++i) {
    const auto pool = pool_of_file(i);
    paths_.push_back(pool ? all_.file_of_job(job_, "-fetched-" + std::to_string(i), *pool) : "");
    if (!pool) continue;
    done = manifest_.has_layers ? fetch_layers(i, bytes) : fetch_qcow2(i, bytes);
    bytes += manifest_.files[static_cast<std::size_t>(i)].bytes;
  }
  return done;
}

/// This is a reflink, unless the disk goes into another pool.
checked jobs::backup_restorer::fill_from_copy(const std::string& disk, std::uint64_t bytes) {
  const auto files = archive::parse_manifest(copy_->manifest(), {})->files;
  const auto place = std::ranges::find(files, disk, &archive::manifest::file::disk) - files.begin();
  const auto directory =
      backups::directory_of_copy(all_.files_.data_dir(), *copy_, static_cast<int>(place));
  auto done = copy_sparse_file(directory + "/" + backups::disk_directory(disk), paths_.back(),
                               all_.progress_of(job_, pb::Task::COPYING, bytes));
  if (done && size_of(paths_.back()) != bytes)
    return backup_error("a file of the copy is incomplete");
  return done;
}

checked jobs::backup_restorer::fill_from_target(const archive::manifest::file& entry,
                                                std::uint64_t bytes_before) {
  const auto& path = paths_.back();
  if (auto made = make_empty(path, entry.disk_bytes); !made) return made;
  const unique_fd fd{::open(path.c_str(), O_WRONLY | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("cannot open " + path));
  std::atomic<std::uint64_t> received{bytes_before};
  const auto progress = all_.progress_of(job_, pb::Task::DOWNLOADING, total_bytes_);
  const auto from = backup_store(
      [&](std::uint64_t) { return progress(std::min(received.load(), total_bytes_)); });
  const auto fetched = backups::fetch_disk({from, backup_, entry.disk, entry.disk_bytes},
                                           entry.bytes, fd.get(), received);
  if (!fetched) return failed(fetched.error());
  if (received - bytes_before < entry.bytes) return malformed_error("it lacks layers");
  return {};
}

checked jobs::backup_restorer::fetch_layers(int place, std::uint64_t bytes_before) {
  const auto& entry = manifest_.files[static_cast<std::size_t>(place)];
  const auto& path = paths_.back();
  if (auto filled = copy_ ? fill_from_copy(entry.disk, entry.disk_bytes)
                          : fill_from_target(entry, bytes_before);
      !filled)
    return filled;
  auto& file = *restore_command_.mutable_image()->mutable_files(place);
  file.set_hash(file_id_of(random_id(), file_kind::restored));
  file.set_bytes(entry.disk_bytes);
  file.set_used_bytes(std::max<std::uint64_t>(allocated_bytes_of(path), 1));
  file.set_pool(*pool_of_file(place));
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
    return is_local_failure ? taken : malformed_error(taken.error().message);
  }
  if (file.format() != "qcow2" || file.disk_bytes() != entry.disk_bytes)
    return malformed_error(name + " is not the disk that its manifest describes");
  return {};
}

tl::expected<pb::Image, error> jobs::backup_restorer::take_snapshot() const {
  pb::SnapshotTake what;
  what.set_tenant(tenant_);
  what.set_vm(target_vm_of(wanted_));
  what.set_name(snapshot_before_restore(tenant_, what.vm()));
  return all_.take_snapshot(job_, what);
}

/// The state refuses the replacement if the VM changes from now on. The snapshot comes before the
/// download, so that a lack of space or quota for both shows early. If there is no room for a copy
/// too, the old files themselves become the snapshot, in the entry that replaces them.
checked jobs::backup_restorer::save_replaced_disks() {
  if (!restore_command_.has_replace() || restore_command_.replace().accept_loss()) return {};
  auto needed = bytes_by_directory();
  for (const auto& disk : replaced_.disks()) {
    const auto directory = all_.files_.directory_in(disk.pool());
    needed[directory] += allocated_bytes_of(
        disks::directory_of(all_.files_.data_dir(), uuid_text(disk.id())) + "/data");
    job_.links_disks = restore_command_.adopts() &&
                       !check_free_space(directory, needed[directory]) &&
                       !disks::has_reflinks(directory);
    if (job_.links_disks) return {};
  }
  return take_snapshot()
      .and_then([&](const pb::Image& taken) { return all_.propose_image(job_, taken, 0); })
      .and_then([&](const pb::Image& added) {
        out_.set_snapshot(added.name());
        return all_.check_return(job_, restore_command_);
      })
      .map([](const pb::Answer&) {});
}

/// Does not wait for the answer, because the job may have been cancelled.
void jobs::backup_restorer::discard_snapshot() const {
  if (out_.snapshot().empty()) return;
  pb::Command c;
  c.set_image_delete(out_.snapshot());
  all_.services_.propose(c, job_.by, [](const pb::Answer&) {});
}

tl::expected<pb::Answer, error> jobs::backup_restorer::adopt_disks() {
  if (job_.links_disks) {
    auto taken = take_snapshot();
    if (!taken) return tl::unexpected(taken.error());
    for (auto& file : *taken->mutable_files())
      file.set_used_bytes(std::max<std::uint64_t>(file.own_bytes(), 1));
    *restore_command_.mutable_replace()->mutable_snapshot() = std::move(*taken);
  }
  auto answer = all_.adopt_files(job_, restore_command_, plan_, paths_);
  if (answer && job_.links_disks) out_.set_snapshot(restore_command_.replace().snapshot().name());
  return answer;
}

tl::expected<pb::Answer, error> jobs::backup_restorer::store_image() {
  for (std::size_t i = 0; i < paths_.size(); ++i) {
    const auto& hash = restore_command_.image().files(static_cast<int>(i)).hash();
    if (auto placed = all_.files_.place(paths_[i], hash); !placed)
      return tl::unexpected(placed.error());
  }
  job_.is_proposed = !wanted_.has_test();
  pb::Command c;
  *c.mutable_backup_return() = restore_command_;
  return all_.propose_for(job_, c);
}

checked jobs::backup_restorer::make_vm() {
  if (!should_continue()) return tl::unexpected(all_.cancellation_error(job_));
  return (restore_command_.adopts() ? adopt_disks() : store_image())
      .map([&](const pb::Answer& answer) {
        const auto& made = answer.has_vm() ? answer.vm().spec() : restore_command_.create().spec();
        out_.set_vm(wanted_.has_test() ? wanted_.vm() : made.name());
        if (!wanted_.has_test())
          add_note(archive::describe_restore(manifest_, restore_command_, answer));
      });
}

/// Tells the target that the backup could not be read, so that no cluster lists it as good, or
/// builds on it. Another cluster's repository is changed only if the request names the target.
backups::store::done jobs::backup_restorer::mark_damaged() const {
  if (backup_.store().cluster() != all_.services_.cluster() && !wanted_.has_from()) return {};
  auto damaged = backup_;
  damaged.set_malformed(is_malformed_);
  return backup_store([this](std::uint64_t) { return !all_.worker_.is_stopping(); })
      .mark_damaged(damaged);
}

checked jobs::backup_restorer::record_damage(checked done) const {
  if (done || !is_backup_at_fault_ || backup_.id().empty() || copy_) return done;
  if (const auto marked = mark_damaged(); !marked)
    done.error().hint += "; it is still listed as good: " + marked.error().message;
  return done;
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
    if (const auto recorded = all_.propose_for(job_, c); !recorded) {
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
