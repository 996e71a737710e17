// The memory of a snapshot, as it is saved of a guest that goes on afterwards.
//
//   prepare ─► describe ─► save ─► (its disks are taken) ─► the guest goes on ─► release
//
// The guard stops the guest and sends the memory. It lets the guest go on when the socket is
// closed: also when this process has ended. That the guest's programs are held is written down for
// the next one. The disks come second, since QEMU sends no memory while they have a snapshot's
// filters.
#pragma once

#include <cstdint>
#include <functional>
#include <future>
#include <optional>
#include <string>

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

  /// Whether the VM has a memory that can be saved. Messages have the VM as their subject.
  [[nodiscard]] outcome check() const;
  /// `target`: as in snapshot_order. `then` is called once. After a success the guest stands still
  /// until go_on() or give_up().
  void save(const std::string& target, std::function<void(outcome)> then);
  /// `then` is called when QEMU has its disks back, unless the VM's entry is gone by then.
  void go_on(saved_handler then);
  /// Nothing happens unless it waits for go_on().
  void give_up();
  /// A program that is started now would not be held, and run in each copy before its time.
  [[nodiscard]] bool is_about_to_save() const noexcept {
    return stage_ == stage::prepares || stage_ == stage::describes || stage_ == stage::saves;
  }
  [[nodiscard]] bool is_under_way() const noexcept { return stage_ != stage::idle; }

  void starts() override;
  void connected() override;
  void reboots() override { has_rebooted_ = true; }
  void settle() override;
  void ended() override;
  void on_event(fd_role /*role*/) override { on_time(); }
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  enum class stage : std::uint8_t {
    idle,
    prepares,
    describes,
    saves,
    waits,
    goes_on,
    asks,
    releases
  };

  void prepared(const identity_step::outcome& guest);
  void described(const tl::expected<machine_shape, error>& shape);
  [[nodiscard]] outcome begin_stream();
  void look_at_stream();
  void let_go(outcome how);
  void look_at_guest();
  void release();
  void released(const identity_step::outcome& guest);
  [[nodiscard]] ask_agent asking();

  guard_hook& guard_;
  qemu_hook& qemu_;
  agent_hook& agent_;
  stage stage_ = stage::idle;
  std::optional<identity_step> step_;
  std::function<void(outcome)> on_still_;
  saved_handler on_going_;
  saved_memory files_;
  memory_header header_;
  outcome streamed_;
  std::uint64_t look_ms_ = 0;
  bool has_rebooted_ = false;  // since it was prepared
  int releases_left_ = 0;      // tries; none: nothing is owed to the guest

  unique_fd socket_;  // read by the job
  std::future<outcome> job_;
};

}  // namespace blixard::vm
