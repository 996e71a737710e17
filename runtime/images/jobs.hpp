// Long-running image work that clients request from a node, such as importing an image or taking a
// snapshot.
//
// A client picks a random id, starts the job with that id, and polls until the job ends. Repeating
// a request has no further effect. A job that is no longer polled is cancelled and leaves no files
// behind, unless it continues as a cluster task (job_tasks.cpp). Files from the client's machine
// are uploaded in chunks before the job starts.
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
#include <vector>

#include "messages/domain/principal.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/worker.hpp"
#include "runtime/images/detect_format.hpp"
#include "runtime/images/files.hpp"
#include "runtime/images/task_board.hpp"
#include "runtime/vm/host/snapshot.hpp"
#include "runtime/vm/host/supervisor_options.hpp"

namespace blixard::images {

class browser_vm;

/// Proposes a command on behalf of this node. The callback may run on any thread.
using propose_fn =
    std::function<void(pb::Command, const principal&, std::function<void(const pb::Answer&)>)>;

/// Asks a local VM's supervisor for a snapshot (vm::supervisor::take_snapshot).
using snapshot_fn = std::function<void(vm::snapshot_request)>;

/// Sends a query to the leader on behalf of this node. The callback may run on any thread.
using look_up_fn = std::function<void(const pb::Query&, std::function<void(const pb::Answer&)>)>;

/// Asks a local VM's supervisor to plug in a disk (vm::supervisor::attach_backup).
using attach_fn = std::function<void(vm::backup_disk_request)>;

/// Returns a view of the disks of a VM that no local supervisor has. A disk that must be unpacked
/// first goes into a file whose name starts with `temporary`.
using offline_view_fn = std::function<tl::expected<disks::vm_view, error>(
    const pb::Vm&, const std::string& temporary, const progress_fn&)>;

/// The callbacks of a local caller that runs a job in place of a client.
struct job_watcher {
  std::function<bool(pb::Task::Step step, std::uint64_t done, std::uint64_t total)> progress;
  std::function<bool()> should_continue;
};

/// Returns the backup targets of the cluster's policies, including their secrets.
using targets_fn = std::function<std::vector<pb::BackupTarget>()>;
/// Returns the current names of the renamed VMs (backups::current_names).
using renamed_fn = std::function<std::map<std::string, std::string>()>;
/// Returns the tenants that use each target (backups::target_users).
using users_fn = std::function<std::map<std::string, std::set<std::string>>()>;
/// See backups::target_requests::take_choice().
using choice_fn = std::function<pb::StoreReport(const pb::BackupFetch&)>;
/// See backups::service::copy().
using copy_fn = std::function<std::shared_ptr<const pb::StandbyCopy>(const std::string& key)>;

class jobs {
 public:
  /// The services that jobs depend on.
  struct helpers {
    propose_fn propose;
    look_up_fn look_up;
    snapshot_fn snapshot;
    offline_view_fn view_offline_disks;
    targets_fn targets = {};
    renamed_fn renamed = {};
    users_fn target_users = {};
    choice_fn take_choice = {};
    copy_fn copy = {};
    std::function<std::uint64_t()> cluster = {};                      // returns the cluster id
    std::function<void(const std::string& hash)> mark_verified = {};  // marks a file as just hashed
    attach_fn attach = {};
    std::string version = {};  // of this program
    std::string mirror = {};   // of the vendors' images
    disks::mender_fn mender = {};
    std::string key_file = {};  // the node's private key, which no QEMU may read
  };
  /// A client that has not polled for `timeout` is considered disconnected.
  jobs(const store& files, std::uint64_t self, helpers others, std::chrono::milliseconds timeout)
      : files_(files),
        self_(self),
        services_(std::move(others)),
        timeout_(timeout),
        board_(node_id{self}) {}
  ~jobs() { stop(); }
  jobs(const jobs&) = delete;
  jobs& operator=(const jobs&) = delete;

  void stop();
  /// Returns the file name prefix of the uploads that can be resumed.
  [[nodiscard]] static std::string upload_prefix();
  /// Writes the chunk if it is the next one. The response has the number of bytes received so far.
  [[nodiscard]] pb::Answer upload(const pb::Upload& chunk, const principal& by);
  /// Starts a job. The resulting image is added on behalf of `who`.
  [[nodiscard]] pb::Answer start(const pb::JobStart& wanted, const principal& by);
  /// Runs a job with this node as its caller, in the calling thread. Thread-safe. A snapshot job
  /// gets no task.
  [[nodiscard]] tl::expected<pb::Image, error> do_job(const pb::JobStart& wanted,
                                                      job_watcher watcher);
  /// Captures a VM's disks for this node itself, in the calling thread. Thread-safe.
  [[nodiscard]] tl::expected<disks::vm_view, error> open_view(const pb::SnapshotTake& what,
                                                              const disks::mark_request& mark,
                                                              job_watcher watcher) const;
  /// Returns true if the caller may modify the objects of `tenant`, which may be "*".
  using may_change = std::function<bool(std::string_view tenant)>;
  /// Checks access to a job and to the backup files that it created, which requires the operator
  /// role in the job's tenant. Files whose job has expired require that role in all tenants.
  [[nodiscard]] bool is_open_to(const pb::Query& q, const may_change& tenants) const;
  [[nodiscard]] pb::Answer show(std::uint64_t id) const;
  [[nodiscard]] tl::expected<pb::BackupPiece, error> read_backup(
      const pb::BackupRead& request) const;
  /// Cancels a job or upload that the client no longer needs.
  [[nodiscard]] pb::Answer end(std::uint64_t id);
  /// Updates a backup's task after a client has requested a chunk. Does nothing for other files.
  void was_read(const pb::FileRead& chunk) const;
  /// Returns why a backup file was removed, or nullopt if its task was not stopped.
  [[nodiscard]] std::optional<error> why_removed(const pb::FileRead& chunk) const;
  /// Ends cancelled tasks, and removes jobs that ended a while ago.
  void tidy();
  [[nodiscard]] task_board& board() noexcept { return board_; }

 private:
  using clock = std::chrono::steady_clock;
  static constexpr int attempts_max = 20;
  static constexpr std::chrono::milliseconds retry_delay{500};

  struct job {
    job(pb::JobStart what, principal caller) : wanted(std::move(what)), by(std::move(caller)) {}
    pb::JobStart wanted;
    principal by;
    running_task task;
    job_watcher watcher;  // empty if a client polls the job
    // Set by the job's thread once its result is proposed. From then on the log decides the
    // outcome.
    mutable std::atomic<bool> is_proposed{false};
    // The time of the last poll. Written by the thread that handles requests.
    mutable std::atomic<clock::time_point> last_poll{clock::now()};
    // Set by the first thread that detects the cancellation, and never cleared.
    mutable std::atomic<bool> is_cancelled{false};
    mutable std::mutex mutex;      // protects `shown`, `browser`, `directory` and `space_error`
    std::string directory;         // that the job writes to, if it is in a pool
    std::string pool_of_vm;        // for the copy of a disk that has no directory yet
    std::uint64_t generation = 0;  // of the VM, before a snapshot has read its disks
    bool links_disks =
        false;  // a snapshot takes the disks' own files, which are about to be replaced
    pb::Job shown;
    std::shared_ptr<browser_vm> browser;  // while it answers pb::BackupRead
    // Set by any thread, and never cleared: a job that browses a backup is to end without an error.
    std::atomic<bool> is_displaced{false};
    error space_error{.code = errc::ok};  // set if the job ran out of disk space
    clock::time_point ended;
    std::atomic<bool> is_finished{false};  // set by the job's thread as its last action
  };
  /// The task of an upload whose job has not started yet.
  struct upload_task {
    running_task task;
    std::string tenant;
    std::map<std::uint64_t, std::string> files;  // their pools, by pb::Upload.id
    std::uint64_t total = 0;                     // size of the file being uploaded
    clock::time_point last_poll;
  };
  /// A file that will become part of an image.
  struct incoming_file {
    std::string path;
    std::string shown;  // the file name for error messages
    std::string hash;   // expected checksum; empty if it is not checked
    std::string disk;   // pb::ImageFile.disk
    std::string pool = {};
  };

  // Defined in job_tasks.cpp.
  [[nodiscard]] tl::expected<std::uint64_t, error> upload_for_task(const pb::Upload& chunk,
                                                                   const principal& by);
  [[nodiscard]] running_task task_for(const pb::JobStart& wanted, const principal& by);
  /// Returns an identical job of the same user that is running as a task, or null if there is none.
  [[nodiscard]] const job* find_identical_job(const pb::JobStart& wanted,
                                              const principal& by) const;
  [[nodiscard]] static bool outlives_client(const job& j);
  static void end_task(const job& j, const tl::expected<pb::Image, error>& made);
  [[nodiscard]] const job* job_of_backup(std::string_view hash) const;
  void remove_backup(const job& j) const;
  void end_stopped_tasks();

  // Defined in job_import.cpp.
  /// Converts the uploads into the raw files of `image`, and returns their paths.
  [[nodiscard]] tl::expected<std::vector<std::string>, error> convert_foreign(
      job& j, const std::vector<incoming_file>& uploads, pb::Image& image) const;

  // Defined in job_adoption.cpp.
  [[nodiscard]] tl::expected<pb::Answer, error> propose_for(const job& j,
                                                            const pb::Command& c) const;
  /// Returns the answer that the command would get.
  [[nodiscard]] tl::expected<pb::Answer, error> check_return(const job& j,
                                                             pb::BackupReturn command) const;
  /// Makes the files at `paths` the disks that `plan`, the result of check_return(), has for them.
  [[nodiscard]] tl::expected<pb::Answer, error> adopt_files(
      job& j, const pb::BackupReturn& command, const pb::Answer& plan,
      const std::vector<std::string>& paths) const;
  /// Turns uploaded files into the VM of pb::ImageImport.create.
  [[nodiscard]] checked create_vm_from(job& j, const pb::Image& image,
                                       const std::vector<std::string>& paths) const;

  // Defined in job_snapshot.cpp.
  [[nodiscard]] tl::expected<pb::Vm, error> find_vm(const job& j, const std::string& tenant,
                                                    const std::string& name) const;
  /// Returns an unattached disk as a VM (messages/domain/disk_as_vm.hpp).
  [[nodiscard]] tl::expected<pb::Vm, error> find_disk(const job& j, const std::string& tenant,
                                                      const std::string& name) const;
  [[nodiscard]] tl::expected<vm::snapshot_info, error> ask_supervisor(
      job& j, const pb::SnapshotTake& what, const disks::mark_request& mark,
      const std::string& pool) const;
  [[nodiscard]] tl::expected<vm::snapshot_info, error> capture_disks(
      job& j, const pb::SnapshotTake& what, disks::mark_request mark) const;
  /// Stores the files, and returns the image that describes them. It is not added to the cluster.
  [[nodiscard]] tl::expected<pb::Image, error> take_snapshot(job& j,
                                                             const pb::SnapshotTake& what) const;
  struct disk_copy;
  [[nodiscard]] checked copy_disk(job& j, const disks::view_source& disk, disk_copy& to) const;
  [[nodiscard]] checked store_disk(job& j, const disk_copy& copy, pb::Image& image) const;
  [[nodiscard]] checked store_memory(job& j, const vm::saved_memory& memory,
                                     pb::Image& image) const;

  // Defined in job_browse.cpp.
  [[nodiscard]] checked make_room_to_browse(const principal& by) const;

  // Defined in job_restore.cpp.
  class backup_restorer;
  [[nodiscard]] tl::expected<pb::Image, error> restore_backup(job& j) const;

  /// Returns the number of bytes of the file that have been received.
  [[nodiscard]] tl::expected<std::uint64_t, error> write_chunk(const pb::Upload& chunk) const;
  [[nodiscard]] bool should_continue(const job& j) const;
  [[nodiscard]] error cancellation_error(const job& j) const;
  [[nodiscard]] std::vector<incoming_file> sources_of(const job& j) const;
  void run(job& j) const;
  void finish_job(job& j, tl::expected<pb::Image, error> image) const;
  [[nodiscard]] tl::expected<pb::Image, error> import(job& j) const;
  /// Sets the hash of `as` from the file, as a sparse digest if that is allowed and worthwhile. It
  /// always is for a converted file, whose SHA-256 nobody knows.
  [[nodiscard]] checked identify(const std::string& path, const progress_fn& progress,
                                 pb::ImageFile& as, bool is_converted = false) const;
  [[nodiscard]] checked fetch_file(job& j, incoming_file& file) const;
  [[nodiscard]] checked download(job& j, const std::string& url, const std::string& path,
                                 std::uint64_t max_bytes) const;
  /// Sets the file's expected checksum from the list `name` in the same directory as its URL.
  [[nodiscard]] checked fetch_checksum(job& j, const std::string& name, incoming_file& file) const;
  [[nodiscard]] checked verify_and_describe(job& j, const incoming_file& from,
                                            pb::ImageFile& as) const;
  [[nodiscard]] pb::Firmware detect_firmware(const std::string& path, const std::string& format,
                                             const std::function<bool()>& keep_going) const;
  [[nodiscard]] checked wait_for_task(const job& j) const;
  /// Adds the image, which completes the job's task.
  [[nodiscard]] tl::expected<pb::Image, error> add(const job& j, const pb::Image& image) const;
  [[nodiscard]] tl::expected<pb::Image, error> propose_image(const job& j, const pb::Image& image,
                                                             std::uint64_t task) const;
  /// Returns the name of a temporary file in the pool, whose free space the job then watches.
  [[nodiscard]] std::string file_of_job(job& j, const std::string& suffix,
                                        const std::string& pool) const;
  /// Sends a request and passes the response to the given callback.
  using send_fn = std::function<void(std::function<void(const pb::Answer&)>)>;
  [[nodiscard]] tl::expected<pb::Answer, error> request_with_retries(const job& j,
                                                                     const send_fn& send) const;
  [[nodiscard]] pb::Answer request_once(const job& j, const send_fn& send) const;
  [[nodiscard]] progress_fn progress_of(job& j, pb::Task::Step step, std::uint64_t total) const;
  [[nodiscard]] std::string path_of_upload(std::uint64_t id, const std::string& pool) const;
  [[nodiscard]] checked check_image_pool(const std::string& pool) const;

  const store& files_;
  const std::uint64_t self_;
  const helpers services_;
  const std::chrono::milliseconds timeout_;
  task_board board_;
  /// By job id. Accessed by the same thread as `all_`.
  std::map<std::uint64_t, upload_task> uploads_;
  std::map<std::uint64_t, std::unique_ptr<job>> all_;  // only for the thread that handles requests
  worker worker_{"blixard-job", {.threads = 256}};     // start() has lower limits for each kind
};

}  // namespace blixard::images
