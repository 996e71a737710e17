// The job that reads a backup from its target (INTERNAL to job_restore.cpp, job_attach.cpp and
// job_browse.cpp).
#pragma once

#include <unistd.h>

#include <atomic>
#include <chrono>
#include <future>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/error_details.hpp"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/backups/targets/restic_cache.hpp"
#include "runtime/backups/targets/store.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/images/jobs.hpp"

namespace blixard::images {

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
          return wanted_.copy().is_selected() ? find_copy() : find();
        });
    if (wanted_.has_attach()) return record_damage(found.and_then([&] { return attach(); }));
    if (wanted_.browse()) return record_damage(found.and_then([&] { return browse(); }));
    auto done = found.and_then([&] { return read_manifest(); })
                    .and_then([&] { return check_vm(); })
                    .and_then([&] { return save_replaced_disks(); })
                    .and_then([&] { return download_disks(); })
                    .and_then([&] { return make_vm(); });
    // After any other error, the proposal may have been applied.
    const auto code = done || restore_command_.adopts() ? errc::ok : done.error().code;
    if (!done && (!job_.is_proposed || code == errc::conflict || code == errc::quota_exceeded))
      discard_snapshot();
    done = record_damage(done);
    return wanted_.has_test() ? record_verdict(done.and_then([&] { return watch_boot(); })) : done;
  }
  [[nodiscard]] const pb::BackupFetched& fetched() const noexcept { return out_; }

 private:
  static constexpr std::chrono::milliseconds boot_poll_interval{250};

  [[nodiscard]] checked check_request() const;
  [[nodiscard]] tl::expected<std::vector<backup_target>, error> targets() const;
  [[nodiscard]] checked find();
  [[nodiscard]] checked find_copy();
  [[nodiscard]] checked fill_from_copy(const std::string& disk, std::uint64_t bytes);
  [[nodiscard]] checked fill_from_target(const archive::manifest::file& entry,
                                         std::uint64_t bytes_before);
  [[nodiscard]] tl::expected<pb::Vm, error> existing_vm() const;
  [[nodiscard]] checked choose_backup(std::vector<pb::StoredBackup> all, std::uint64_t existing,
                                      const std::optional<error>& unread);
  [[nodiscard]] checked read_manifest();
  [[nodiscard]] checked check_vm();
  [[nodiscard]] checked download_disks();
  [[nodiscard]] checked fetch_layers(int place, std::uint64_t bytes_before);
  [[nodiscard]] checked fetch_qcow2(int place, std::uint64_t bytes_before);
  [[nodiscard]] checked save_replaced_disks();
  void discard_snapshot() const;
  [[nodiscard]] std::optional<std::string> pool_of_file(int place) const;
  [[nodiscard]] std::map<std::string, std::uint64_t> bytes_by_directory() const;
  [[nodiscard]] tl::expected<pb::Image, error> take_snapshot() const;
  [[nodiscard]] tl::expected<pb::Answer, error> adopt_disks();
  [[nodiscard]] tl::expected<pb::Answer, error> store_image();
  [[nodiscard]] checked make_vm();
  [[nodiscard]] tl::expected<pb::BackupIndex::Disk, error> find_disk_to_attach();
  [[nodiscard]] tl::expected<pb::BackupIndex, error> read_index();
  [[nodiscard]] checked attach();
  [[nodiscard]] checked browse();
  [[nodiscard]] checked serve_files(const std::shared_ptr<browser_vm>& guest);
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
             .temporary_directory = all_.files_.directory(),
             .cache = &cache_}};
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
  [[nodiscard]] pb::Answer look_up(const pb::Query& q) const {
    return all_.request_once(job_, [&](auto done) { all_.services_.look_up(q, std::move(done)); });
  }
  /// Returns an error that is attributed to the backup itself.
  [[nodiscard]] tl::unexpected<error> backup_error(std::string why, bool is_malformed = false) {
    is_backup_at_fault_ = true;
    is_malformed_ = is_malformed;
    return tl::unexpected(
        make_error(errc::invalid_state, std::move(why),
                   "`backup list " + wanted_.vm() +
                       "` shows the other backups; select one with --taken TIME"));
  }
  /// The same for a backup that restic has delivered, but whose content is invalid.
  [[nodiscard]] tl::unexpected<error> malformed_error(const std::string& why) {
    return backup_error("the backup is damaged: " + why, true);
  }
  [[nodiscard]] tl::unexpected<error> failed(const backups::failure& f) {
    const error& why = f;
    return backups::blames_backup(f)
               ? backup_error(f.message, f.details.cause == error_cause::malformed_backup)
               : tl::unexpected(why);
  }
  void add_note(const std::string& note) {
    if (!note.empty()) out_.set_note(out_.note() + (out_.note().empty() ? "" : "; ") + note);
  }

  const jobs& all_;
  job& job_;
  const pb::BackupFetch& wanted_;
  const std::string tenant_;
  mutable backups::restic_cache cache_{all_.files_.data_dir()};
  backup_target target_;
  pb::StoredBackup backup_;
  pb::StoreReport choice_;  // of the client's listing, if this node has just answered that
  std::shared_ptr<const pb::StandbyCopy> copy_;  // of `backup_`, if this node has one to use
  archive::manifest manifest_;
  pb::BackupReturn restore_command_;
  pb::Answer plan_;  // the answer to its check
  pb::Vm replaced_;
  std::uint64_t total_bytes_ = 0;   // of the files that are downloaded
  std::vector<std::string> paths_;  // local disk files, in manifest order
  bool is_backup_at_fault_ = false;
  std::atomic<bool> is_malformed_{false};
  pb::BackupFetched out_;
};

}  // namespace blixard::images
