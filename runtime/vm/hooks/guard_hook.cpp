#include "runtime/vm/hooks/guard_hook.hpp"

#include <poll.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <utility>

#include "messages/limits.hpp"
#include "runtime/base/faults/fault.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/disks/replication/entries.hpp"
#include "runtime/guard/process/child.hpp"
#include "runtime/guard/shared/disk_replicas.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/guard/shared/spawn.hpp"
#include "runtime/vm/host/last_run.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t proposal_retry_ms = 500;
constexpr std::uint64_t conclude_retry_ms = 10;      // interval between checks of the lock
constexpr std::uint64_t conclude_timeout_ms = 1000;  // after this, leftover processes are killed
constexpr std::size_t line_max_bytes = 64 * limits::KiB;

/// Returns true if the process behind a pidfd has exited.
bool has_ended(const unique_fd& process) {
  pollfd p{process.get(), POLLIN, 0};
  return process && ::poll(&p, 1, 0) == 1;
}

}  // namespace

// ------------------------------------------------------------------ startup

void guard_hook::adopt() {
  // The previous supervisor may not have forwarded the guard's proposal.
  if (!vm_.state.proposal.empty()) proposal_ms_ = vm_.now_ms;
  // A stopped guard does not answer, so its last state.json has to identify it.
  const bool is_frozen = ::access(vm_.path(name_of::fenced).c_str(), F_OK) == 0;
  vm_.state.frozen = vm_.state.frozen || is_frozen;
  arm_fence(vm_.state, is_frozen);
  auto control = connect_unix(vm_.directory, name_of::socket);
  if (control) return watch_control(std::move(*control));
  vm_.log().warn("its guard is gone, killing its remaining processes");
  on_guard_exit();
}

tl::expected<void, error> guard_hook::start(unique_fd lock,
                                            const std::vector<unique_fd>& disk_locks) {
  if (auto written = write_file(vm_.path(name_of::spec), encode(vm_.plan), false); !written)
    return written;
  ::unlink(vm_.path(name_of::fenced).c_str());
  // Listen before the guard exists, so that any later connection attempt reaches the guard.
  auto listener = listen_unix(vm_.directory, name_of::socket);
  if (!listener) return tl::unexpected(listener.error());
  vm_.log().info("starting " + vm_.plan.argv.at(0));
  const auto& o = vm_.environment.options();
  auto argv = o.guard_argv;
  argv.push_back(vm_.directory);
  if (!o.use_lease) argv.emplace_back("--no-lease");
  if (const auto fault = BLIXARD_FAULT("vm.before_start"); fault.error != 0)
    return tl::unexpected(system_error("cannot start the guard " + argv[0], fault.error));
  auto pid =
      spawn_detached(argv, listener->get(), lock.get(), disk_locks, vm_.path(name_of::guard_log));
  if (!pid) return tl::unexpected(pid.error());
  (void)BLIXARD_FAULT("vm.after_start");
  pid_ = *pid;
  is_child_ = true;
  arm_fence({.guard_pid = static_cast<std::uint64_t>(pid_),
             .guard_start = process_start_time(pid_).value_or(0)},
            false);
  // The guard is an unreaped child of this process, so its pid cannot have been reused.
  process_ = unique_fd{static_cast<int>(::syscall(SYS_pidfd_open, *pid, 0))};
  vm_.environment.watch(vm_.id, fd_role::guard, process_.get());
  auto control = connect_unix(vm_.directory, name_of::socket);
  if (!control) {
    kill_process(process_);
    return {};  // the pidfd reports the exit, which is then handled as usual
  }
  sent_decision_.clear();
  watch_control(std::move(*control));
  return {};
}

void guard_hook::watch_control(unique_fd control) {
  control_ = std::move(control);
  input_.clear();
  vm_.environment.watch(vm_.id, fd_role::control, control_.get());
}

// ------------------------------------------------------------------ commands to the guard

void guard_hook::send(const guard_commands::any& command) {
  const std::string line = guard_commands::encode(command) + "\n";
  if (control_) ::send(control_.get(), line.data(), line.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
}

bool guard_hook::send(const guard_commands::any& command, std::span<const int> files) {
  return send_with_files(control_.get(), guard_commands::encode(command) + "\n", files);
}

void guard_hook::send_decision() {
  if (!(vm_.is_replicated() || vm_.plan.node != 0) || !control_ || !vm_.wanted) return;
  auto decision = encode(replication::decision_of(*vm_.wanted, vm_.replica_addresses));
  if (decision == sent_decision_) return;
  sent_decision_ = std::move(decision);
  send(guard_commands::decide{sent_decision_});
}

void guard_hook::resend_decision() {
  sent_decision_.clear();
  send_decision();
}

void guard_hook::kill() {
  ++kills_;
  // Restart the VM's clock: a kill needs no lease, and its deadline must run.
  vm_.state.frozen = false;
  send(guard_commands::kill{});
  if (control_ && kills_ == 1) return;
  // The guard has not killed the VM or is unreachable. Killing the guard kills the VM too.
  kill_process(process_);
  kill_process(open_process(static_cast<pid_t>(vm_.state.pid), vm_.state.pid_start));
  kill_cgroup(vm_.state.cgroup);
}

// ------------------------------------------------------------------ events from the guard

void guard_hook::on_event(fd_role role) {
  // Read the last state of a guard that has exited before handling the exit.
  if (role == fd_role::control || role == fd_role::guard) receive();
  // An earlier event in this loop iteration may have started a new guard, so check the pidfd.
  if (role == fd_role::guard && has_ended(process_)) {
    reap();
    on_guard_exit();
  }
}

void guard_hook::receive() {
  std::array<char, 4096> block{};
  while (control_) {
    const ssize_t n = ::recv(control_.get(), block.data(), block.size(), MSG_DONTWAIT);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EAGAIN) return;
    if (n <= 0 || input_.size() > line_max_bytes) return on_guard_exit();
    input_.append(block.data(), static_cast<std::size_t>(n));
    for (auto end = input_.find('\n'); end != std::string::npos; end = input_.find('\n')) {
      const auto state = decode_state(std::string_view{input_}.substr(0, end));
      input_.erase(0, end + 1);
      if (state) apply_state(*state);
    }
  }
}

void guard_hook::apply_state(const guard_state& state) {
  const auto before = std::exchange(vm_.state, state);
  if (state.proposal != before.proposal) forward_proposal();
  if (state.guard_start != before.guard_start || state.cgroup != before.cgroup)
    arm_fence(state, false);
  if (!process_ && pid_ == 0) {
    // For an adopted VM, this message is the first reliable source of the guard's pid.
    pid_ = static_cast<pid_t>(state.guard_pid);
    process_ = open_process(pid_, state.guard_start);
    if (process_) vm_.environment.watch(vm_.id, fd_role::guard, process_.get());
  }
  for (auto* hook : vm_.hooks) hook->on_guard_state(before);
  // qemu_hook reports the state of a QEMU VM.
  const bool runs = state.phase == guard_phase::running && !vm_.is_qemu();
  if (!runs && state.phase != guard_phase::paused) return;
  vm_.lifecycle_state.started(vm_.now_ms);
  runs ? vm_.lifecycle_state.resumed(vm_.now_ms) : vm_.lifecycle_state.paused(vm_.now_ms);
}

void guard_hook::arm_fence(const guard_state& processes, bool is_frozen) {
  if (!fence_ && processes.guard_pid != 0)
    if (auto* const fence = vm_.environment.fence())
      fence_ = std::make_shared<second_fence*>(fence);
  if (!fence_) return;
  const auto notify = [this, run = std::weak_ptr{fence_}](second_fence::action done) {
    vm_.environment.later(vm_.id, [this, run, done] {
      if (!run.expired()) on_fence(done);
    });
  };
  (*fence_)->watch(vm_.id, {static_cast<pid_t>(processes.guard_pid), processes.guard_start,
                            processes.cgroup, is_frozen, notify});
}

void guard_hook::disarm_fence() {
  if (const auto fence = std::exchange(fence_, nullptr)) (*fence)->forget(vm_.id);
}

/// Reports the freeze as the guard would have, which suspends the VM's timeouts and health checks.
void guard_hook::on_fence(second_fence::action done) {
  if (done == second_fence::action::kills) {
    vm_.environment.count(vm_environment::counter::lease_kill);
    return vm_.log().warn("killed by the node: the lease has expired, and it cannot be frozen");
  }
  auto state = vm_.state;
  state.frozen = done == second_fence::action::froze;
  if (state.frozen) {
    vm_.log().warn("frozen by the node: the lease has expired, and its guard does not react");
    (void)write_file(vm_.path(name_of::fenced), {}, false);  // for the next node process
    state.frozen_since_ms = host_time_ms();
  } else {
    vm_.log().info("thawed by the node, which has its lease again");
    ::unlink(vm_.path(name_of::fenced).c_str());
    state.frozen_for_ms = host_time_ms() - state.frozen_since_ms;
  }
  if (is_present() && kills_ == 0) apply_state(state);
}

/// Forwards the guard's proposal to the cluster. A proposal can be lost, so it is repeated until
/// the guard withdraws or replaces it.
void guard_hook::forward_proposal() {
  proposal_ms_.reset();
  if (vm_.state.proposal.empty()) return;
  const auto proposal = decode_proposal(vm_.state.proposal);
  if (!proposal) return vm_.log().warn(proposal.error().message);
  vm_.environment.propose(vm_.id, *proposal);
  if (!replication::is_progress(*proposal)) proposal_ms_ = vm_.now_ms + proposal_retry_ms;
}

// ------------------------------------------------------------------ exit

void guard_hook::reap() {
  if (is_child_ && pid_ != 0) ::waitpid(pid_, nullptr, WNOHANG);
  pid_ = 0;
  is_child_ = false;
  process_.reset();
}

void guard_hook::on_guard_exit() {
  vm_.state.frozen = false;
  control_.reset();
  input_.clear();
  if (!conclude_ms_) conclude_since_ms_ = vm_.now_ms;
  finish_after_exit();
}

void guard_hook::finish_after_exit() {
  const auto lock = take_lock(vm_.path(name_of::lock));
  const bool free = lock || lock.error().code != errc::conflict;
  if (!free || is_child_) {
    // Check less often the longer the lock stays held.
    const std::uint64_t waited = vm_.now_ms - conclude_since_ms_;
    if (waited > conclude_timeout_ms) kill_leftovers();
    conclude_ms_ = vm_.now_ms + std::max(conclude_retry_ms, waited / 10);
    return;
  }
  disarm_fence();
  conclude_ms_.reset();
  proposal_ms_.reset();
  process_.reset();
  pid_ = 0;
  const bool has_run = !vm_.is_migrating_in;
  for (auto* hook : vm_.hooks) hook->on_exit();
  const exit_info info = read_exit_info(vm_.directory, vm_.plan.backend);
  if (info.by == ended_by::lease) vm_.environment.count(vm_environment::counter::lease_kill);
  // A guard normally removes its cgroup, but cannot do so if it is killed.
  if (!vm_.state.cgroup.empty()) ::rmdir(vm_.state.cgroup.c_str());
  vm_.state.pid = 0;
  vm_.state.proposal.clear();
  vm_.state.replicas.clear();
  vm_.state.is_migrating_out = vm_.state.wants_locks = false;
  if (has_run) vm_.lifecycle_state.exited(info, vm_.now_ms);
}

void guard_hook::kill_leftovers() {
  kill_process(process_);
  kill_cgroup(vm_.state.cgroup);
  for (const pid_t pid : holders_of(vm_.path(name_of::lock))) {
    const auto start = process_start_time(pid);
    if (!start) continue;
    vm_.log().warn("killing left-over process " + std::to_string(pid));
    kill_process(open_process(pid, *start));
  }
}

// ------------------------------------------------------------------ timers

void guard_hook::on_time() {
  if (conclude_ms_ && *conclude_ms_ <= vm_.now_ms) finish_after_exit();
  if (proposal_ms_ && *proposal_ms_ <= vm_.now_ms) forward_proposal();
}

std::optional<std::uint64_t> guard_hook::deadline() const {
  return soonest({conclude_ms_, proposal_ms_});
}

}  // namespace blixard::vm
