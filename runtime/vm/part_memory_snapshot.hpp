// The memory of a snapshot, as it is saved of a guest that goes on afterwards.
//
//   prepare ─► describe ─► (the guest stands still, its disks are taken) ─► save ─► release
//
// The guard sends the memory, and lets the guest go on when that has ended in whatever way: also
// when this process has. That the guest's programs are held is written down for the next one.
#pragma once

#include <cstdint>
#include <functional>
#include <future>
#include <optional>
#include <string>

#include "runtime/guard/memory_file.hpp"
#include "runtime/vm/guest_identity.hpp"
#include "runtime/vm/part_agent.hpp"
#include "runtime/vm/warm_files.hpp"

namespace blixard::vm {

class memory_snapshot final : public vm_part {
 public:
  using outcome = tl::expected<void, error>;
  using saved_handler = std::function<void(tl::expected<saved_memory, error>)>;

  memory_snapshot(vm_common& vm, guard_line& guard, qemu_line& qemu, agent_line& agent)
      : vm_part(vm), guard_(guard), qemu_(qemu), agent_(agent) {}
  ~memory_snapshot() override;

  /// Whether the VM has a memory that can be saved. Messages have the VM as their subject.
  [[nodiscard]] outcome check() const;
  /// `target`: as in snapshot_order. `then` is called once; save() or give_up() follows a success.
  void prepare(const std::string& target, std::function<void(outcome)> then);
  /// While the guest stands still. When this returns, nobody else needs to hold it. `then` is
  /// called when QEMU has its disks back, unless the VM's entry is gone by then.
  void save(saved_handler then);
  /// Nothing happens unless it waits for save().
  void give_up();
  [[nodiscard]] bool is_under_way() const noexcept { return stage_ != stage::idle; }

  void starts() override;
  void connected() override;
  void settle() override;
  void ended() override;
  void on_event(fd_role /*role*/) override { on_time(); }
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  enum class stage : std::uint8_t { idle, prepares, describes, waits, saves, asks, releases };

  void prepared(const identity_step::outcome& guest);
  void described(const tl::expected<machine_shape, error>& shape);
  [[nodiscard]] outcome begin_stream();
  void look_at_stream();
  void release();
  void released(bool well);
  [[nodiscard]] ask_agent asking();

  guard_line& guard_;
  qemu_line& qemu_;
  agent_line& agent_;
  stage stage_ = stage::idle;
  std::optional<identity_step> step_;
  std::function<void(outcome)> on_prepared_;
  saved_handler on_saved_;
  saved_memory files_;
  memory_header header_;
  outcome streamed_;
  std::uint64_t look_ms_ = 0;
  int releases_left_ = 0;  // tries; none: nothing is owed to the guest

  unique_fd socket_;  // read by the job
  std::future<outcome> job_;
};

}  // namespace blixard::vm
