// Saves a guest's memory for a snapshot. The guest continues afterwards.
//
//   prepare ─► describe ─► save ─► (disks are snapshotted) ─► the guest resumes ─► release
//
// The guard pauses the guest and streams its memory to a socket. It resumes the guest when the
// socket is closed, which also happens if the node process dies. A marker file tells the next node
// process that the guest's processes are still frozen. The disks come second, because QEMU does not
// send memory while they have a snapshot's filter nodes.
#pragma once

#include <cstdint>
#include <functional>
#include <future>
#include <optional>
#include <string>

#include "runtime/base/os/worker.hpp"
#include "runtime/guard/shared/memory_file.hpp"
#include "runtime/vm/guest/guest_identity.hpp"
#include "runtime/vm/hooks/agent_hook.hpp"
#include "runtime/vm/host/warm_files.hpp"

namespace blixard::vm {

class memory_snapshot_hook final : public vm_hook {
 public:
  using outcome = tl::expected<void, error>;
  using saved_handler = std::function<void(tl::expected<saved_memory, error>)>;

  memory_snapshot_hook(vm_common& vm, guard_hook& guard, qemu_hook& qemu, agent_hook& agent)
      : vm_hook(vm), guard_(guard), qemu_(qemu), agent_(agent) {}
  ~memory_snapshot_hook() override;

  /// Checks that the VM's memory can be saved. Error messages are written to follow the VM's name.
  [[nodiscard]] outcome check() const;
  /// Saves the memory to new files whose paths start with `target`. `then` is called once. On
  /// success, the guest stays paused until resume_guest() or abort_save().
  void save(const std::string& target, std::function<void(outcome)> then);
  /// Resumes the guest. `then` is called once QEMU has reactivated its disks, unless the vm_entry
  /// is destroyed first.
  void resume_guest(saved_handler then);
  /// Resumes the guest and discards the memory. Does nothing unless resume_guest() is awaited.
  void abort_save();
  /// While this is true, no command may be started in the guest: the command would not be frozen,
  /// and would run in every clone before the clone has its own identity.
  [[nodiscard]] bool is_about_to_save() const noexcept {
    return stage_ == stage::preparing || stage_ == stage::describing || stage_ == stage::saving;
  }
  [[nodiscard]] bool is_in_progress() const noexcept { return stage_ != stage::idle; }

  void on_start() override;
  void on_qmp_connected() override;
  void on_reboot() override {
    has_rebooted_ = true;
    tool_files_.clear();
  }
  void reconcile() override;
  void on_exit() override;
  void on_event(fd_role /*role*/) override { on_time(); }
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  enum class stage : std::uint8_t {
    idle,
    preparing,
    describing,
    saving,
    paused,
    resuming,
    querying,
    releasing
  };

  void on_prepared(const identity_step::outcome& guest);
  void on_described(const tl::expected<machine_shape, error>& shape);
  [[nodiscard]] outcome begin_stream();
  void poll_stream();
  void close_stream(outcome how);
  void poll_guest();
  void release();
  void on_released(const identity_step::outcome& guest);
  [[nodiscard]] agent_sender make_agent_sender();

  guard_hook& guard_;
  qemu_hook& qemu_;
  agent_hook& agent_;
  stage stage_ = stage::idle;
  std::optional<identity_step> step_;
  std::function<void(outcome)> on_paused_;
  saved_handler on_resumed_;
  saved_memory files_;
  memory_header header_;
  identity_step::tool_files tool_files_;
  outcome stream_result_;
  std::uint64_t poll_ms_ = 0;
  bool has_rebooted_ = false;  // since the guest was prepared
  int releases_left_ = 0;  // remaining attempts to thaw the guest's processes; 0 if none is needed

  unique_fd socket_;  // read by job_
  std::future<outcome> job_;
  worker worker_{"blixard-saver"};
};

}  // namespace blixard::vm
