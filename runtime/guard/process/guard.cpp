#include "runtime/guard/process/guard.hpp"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/faults/fault.hpp"
#include "runtime/base/os/capabilities.hpp"
#include "runtime/base/os/exit_code.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/memory_lock.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/process/cgroup.hpp"
#include "runtime/guard/process/child.hpp"
#include "runtime/guard/process/disk_hotplug.hpp"
#include "runtime/guard/process/guard_disks.hpp"
#include "runtime/guard/process/guard_impl.hpp"
#include "runtime/guard/process/lease_watch.hpp"
#include "runtime/guard/process/monitor.hpp"
#include "runtime/guard/shared/console.hpp"
#include "runtime/guard/shared/console_input.hpp"
#include "runtime/guard/shared/exit_reason.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/guard/shared/qemu_names.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/guard/shared/tap.hpp"

namespace blixard::vm {
namespace {

constexpr int listen_fd = 3;
constexpr int lock_fd = 4;  // followed by the locks of replicated disks
constexpr std::uint64_t orphan_deadline_ms = 5000;
constexpr std::uint64_t signal_grace_ms = 200;  // between the signals to a VM and to its guard
constexpr int stalled_presses_max = 3;          // 10 s, as for a stop by the node
constexpr console_limits error_limits{.file_bytes = 64 * limits::KiB, .files = 2};

constexpr std::size_t last_lines = 100;  // console lines searched for a kernel panic

/// The target of a live migration gets the locks later, once the source has closed the disks.
unsigned inherited_locks(const launch_plan& plan) {
  return plan.incoming_attempt != 0 ? 0 : static_cast<unsigned>(plan.copied.directories.size());
}

struct channel {
  unique_fd read;
  unique_fd write;
};
std::optional<channel> make_channel() {
  std::array<int, 2> fds{};
  if (::pipe2(fds.data(), O_CLOEXEC) != 0) return std::nullopt;
  return channel{unique_fd{fds[0]}, unique_fd{fds[1]}};
}

}  // namespace

void report_error(const std::string& text) { logger{}.about("guard").warn(text); }

int guard::run() {
  if (auto ready = prepare(); !ready) {
    report_error(ready.error().message);
    return EXIT_FAILURE;
  }
  if (start()) {
    while (!child_exited_) turn();
    finish_after_exit();
  }
  publish(true);
  return 0;
}

tl::expected<void, error> guard::prepare() {
  // Move the inherited descriptors to high numbers, with close-on-exec set.
  listen_ = duplicate(listen_fd);
  lock_ = duplicate(lock_fd);
  if (!listen_ || !lock_)
    return tl::unexpected(system_error("file descriptors 3 and 4 are required"));
  for (unsigned i = 0; i < inherited_locks(plan_); ++i) {
    const int inherited = lock_fd + 1 + static_cast<int>(i);
    disk_locks_.push_back(duplicate(inherited));
    if (!disk_locks_.back())
      return tl::unexpected(system_error("the lock of a replicated disk is missing"));
    ::close(inherited);
  }
  ::close(listen_fd);
  ::close(lock_fd);
  ::prctl(PR_SET_NAME, "blixard-guard");
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);
  // Survive a node process that has exited, and a log that has reached the file size limit.
  for (const int signal : {SIGPIPE, SIGXFSZ}) ::signal(signal, SIG_IGN);
  sigset_t set;
  sigemptyset(&set);
  for (const int signal : {SIGCHLD, SIGTERM, SIGINT, SIGHUP}) sigaddset(&set, signal);
  ::sigprocmask(SIG_BLOCK, &set, nullptr);
  signals_ = unique_fd{::signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK)};
  if (!signals_ || lease_.fd() < 0) return tl::unexpected(system_error("signalfd or timerfd"));
  auto console = console_writer::open(name_of::console, {.counts = true});
  if (!console) return tl::unexpected(console.error());
  auto errors = console_writer::open(name_of::errors, error_limits);
  if (!errors) return tl::unexpected(errors.error());
  files_.emplace(std::move(*console), std::move(*errors));
  state_.has_fence = true;
  state_.guard_pid = static_cast<std::uint64_t>(::getpid());
  state_.guard_start = process_start_time(::getpid()).value_or(0);
  state_.boot = boot_id_hash();
  state_.is_migrating_in = plan_.incoming_attempt != 0;
  publish(false);
  return {};
}

void guard::record_failed_start(ended_by by, std::string reason) {
  state_.phase = guard_phase::exited;
  state_.by = by;
  state_.reason = std::move(reason);
  // Instead of a warm start, a boot may still work. Saved memory must outlast a shortage.
  if (by == ended_by::start &&
      (!plan_.warm.ram.empty() || (plan_.resumes && mentions_shortage(state_.reason))))
    state_.saver = {.status = saver_state::step::not_loaded, .why = state_.reason};
  files_->note("not started: " + state_.reason);
}

tl::expected<std::string, error> guard::prepare_environment() {
  std::array<char, 4096> cwd{};
  const std::string tag = ::getcwd(cwd.data(), cwd.size()) != nullptr ? cwd.data() : plan_.uuid;
  cgroup_ = vm_cgroup::make(cgroup_for_vms(own_cgroup()), tag, bounds_of(plan_));
  state_.cgroup = cgroup_.path();
  if (!is_qemu()) {
    if (::mkdir(name_of::work, 0700) != 0 && errno != EEXIST)
      return tl::unexpected(system_error("cannot create its working directory"));
    return name_of::work;
  }
  if (plan_.guard_qmp && !(monitor_ = guard_monitor::open()))
    return tl::unexpected(system_error("cannot create the QEMU monitor"));
  if (monitor_) {
    hotplug_.emplace(plan_, *monitor_, disks_, state_);
    memory_.emplace(*monitor_, state_.memory, plan_.incoming);
    migration_.emplace(plan_, *monitor_, *memory_, disks_, state_);
    saver_.emplace(*monitor_, *memory_, state_, plan_.resumes, plan_.warm.state);
    state_.halted = plan_.incoming;
  }
  if (!plan_.copied.directories.empty()) {
    auto disks = guard_disks::start(plan_.copied, std::move(disk_locks_));
    if (!disks) return tl::unexpected(disks.error());
    disks_ = std::move(*disks);
    state_.halted = true;
    if (monitor_) monitor_->mark_started_paused();
  }
  return ".";
}

tl::expected<std::vector<unique_fd>, error> guard::open_taps() {
  std::vector<unique_fd> taps;
  for (const auto& name : plan_.taps) {
    auto tap = open_tap(name, plan_.network_space);
    if (!tap) return tl::unexpected(tap.error());
    taps.emplace_back(::fcntl(tap->get(), F_DUPFD_CLOEXEC, first_tap_fd + taps_max));
  }
  for (std::size_t i = 0; plan_.uses_vhost && i < plan_.taps.size(); ++i) {
    auto vhost = open_vhost_net();
    if (!vhost) return tl::unexpected(vhost.error());
    taps.emplace_back(::fcntl(vhost->get(), F_DUPFD_CLOEXEC, first_tap_fd + 2 * taps_max));
  }
  drop_capabilities();
  return taps;
}

tl::expected<unique_fd, error> guard::start_tpm() {
  if (plan_.tpm.program.empty() || !monitor_) return unique_fd{};
  return tpm_.emplace(plan_, *monitor_, state_).start(lock_.get(), cgroup_);
}

tl::expected<void, error> guard::open_ram(child_files& files) {
  if (plan_.warm.ram.empty()) return {};
  return ram_protection::open(plan_.warm.ram).map([&](ram_protection protection) {
    files.protection = protection.socket();
    ram_protection_ = std::move(protection);
  });
}

bool guard::start() {
  const auto fail = [this](ended_by cause, const std::string& why) {
    record_failed_start(cause, why);
    return false;
  };
  auto input = make_input(name_of::typed);
  auto output = make_channel();
  auto errors = make_channel();
  lease_timer fence_timer;
  if (!input || !output || !errors || fence_timer.fd() < 0)
    return fail(ended_by::start, system_error("pipe").message);
  const auto taps = open_taps();  // before any thread starts: capabilities are per thread
  if (!taps) return fail(ended_by::start, taps.error().message);
  const auto directory = prepare_environment();
  if (!directory) return fail(ended_by::start, directory.error().message);
  if (const auto locked = lock_program(); !locked) report_error(locked.error().message);
  if (!lease_.is_valid()) return fail(ended_by::lease, "this node holds no lease");
  (void)lease_.check();
  files_->note("start of " + plan_.name + " (" + to_string(plan_.backend) + ")" +
               (plan_.incoming_attempt != 0 ? ", by live migration from another node" : ""));
  child_files files{input->read.get(),
                    output->write.get(),
                    is_qemu() ? errors->write.get() : output->write.get(),
                    lock_.get(),
                    monitor_ ? monitor_->remote.get() : -1,
                    {},
                    {}};
  if (disks_)
    for (const auto& lock : disks_->locks()) files.disk_locks.push_back(lock.get());
  if (disks_)
    for (auto& end : disks_->remote) {
      end = duplicate(end.get());  // above the numbers that the child reassigns
      files.disks.push_back(end.get());
    }
  for (const auto& tap : *taps) files.taps.push_back(tap.get());
  const auto child = start_tpm().and_then([&](const unique_fd& tpm) {
    files.tpm = tpm.get();
    return open_ram(files).and_then([&]() -> tl::expected<child_process, error> {
      // The steps above may have waited for a drive. From here on, a timer watches the lease.
      if (lease_.is_valid()) return start_vm(*directory, files);
      return tl::unexpected(make_error(errc::invalid_state, "this node holds no lease"));
    });
  });
  if (!child)
    return fail(lease_.is_valid() ? ended_by::start : ended_by::lease, child.error().message);
  state_.pid = static_cast<std::uint64_t>(child->pid);
  start_fence(std::move(fence_timer));
  files_->start_thread();
  if (ram_protection_) ram_protection_->listen();
  if (monitor_) monitor_->remote.reset();
  if (disks_) disks_->remote.clear();
  input_ = std::move(input->write);
  output_ = std::move(output->read);
  if (is_qemu()) error_out_ = std::move(errors->read);
  for (const auto* fd : {&output_, &error_out_})
    if (*fd) ::fcntl(fd->get(), F_SETFL, O_NONBLOCK);
  state_.phase = guard_phase::running;
  state_.pid_start = child->start_time;
  state_.limits = child->limits;
  publish(false);
  return true;
}

void guard::turn() {
  std::vector<pollfd> fds{{signals_.get(), POLLIN, 0},
                          {lease_.fd(), POLLIN, 0},
                          {listen_.get(), POLLIN, 0},
                          {output_.get(), POLLIN, 0},  // poll ignores -1
                          {error_out_.get(), POLLIN, 0},
                          {monitor_ ? monitor_->fd() : -1, POLLIN, 0},
                          {disks_ && !frozen_ ? disks_->fd() : -1, POLLIN, 0},
                          {memory_ ? memory_->fd() : -1, POLLIN, 0},
                          {tpm_ ? tpm_->fd() : -1, POLLIN, 0},
                          {ram_protection_ ? ram_protection_->fd() : -1, POLLIN, 0},
                          {memory_receiver_.get(), 0, 0}};
  const std::size_t fixed = fds.size();
  for (const auto& [fd, unused] : controls_) fds.push_back({fd, POLLIN, 0});
  if (::poll(fds.data(), fds.size(), wait_ms()) < 0) return;  // EINTR
  // Handle the lease first, so that a VM cannot delay its freeze by flooding the console.
  if (fds[1].revents != 0) check_lease();
  if (state_.stopping) on_stop_timer();
  if (fds[0].revents != 0) on_signal();
  if (fds[2].revents != 0) accept_control();
  if (fds[3].revents != 0) drain(output_, guard_output::stream::console, 256 * limits::KiB);
  if (fds[4].revents != 0) drain(error_out_, guard_output::stream::errors, 64 * limits::KiB);
  if (fds[5].revents != 0) on_monitor();
  if (fds[6].revents != 0 && !frozen_) on_disks();
  if (fds[7].revents != 0) memory_->read();
  if (fds[8].revents != 0) tpm_->read();
  if (fds[9].revents != 0) ram_protection_->answer(fds[9].revents);
  if (fds[10].revents != 0) memory_receiver_.reset();
  for (std::size_t i = fixed; i < fds.size(); ++i)
    if (fds[i].revents != 0) on_control(fds[i].fd);
  if (hotplug_ && !frozen_ && hotplug_->tick(guest_ms())) publish(false);
  if (memory_ && !frozen_ && !child_exited_) on_memory();
  if (saver_ && !frozen_ && !child_exited_) tick_saver();
  if (tpm_ && !frozen_ && !child_exited_ && !killed_by_) tick_tpm();
}

/// Saves the TPM state, but only while the guest may write: the relay assumes that nothing is
/// written while it has the guest paused.
void guard::tick_tpm() {
  const bool may_write = !state_.frozen && (!disks_ || disks_->allows_guest_to_run()) &&
                         !monitor_->holds(guard_monitor::cause::replicas) &&
                         (!memory_->holds_guest() || memory_->is_sending());
  if (!tpm_->tick(guest_ms(), may_write)) return;
  if (!state_.tpm_problem.empty()) files_->note(state_.tpm_problem);
  publish(false);
}

void guard::on_monitor() {
  const auto events = monitor_->read();
  hotplug_->handle(events);
  memory_->handle(events);
  migration_->handle(events, guest_ms());
  if (tpm_) tpm_->handle(events, guest_ms());
  if (disks_) disks_->check_paused(*monitor_);
}

/// Sends the guest's memory to a socket, for a snapshot. The receiver may disconnect at any time.
void guard::copy_memory(std::vector<unique_fd> files) {
  if (!memory_ || files.size() != 1 || memory_->holds_guest() || is_halted() ||
      state_.is_migrating_out || state_.saver.status == saver_state::step::saving)
    return;
  memory_receiver_ = duplicate(files.front().get());
  if (!memory_receiver_) return;
  is_copying_memory_ = true;
  memory_->send(std::move(files.front()), {.answers = false, .pauses_first = true}, guest_ms());
}

void guard::on_memory() {
  if (is_copying_memory_ && memory_->now() != memory_state::step::flowing) {
    ::shutdown(memory_receiver_.get(), SHUT_WR);
    if (memory_->now() != memory_state::step::complete) memory_receiver_.reset();
    is_copying_memory_ = static_cast<bool>(memory_receiver_);
    if (!is_copying_memory_) memory_->resume_guest();
  }
  const bool has_updates = memory_->tick(guest_ms());
  if (!has_updates && migration_->is_idle()) return;
  if (!killed_by_ && !migration_->work(guest_ms()))
    kill_vm(ended_by::command, "its memory is out of date");
  state_.halted = is_halted();
  if (encode(state_) + "\n" != published_) publish(false);
}

/// Returns true while the guard may be holding the guest. This is published so that the supervisor
/// does not mistake it for a pause by the user.
bool guard::is_halted() const {
  return state_.frozen || (disks_ && !disks_->allows_guest_to_run()) ||
         (memory_ && memory_->holds_guest());
}

void guard::kill_vm(ended_by by, const std::string& reason) {
  if (!killed_by_) {
    killed_by_ = by;
    state_.reason = reason;
  }
  kill_vm_processes(static_cast<pid_t>(state_.pid), cgroup_);
}

void guard::on_signal() {
  signalfd_siginfo signal{};
  while (::read(signals_.get(), &signal, sizeof signal) == sizeof signal) {
    if (signal.ssi_signo != SIGCHLD) begin_stop(static_cast<int>(signal.ssi_signo));
  }
  // Kill the VM's group before reaping it: a zombie's pid and group id cannot be reused.
  siginfo_t info{};
  while (::waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) == 0 && info.si_pid != 0) {
    if (info.si_pid == static_cast<pid_t>(state_.pid)) {
      ::kill(-info.si_pid, SIGKILL);
      record_exit_status(info);
      return;
    }
    if (tpm_) tpm_->on_child_exit(info);
    ::waitpid(info.si_pid, nullptr, 0);  // an orphan that was reparented to the guard
    info = {};
  }
}

/// Starts a graceful stop. At shutdown, a host sends SIGTERM to all processes and SIGKILL later.
void guard::begin_stop(int signal) {
  if (state_.stopping || killed_by_) return;
  state_.stopping = true;
  if (migration_) migration_->abort_migration("its host is shutting down", guest_ms());
  if (state_.is_migrating_in) {
    stop_deadline_ms_ = next_shutdown_request_ms_ = UINT64_MAX;
    return kill_vm(ended_by::command, "its host shut down before the live migration finished");
  }
  if (frozen_) {
    stop_deadline_ms_ = next_shutdown_request_ms_ = UINT64_MAX;
    return kill_vm(ended_by::lease, "its host shut down while it was cut off from the cluster");
  }
  const std::uint64_t timeout_ms =
      plan_.stop_timeout_ms != 0
          ? plan_.stop_timeout_ms
          : static_cast<std::uint64_t>(std::chrono::milliseconds(limits::vm_stop_timeout).count());
  stop_deadline_ms_ = now_ms() + timeout_ms;
  stop_cause_ =
      "its guard received signal " + std::to_string(signal) + " (usually a host shutdown)";
  state_.reason = "stopping, because " + stop_cause_;
  files_->note(state_.reason + "; timeout: " + std::to_string(timeout_ms / 1000) + " s");
  request_shutdown();
  publish(false);
}

/// Waits briefly for a signal after the VM has exited. A host shutdown or service stop signals the
/// VM and its guard one after the other. Without this wait, the VM would be recorded as having
/// finished by itself, and would not be restarted.
void guard::await_signal() {
  const std::uint64_t until = now_ms() + signal_grace_ms;
  for (std::uint64_t now = now_ms(); !state_.stopping && now < until; now = now_ms()) {
    pollfd signals{signals_.get(), POLLIN, 0};
    if (::poll(&signals, 1, static_cast<int>(until - now)) == 1) on_signal();
  }
}

void guard::request_shutdown() {
  if (state_.stopping && suspends_with_host()) {
    next_shutdown_request_ms_ =
        now_ms() + signal_grace_ms;  // check later whether the suspend has failed
    return;
  }
  shutdown_requested_ = true;
  if (monitor_) {
    if (state_.stopping) kill_if_stalled();
    monitor_->press_power_button();
    // A booting guest ignores the button, so press it repeatedly.
    next_shutdown_request_ms_ =
        now_ms() + static_cast<std::uint64_t>(
                       std::chrono::milliseconds(limits::vm_power_button_interval).count());
    return;
  }
  term_pending_ = frozen_;
  if (frozen_) return;
  ::kill(-static_cast<pid_t>(state_.pid), SIGTERM);
  fence_->signal_unless_frozen(SIGCONT);  // a stopped process would not handle SIGTERM
  next_shutdown_request_ms_ = UINT64_MAX;
}

/// Kills a guest that a disk error keeps paused although each press of the button resumes it.
void guard::kill_if_stalled() {
  monitor_->execute_qmp("query-status", {}, -1, [this](const auto& answer) {
    const bool is_stalled =
        answer && meaning_of(json_text(*answer, "status")).state == run_state::stalled;
    stalled_presses_ = is_stalled ? stalled_presses_ + 1 : 0;
    if (stalled_presses_ < stalled_presses_max) return;
    kill_vm(
        ended_by::command,
        "killed, because a full disk or a disk error kept it from shutting down; " + stop_cause_);
  });
}

/// Starts suspending the guest if it is configured for that. Returns false if the guest must be
/// shut down instead.
bool guard::suspends_with_host() {
  using step = saver_state::step;
  if (!saver_ || shutdown_requested_) return false;
  if (saver_->can_kill_safely())
    kill_vm(ended_by::command,
            (plan_.resumes ? "still suspended, because " : "not started, because ") + stop_cause_);
  const auto& saver = state_.saver;
  if (saver.status == step::loading || saver.status == step::saving || saver.status == step::saved)
    return true;
  if (saver.status == step::not_saved && saver.suspend_generation == 0) return false;
  // Reread the spec, because the supervisor updates it after `vm set`.
  const auto plan = read_file(name_of::spec).and_then(decode_plan);
  if (!(plan ? *plan : plan_).suspends_with_host) return false;
  saver_->save(0, guest_ms());
  return true;
}

void guard::tick_saver() {
  using step = saver_state::step;
  const auto was = state_.saver.status;
  if (!saver_->tick(guest_ms(), !state_.frozen && (!disks_ || disks_->allows_guest_to_run())))
    return;
  const auto& saver = state_.saver;
  if (saver.status == step::saved) kill_vm(ended_by::command, "suspended: its memory is saved");
  if (saver.status == step::not_loaded) kill_vm(ended_by::command, "not resumed: " + saver.why);
  if (saver.status != was && saver.status == step::not_saved)
    files_->note("not suspended: " + saver.why);
  if (saver.status != was && saver.status == step::resumed)
    files_->note("resumed with its saved memory");
  if (saver.status != was && saver.status == step::warm)
    files_->note("started from a snapshot's memory");
  on_memory();
  publish(false);
}

void guard::on_stop_timer() {
  if (now_ms() >= stop_deadline_ms_) {
    stop_deadline_ms_ = UINT64_MAX;
    kill_vm(ended_by::command, "did not stop in time and was killed; " + stop_cause_);
  } else if (now_ms() >= next_shutdown_request_ms_) {
    request_shutdown();
  }
}

int guard::wait_ms() const {
  const auto hotplug_due = hotplug_ && !frozen_ ? hotplug_->deadline() : std::nullopt;
  auto next = hotplug_due ? *hotplug_due + frozen_total_ms_ : UINT64_MAX;
  if (memory_ && !frozen_ && !killed_by_)
    for (const auto due : {memory_->deadline(), migration_->deadline(), saver_->deadline(),
                           tpm_ ? tpm_->deadline() : std::nullopt})
      if (due) next = std::min(next, *due + frozen_total_ms_);
  if (state_.stopping) next = std::min({next, stop_deadline_ms_, next_shutdown_request_ms_});
  if (next == UINT64_MAX) return -1;
  const std::uint64_t now = now_ms();
  return next <= now ? 0 : static_cast<int>(std::min<std::uint64_t>(next - now, 60'000));
}

void guard::record_exit_status(const siginfo_t& info) {
  child_exited_ = true;
  if (info.si_code == CLD_EXITED)
    state_.exit_code = info.si_status;
  else
    state_.signal = info.si_status;
  state_.by = killed_by_.value_or(shutdown_requested_ ? ended_by::command : ended_by::itself);
}

void guard::record_exit_reason() {
  if (monitor_) {
    monitor_->drop_pending();
    (void)monitor_->read();
    state_.shutdown = monitor_->shutdown();
    if (tpm_ && !tpm_->shutdown().empty()) state_.shutdown = tpm_->shutdown();
  }
  std::string console;
  for (const auto& line : read_own_lines(name_of::console, last_lines)) console += line + "\n";
  const exit_observation e{.exit_code = state_.exit_code,
                           .signal = state_.signal,
                           .qemu = is_qemu(),
                           .shutdown = state_.shutdown,
                           .console = console,
                           .memory_bytes = plan_.memory_bytes,
                           .out_of_memory = cgroup_.out_of_memory()};
  state_.finished = state_.by == ended_by::itself && is_clean_exit(e);
  if (state_.stopping && !killed_by_) state_.reason = "stopped, because " + stop_cause_;
  // If swtpm has died, QEMU exits at the guest's next reset.
  if (state_.reason.empty() && state_.exit_code > 0 && tpm_) state_.reason = tpm_->death();
  if (state_.reason.empty()) state_.reason = describe(e);
}

void guard::finish_after_exit() {
  cgroup_.kill();
  // A QEMU with a monitor blocks the shutdown signals, so they cannot have caused its exit.
  if (state_.by == ended_by::itself && !monitor_) await_signal();
  frozen_ = fence_->is_frozen();
  fence_.reset();
  ::waitpid(static_cast<pid_t>(state_.pid), nullptr, 0);
  if (!kill_all_children(orphan_deadline_ms))
    report_error("some processes of the VM could not be killed");
  drain(output_, guard_output::stream::console, 64 * limits::MiB);
  drain(error_out_, guard_output::stream::errors, limits::MiB);
  if (saver_) saver_->qemu_ended();
  close_disks();
  files_->end_thread();
  record_exit_reason();
  tpm_.reset();
  files_->note("end: " + state_.reason);
  cgroup_ = vm_cgroup{};
  state_.frozen = state_.halted = false;
  state_.phase = guard_phase::exited;
}

void guard::drain(unique_fd& pipe, guard_output::stream to, std::size_t max_bytes) {
  std::array<char, 16384> block{};
  while (pipe && max_bytes > 0) {
    const ssize_t n = ::read(pipe.get(), block.data(), block.size());
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return;  // EAGAIN: no more data for now
    if (n == 0) {
      pipe.reset();
      return;
    }
    const std::string_view got{block.data(), static_cast<std::size_t>(n)};
    files_->append(to, got);
    if (&pipe == &output_) scan_console(got);
    max_bytes -= std::min(max_bytes, static_cast<std::size_t>(n));
  }
}

void guard::scan_console(std::string_view console) {
  if (const auto problem = plan_.uefi ? uefi_.handle(console) : boot_problem::none;
      std::exchange(state_.problem, problem) != problem)
    publish(false);
  if (state_.ready || plan_.ready_text.empty()) return;
  console_tail_ += console;
  if (console_tail_.find(plan_.ready_text) != std::string::npos) {
    state_.ready = true;
    console_tail_ = {};
    publish(false);
  } else if (console_tail_.size() >= plan_.ready_text.size()) {
    console_tail_.erase(0, console_tail_.size() - plan_.ready_text.size() + 1);
  }
}

int guard_main(int argc, char** argv) {
  set_log_level(log_level::info);
  const bool use_lease = !(argc == 2 && std::strcmp(argv[1], "--no-lease") == 0);
  if (argc < 1 || argc > 2 || (argc == 2 && use_lease)) {
    report_error("usage: blixard guard DIR [--no-lease]  (started by a node, not by hand)");
    return static_cast<int>(exit_code::usage);
  }
  if (::chdir(argv[0]) != 0) {
    report_error(system_error(argv[0]).message);
    return EXIT_FAILURE;
  }
  const auto text = read_file(name_of::spec);
  if (!text) {
    report_error(text.error().message);
    return EXIT_FAILURE;
  }
  auto plan = decode_plan(*text);
  if (!plan) {
    report_error(plan.error().message);
    return EXIT_FAILURE;
  }
  if (fault::compiled_in) (void)fault::arm_from_environment(0);  // the node has checked them
  ::syscall(SYS_close_range, lock_fd + 1 + inherited_locks(*plan), ~0U, 0);
  allow_log_thread();
  const int code = guard{std::move(*plan), use_lease}.run();
  flush_log();
  return code;
}

}  // namespace blixard::vm
