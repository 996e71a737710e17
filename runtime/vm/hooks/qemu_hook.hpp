// The QMP connection to a VM's QEMU. This hook turns the guest's run state into inputs for the VM's
// start/stop state machine (lifecycle.hpp), and that state machine's actions into QMP commands.
//
// QMP events only signal that something has changed. The actual state is then read with
// `query-status`, at a limited rate so that a guest cannot flood the supervisor. A guest that its
// guard pauses briefly still counts as running.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/guard/shared/passed_files.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/vm/hooks/guard_hook.hpp"

namespace blixard::vm {

class qemu_hook final : public vm_hook {
 public:
  qemu_hook(vm_common& vm, guard_hook& guard) : vm_hook(vm), guard_(guard) {}

  /// Returns true if QEMU is connected and accepts commands.
  [[nodiscard]] bool is_ready() const { return qmp_ && qmp_->ready(); }
  /// Sends a QMP command. `done` is called once; if QEMU is not ready, it is called immediately
  /// with errc::connection_lost.
  void execute(const char* command, const std::string& arguments, qmp_client::answer_handler done);
  /// Like the above, for a command that makes QEMU open a file or listen on a socket.
  void execute(const file_command& what, qmp_client::answer_handler done);
  /// Wraps execute() for code that does not depend on this class.
  [[nodiscard]] qmp_execute executor();

  /// Announces the guest's MAC addresses (`announce-self`), so that the LAN learns the VM's new
  /// host.
  void announce();
  /// Queries the run state again. Call it when the guest may start to count as running.
  void refresh_status() { query_status(); }
  void press_power_button();
  void pause();
  void resume();
  /// Pauses or resumes the guest for internal purposes. The lifecycle still sees the VM as running.
  /// A pause that the user has requested through the guard outlasts the hold.
  void hold(bool pause_guest);
  /// Counts the times that the guest was resumed, for whatever reason.
  [[nodiscard]] std::uint64_t resumes() const noexcept { return resumes_; }
  /// Closes the connection. Pending handlers are called immediately, and none afterwards.
  void close();

  void on_start() override;
  void on_guard_state(const guard_state& before) override;
  void on_exit() override;
  void on_event(fd_role role) override;
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  void connect();
  void verify_uuid();
  void on_disconnect();
  void on_qmp_event(const qmp_message& m);
  void on_disk_error(const std::string& event);
  void query_status();
  void on_status_response(const std::string& status);
  void on_status(const std::string& status);
  void explain_stall(const std::string& otherwise);
  void is_up();
  void wake();

  guard_hook& guard_;
  std::optional<qmp_client> qmp_;
  std::optional<std::uint64_t> connect_ms_;
  std::optional<std::uint64_t> status_ms_;  // when to send the next `query-status`
  std::uint64_t last_status_query_ms_ = 0;
  std::uint64_t resumes_ = 0;
  bool holds_guest_ = false;    // set by hold(true)
  bool has_responded_ = false;  // QEMU has responded since the last start
  bool seems_paused_ = false;   // according to the last response
  bool pause_requested_ = false;
  bool has_deferred_read_ = false;      // since the last resume; see backup_disk_hook.hpp
  std::uint64_t deferral_ends_ms_ = 0;  // until then, a stall is put down to such a read
  bool saw_shutdown_status_ = false;    // QEMU has already reported the status "shutdown" once
  bool announced_ = false;              // announce() was called since the last start
  std::string disk_error_;              // the disk error that stopped the guest, if known
};

}  // namespace blixard::vm
