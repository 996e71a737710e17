// Suspends and resumes a guest, by moving its memory between QEMU (memory_stream.hpp) and a file
// (memory_file.hpp). It works without a supervisor, because none runs during a host shutdown.
//
//   saving   wait for the disks ─► describe machine ─► stream ─► rename the file ─► kill QEMU
//   loading  wait for the disks ─► check machine    ─► stream ─► delete the file ─► resume
//
// Saved memory must never run twice, even if a process or the host crashes. So a guest never
// resumes once its file has its final name, and a loaded guest resumes only after the file is
// durably deleted. A failure before those points loses nothing.
//
// Blocking file I/O runs on another thread, one job at a time.
#pragma once

#include <atomic>
#include <cstdint>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/os/worker.hpp"
#include "runtime/guard/process/memory_stream.hpp"
#include "runtime/guard/shared/memory_file.hpp"

namespace blixard::vm {

/// Returns the files that back the guest's disks, given QEMU's reply to `query-named-block-nodes`.
/// Omits the seed image, which is recreated for each start. `passed` has the paths of the
/// disks that QEMU got as descriptors. Pure.
[[nodiscard]] std::vector<std::string> disk_files_in(const std::string& nodes,
                                                     const std::vector<std::string>& passed = {});

class memory_saver {
 public:
  static constexpr std::uint64_t poll_interval_ms = 5;
  static constexpr std::uint64_t report_interval_ms = 5000;
  static constexpr std::uint64_t disks_wait_ms = 30'000;  // timeout before saving can start

  /// The references must outlive this object, which reports its progress in `state.saver`. If
  /// `resumes` is true, the memory file of a suspended guest is loaded. For a warm start, `warm` is
  /// the path of the snapshot's device state, which is loaded in the same way but is not deleted.
  memory_saver(guard_monitor& qemu, memory_stream& stream, guard_state& state, bool resumes,
               std::string warm = {});
  ~memory_saver() { qemu_ended(); }
  memory_saver(const memory_saver&) = delete;
  memory_saver& operator=(const memory_saver&) = delete;

  /// Starts saving. `suspend_generation` is the VM's generation in the `suspend` command, or 0 for
  /// a host shutdown. Does nothing while memory is being loaded.
  void save(std::uint64_t suspend_generation, std::uint64_t now_ms);
  /// Cancels saving and resumes the guest, unless the file is already being renamed.
  void cancel();
  /// Returns true if memory is being loaded and its file still exists, so that killing QEMU loses
  /// nothing.
  [[nodiscard]] bool can_kill_safely() const noexcept;
  /// Waits for the running job and records the final outcome in the state.
  void qemu_ended();

  /// `disks_ready` is true if QEMU can flush the disks and the guest may run. Returns true if the
  /// state has changed.
  [[nodiscard]] bool tick(std::uint64_t now_ms, bool disks_ready);
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;

 private:
  using step = saver_state::step;
  using outcome = tl::expected<void, error>;
  enum class stage : std::uint8_t { idle, waiting, describing, streaming, committing };

  template <class File>
  void close_later(File file);
  void query_machine();
  void begin_stream();
  void begin_saving(unique_fd qemu_end);
  void begin_loading(unique_fd qemu_end);
  void poll_stream(bool disks_ready);
  void commit();
  void on_committed(const outcome& done);
  void fail(const std::string& why);
  void set_status(step status, std::string why = {});
  [[nodiscard]] bool is_saving() const noexcept { return saver_state_.status == step::saving; }
  [[nodiscard]] bool is_job_done();

  guard_monitor& qemu_;
  memory_stream& stream_;
  const guard_state& state_;
  saver_state& saver_state_;
  const std::string warm_state_path_;
  stage stage_ = stage::idle;
  bool changed_ = false;
  bool cancelled_ = false;
  std::uint64_t now_ms_ = 0;
  std::uint64_t since_ms_ = 0;  // when the wait began, or progress was last reported
  memory_header header_;        // describes the running QEMU
  std::vector<std::string> disk_files_;

  // While a job is running, only the job's thread may use these members.
  unique_fd socket_;
  std::unique_ptr<memory_writer> writer_;
  std::optional<memory_file> file_;
  std::atomic<std::uint64_t> bytes_{0};  // written by the job, read by the guard; relaxed
  std::future<outcome> job_;
  outcome stream_result_;         // the result of the streaming job
  std::future<outcome> closing_;  // closes a deleted file, which is slow if it is large
  worker worker_{"blixard-saver", {.threads = 2}};  // for job_ and closing_
};

}  // namespace blixard::vm
