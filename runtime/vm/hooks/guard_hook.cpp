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
#include "runtime/disks/replication/entries.hpp"
#include "runtime/guard/process/child.hpp"
#include "runtime/guard/shared/disk_replicas.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/guard/shared/qmp.hpp"
#include "runtime/guard/shared/spawn.hpp"
#include "runtime/vm/host/last_run.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t wish_again_ms = 500;
constexpr std::uint64_t conclude_retry_ms = 10;      // between looks at the lock
constexpr std::uint64_t conclude_timeout_ms = 1000;  // then stragglers are killed
constexpr std::size_t line_max_bytes = 64 * limits::KiB;

/// True when the process behind a pidfd has ended.
bool has_ended(const unique_fd& process) {
  pollfd p{process.get(), POLLIN, 0};
  return process && ::poll(&p, 1, 0) == 1;
}

}  // namespace

// ------------------------------------------------------------------ beginning

void guard_hook::adopt() {
  if (!vm_.state.wish.empty()) wish_ms_ = vm_.now_ms;  // who heard of it may not have passed it on
  auto control = connect_unix(vm_.directory, name_of::socket);
  if (control) return watch_control(std::move(*control));
  vm_.log("warn", "its guard is gone, killing its remaining processes");
  on_end();
}

tl::expected<void, error> guard_hook::start(unique_fd lock,
                                            const std::vector<unique_fd>& disk_locks) {
  if (auto written = write_file(vm_.path(name_of::spec), encode(vm_.plan), false); !written)
    return written;
  // Listening before the guard exists: whoever connects from now on reaches it, sooner or later.
  auto listener = listen_unix(vm_.directory, name_of::socket);
  if (!listener) return tl::unexpected(listener.error());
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
  // Our own unreaped child: the pid cannot have been reused.
  process_ = unique_fd{static_cast<int>(::syscall(SYS_pidfd_open, *pid, 0))};
  vm_.environment.watch(vm_.id, fd_role::guard, process_.get());
  auto control = connect_unix(vm_.directory, name_of::socket);
  if (!control) {
    kill_process(process_);
    return {};  // its end is noticed through the pidfd, and read from the lock
  }
  told_decision_.clear();
  watch_control(std::move(*control));
  return {};
}

void guard_hook::watch_control(unique_fd control) {
  control_ = std::move(control);
  input_.clear();
  vm_.environment.watch(vm_.id, fd_role::control, control_.get());
}

// ------------------------------------------------------------------ what it is told

void guard_hook::send(const guard_commands::any& command) {
  const std::string line = guard_commands::encode(command) + "\n";
  if (control_) ::send(control_.get(), line.data(), line.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
}

bool guard_hook::send(const guard_commands::any& command, std::span<const int> files) {
  return send_with_files(control_.get(), guard_commands::encode(command) + "\n", files);
}

void guard_hook::tell_decision() {
  if (!(vm_.is_copying() || vm_.plan.node != 0) || !control_ || !vm_.wanted) return;
  auto decision = encode(replication::decision_of(*vm_.wanted, vm_.where));
  if (decision == told_decision_) return;
  told_decision_ = std::move(decision);
  send(guard_commands::decide{told_decision_});
}

void guard_hook::tell_decision_again() {
  told_decision_.clear();
  tell_decision();
}

void guard_hook::kill() {
  ++kills_;
  vm_.state.frozen = false;  // its end takes no lease, and has its time
  send(guard_commands::kill{});
  if (control_ && kills_ == 1) return;
  // The guard does not do it (or cannot be reached): the VM dies with its guard.
  kill_process(process_);
  kill_process(open_process(static_cast<pid_t>(vm_.state.pid), vm_.state.pid_start));
  kill_cgroup(vm_.state.cgroup);
}

// ------------------------------------------------------------------ what it says

void guard_hook::on_event(fd_role role) {
  if (role == fd_role::control) listen();
  // An event of the same turn may have started the next guard: its end is not what was seen.
  if (role == fd_role::guard && has_ended(process_)) {
    reap();
    on_end();
  }
}

void guard_hook::listen() {
  std::array<char, 4096> block{};
  while (control_) {
    const ssize_t n = ::recv(control_.get(), block.data(), block.size(), MSG_DONTWAIT);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EAGAIN) return;
    if (n <= 0 || input_.size() > line_max_bytes) return on_end();
    input_.append(block.data(), static_cast<std::size_t>(n));
    for (auto end = input_.find('\n'); end != std::string::npos; end = input_.find('\n')) {
      const auto state = decode_state(std::string_view{input_}.substr(0, end));
      input_.erase(0, end + 1);
      if (state) take_state(*state);
    }
  }
}

void guard_hook::take_state(const guard_state& state) {
  const auto before = std::exchange(vm_.state, state);
  if (state.wish != before.wish) carry_wish();
  if (!process_ && pid_ == 0) {
    // Adopted: this line is the first proof of who the guard is.
    pid_ = static_cast<pid_t>(state.guard_pid);
    process_ = open_process(pid_, state.guard_start);
    if (process_) vm_.environment.watch(vm_.id, fd_role::guard, process_.get());
  }
  for (auto* part : vm_.parts) part->heard(before);
  const bool runs = state.phase == guard_phase::running && !vm_.is_qemu();  // QEMU says it itself
  if (!runs && state.phase != guard_phase::paused) return;
  vm_.lifecycle_state.started(vm_.now_ms);
  runs ? vm_.lifecycle_state.resumed(vm_.now_ms) : vm_.lifecycle_state.paused(vm_.now_ms);
}

/// Again and again, since a command may be lost, until the guard wishes for something else.
void guard_hook::carry_wish() {
  wish_ms_.reset();
  if (vm_.state.wish.empty()) return;
  const auto wish = decode_wish(vm_.state.wish);
  if (!wish) return vm_.log("warn", wish.error().message);
  vm_.environment.wish(vm_.id, *wish);
  if (!replication::is_progress(*wish)) wish_ms_ = vm_.now_ms + wish_again_ms;
}

// ------------------------------------------------------------------ its end

void guard_hook::reap() {
  if (is_child_ && pid_ != 0) ::waitpid(pid_, nullptr, WNOHANG);
  pid_ = 0;
  is_child_ = false;
  process_.reset();
}

void guard_hook::on_end() {
  vm_.state.frozen = false;
  control_.reset();
  input_.clear();
  if (!conclude_ms_) conclude_since_ms_ = vm_.now_ms;
  conclude();
}

void guard_hook::conclude() {
  const auto lock = take_lock(vm_.path(name_of::lock));
  const bool free = lock || lock.error().code != errc::conflict;
  if (!free || is_child_) {
    // A lock that stays held for seconds is looked at less often.
    const std::uint64_t waited = vm_.now_ms - conclude_since_ms_;
    if (waited > conclude_timeout_ms) clear_stragglers();
    conclude_ms_ = vm_.now_ms + std::max(conclude_retry_ms, waited / 10);
    return;
  }
  conclude_ms_.reset();
  wish_ms_.reset();
  process_.reset();
  pid_ = 0;
  const bool has_run = !vm_.is_arriving;
  for (auto* part : vm_.parts) part->ended();
  const exit_info info = how_it_ended(vm_.directory, vm_.plan.backend);
  if (info.by == ended_by::lease) vm_.environment.count(vm_environment::happening::lease_kill);
  // A guard removes its cgroup itself; one that was killed could not.
  if (!vm_.state.cgroup.empty()) ::rmdir(vm_.state.cgroup.c_str());
  vm_.state.pid = 0;
  vm_.state.wish.clear();
  vm_.state.copies.clear();
  vm_.state.is_leaving = vm_.state.wants_locks = false;
  if (has_run) vm_.lifecycle_state.exited(info, vm_.now_ms);
}

void guard_hook::clear_stragglers() {
  kill_process(process_);
  kill_cgroup(vm_.state.cgroup);
  for (const pid_t pid : holders_of(vm_.path(name_of::lock))) {
    const auto start = process_start_time(pid);
    if (!start) continue;
    vm_.log("warn", "killing left-over process " + std::to_string(pid));
    kill_process(open_process(pid, *start));
  }
}

// ------------------------------------------------------------------ time

void guard_hook::on_time() {
  if (conclude_ms_ && *conclude_ms_ <= vm_.now_ms) conclude();
  if (wish_ms_ && *wish_ms_ <= vm_.now_ms) carry_wish();
}

std::optional<std::uint64_t> guard_hook::deadline() const {
  return soonest({conclude_ms_, wish_ms_});
}

}  // namespace blixard::vm
