#include "runtime/guard/process/monitor.hpp"

#include <sys/socket.h>

#include <array>
#include <cerrno>

#include "runtime/guard/shared/files.hpp"

namespace blixard::vm {

std::optional<guard_monitor> guard_monitor::open() {
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0) return std::nullopt;
  guard_monitor m;
  m.fd_ = unique_fd{ends[0]};
  m.remote = unique_fd{ends[1]};
  m.send_command("qmp_capabilities");
  return m;
}

void guard_monitor::send_command(std::string_view command, std::uint64_t id) {
  // Errors are ignored: a full buffer means that QEMU hangs, and it will eventually be killed.
  const std::string line = encode_qmp(command, id);
  if (fd_) ::send(fd_.get(), line.data(), line.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
}

void guard_monitor::execute_qmp(std::string_view command, std::string_view arguments, int file,
                                answer_handler done) {
  const auto id = ++last_request_id_;
  const std::string line = encode_qmp(command, id, arguments);
  if (!fd_ || !send_with_files(fd_.get(), line, {&file, file < 0 ? 0U : 1U}))
    return done(
        tl::unexpected(make_error(errc::connection_lost, "there is no connection to QEMU")));
  pending_.emplace(id, std::move(done));
}

void guard_monitor::execute_qmp(const file_command& what, answer_handler done) {
  const auto send = [this](const char* command, const std::string& arguments, int file, auto then) {
    execute_qmp(command, arguments, file, std::move(then));
  };
  send_file_command(send, ".", what, std::move(done));
}

void guard_monitor::press_power_button() {
  release_guest(cause::user);
  send_command("system_wakeup");
  send_command("system_powerdown");
}

void guard_monitor::hold(cause why) {
  held_.set(static_cast<std::size_t>(why));
  if (paused_for_memory_) {
    paused_ = paused_ || why == cause::replicas;
    return;
  }
  if (why != cause::replicas) return send_command("stop");
  stopping_ = true;
  paused_ = false;
  send_command("stop", ++last_stop_);
}

/// Sends `cont` even if the guest was not held, because QEMU itself pauses a guest whose disk is
/// full.
void guard_monitor::release_guest(cause why) {
  held_.reset(static_cast<std::size_t>(why));
  if (held_.none()) {
    paused_for_memory_ = false;
    return send_command("cont");
  }
  // After a failed stream, QEMU resumes the guest by itself, but other causes still hold it.
  if (why == cause::memory && !paused_for_memory_) send_command("stop");
  if (!is_paused_only_by_user()) return;
  if (std::exchange(paused_for_memory_, false) || why == cause::memory) reactivate_disks();
}

bool guard_monitor::is_paused_only_by_user() const noexcept {
  return held_.count() == 1 && held_.test(static_cast<std::size_t>(cause::user));
}

/// After sending a guest's memory, QEMU releases the disks and refuses to send the memory again.
/// Only `cont` undoes that, so a paused guest has to run for an instant.
void guard_monitor::reactivate_disks() {
  execute_qmp("query-status", {}, -1, [this](const auto& answer) {
    if (!answer || json_text(*answer, "status") != "postmigrate" || !is_paused_only_by_user())
      return;
    send_command("cont");
    send_command("stop");
  });
}

void guard_monitor::on_message(const qmp_message& m) {
  if (m.kind == qmp_kind::event && m.name == "SHUTDOWN") shutdown_ = json_text(m.text, "reason");
  if (m.kind == qmp_kind::result && m.id == last_stop_ && stopping_) {
    stopping_ = false;
    paused_ = true;
  }
  if (m.id <= first_request_id) return;
  const auto asked = pending_.extract(m.id);
  if (asked.empty()) return;
  if (m.kind == qmp_kind::result)
    asked.mapped()(m.text);
  else
    asked.mapped()(tl::unexpected(make_error(errc::invalid_argument, m.text)));
}

std::vector<qmp_message> guard_monitor::read() {
  std::vector<qmp_message> events;
  std::array<char, 16384> block{};
  // Limit the amount per call, so that a compromised QEMU cannot keep the guard from checking the
  // lease.
  for (int blocks = 0; fd_ && blocks < 64; ++blocks) {
    const ssize_t n = ::recv(fd_.get(), block.data(), block.size(), MSG_DONTWAIT);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0 && errno == EAGAIN) break;
    if (n <= 0) {
      fd_.reset();
      break;
    }
    for (auto& m : parser_.feed({block.data(), static_cast<std::size_t>(n)})) {
      on_message(m);
      if (m.kind == qmp_kind::event) events.push_back(std::move(m));
    }
  }
  return events;
}

}  // namespace blixard::vm
