// The job behind `backup attach`.
//
//   choose a backup ─► read its index ─► plug a disk into the VM ─► serve it until the task ends
#include <future>
#include <mutex>
#include <thread>
#include <utility>

#include "runtime/backups/restore/disk_server.hpp"
#include "runtime/disks/io/nbd.hpp"
#include "runtime/images/backup_restorer.hpp"

namespace blixard::images {

tl::expected<pb::BackupIndex, error> jobs::backup_restorer::read_index() {
  const auto bytes = backup_store([this](std::uint64_t) {
                       return should_continue();
                     }).read(backup_, backups::index_file);
  if (!bytes) return failed(bytes.error());
  const auto index = backups::parse_index(*bytes);
  if (!index) return malformed_error("its index is invalid");
  return *index;
}

tl::expected<pb::BackupIndex::Disk, error> jobs::backup_restorer::find_disk_to_attach() {
  if (!backup_.has_layers())
    return tl::unexpected(make_error(errc::unsupported,
                                     "the backup has the format of an earlier release",
                                     "restore it as another VM: see `help backup restore`"));
  const auto index = read_index();
  if (!index) return tl::unexpected(index.error());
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
  worker marker{"blixard-job"};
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
               marking = marker.ask(
                   [this] { return mark_damaged(); },
                   [](const error& why) { return tl::unexpected(backups::failure{why}); });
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
  marker.stop();
  if (marking.valid() && marking.get()) is_backup_at_fault_ = false;  // it is marked already
  // A refusal closes QEMU's socket, possibly before its reason has arrived.
  while (served && answer.valid() && keep_serving())
    std::this_thread::sleep_for(boot_poll_interval);
  if (!should_continue()) return tl::unexpected(all_.cancellation_error(job_));
  return !plugged ? plugged : !served ? served : reads;
}

}  // namespace blixard::images
