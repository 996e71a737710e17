#include "runtime/cli/shell/console.hpp"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <optional>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/shell/console_link.hpp"
#include "runtime/cli/shell/driver.hpp"
#include "runtime/cli/shell/raw_terminal.hpp"

namespace blixard::shell {
namespace {

namespace build = cli::build;
using cli::command_result;
using cli::invocation;
using cli::request_context;
using cli::result_of;
using cli::result_of_text;
using client::port;

// How long a scripted session stays open without console activity after its input has ended. Also
// limits the wait for unsent input after the user detaches.
constexpr std::uint64_t silence_ms = 1000;

class session final : console_link::listener {
 public:
  session(port& p, const invocation& inv, const console_io& io)
      : port_(p),
        inv_(inv),
        io_(io),
        stdin_is_tty_(::isatty(io.in) == 1),
        read_only_(inv.has("--read-only")),
        link_(p, inv, *this) {}

  command_result run() {
    request_context c;
    if (const auto text = inv_.value("--timeout")) {
      const auto ms = parse_duration_ms(*text);
      if (!ms || *ms == 0)
        return result_of(
            make_error(errc::invalid_argument, "--timeout must be a duration greater than 0"));
      c.timeout_ms = static_cast<std::uint32_t>(std::min<std::uint64_t>(*ms, UINT32_MAX));
    }
    const auto show_request = build::vm_show(inv_, c);
    if (!show_request) return result_of(show_request.error());
    auto vm = ask_once(port_, *show_request);
    if (!vm.ok()) return vm;
    guest_has_tty_ = vm.answer->vm().backend() != pb::BACKEND_PROCESS;
    std::optional<raw_terminal> terminal;
    if (stdin_is_tty_) {
      print_note("connected to the console of " + inv_.args[0] + "; press Ctrl-] to detach" +
                 (read_only_ ? " (read-only: your input is not sent)" : ""));
      terminal.emplace(io_.in,
                       guest_has_tty_ ? raw_terminal::mode::keys : raw_terminal::mode::lines,
                       io_.in_own_process);
      is_raw_ = guest_has_tty_;
    }
    while (!result_) {
      link_.request_output(system_clock().mono_ms);
      link_.send_input(system_clock().mono_ms);
      wait();
    }
    if (stdin_is_tty_) write_output("\r\n");
    return std::move(*result_);
  }

 private:
  void print_note(const std::string& what) {
    std::fputs((for_terminal("note: " + what) + (is_raw_ ? "\r\n" : "\n")).c_str(), io_.err);
    std::fflush(io_.err);
  }

  void finish() { result_ = result_of_text({}); }

  void write_output(std::string_view text) {
    while (!text.empty() && !output_closed_) {
      const auto n = ::write(io_.out, text.data(), text.size());
      if (n >= 0) {
        text.remove_prefix(static_cast<std::size_t>(n));
      } else if (errno == EAGAIN) {
        pollfd writable{io_.out, POLLOUT, 0};
        ::poll(&writable, 1, -1);
      } else if (errno != EINTR) {
        output_closed_ = true;  // the reader has closed the output
        finish();
      }
    }
  }

  void on_output(std::string_view bytes, bool is_replayed) override {
    write_output(is_replayed && stdin_is_tty_ ? strip_terminal_queries(bytes) : std::string{bytes});
  }
  void on_note(const std::string& text, std::uint64_t /*skipped_bytes*/) override {
    print_note(text);
  }
  void on_keys_lost(const command_result& why) override {
    if (!stdin_is_tty_)
      result_ = why;
    else
      print_note("your last input may have been lost: " + why.failure.message);
  }
  void on_end(const command_result& why) override { result_ = why; }

  void read_input() {
    std::array<char, 4096> bytes;
    const auto n = ::read(io_.in, bytes.data(), bytes.size());
    if (n < 0 && (errno == EINTR || errno == EAGAIN)) return;
    if (n <= 0) {
      input_ended_ = true;
      detached_ms_ = stdin_is_tty_ ? system_clock().mono_ms : 0;
      return;
    }
    std::string_view got{bytes.data(), static_cast<std::size_t>(n)};
    if (stdin_is_tty_) {
      const bool ctrl_c_detaches = read_only_ || !guest_has_tty_;
      const std::string_view keys{ctrl_c_detaches ? "\x1D\x03" : "\x1D"};
      if (const auto at = got.find_first_of(keys); at != std::string_view::npos) {
        got = got.substr(0, at);
        detached_ms_ = system_clock().mono_ms;
      }
    }
    if (!read_only_) link_.add_keys(got);
  }

  // ---------------------------------------------------------------- event loop

  /// Ends the session if the user has detached or a script is done. Pending input is sent first.
  void check_for_end(std::uint64_t now) {
    if (std::exchange(bytes_seen_, link_.bytes_transferred()) != link_.bytes_transferred())
      last_activity_ms_ = now;
    const bool all_input_sent = link_.is_input_sent();
    if (detached_ms_ != 0 && (all_input_sent || now - detached_ms_ > silence_ms)) finish();
    if (!stdin_is_tty_ && input_ended_ && all_input_sent && link_.has_received_reply() &&
        now - last_activity_ms_ > silence_ms)
      finish();
  }

  void wait() {
    if (result_) return;
    const auto now = system_clock().mono_ms;
    int timeout = static_cast<int>(silence_ms / 4);
    if (const int port_wait_ms = port_.wait_ms(); port_wait_ms >= 0)
      timeout = std::min(timeout, port_wait_ms);
    timeout = static_cast<int>(std::min<std::uint64_t>(timeout, link_.due_ms(now) - now));
    const bool reads_input = !input_ended_ && detached_ms_ == 0 && link_.accepts_keys() &&
                             (stdin_is_tty_ || !read_only_);
    std::array<pollfd, 4> fds{pollfd{port_.wait_fd(), POLLIN, 0},
                              pollfd{reads_input ? io_.in : -1, POLLIN, 0},
                              pollfd{io_.stop_fd, POLLIN, 0}, pollfd{io_.out, 0, 0}};
    ::poll(fds.data(), fds.size(), timeout);
    if (fds[2].revents != 0 || (fds[3].revents & (POLLERR | POLLHUP)) != 0) return finish();
    if (fds[1].revents != 0) read_input();
    port_.process();
    if (!result_) check_for_end(system_clock().mono_ms);
  }

  port& port_;
  const invocation& inv_;
  const console_io& io_;
  const bool stdin_is_tty_;
  const bool read_only_;
  bool guest_has_tty_ = true;  // the guest echoes and edits input itself
  bool is_raw_ = false;

  std::optional<command_result> result_;
  console_link link_;
  bool output_closed_ = false;
  bool input_ended_ = false;
  std::uint64_t bytes_seen_ = 0;  // the link's byte count at last_activity_ms_
  std::uint64_t last_activity_ms_ = system_clock().mono_ms;
  std::uint64_t detached_ms_ = 0;  // when the user detached; 0 if still attached
};

}  // namespace

command_result run_console(port& p, const invocation& inv, const console_io& io) {
  return session(p, inv, io).run();
}

std::string strip_terminal_queries(std::string_view printed) {
  std::string out;
  out.reserve(printed.size());
  while (!printed.empty()) {
    std::size_t length = 1;
    bool is_query = printed[0] == '\x05';  // ENQ
    if (printed.starts_with("\x1B[")) {
      const auto end = printed.find_first_not_of("0123456789;?>=", 2);
      is_query = end != std::string_view::npos && (printed[end] == 'n' || printed[end] == 'c');
      if (is_query) length = end + 1;
    } else if (printed.starts_with("\x1BZ")) {
      is_query = true;
      length = 2;
    }
    if (!is_query) out.append(printed.substr(0, length));
    printed.remove_prefix(length);
  }
  return out;
}

}  // namespace blixard::shell
