#include "runtime/shell/console.hpp"

#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <optional>

#include "messages/cluster.pb.h"
#include "messages/limits.hpp"
#include "runtime/base/units.hpp"
#include "runtime/repl/build.hpp"
#include "runtime/repl/build_parts.hpp"
#include "runtime/repl/text_table.hpp"
#include "runtime/shell/driver.hpp"
#include "runtime/shell/raw_terminal.hpp"

namespace blixard::shell {
namespace {

namespace build = repl::build;
using repl::call_id;
using repl::command_result;
using repl::for_terminal;
using repl::invocation;
using repl::port;
using repl::reply;
using repl::request;
using repl::request_context;
using repl::result_of;
using repl::result_of_text;

constexpr std::uint32_t shown_before = 64 * limits::KiB;  // of what was printed before
constexpr std::uint32_t wait_ms = 3000;                   // of one question for news
constexpr std::uint32_t answer_ms = 7000;                 // that it may take beyond that
constexpr std::uint64_t again_ms = 300;                   // after a failure
constexpr std::uint64_t silence_ms = 1000;                // then a script's console is done
constexpr std::uint64_t typing_ms = 3000;    // that a VM may take to read, where it is on its way
constexpr std::size_t typed_at_once = 4096;  // as a node takes it
constexpr std::size_t typed_max = 64 * limits::KiB;

bool says_nowhere(errc code) { return code == errc::not_found || code == errc::invalid_state; }

class session {
 public:
  session(port& p, const invocation& inv, const console_ends& ends)
      : port_(p),
        inv_(inv),
        ends_(ends),
        on_terminal_(::isatty(ends.in) == 1),
        reads_only_(inv.has("--read-only")) {}

  command_result run() {
    request_context c;
    if (const auto text = inv_.value("--timeout")) {
      const auto ms = parse_duration_ms(*text);
      if (!ms || *ms == 0)
        return result_of(
            make_error(errc::invalid_argument, "--timeout must be a duration of more than 0"));
      c.timeout_ms = static_cast<std::uint32_t>(std::min<std::uint64_t>(*ms, UINT32_MAX));
    }
    const auto question = build::vm_show(inv_, c);
    if (!question) return result_of(question.error());
    auto vm = ask_once(port_, *question);
    if (!vm.ok()) return vm;
    has_terminal_ = vm.answer->vm().backend() != pb::BACKEND_PROCESS;
    std::optional<raw_terminal> terminal;
    if (on_terminal_) {
      say("the console of " + inv_.args[0] + ": Ctrl-] leaves it" +
          (reads_only_ ? "; nothing that you type is sent" : ""));
      terminal.emplace(ends_.in,
                       has_terminal_ ? raw_terminal::mode::keys : raw_terminal::mode::lines,
                       ends_.in_own_process);
      is_raw_ = has_terminal_;
    }
    while (!end_) {
      ask();
      type();
      wait();
    }
    for (const auto id : {reading_, writing_})
      if (id) port_.cancel(*id);
    if (on_terminal_) show("\r\n");
    return std::move(*end_);
  }

 private:
  void say(const std::string& what) {
    std::fputs((for_terminal("note: " + what) + (is_raw_ ? "\r\n" : "\n")).c_str(), ends_.err);
    std::fflush(ends_.err);
  }

  void finish() { end_ = result_of_text({}); }

  void show(std::string_view text) {
    while (!text.empty() && !is_closed_) {
      const auto n = ::write(ends_.out, text.data(), text.size());
      if (n >= 0) {
        text.remove_prefix(static_cast<std::size_t>(n));
      } else if (errno == EAGAIN) {
        pollfd room{ends_.out, POLLOUT, 0};
        ::poll(&room, 1, -1);
      } else if (errno != EINTR) {
        is_closed_ = true;  // nobody looks any more
        finish();
      }
    }
  }

  /// To the node that is asked, which knows the VM's; or by way of the leader, where it does not.
  request make(pb::Query& q, bool by_leader, std::uint32_t timeout_ms) const {
    request_context c;
    c.timeout_ms = timeout_ms;
    q.set_stale(!by_leader);
    return build::make_request(by_leader ? frame_kind::query : frame_kind::local, q, c);
  }

  // ---------------------------------------------------------------- what it prints

  void ask() {
    if (reading_ || system_clock().mono_ms < read_at_ms_) return;
    pb::Query q;
    auto& read = *q.mutable_console_read();
    read.set_tenant(build::tenant_of(inv_));
    read.set_name(inv_.args[0]);
    if (next_) {
      read.set_offset(*next_);
      read.set_wait_ms(wait_ms);
    } else {
      read.set_back(shown_before);
    }
    reading_ = port_.submit(make(q, read_by_leader_, wait_ms + answer_ms), [this](const reply& r) {
      reading_.reset();
      take(result_of(r));
    });
  }

  void take(const command_result& r) {
    if (!r.ok()) return take_failure(r);
    read_by_leader_ = false;
    if (std::exchange(is_lost_, false)) say(inv_.args[0] + " can be reached again");
    if (!r.answer->has_console()) {
      end_ = result_of(make_error(errc::unsupported, "the VM's node does not support consoles yet",
                                  "update that node, or use vm logs"));
      return;
    }
    const auto& piece = r.answer->console();
    const auto before = std::exchange(told_by_, r.node);
    if (before && before != r.node && next_) {
      say(inv_.args[0] + " moved from node " + to_string(before) + " to node " + to_string(r.node) +
          "; its console there:");
      next_.reset();
      return;
    }
    const bool is_new = next_ && piece.offset() < *next_;  // another VM of that name
    if (is_new) {
      next_ = 0;
      return;
    }
    if (next_ && piece.offset() > *next_)
      say(std::to_string(piece.offset() - *next_) + " bytes are missing here: they are not kept");
    std::string_view data = piece.data();
    const bool begins_within_line = !next_ && piece.offset() > 0;
    if (begins_within_line) data.remove_prefix(std::min(data.size(), data.find('\n') + 1));
    next_ = piece.offset() + piece.data().size();
    if (data.empty()) return;
    heard_ms_ = system_clock().mono_ms;
    const bool was_before = std::exchange(is_first_, false) && on_terminal_;
    show(was_before ? without_questions(data) : std::string{data});
  }

  void take_failure(const command_result& r) {
    const auto code = r.failure.code;
    if (says_nowhere(code) && !std::exchange(read_by_leader_, true)) return;  // asks it at once
    read_by_leader_ = false;
    const bool passes = code == errc::overloaded || code == errc::timeout ||
                        (told_by_ && code != errc::not_found && code != errc::unsupported &&
                         code != errc::unauthenticated && code != errc::permission_denied);
    if (!passes) {
      end_ = r;
      return;
    }
    if (code != errc::overloaded && !std::exchange(is_lost_, true))
      say("no answer about " + inv_.args[0] + " (" + r.failure.message +
          "); output resumes when a node answers");
    read_at_ms_ =
        system_clock().mono_ms + std::max<std::uint64_t>(again_ms, r.failure.retry_after_ms);
  }

  // ---------------------------------------------------------------- what is typed

  void type() {
    const auto now = system_clock().mono_ms;
    if (typed_.empty() || writing_ || now < write_at_ms_ || !told_by_) return;
    pb::Query q;
    auto& write = *q.mutable_console_write();
    write.set_tenant(build::tenant_of(inv_));
    write.set_name(inv_.args[0]);
    write.set_data(typed_.substr(0, typed_at_once));
    if (write_since_ms_ == 0) write_since_ms_ = now;
    writing_ = port_.submit(make(q, write_by_leader_, answer_ms),
                            [this, n = write.data().size()](const reply& r) {
                              writing_.reset();
                              typed(result_of(r), n);
                            });
  }

  void typed(const command_result& r, std::size_t bytes) {
    const auto now = system_clock().mono_ms;
    const auto code = r.failure.code;
    const bool has_time = now - write_since_ms_ < typing_ms;
    if (code == errc::overloaded || (says_nowhere(code) && has_time)) {  // surely not typed
      if (says_nowhere(code)) write_by_leader_ = !write_by_leader_;
      write_at_ms_ = now + std::max<std::uint64_t>(50, r.failure.retry_after_ms);
      return;
    }
    write_since_ms_ = 0;
    heard_ms_ = now;
    typed_.erase(0, r.ok() ? bytes : typed_.size());
    if (r.ok()) return;
    if (!on_terminal_)
      end_ = r;
    else
      say("what was typed last may be lost: " + r.failure.message);
  }

  void read_input() {
    std::array<char, 4096> bytes;
    const auto n = ::read(ends_.in, bytes.data(), bytes.size());
    if (n < 0 && (errno == EINTR || errno == EAGAIN)) return;
    if (n <= 0) {
      input_ended_ = true;
      left_ms_ = on_terminal_ ? system_clock().mono_ms : 0;
      return;
    }
    std::string_view got{bytes.data(), static_cast<std::size_t>(n)};
    if (on_terminal_) {
      const bool any_ends = reads_only_ || !has_terminal_;
      const std::string_view keys{any_ends ? "\x1D\x03" : "\x1D"};
      if (const auto at = got.find_first_of(keys); at != std::string_view::npos) {
        got = got.substr(0, at);
        left_ms_ = system_clock().mono_ms;
      }
    }
    if (!reads_only_) typed_ += got;
  }

  // ---------------------------------------------------------------- in between

  /// Somebody has left, or a script is done; what was typed until then still goes there.
  void look_for_end(std::uint64_t now) {
    const bool all_typed = typed_.empty() && !writing_;
    if (left_ms_ != 0 && (all_typed || now - left_ms_ > silence_ms)) finish();
    if (!on_terminal_ && input_ended_ && all_typed && told_by_ && now - heard_ms_ > silence_ms)
      finish();
  }

  void wait() {
    if (end_) return;
    const auto now = system_clock().mono_ms;
    int timeout = static_cast<int>(silence_ms / 4);
    if (const int own = port_.wait_ms(); own >= 0) timeout = std::min(timeout, own);
    for (const auto at : {read_at_ms_, write_at_ms_})
      if (at > now) timeout = std::min(timeout, static_cast<int>(at - now));
    const bool listens = !input_ended_ && left_ms_ == 0 && typed_.size() < typed_max &&
                         (on_terminal_ || !reads_only_);
    std::array<pollfd, 4> fds{pollfd{port_.wait_fd(), POLLIN, 0},
                              pollfd{listens ? ends_.in : -1, POLLIN, 0},
                              pollfd{ends_.stop_fd, POLLIN, 0}, pollfd{ends_.out, 0, 0}};
    ::poll(fds.data(), fds.size(), timeout);
    if (fds[2].revents != 0 || (fds[3].revents & (POLLERR | POLLHUP)) != 0) return finish();
    if (fds[1].revents != 0) read_input();
    port_.process();
    if (!end_) look_for_end(system_clock().mono_ms);
  }

  port& port_;
  const invocation& inv_;
  const console_ends& ends_;
  const bool on_terminal_;
  const bool reads_only_;
  bool has_terminal_ = true;  // the VM: it echoes and edits what is typed itself
  bool is_raw_ = false;

  std::optional<command_result> end_;
  std::optional<call_id> reading_;
  std::optional<call_id> writing_;
  std::optional<std::uint64_t> next_;  // offset of the next piece; none: begin with the last ones
  node_id told_by_;                    // 0: nobody has answered yet
  bool read_by_leader_ = false;
  bool write_by_leader_ = false;
  bool is_first_ = true;
  bool is_lost_ = false;
  bool is_closed_ = false;
  bool input_ended_ = false;
  std::string typed_;  // and not taken yet
  std::uint64_t read_at_ms_ = 0;
  std::uint64_t write_at_ms_ = 0;
  std::uint64_t write_since_ms_ = 0;  // the piece that is being typed; 0: none
  std::uint64_t heard_ms_ = system_clock().mono_ms;
  std::uint64_t left_ms_ = 0;  // 0: nobody has left
};

}  // namespace

command_result run_console(port& p, const invocation& inv, const console_ends& ends) {
  return session(p, inv, ends).run();
}

std::string without_questions(std::string_view printed) {
  std::string out;
  out.reserve(printed.size());
  while (!printed.empty()) {
    std::size_t length = 1;
    bool asks = printed[0] == '\x05';  // ENQ
    if (printed.starts_with("\x1B[")) {
      const auto end = printed.find_first_not_of("0123456789;?>=", 2);
      asks = end != std::string_view::npos && (printed[end] == 'n' || printed[end] == 'c');
      if (asks) length = end + 1;
    } else if (printed.starts_with("\x1BZ")) {
      asks = true;
      length = 2;
    }
    if (!asks) out.append(printed.substr(0, length));
    printed.remove_prefix(length);
  }
  return out;
}

}  // namespace blixard::shell
