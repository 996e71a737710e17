// The line to a VM's QEMU: what that says about the guest becomes inputs of the lifecycle, and what
// the lifecycle wants of the guest becomes commands.
//
// Events say that something has changed; what is true is asked (query-status), and no more often
// than the guest may change it. A guest that its guard lets stand still for a moment runs all the
// while.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/vm/hooks/guard_hook.hpp"

namespace blixard::vm {

class qemu_hook final : public vm_hook {
 public:
  qemu_hook(vm_common& vm, guard_hook& guard) : vm_hook(vm), guard_(guard) {}

  /// It answers, and takes commands.
  [[nodiscard]] bool is_ready() const { return qmp_ && qmp_->ready(); }
  /// `done` is called once, at once with errc::connection_lost where it is not ready.
  void execute(const char* command, const std::string& arguments, qmp_client::answer_handler done);
  /// execute(), for who knows nothing of this class.
  [[nodiscard]] qmp_execute executor();

  /// A LAN that has seen the VM behind another host learns where it is now.
  void announce();
  /// What has kept the guest from counting as running does so no more.
  void look() { ask_status(); }
  void press_power_button();
  void pause();
  void resume();
  /// Not as somebody's wish: for the lifecycle it runs all the while.
  void hold(bool still);
  /// Outstanding handlers are called now, and none later.
  void close();

  void starts() override;
  void heard(const guard_state& before) override;
  void ended() override;
  void on_event(fd_role role) override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  void connect();
  void greet();
  void lost();
  void on_qmp_event(const qmp_message& m);
  void on_disk_error(const std::string& event);
  void ask_status();
  void on_answer(const std::string& status);
  void on_status(const std::string& status);
  void explain_stall(const std::string& otherwise);
  void is_up();
  void wake();
  enum class wish : std::uint8_t { power_down, pause, resume };
  void tell(wish what);
  /// Its guard stops the guest and lets it go on, and keeps the causes apart.
  [[nodiscard]] bool is_held_by_guard() const { return vm_.is_copying() || vm_.state.pauses; }

  guard_hook& guard_;
  std::optional<qmp_client> qmp_;
  std::optional<std::uint64_t> connect_ms_;
  std::optional<std::uint64_t> status_ms_;  // next question for its run state
  std::uint64_t asked_status_ms_ = 0;
  bool holds_ = false;         // hold(true)
  bool answers_ = false;       // since the last start
  bool seems_paused_ = false;  // by the last answer
  bool is_told_to_pause_ = false;
  bool was_ending_ = false;  // it has said "shutdown" and is still there
  bool announced_ = false;   // the VM's links, since the last start
  std::string disk_error_;   // what stopped the guest, as far as it was said
};

}  // namespace blixard::vm
