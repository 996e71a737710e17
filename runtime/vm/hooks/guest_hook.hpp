// Serves `vm exec` and `vm copy` on the VM's node: runs commands and transfers file chunks.
//
// A command spans several requests. The client assigns it an id and polls until it exits. A request
// can be repeated after a lost connection, so results are kept for a while and ids for longer, and
// no command is started twice. This state is lost when the node process exits.
//
// While the guest is still booting, requests are rejected with `retry_after_ms`, and the client
// retries.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <list>
#include <optional>
#include <string>

#include "runtime/vm/guest/agent_work.hpp"
#include "runtime/vm/guest/guest_request.hpp"
#include "runtime/vm/hooks/hook.hpp"
#include "runtime/vm/hooks/job_hook.hpp"

namespace blixard::vm {

class guest_hook final : public vm_hook {
 public:
  // Limits per VM.
  /// Counts the commands that are running or whose result has not been fetched.
  static constexpr std::size_t commands_max = 16;
  static constexpr std::size_t chunks_max = 8;
  static constexpr std::size_t ids_max = 256;
  static constexpr std::uint64_t kept_ms = 30'000;
  static constexpr std::uint64_t wait_max_ms = 5'000;
  /// For this long after the VM starts running, a missing agent may still be starting.
  static constexpr std::uint64_t agent_startup_ms = 120'000;

  /// `submit` sends requests to the guest agent. It is used only if the VM runs in QEMU.
  guest_hook(vm_common& vm, agent_sender submit, job_hook& job)
      : vm_hook(vm), send_to_agent_(std::move(submit)), job_(job) {}

  void handle_request(guest_request request);

  void on_start() override { is_booting_ = true; }
  void on_reboot() override { is_booting_ = true; }
  void reconcile() override;
  void on_exit() override;
  void on_event(fd_role /*role*/) override { on_time(); }
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  using responder = decltype(guest_request::done);
  struct run {
    std::uint64_t id = 0;
    guest_command command;
    std::uint32_t timeout_ms = 0;
    responder pending_poll;  // the pending poll; empty if there is none
    std::uint64_t poll_deadline_ms = 0;
    std::optional<std::uint64_t> expires_ms;  // set when the command has exited
    bool is_fetched = false;
    // `vm exec --last`: the job ends with this command, which job_hook has not been given yet.
    bool is_last = false;
  };
  struct chunk_transfer {
    file_chunk work;
    responder done;
  };

  [[nodiscard]] tl::expected<void, error> check_guest() const;
  [[nodiscard]] tl::expected<void, error> start(const pb::GuestExec& order);
  void exec(const pb::GuestExec& order, responder done);
  void file(pb::GuestFile order, responder done);
  void respond(run& command_run);
  void end_job_with(run& command_run);
  [[nodiscard]] bool agent_may_be_starting() const;
  [[nodiscard]] error explain(const error& e) const;
  [[nodiscard]] std::string vm_label() const { return "VM '" + vm_.files.name + "'"; }

  const agent_sender send_to_agent_;
  job_hook& job_;
  bool is_booting_ = false;
  std::uint64_t runs_since_ms_ = 0;  // 0 if the hook is not waiting for the agent to start
  std::list<run> runs_;              // oldest first
  std::deque<std::uint64_t> ids_;    // ids of the most recently started commands
  std::list<chunk_transfer> chunks_;
};

}  // namespace blixard::vm
