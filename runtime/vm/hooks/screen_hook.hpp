// A VM's screen on its node: pictures of it, and viewers (pb::ScreenCall).
//
// Nothing is connected, kept or timed while nobody looks. A viewer ends with the QEMU that it is
// connected to, and with this process: after a move or a restart it has to be opened again.
#pragma once

#include <cstdint>
#include <optional>
#include <tl/expected.hpp>

#include "runtime/vm/guest/guest_request.hpp"
#include "runtime/vm/guest/screen_budget.hpp"
#include "runtime/vm/guest/screen_viewers.hpp"
#include "runtime/vm/guest/screenshots.hpp"
#include "runtime/vm/hooks/qemu_hook.hpp"

namespace blixard::vm {

class screen_hook final : public vm_hook {
 public:
  screen_hook(vm_common& vm, qemu_hook& qemu, screen_budget& budget);

  /// @pre its query has `screen`
  void take(guest_request request);

  void settle() override { pictures_.work(vm_.now_ms); }
  void ended() override;
  void on_event(fd_role role) override;
  void on_time() override { viewers_.work(vm_.now_ms); }
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override {
    return soonest({viewers_.deadline(), pictures_.deadline()});
  }

 private:
  [[nodiscard]] tl::expected<void, error> check_screen() const;
  [[nodiscard]] tl::expected<unique_fd, error> connect();

  qemu_hook& qemu_;
  screen_viewers viewers_;
  screenshots pictures_;
};

}  // namespace blixard::vm
