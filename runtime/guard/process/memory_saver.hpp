// The guard's part in suspending and resuming: between QEMU's stream (memory_stream.hpp) and the
// file (memory_file.hpp). It needs no supervisor: a host that shuts down has none.
//
//   saving   wait for the disks ─► describe ─► stream ─► name the file ─► saved: QEMU is ended
//   loading  wait for the disks ─► compare  ─► stream ─► remove the file ─► resumed: it runs
//
// One rule keeps a memory from running twice, whenever a process or the host dies: the guest and
// the file never exist as two futures. A guest whose file has its name does not go on, and a guest
// that was loaded runs only when the file is gone for good. Until then a failure loses nothing.
//
// What waits for the host's disk is done by one job at a time, on another thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "runtime/guard/process/memory_stream.hpp"
#include "runtime/guard/shared/memory_file.hpp"

namespace blixard::vm {

/// Of QEMU's answer to `query-named-block-nodes`: the files that the guest's disks are made of,
/// without its seed, which is made anew for each start. Pure.
[[nodiscard]] std::vector<std::string> disk_files_in(const std::string& nodes);

class memory_saver {
 public:
  static constexpr std::uint64_t look_every_ms = 5;
  static constexpr std::uint64_t tell_every_ms = 5000;
  static constexpr std::uint64_t disks_wait_ms = 30'000;  // of saving

  /// All outlive this; it writes state.kept. `resumes`: as in launch_plan. `warm`: as
  /// warm_plan::state; that file is loaded in the same way, and stays.
  memory_saver(guard_monitor& qemu, memory_stream& stream, guard_state& state, bool resumes,
               std::string warm = {});
  ~memory_saver() { qemu_ended(); }
  memory_saver(const memory_saver&) = delete;
  memory_saver& operator=(const memory_saver&) = delete;

  /// `order`: as in kept_memory. Nothing happens while it loads.
  void save(std::uint64_t order, std::uint64_t now_ms);
  /// The guest goes on, unless its file is being named.
  void cancel();
  /// It loads, and its file is still there: QEMU may be ended without a loss.
  [[nodiscard]] bool may_be_ended() const noexcept;
  /// Waits for the job, and says in the state what has come of it all.
  void qemu_ended();

  /// `disks_answer`: QEMU can flush them, and the guest may run. True: the state has changed.
  [[nodiscard]] bool tick(std::uint64_t now_ms, bool disks_answer);
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;

 private:
  using step = kept_memory::step;
  using outcome = tl::expected<void, error>;
  enum class stage : std::uint8_t { idle, waits, asks, streams, commits };

  void ask_qemu();
  void begin_stream();
  void begin_saving(unique_fd theirs);
  void begin_loading(unique_fd theirs);
  void follow_stream(bool disks_answer);
  void commit();
  void committed(const outcome& done);
  void fail(const std::string& why);
  void set(step is, std::string why = {});
  [[nodiscard]] bool saves() const noexcept { return kept_.is == step::saving; }
  [[nodiscard]] bool job_has_ended();

  guard_monitor& qemu_;
  memory_stream& stream_;
  const guard_state& state_;
  kept_memory& kept_;
  const std::string warm_;
  stage stage_ = stage::idle;
  bool changed_ = false;
  bool cancelled_ = false;
  std::uint64_t now_ms_ = 0;
  std::uint64_t since_ms_ = 0;  // that it waits, or has told how far it is
  memory_header header_;        // of this QEMU
  std::vector<std::string> disk_files_;

  // The job's, while there is one.
  unique_fd socket_;
  std::unique_ptr<memory_writer> writer_;
  std::optional<memory_file> file_;
  std::atomic<std::uint64_t> bytes_{0};  // written by the job, read here; relaxed
  std::future<outcome> job_;
  outcome streamed_;           // what the job of the stream has said
  std::future<void> freeing_;  // the blocks of a large file that is gone
};

}  // namespace blixard::vm
