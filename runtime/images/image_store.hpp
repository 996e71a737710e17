// A node's image store. It holds the image files, fetches them from other nodes, and creates VM
// disks from them.
//
//   actors/host/images.hpp ─► answer(), read(): clients' uploads and jobs, chunks for other nodes
//                          ─► refresh(): the cluster's images ─► fetch, report or delete files
//   supervisor ─► make_disks() ─► (fetch) ─► copy or convert ─► images/disk-UUID
//
// No call blocks on disk or network I/O, except to read or write a single chunk. A node stores a
// file either because it was chosen as one of the file's two holders, or because a local VM is
// created from the image.
#pragma once

#include <atomic>
#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/images/copy_limit.hpp"
#include "runtime/images/fetch.hpp"
#include "runtime/images/files.hpp"
#include "runtime/images/jobs.hpp"
#include "runtime/images/verified_files.hpp"
#include "runtime/vm/host/warm_files.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::images {

class image_store {
 public:
  using clock = std::chrono::steady_clock;
  struct settings {
    std::string data_dir = {};  // an absolute path
    node_id self = {};
    std::shared_ptr<net::tls_credentials> tls;
    propose_fn propose = {};
    look_up_fn look_up = {};
    snapshot_fn snapshot;
    logger log = {};
    targets_fn targets = {};
    renamed_fn renamed = {};
    users_fn target_users = {};
    choice_fn take_choice = {};
    copy_fn copy = {};
    attach_fn attach = {};
    std::string version = {};  // of this program
    /// Makes replication release a local replica (vm::supervisor_options::claim_disk).
    std::function<tl::expected<unique_fd, error>(const std::string& disk)> claim_disk = {};
    disks::mender_fn mender = {};
    std::string mirror = {};                 // of the vendors' images
    std::string key_file = {};               // the node's private key, which no QEMU may read
    std::chrono::seconds forget_after{600};  // delay before deleting a file that no image uses
    // Delay before the node reports a temporary image (pb::Image.passing) to the cluster, which
    // deletes the image if it is no longer needed.
    std::chrono::seconds temporary_check_delay{60};
    // A job that is not polled for this long is cancelled.
    std::chrono::milliseconds timeout{20'000};
  };
  explicit image_store(settings s);
  ~image_store();
  image_store(const image_store&) = delete;
  image_store& operator=(const image_store&) = delete;

  /// Errors: those of system_error.
  [[nodiscard]] checked start(cluster_id cluster);
  /// Stops the threads. Unfinished work resumes after the next start.
  void stop();

  /// Returns true if the caller may access the job, upload or backup file that the query refers to.
  [[nodiscard]] bool is_open_to(const pb::Query& q, const jobs::may_change& tenants) const {
    return jobs_.is_open_to(q, tenants);
  }
  [[nodiscard]] task_board& tasks() noexcept { return jobs_.board(); }
  /// Checks each file once per `every`, each at its own moment. Call it regularly, with the time of
  /// day. 0 means never.
  void verify_due_files(std::chrono::seconds every, std::chrono::seconds unix_time);
  [[nodiscard]] copy_limit& limit() noexcept { return limit_; }
  /// Runs a job for this node itself, in the calling thread. Thread-safe.
  [[nodiscard]] tl::expected<pb::Image, error> do_job(const pb::JobStart& wanted,
                                                      job_watcher watcher) {
    return jobs_.do_job(wanted, std::move(watcher));
  }
  /// As in `jobs`.
  [[nodiscard]] tl::expected<disks::vm_view, error> open_view(const pb::SnapshotTake& what,
                                                              const disks::mark_request& mark,
                                                              job_watcher watcher) const {
    return jobs_.open_view(what, mark, std::move(watcher));
  }
  /// Handles an Upload, JobStart, job_show or job_end query. May write one chunk. Must not be
  /// called concurrently.
  [[nodiscard]] pb::Answer answer(const pb::Query& q);
  /// Reads a chunk and encodes the whole response in `memory` (chunk.hpp), whose capacity limits
  /// the chunk size.
  [[nodiscard]] slice read(const pb::FileRead& wanted, ref<buffer> memory) const;
  /// Records a read request. A backup file is kept while a client reads it, and deleted when the
  /// client reads past its end.
  void was_read(const pb::FileRead& wanted);

  /// Passes in the cluster's current images and nodes. `is_current` means that this node has caught
  /// up with the cluster since it started. No file is deleted before then.
  void refresh(const std::vector<pb::Image>& images, const std::vector<pb::Node>& nodes,
               bool is_current);
  /// Returns true if a pending make_disks() request is waiting for a call to refresh().
  [[nodiscard]] bool needs_refresh() const;
  /// Returns a command that reports added and lost files, and the temporary images that the cluster
  /// should check for deletion. Returns nullopt if there is nothing to report.
  [[nodiscard]] std::optional<pb::Command> updates();
  /// Reports progress and deletes unused files. Call it about once a second.
  void tick();

  /// Creates a VM's disks from their images, fetching the files first if necessary. `notify`
  /// receives the progress and the result. Called by the VM's supervisor. Thread-safe.
  void make_disks(std::vector<vm::disk_base> disks, std::function<void(vm::disk_progress)> notify);
  /// Cancels the make_disks() request whose first disk is `disk`, without a result. Thread-safe.
  void cancel_disks(const std::string& disk);

 private:
  struct known_file {
    std::string name;  // of one image that uses the file
    std::uint64_t bytes = 0;
    bool is_memory = false;
    bool listed = false;            // an image lists this node as having the file
    bool omitted = false;           // an image with this file does not list this node
    std::vector<endpoint> sources;  // the other holders that are up
    std::size_t other_holders = 0;  // including those that are down
    bool is_surplus = true;         // this node is being drained, and enough others have the file
    std::string checksum;           // empty if the file has none
    digest_kind kind = digest_kind::sha256;
    bool is_listed_damaged = false;  // on this node
    bool needs_checksum = false;     // this node computes it
    std::string pool;                // where this node stores the file
    // For a snapshot, as in pb::ImageFile:
    std::string disk;                        // the UUID as text
    std::uint64_t mark = 0;                  // 0 if no other replica has it
    std::optional<std::uint64_t> own_bytes;  // set if this node keeps the value up to date
  };
  struct fetch_state {
    bool urgent = false;  // a VM is waiting for the file
    bool running = false;
    std::uint64_t done = 0;
    std::size_t failures = 0;
    std::size_t wrong = 0;  // the failures in which another node sent wrong data
    std::string why;        // why the last attempt failed
    clock::time_point not_before;
  };
  struct damage_report {
    std::set<std::string> clones;
    clock::time_point not_before;
    std::shared_ptr<std::atomic<bool>> is_recorded = std::make_shared<std::atomic<bool>>();
  };
  struct disk_request {
    std::vector<vm::disk_base> disks;
    std::function<void(vm::disk_progress)> notify;
    clock::time_point since;
    bool running = false;
    // If set, the request proceeds without its vm::memory_format files.
    pb::Why memory_failure = {};
    bool is_cancelled = false;  // only while it is running

    [[nodiscard]] bool needs(const vm::disk_base& d) const {
      return d.format != vm::memory_format || memory_failure.code() == pb::Why::NOTHING;
    }
  };

  [[nodiscard]] bool is_in_use(const std::string& hash) const;
  void request_file(const std::string& hash, bool urgent);
  void fetch_loop();
  [[nodiscard]] std::optional<std::string> next_to_fetch();
  void fetch_one(const std::string& hash);
  [[nodiscard]] checked fetch_into_store(const std::string& hash, known_file file,
                                         std::size_t failures, const progress_fn& progress) const;
  void measure_snapshots(std::unique_lock<std::mutex>& lock);
  [[nodiscard]] std::vector<std::string> expire_unused_files();
  void save_owned();
  // Defined in image_store_disks.cpp.
  void disk_loop();
  [[nodiscard]] std::shared_ptr<disk_request> next_disk_request();
  [[nodiscard]] bool has_checksum(const std::string& hash) const;
  [[nodiscard]] tl::expected<bool, error> check_bases(const disk_request& o,
                                                      const std::function<bool()>& is_wanted);
  [[nodiscard]] checked make_disk(const vm::disk_base& disk,
                                  const std::function<bool()>& is_wanted) const;
  [[nodiscard]] checked create_disk(const vm::disk_base& disk,
                                    const std::function<bool()>& is_wanted) const;
  [[nodiscard]] checked check_unaltered(const std::string& hash) const;
  [[nodiscard]] checked write_disk_from_image(const vm::disk_base& disk, const std::string& path,
                                              const progress_fn& progress) const;
  [[nodiscard]] std::string progress_text(const disk_request& o) const;
  [[nodiscard]] checked check_obtainable(const disk_request& o) const;
  // Defined in image_store_checks.cpp.
  [[nodiscard]] bool has_intact(const std::string& hash) const;
  [[nodiscard]] bool awaits_checksum(const std::string& hash, clock::time_point since) const;
  [[nodiscard]] bool is_check_costly(const vm::disk_base& disk) const;
  [[nodiscard]] tl::expected<bool, error> check_file(const std::string& hash,
                                                     const std::set<std::string>& clones,
                                                     const progress_fn& progress);
  void note_damage(const std::string& hash, const std::string& why,
                   const std::set<std::string>& clones);
  [[nodiscard]] checked check_recoverable(const std::string& hash) const;
  void check_later(const std::string& hash, const std::string& clone);
  void refresh_checks();
  void check_loop();
  [[nodiscard]] checked compute_checksum(const std::string& hash, const progress_fn& progress);
  void report_damage();
  // Defined in offline_disks.cpp. These run in a job's thread.
  [[nodiscard]] tl::expected<disks::vm_view, error> view_offline_disks(const pb::Vm& vm,
                                                                       const std::string& temporary,
                                                                       const progress_fn& progress);
  [[nodiscard]] checked wait_for_base(const pb::Vm& vm, const vm::disk_base& disk,
                                      const progress_fn& progress);
  // Defined in image_store_memory.cpp.
  [[nodiscard]] std::optional<pb::Why> memory_unavailable_reason(const disk_request& o,
                                                                 const std::string& hash) const;
  void drop_unavailable_memory(disk_request& o) const;
  [[nodiscard]] bool verify_memory_files(disk_request& o);
  [[nodiscard]] std::optional<std::string> next_to_check();
  verified_files::verdict check_memory(const std::string& hash);

  const settings settings_;
  mutable copy_limit limit_;
  const store store_;
  verified_files verified_{store_};
  jobs jobs_;
  cluster_id cluster_;
  /// The content of the `owner` file. Used only by start() and tick().
  std::set<std::string> owned_;

  mutable std::mutex mutex_;                       // protects the members below; held only briefly
  std::map<std::string, known_file> known_files_;  // by hash
  std::map<std::string, clock::time_point> temporary_images_;  // temporary image name -> next check
  clock::time_point refreshed_at_;
  bool is_current_ = false;
  std::uint64_t incarnation_ = 0;
  std::map<std::string, fetch_state> fetches_;
  std::vector<std::shared_ptr<disk_request>> disk_requests_;
  std::map<std::string, clock::time_point> unused_since_;  // unused files, and since when
  std::map<std::string, std::uint64_t> measured_;          // own_bytes to report, by hash
  clock::time_point next_measurement_;
  std::set<std::string> damaged_;  // damaged files that were not fetched again yet
  // By hash:
  std::map<std::string, std::set<std::string>> pending_checks_;  // with the clones of each file
  std::chrono::seconds verified_until_{0};                       // see verify_due_files()
  std::map<std::string, bool> was_intact_;  // at the last check or fetch by this process
  std::map<std::string, damage_report> damage_reports_;
  /// Checksums that the cluster does not have yet. Empty for a file that could not be read.
  std::map<std::string, std::string> checksums_;
  /// Files found at startup that no image has used since. They may belong to another cluster.
  std::set<std::string> unclaimed_files_;

  static constexpr std::size_t fetch_threads = 2;
  static constexpr std::size_t disk_threads = 2;
  worker worker_{"blixard-store", {.threads = fetch_threads + disk_threads + 1}};
};

}  // namespace blixard::images
