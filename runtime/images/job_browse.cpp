// The job behind `backup files` and `backup get`.
//
//   choose a backup ─► serve all its disks ─► boot a temporary VM (browser_vm.hpp)
//     ─► answer pb::BackupRead until nobody has asked for a while
//
// Every command starts this job, and so has its permission checked. The node recognises a job that
// is running, so only the first command waits for the boot.
#include <algorithm>
#include <filesystem>
#include <list>
#include <memory>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/firmware.hpp"
#include "messages/domain/restores.hpp"
#include "runtime/backups/restore/disk_server.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/disks/io/nbd.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/images/backup_restorer.hpp"
#include "runtime/images/browser_vm.hpp"

namespace blixard::images {
namespace {

constexpr std::size_t browsed_disks_max = 16;
constexpr std::chrono::minutes browser_idle_max{10};
/// A client that is being served asks far more often.
constexpr std::chrono::seconds in_use_within{2};

std::vector<std::string> private_paths(const std::string& data_dir, const std::string& key) {
  std::vector<std::string> out{std::filesystem::absolute(data_dir)};
  for (const auto& pool : disks::linked_pools(data_dir))
    out.push_back(disks::pool_root(out[0], pool));
  if (!key.empty()) out.push_back(key);
  return out;
}

}  // namespace

/// The client is told that the job has ended once the volumes are mounted. The task continues.
checked jobs::backup_restorer::serve_files(const std::shared_ptr<browser_vm>& guest) {
  (void)all_.progress_of(job_, pb::Task::BOOTING, 0)(0);
  for (bool is_ready = false, is_idle = false; should_continue();) {
    if (auto served = guest->pump(); !served) return served;
    if (!is_ready && guest->is_ready()) {
      is_ready = true;
      job_.task.progress(pb::Task::SENDING, 0, 0);
      const std::scoped_lock lock{job_.mutex};
      *job_.shown.mutable_fetched() = out_;
      job_.shown.set_ended(true);
      job_.browser = guest;
    }
    const auto unused = clock::now() - job_.last_poll.load();
    if (job_.is_displaced || unused > browser_idle_max) return {};
    if (!is_ready || is_idle == (unused > in_use_within)) continue;
    is_idle = !is_idle;
    const auto left = std::chrono::floor<std::chrono::milliseconds>(browser_idle_max - unused);
    is_idle ? job_.task.idle_until(unix_time_ms() + left.count())
            : job_.task.progress(pb::Task::SENDING, 0, 0);
  }
  return tl::unexpected(all_.cancellation_error(job_));
}

checked jobs::backup_restorer::browse() {
  out_.set_vm(wanted_.vm());
  if (!backup_.has_layers()) {
    out_.set_unreadable(
        "the backup has the format of an earlier release: restore it with --as NAME");
    return {};
  }
  const auto index = browser_vm::check_host().and_then([&] { return read_index(); });
  if (!index) return tl::unexpected(index.error());
  const auto guest = std::make_shared<browser_vm>();
  std::atomic<bool> is_served{true};
  const auto keep_serving = [&] { return is_served && should_continue(); };
  const auto from = backup_store([&](std::uint64_t) { return keep_serving(); });
  checked reads;  // the servers' threads set it under job_.mutex
  const backups::disk_server::settings settings{
      .directory = all_.files_.directory(),
      .free_bytes = usable_bytes_in(all_.files_.directory()) /
                    static_cast<std::uint64_t>(std::max(index->disks_size(), 1)),
      .should_continue = keep_serving,
      .on_read_error =
          [&](const backups::failure& f) {
            if (!keep_serving()) return;
            guest->report_read_error(f, backups::blames_backup(f));
            const std::scoped_lock lock{job_.mutex};
            if (reads) add_note("a part of the backup cannot be read: " + f.message);
            reads = failed(f);
          },
      .on_progress =
          [this, was = std::uint64_t{0}](auto done, auto total) mutable {
            if (std::exchange(was, total) + total != 0)
              (void)all_.progress_of(job_, total != 0 ? pb::Task::DOWNLOADING : pb::Task::SENDING,
                                     total)(done);
          }};
  std::list<backups::disk_server> servers;
  std::vector<browser_vm::disk> disks;
  worker threads{"blixard-browse", {.threads = browsed_disks_max}};
  checked done;
  for (const auto& disk : index->disks()) {
    if (!done || disk.name() == firmware_disk_name) continue;
    const auto& name = disk.name().empty() ? wanted_.vm() : disk.name();
    auto& server = servers.emplace_back(
        backups::stored_disk{from, backup_, disk.name(), disk.bytes()}, disk, settings);
    if (!is_dns_label(name) || disks.size() == browsed_disks_max)
      done = malformed_error("its index is invalid");
    else if (const auto opened = server.open(); !opened)
      done = failed(opened.error());
    else
      done = disks::make_nbd_pair().and_then([&](std::pair<unique_fd, unique_fd> ends) {
        disks.push_back({name, std::move(ends.second)});
        return threads.start(
            [&server, end = std::move(ends.first)] mutable { (void)server.serve(std::move(end)); });
      });
  }
  if (done)
    done = guest->start(disks, private_paths(all_.files_.data_dir(), all_.services_.key_file));
  if (done) done = serve_files(guest);
  job_.is_displaced = true;
  guest->stop();
  is_served = false;
  threads.stop();
  const std::scoped_lock lock{job_.mutex};
  job_.browser.reset();
  return done ? reads : done;
}

checked jobs::make_room_to_browse(const principal& by) const {
  int running = 0;
  std::vector<job*> own;
  for (const auto& [id, j] : all_) {
    if (!j->wanted.restore().browse() || j->is_finished || j->is_displaced) continue;
    ++running;
    if (j->by.who().name() == by.who().name()) own.push_back(j.get());
  }
  if (std::ssize(own) >= browse_limits::per_user) {
    auto& oldest =
        **std::ranges::min_element(own, {}, [](const job* j) { return j->last_poll.load(); });
    if (clock::now() - oldest.last_poll.load() > in_use_within) {
      oldest.is_displaced = true;
      --running;
    }
  }
  if (running < browse_limits::per_node) return {};
  return tl::unexpected(make_error(
      errc::quota_exceeded,
      "this node is browsing " + std::to_string(browse_limits::per_node) + " backups, the maximum",
      "connect to another node, or see `task list --kind browse`"));
}

tl::expected<pb::BackupPiece, error> jobs::read_backup(const pb::BackupRead& request) const {
  const auto ended = make_error(errc::invalid_state, "the backup is no longer open on this node",
                                "run the command again");
  const auto found = all_.find(request.job());
  if (found == all_.end()) return tl::unexpected(ended);
  const job& j = *found->second;
  const std::scoped_lock lock{j.mutex};
  if (!j.browser)
    return tl::unexpected(j.shown.error() == 0
                              ? ended
                              : make_error(errc::invalid_state, j.shown.message(), j.shown.hint()));
  const auto& wanted = j.wanted.restore();
  if (request.tenant() != wanted.tenant() || request.name() != wanted.vm() ||
      request.taken_ms() != j.shown.fetched().taken_ms() || request.id() == 0 ||
      request.names() > browse_limits::page_size)
    return tl::unexpected(make_error(errc::invalid_argument, "the request does not suit its job"));
  j.last_poll = clock::now();
  return j.browser->read(request).map([&j](pb::BackupPiece piece) {
    piece.set_fetched_bytes(j.shown.done_bytes());
    piece.set_total_bytes(j.shown.total_bytes());
    return piece;
  });
}

}  // namespace blixard::images
