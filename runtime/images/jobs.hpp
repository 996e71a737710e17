// What clients have a node do that takes its time: to take in an image, to take a snapshot. A
// client draws an id, starts the job with it, and asks for it until it has ended; asking again
// changes nothing. One that nobody asks for any more ends, and leaves nothing, unless it lasts as a
// task of the cluster (job_tasks.cpp). Files from a client's machine come before, piece by piece.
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
#include <thread>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/images/detect_format.hpp"
#include "runtime/images/files.hpp"
#include "runtime/images/task_board.hpp"
#include "runtime/vm/host/snapshot.hpp"

namespace blixard::images {

/// Has a command of this node decided; the answer comes from any thread.
using propose_fn = std::function<void(pb::Command, std::function<void(const pb::Answer&)>)>;

/// As vm::supervisor::take_snapshot.
using snapshot_fn = std::function<void(vm::snapshot_order)>;

/// Has the leader answer a question of this node; the answer comes from any thread.
using look_up_fn = std::function<void(const pb::Query&, std::function<void(const pb::Answer&)>)>;

/// Who hears how far the copy of a disk of that size is.
using progress_of_disk = std::function<progress_fn(std::uint64_t bytes)>;
/// Copies the disks of a VM that is on no node into new files, named as snapshot_order::target.
using copy_fn = std::function<tl::expected<vm::snapshot_info, error>(
    const pb::Vm&, const std::string& target, const progress_of_disk&)>;

/// Who has a job done and waits for it, in the place of a client.
struct job_watcher {
  std::function<bool(pb::Task::Step step, std::uint64_t done, std::uint64_t total)> progress;
  std::function<bool()> goes_on;
};

/// Those of the cluster's policies, with their secrets.
using targets_fn = std::function<std::vector<pb::BackupTarget>()>;

class jobs {
 public:
  /// Who does what a job cannot do itself.
  struct helpers {
    propose_fn propose;
    look_up_fn look_up;
    snapshot_fn snapshot;
    copy_fn copy_unplaced;
    targets_fn targets = {};
    std::function<std::uint64_t()> cluster = {};              // its id
    std::function<void(const std::string& hash)> vouch = {};  // as sound_files::vouch
  };
  /// `timeout`: a client that has not asked for so long is gone.
  jobs(const store& files, std::uint64_t self, helpers others, std::chrono::milliseconds timeout)
      : files_(files),
        self_(self),
        others_(std::move(others)),
        timeout_(timeout),
        board_(node_id{self}) {}
  ~jobs() { stop(); }
  jobs(const jobs&) = delete;
  jobs& operator=(const jobs&) = delete;

  void stop();
  /// What goes on where it ended begins with that.
  [[nodiscard]] static std::string begin_of_uploads();
  /// Writes the piece where it is the next one. The answer says how much is there.
  [[nodiscard]] pb::Answer upload(const pb::Upload& piece, const pb::Who& who);
  /// What comes of it is added in the name of `who`.
  [[nodiscard]] pb::Answer start(const pb::JobStart& wanted, const pb::Who& who);
  /// A job of this node itself, in the calling thread, which may be any. A snapshot is no task.
  [[nodiscard]] tl::expected<pb::Image, error> do_job(const pb::JobStart& wanted,
                                                      job_watcher watcher);
  /// Whether who asks may change what a tenant has, or "*".
  using may_change = std::function<bool(std::string_view tenant)>;
  /// A job, and the files of a backup that it has made, are for operators of its tenant. Files
  /// whose job is forgotten are for those of all.
  [[nodiscard]] bool is_open_to(const pb::Query& q, const may_change& tenants) const;
  [[nodiscard]] pb::Answer show(std::uint64_t id) const;
  /// Nobody waits for that job, or upload, any more.
  [[nodiscard]] pb::Answer end(std::uint64_t id);
  /// A client has asked for that piece, maybe of a backup.
  void was_read(const pb::FileRead& piece) const;
  /// Why that file of a backup was taken away; nothing: it was not.
  [[nodiscard]] std::optional<error> why_gone(const pb::FileRead& piece) const;
  /// Ends what was cancelled, and forgets what has ended long ago.
  void tidy();
  [[nodiscard]] task_board& board() noexcept { return board_; }

 private:
  using clock = std::chrono::steady_clock;
  struct job {
    pb::JobStart wanted;
    pb::Who who;
    running_task task;
    job_watcher watcher;                           // empty: a client asks for it
    mutable std::atomic<bool> is_proposed{false};  // the log decides its end; writer: its thread
    mutable std::atomic<clock::time_point> asked{clock::now()};  // writer: who answers
    mutable std::atomic<bool> given_up{false};  // for good; writer: who sees first that it is so
    mutable std::mutex mutex;                   // protects `shown` and `no_room`
    pb::Job shown;
    error no_room{.code = errc::ok};  // why it had to end; ok: it had not
    clock::time_point ended;
    std::atomic<bool> over{false};  // writer: its thread, as the last thing
    std::thread thread;
  };
  /// The task of a job that has not begun yet.
  struct upload_task {
    running_task task;
    std::string tenant;
    std::set<std::uint64_t> files;  // pb::Upload.id
    std::uint64_t total = 0;        // bytes of the one that is coming
    clock::time_point asked;
  };
  /// A file that is to become one of an image.
  struct coming_file {
    std::string path;
    std::string shown;  // what the client knows it as
    std::string hash;   // that it must have; empty: any
    std::string disk;   // pb::ImageFile.disk
  };

  // job_tasks.cpp
  [[nodiscard]] tl::expected<std::uint64_t, error> upload_for_task(const pb::Upload& piece,
                                                                   const pb::Who& who);
  [[nodiscard]] running_task task_for(const pb::JobStart& wanted, const pb::Who& who);
  /// Null: that name has no such work under way that lasts.
  [[nodiscard]] const job* same_job(const pb::JobStart& wanted, const pb::Who& who) const;
  [[nodiscard]] static bool lasts(const job& j);
  static void end_task(const job& j, const tl::expected<pb::Image, error>& made);
  [[nodiscard]] const job* job_of_backup(std::string_view hash) const;
  void remove_backup(const job& j) const;
  void end_stopped_tasks();

  // job_import.cpp
  /// The uploads become the raw files of `image`, at the paths that are returned.
  [[nodiscard]] tl::expected<std::vector<std::string>, error> take_foreign(
      job& j, const std::vector<coming_file>& uploads, pb::Image& image) const;

  // job_restore.cpp
  class fetching;
  [[nodiscard]] tl::expected<pb::Image, error> fetch_backup(job& j) const;

  /// Returns how much of the file is there.
  [[nodiscard]] tl::expected<std::uint64_t, error> write_chunk(const pb::Upload& piece) const;
  [[nodiscard]] bool goes_on(const job& j) const;
  [[nodiscard]] error why_not(const job& j) const;
  [[nodiscard]] std::vector<coming_file> sources_of(const job& j) const;
  void run(job& j) const;
  [[nodiscard]] tl::expected<pb::Image, error> import(job& j) const;
  [[nodiscard]] tl::expected<vm::snapshot_info, error> order_snapshot(
      job& j, const std::string& target) const;
  [[nodiscard]] tl::expected<pb::Vm, error> find_vm(const job& j) const;
  [[nodiscard]] tl::expected<vm::snapshot_info, error> copy_disks(job& j,
                                                                  const std::string& target) const;
  [[nodiscard]] tl::expected<pb::Image, error> take_snapshot(job& j) const;
  [[nodiscard]] checked keep(job& j, const vm::snapshot_disk& disk, pb::Image& image) const;
  [[nodiscard]] checked keep_memory(job& j, const vm::saved_memory& memory, pb::Image& image) const;
  [[nodiscard]] checked bring(job& j, const std::string& path) const;
  [[nodiscard]] checked take_in(job& j, const coming_file& from, pb::ImageFile& as) const;
  [[nodiscard]] pb::Firmware firmware_in(const std::string& path, const std::string& format,
                                         const std::function<bool()>& go_on) const;
  [[nodiscard]] checked wait_for_task(const job& j) const;
  [[nodiscard]] tl::expected<pb::Image, error> add(const job& j, const pb::Image& image) const;
  /// Sends a request, and has the answer told to what it is given.
  using send_fn = std::function<void(std::function<void(const pb::Answer&)>)>;
  [[nodiscard]] tl::expected<pb::Answer, error> ask(const job& j, const send_fn& send) const;
  [[nodiscard]] pb::Answer ask_once(const job& j, const send_fn& send) const;
  [[nodiscard]] progress_fn progress_of(job& j, pb::Task::Step step, std::uint64_t total) const;
  [[nodiscard]] std::string path_of_upload(std::uint64_t id) const;

  const store& files_;
  const std::uint64_t self_;
  const helpers others_;
  const std::chrono::milliseconds timeout_;
  task_board board_;
  std::atomic<bool> stopping_{false};
  std::map<std::uint64_t, upload_task> uploads_;       // by the id of their job; as `all_`
  std::map<std::uint64_t, std::unique_ptr<job>> all_;  // one thread's, as answers are
};

}  // namespace blixard::images
