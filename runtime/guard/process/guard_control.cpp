// The guard's control socket: receives the supervisor's commands and publishes the guard's state
// (guard_impl.hpp).
#include <poll.h>
#include <sys/socket.h>

#include <array>
#include <cerrno>
#include <csignal>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/guard/process/guard_impl.hpp"
#include "runtime/guard/shared/commands.hpp"
#include "runtime/guard/shared/disk_replicas.hpp"
#include "runtime/guard/shared/files.hpp"

namespace blixard::vm {
namespace {

constexpr std::size_t controls_max = 8;
constexpr std::size_t command_max_bytes = 16 * limits::KiB;  // enough for a `decide` command
// how long to wait for the cluster to close the disks
constexpr std::uint64_t disks_close_ms = 5000;

/// Empties `files`. Returns an invalid descriptor unless there was exactly one.
unique_fd take_single_fd(std::vector<unique_fd>& files) {
  auto all = std::exchange(files, {});
  return all.size() == 1 ? std::move(all.front()) : unique_fd{};
}

template <class... Handlers>
struct overloaded : Handlers... {
  using Handlers::operator()...;
};
template <class... Handlers>
overloaded(Handlers...) -> overloaded<Handlers...>;

}  // namespace

void guard::accept_control() {
  unique_fd fd{::accept4(listen_.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK)};
  // Out of file descriptors: the connection stays pending, so sleep to avoid a busy loop.
  if (!fd && (errno == ENFILE || errno == EMFILE)) ::poll(nullptr, 0, 100);
  if (!fd || controls_.size() >= controls_max) return;
  const std::string line = encode(state_) + "\n";
  ::send(fd.get(), line.data(), line.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
  const int key = fd.get();
  controls_.emplace(key, control{std::move(fd), {}, {}});
}

void guard::on_control(int fd) {
  const auto found = controls_.find(fd);
  if (found == controls_.end()) return;
  std::array<char, 256> block{};
  auto& [socket, input, files] = found->second;
  const ssize_t n = receive_with_files(fd, block, files);
  if (n < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (n > 0) input.append(block.data(), static_cast<std::size_t>(n));
  for (auto end = input.find('\n'); end != std::string::npos; end = input.find('\n')) {
    execute(std::string_view{input}.substr(0, end), files);
    input.erase(0, end + 1);
  }
  if (n <= 0 || input.size() > command_max_bytes) controls_.erase(found);
}

void guard::decide(std::string_view json) {
  const auto decision = decode_decision(json);
  if (!decision) return report_error("decide: " + decision.error().message);
  if (disks_) disks_->decide(*decision);
  if (migration_) migration_->decide(decision->vm, guest_ms());
}

void guard::on_disks() {
  // A hot-plugged disk may have brought a new relay. The guest writes only after this call.
  if (fence_) fence_->set_relay(disks_->freeze_switch());
  const auto before = encode(state_);
  const bool was_halted = state_.halted;
  disks_->read_updates(state_);
  if (!disks_->drive_error().empty() && !child_exited_)
    kill_vm(ended_by::itself, "its drive has failed: " + disks_->drive_error());
  if (migration_ && !child_exited_) migration_->update_state();
  state_.halted = is_halted();
  const bool resumes = was_halted && !state_.halted;
  if (resumes) disks_->update_qemu(*monitor_);
  if (encode(state_) != before) publish(false);
  if (!resumes) disks_->update_qemu(*monitor_);
  if (disks_->allows_guest_to_run()) hotplug_->plug_pending();
}

/// After the VM has exited, waits for the cluster to record that all replicas are identical. That
/// needs a supervisor to pass on the proposal. Without one, the next start compares the replicas.
void guard::close_disks() {
  if (!disks_) return;
  if (frozen_ || !disks_->has_locks()) return disks_.reset();  // another node may own them now
  disks_->qemu_ended();
  const std::uint64_t until =
      now_ms() + disks_close_ms + std::uint64_t{plan_.copied.lag_seconds} * 1'000;
  for (std::uint64_t now = now_ms(); !disks_->finished() && now < until; now = now_ms()) {
    std::vector<pollfd> fds{{disks_->fd(), POLLIN, 0}, {listen_.get(), POLLIN, 0}};
    const std::size_t fixed = fds.size();
    for (const auto& [fd, unused] : controls_) fds.push_back({fd, POLLIN, 0});
    if (::poll(fds.data(), fds.size(), static_cast<int>(until - now)) < 0) continue;  // EINTR
    if (fds[0].revents != 0) on_disks();
    if (fds[1].revents != 0) accept_control();
    for (std::size_t i = fixed; i < fds.size(); ++i)
      if (fds[i].revents != 0) on_control(fds[i].fd);
  }
  disks_.reset();
  state_.halted = false;
  state_.proposal.clear();
}

/// Pauses or resumes a process VM. If it is frozen, the change takes effect at the thaw.
void guard::pause_process(bool pause) {
  if (fence_) fence_->signal_unless_frozen(pause ? SIGSTOP : SIGCONT);
  state_.phase = pause ? guard_phase::paused : guard_phase::running;
  publish(false);
}

void guard::pause(bool is_paused) {
  if (!monitor_) return pause_process(is_paused);
  // All pauses go through one monitor, so that the guest runs only when nothing else holds it.
  is_paused ? monitor_->hold(guard_monitor::cause::user)
            : monitor_->release_guest(guard_monitor::cause::user);
}

void guard::set_disks(std::string_view json, std::vector<unique_fd> locks) {
  if (!hotplug_) return report_error("cannot change the disks: the VM has no QEMU monitor");
  if (auto done = hotplug_->set_disks(json, std::move(locks)); !done)
    report_error(done.error().message);
}

/// Asks QEMU first, because its answer follows the pause that the supervisor has requested.
void guard::keep_mark(std::uint64_t mark, std::uint64_t spared) {
  if (!monitor_) return;
  monitor_->execute_qmp("query-status", "{}", -1, [this, mark, spared](const auto& status) {
    if (disks_ && status && !json_flag(*status, "running")) return disks_->keep_mark(mark, spared);
    state_.mark = mark;
    state_.marking = mark_step::refused;
    publish(false);
  });
}

void guard::execute(std::string_view line, std::vector<unique_fd>& files) {
  namespace to = guard_commands;
  const auto command = to::decode(line);
  if (!command)
    return report_error("invalid command: " + std::string(line.substr(0, line.find(' '))));
  // Once the child has exited, its pid may belong to another process.
  if (child_exited_ && !std::holds_alternative<to::decide>(*command)) return;
  std::visit(
      overloaded{[&](to::terminate) { request_shutdown(); },
                 [&](to::kill) {
                   kill_vm(ended_by::command,
                           state_.is_migrating_out ? "it has migrated to another node" : "");
                 },
                 [&](to::pause) { pause(true); },
                 [&](to::resume) { pause(false); },
                 [&](const to::udp_answers& c) { allow_udp_answers(c.text == "on"); },
                 [&](const to::decide& c) { decide(c.text); },
                 [&](const to::set_disks& c) { set_disks(c.text, std::exchange(files, {})); },
                 [&](const to::unplug& c) {
                   if (hotplug_) hotplug_->unplug(c.text, guest_ms());
                 },
                 [&](to::close_disks) {
                   if (disks_) disks_->close();
                 },
                 [&](const to::keep_mark& c) {
                   keep_mark(c.generation, parse_unsigned(c.text).value_or(0));
                 },
                 [&](to::plug_backup) {
                   if (hotplug_) hotplug_->plug_backup(take_single_fd(files));
                 },
                 [&](to::suspend c) {
                   if (saver_) saver_->save(c.generation, guest_ms());
                 },
                 [&](to::cancel_suspend) {
                   if (saver_) saver_->cancel();
                 },
                 [&](to::copy_memory) { copy_memory(std::exchange(files, {})); },
                 [&](to::send_memory c) {
                   if (migration_)
                     migration_->start_outgoing(c.generation, take_single_fd(files), guest_ms());
                 },
                 [&](const to::target_digest& c) {
                   if (migration_) migration_->set_target_digest(c.generation, c.text);
                 },
                 [&](const to::fail_migration& c) {
                   if (migration_) migration_->fail(c.generation, c.text, guest_ms());
                 },
                 [&](to::receive_memory) {
                   if (migration_) migration_->start_incoming(take_single_fd(files));
                 },
                 [&](to::make_digest) {
                   if (migration_) migration_->make_digest();
                 },
                 [&](to::take_locks) {
                   if (migration_) migration_->take_locks(std::exchange(files, {}));
                 }},
      *command);
}

void guard::publish(bool durable) {
  const std::string& text = published_ = encode(state_) + "\n";
  files_->save_state(text, durable);
  for (const auto& [fd, unused] : controls_)
    ::send(fd, text.data(), text.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
}

}  // namespace blixard::vm
