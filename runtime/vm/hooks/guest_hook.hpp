// `vm exec` and `vm copy` on the VM's node: commands and pieces of files, for clients.
//
// A command outlasts requests. Its client gives it an id and asks again and again whether it has
// ended. A request may come twice, after a lost connection: so a result is kept for a while, and an
// id for longer, and nothing is started twice. All of that is lost when the node's process ends.
//
// A guest that is on its way up is no error yet: the refusal says `retry_after_ms`, and the client
// asks again.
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
  // Of one VM.
  static constexpr std::size_t commands_max = 16;  // that run, or whose result is not fetched
  static constexpr std::size_t chunks_max = 8;
  static constexpr std::size_t ids_max = 256;
  static constexpr std::uint64_t kept_ms = 30'000;
  static constexpr std::uint64_t wait_max_ms = 5'000;
  /// For so long after it began to run, a guest without an agent may still be starting one.
  static constexpr std::uint64_t agent_comes_ms = 120'000;

  /// `ask`: the guest's agent, whenever the VM runs in QEMU.
  guest_hook(vm_common& vm, ask_agent ask, job_hook& job)
      : vm_hook(vm), ask_(std::move(ask)), job_(job) {}

  void take(guest_request request);

  void starts() override { is_booting_ = true; }
  void reboots() override { is_booting_ = true; }
  void settle() override;
  void ended() override;
  void on_event(fd_role /*role*/) override { on_time(); }
  void on_time() override;
  [[nodiscard]] std::optional<std::uint64_t> deadline() const override;

 private:
  using answer_to = decltype(guest_request::done);
  struct run {
    std::uint64_t id = 0;
    guest_command command;
    std::uint32_t timeout_ms = 0;
    answer_to waits;  // empty: nobody does
    std::uint64_t waits_until_ms = 0;
    std::optional<std::uint64_t> kept_until_ms;  // once it has ended
    bool is_fetched = false;
    bool is_last = false;  // the VM ends with it, and has not been told yet
  };
  struct piece {
    file_chunk work;
    answer_to done;
  };

  [[nodiscard]] tl::expected<void, error> check_guest() const;
  [[nodiscard]] tl::expected<void, error> start(const pb::GuestExec& order);
  void exec(const pb::GuestExec& order, answer_to done);
  void file(pb::GuestFile order, answer_to done);
  void tell(run& one);
  void end_job_with(run& one);
  [[nodiscard]] bool agent_may_come() const;
  [[nodiscard]] error explained(const error& e) const;
  [[nodiscard]] std::string called() const { return "VM '" + vm_.files.name + "'"; }

  const ask_agent ask_;
  job_hook& job_;
  bool is_booting_ = false;
  std::uint64_t runs_since_ms_ = 0;  // 0: no agent is waited for
  std::list<run> runs_;              // oldest first
  std::deque<std::uint64_t> ids_;    // of the last ones that were started
  std::list<piece> chunks_;
};

}  // namespace blixard::vm
