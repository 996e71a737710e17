// Serves screenshots and VNC viewers of a VM's screen (pb::ScreenCall).
//
// The hook has no connections, files or timers while the screen is not in use. A viewer is closed
// when its QEMU or the node process exits, so it has to be reopened after a migration or a restart.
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

  /// @pre request.query has `screen`.
  void handle_request(guest_request request);

  void reconcile() override { screenshots_.work(vm_.now_ms); }
  void on_exit() override;
  void on_event(fd_role role) override;
  void on_time() override { viewers_.work(vm_.now_ms); }
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override {
    return soonest({viewers_.deadline(), screenshots_.deadline()});
  }

 private:
  [[nodiscard]] tl::expected<void, error> check_screen() const;
  [[nodiscard]] tl::expected<unique_fd, error> connect();

  qemu_hook& qemu_;
  screen_viewers viewers_;
  screenshots screenshots_;
};

}  // namespace blixard::vm
