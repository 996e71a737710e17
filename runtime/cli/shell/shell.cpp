#include "runtime/cli/shell/shell.hpp"

#include <poll.h>
#include <strings.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <sys/stat.h>
#include <algorithm>
#include <array>
#include <cctype>
#include <cerrno>
#include <chrono>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <optional>

#include "messages/limits.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/commands/cluster/top.hpp"
#include "runtime/cli/commands/vm/guest_output.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/complete.hpp"
#include "runtime/cli/core/ctl_exit.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/cli/core/task.hpp"
#include "runtime/cli/shell/console.hpp"
#include "runtime/cli/shell/driver.hpp"
#include "runtime/cli/shell/password.hpp"
#include "runtime/cli/shell/script_lines.hpp"
#include "runtime/cli/shell/terminal.hpp"

namespace blixard::shell {
namespace {

namespace build = cli::build;
using cli::action;
using cli::any_width;
using cli::command_result;
using cli::common_prefix;
using cli::complete_line;
using cli::completes;
using cli::completion;
using cli::ctl_exit_code;
using cli::escape_word;
using cli::invocation;
using cli::parse_command;
using cli::prompt_of;
using cli::render_failure;
using cli::render_json;
using cli::render_text;
using cli::result_of;
using cli::split_words;
using cli::task;
using client::port;

constexpr std::uint32_t prompt_timeout_ms = 300;      // timeout of the prompt's status query
constexpr std::uint32_t completion_timeout_ms = 500;  // timeout of a completion query
constexpr int source_depth_max = 8;

/// The outcome of one input line.
struct line_result {
  int code = 0;              // the exit code if a script stops here
  bool should_quit = false;  // set by `quit`
};

/// A longer line is not a command. The user has probably passed a disk image as a script.
constexpr std::size_t line_max_bytes = 16 * limits::MiB;

/// Like std::getline, but stops reading an overlong line just after line_max_bytes.
bool next_line(std::istream& in, std::string& line) {
  line.clear();
  char c = 0;
  while (line.size() <= line_max_bytes && in.get(c) && c != '\n') line += c;
  return in.good() || !line.empty();
}

/// Returns true if the line contains a token (runtime/net/tls/token.hpp) or a large part of one.
bool contains_token(std::string_view line) {
  constexpr std::size_t token_prefix_min = 20;  // too long for a name that starts with "blx1"
  const auto is_alphanumeric = [](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0;
  };
  for (; line.size() >= token_prefix_min; line.remove_prefix(1))
    if (::strncasecmp(line.data(), "blx1", 4) == 0 &&
        std::ranges::all_of(line.substr(0, token_prefix_min), is_alphanumeric))
      return true;
  return false;
}

/// Reads lines from a descriptor that is not a terminal.
class script_reader {
 public:
  script_reader(int fd, int stop_fd) : fd_(fd), stop_fd_(stop_fd) {}

  /// Returns the next line without its newline, which the last line may lack. Returns nullopt at
  /// the end of input, or once `stop_fd` is readable.
  std::optional<std::string> next() {
    while (true) {
      if (const auto end = text_.find('\n'); end != std::string::npos) {
        auto line = text_.substr(0, end);
        text_.erase(0, end + 1);
        return line;
      }
      if (text_.size() <= line_max_bytes && read_more()) continue;
      if (stopped_ || text_.empty()) return std::nullopt;
      return std::exchange(text_, {});
    }
  }

 private:
  bool read_more() {
    std::array<char, 4096> bytes;
    while (true) {
      std::array<pollfd, 2> fds{pollfd{fd_, POLLIN, 0}, pollfd{stop_fd_, POLLIN, 0}};
      if (::poll(fds.data(), fds.size(), -1) < 0 && errno == EINTR) continue;
      stopped_ = fds[1].revents != 0;
      if (stopped_) return false;
      const auto n = ::read(fd_, bytes.data(), bytes.size());
      if (n < 0 && errno == EINTR) continue;
      if (n <= 0) return false;
      text_.append(bytes.data(), static_cast<std::size_t>(n));
      return true;
    }
  }

  int fd_;
  int stop_fd_;
  bool stopped_ = false;
  std::string text_;
};

/// Returns the sorted paths that start with `typed`. Directories end with a slash.
std::vector<std::string> matching_files(const std::string& typed) {
  namespace fs = std::filesystem;
  const auto home = typed.starts_with("~/") ? home_directory() : std::string{};
  const auto prefix = home.empty() ? typed : home + typed.substr(1);
  const auto slash = prefix.rfind('/');
  const auto directory = slash == std::string::npos ? std::string{} : prefix.substr(0, slash + 1);
  std::vector<std::string> out;
  std::error_code ignored;
  for (fs::directory_iterator at(directory.empty() ? "." : directory, ignored), end; at != end;
       at.increment(ignored)) {
    const auto name = at->path().filename().string();
    auto path = directory + name;
    const bool hidden = name.starts_with('.') && prefix == directory;
    if (hidden || !path.starts_with(prefix)) continue;
    if (at->is_directory(ignored)) path += '/';
    out.push_back(home.empty() ? std::move(path) : "~" + path.substr(home.size()));
  }
  std::ranges::sort(out);
  return out;
}

class shell {
 public:
  shell(port& p, const shell_options& options)
      : port_(p),
        options_(options),
        out_is_terminal_(::isatty(fileno(options.out)) == 1),
        colour_(::isatty(fileno(options.err)) == 1 && std::getenv("NO_COLOR") == nullptr) {}

  int run_script() {
    json_only_ = options_.script_answers_json;
    script_reader reader(fileno(options_.in), options_.stop_fd);
    for (line_number_ = 1; const auto line = reader.next(); ++line_number_) {
      const auto end = run_line(*line);
      if (end.code != 0 && !json_only_)
        std::fprintf(options_.err, "note: in line %d of the input\n", line_number_);
      if (end.code != 0 || end.should_quit) return end.code;
    }
    return 0;
  }

  int run_interactive() {
    terminal_options t{options_.in, options_.out, options_.err, options_.history_file,
                       options_.stop_fd};
    if (t.history_file.empty()) t.history_file = default_history_file();
    terminal term(std::move(t), [this](const std::string& text) { return complete(text); });
    terminal_ = &term;
    while (true) {
      const auto line = term.read_line(prompt());
      if (!line) {
        std::fputs("\n", options_.out);
        break;
      }
      if (!contains_token(*line)) term.remember(*line);
      if (run_line(*line).should_quit) break;
    }
    terminal_ = nullptr;
    return 0;
  }

 private:
  std::string prompt() {
    const auto status = ask_once(port_, build::local_status(prompt_timeout_ms));
    if (ctl_exit_code(status.failure.code) == ctl_exit_code(errc::permission_denied))
      return prompt_prefix_.value_or("") + "blixard (no access)> ";
    if (!status.ok()) return "blixard (no node)> ";
    if (!prompt_prefix_) {
      const auto who = ask_once(port_, build::local_whoami(prompt_timeout_ms));
      if (who.answer) prompt_prefix_ = cli::prompt_name_of(who);
    }
    return prompt_prefix_.value_or("") + prompt_of(status);
  }

  /// Returns the matching names from the node or the file system.
  std::vector<std::string> live_names(const completion& wanted) {
    if (wanted.live == completes::nothing) return {};
    if (wanted.live == completes::file) return matching_files(wanted.word);
    auto names = fetch_completions(port_, wanted, completion_timeout_ms);
    std::erase_if(names, [&](const auto& name) { return !name.starts_with(wanted.word); });
    std::ranges::sort(names, natural_less);
    return names;
  }

  terminal::suggestion complete(const std::string& text) {
    auto found = complete_line(text);
    for (auto& name : live_names(found))
      if (printable(name) == name) found.candidates.push_back(std::move(name));
    terminal::suggestion out;
    const auto common = common_prefix(found.candidates);
    if (common.size() > found.word.size())
      out.insert = escape_word(common.substr(found.word.size()));
    if (found.candidates.size() == 1 && !common.ends_with('/'))
      out.insert += " ";  // a name ending in '/' may continue, so gets no space
    else if (out.insert.empty())
      out.list = std::move(found.candidates);
    return out;
  }

  line_result report_error(const error& e) { return report_error(result_of(e), nullptr); }

  line_result report_error(const command_result& r, const invocation* inv) {
    if (json_only_) return show(r, inv == nullptr ? invocation{} : *inv, true);
    std::fflush(options_.out);
    auto text = render_failure(r, inv);
    if (colour_) text = "\x1b[31merror:\x1b[0m" + text.substr(std::strlen("error:"));
    std::fputs(text.c_str(), options_.err);
    std::fflush(options_.err);
    return {ctl_exit_code(r.failure.code), false};
  }

  line_result run_line(const std::string& line) {
    // Keys and values may be any bytes, but non-UTF-8 input is more likely an encoding mistake.
    if (terminal_ == nullptr && !is_utf8(line) && !std::exchange(has_warned_of_encoding_, true))
      print_note("input that is not UTF-8 is read as raw bytes; save text as UTF-8");
    const auto words = decode_script_line(line).and_then(
        [](std::string_view typed) { return split_words(typed); });
    if (!words) return report_error(words.error());
    if (words->empty()) return {};
    auto inv = parse_command(*words);
    if (!inv) return report_error(inv.error());
    if (const auto ok = resolve_tenant(port_, *inv); !ok) return report_error(ok.error());
    switch (inv->spec->act) {
      case action::quit:
        return {0, true};
      case action::timing:
        timing_ = inv->arg(0) == "on";
        return {};
      case action::source:
        return run_file(expand_home(inv->args[0], home_directory()));
      case action::console:
        return run_console_here(*inv);
      case action::request:
      case action::several:
      case action::wait_vm:
      case action::follow:
      case action::selftest:
      case action::help:
      case action::watch:
        return run_command(std::move(*inv));
    }
    return {};
  }

  line_result run_file(const std::string& path) {
    if (source_depth_ == source_depth_max)
      return report_error(make_error(errc::invalid_argument, path + " is sourced too deeply",
                                     "does a file source itself?"));
    std::ifstream in(path);
    in.peek();  // a directory can be opened, but not read
    if (!in) return report_error(make_error(errc::not_found, path + ": " + system_text()));
    ++source_depth_;
    line_result end;
    std::string line;
    for (int number = 1; end.code == 0 && !end.should_quit && next_line(in, line); ++number) {
      end = line.size() > line_max_bytes
                ? report_error(make_error(errc::too_large, path + " has a line of more than 16 MiB",
                                          "is this really a script?"))
                : run_line(line);
      if (end.code != 0) std::fprintf(options_.err, "note: in %s, line %d\n", path.c_str(), number);
    }
    --source_depth_;
    return end;
  }

  void print_note(const std::string& note) {
    if (json_only_) return;
    std::fflush(options_.out);
    std::fputs(for_terminal("note: " + note + "\n").c_str(), options_.err);
    std::fflush(options_.err);
  }

  bool confirm(const std::string& question) {
    const auto last_line = question.rfind('\n') + 1;  // a prompt has only one line
    std::fputs(for_terminal(question.substr(0, last_line)).c_str(), options_.out);
    std::fflush(options_.out);
    const auto answer = terminal_->read_line(question.substr(last_line) + " [y/N] ");
    return answer && is_yes(*answer);
  }

  line_result run_console_here(const invocation& inv) {
    if (terminal_ == nullptr)  // a script's lines are commands, not console input
      return report_error(make_error(errc::unsupported, "in the shell, vm console needs a terminal",
                                     "to send input from a script, use `blixard vm console`"));
    const auto end = run_console(port_, inv,
                                 {.in = terminal_->input_fd(),
                                  .out = fileno(options_.out),
                                  .err = options_.err,
                                  .stop_fd = options_.stop_fd,
                                  .in_own_process = options_.stop_fd < 0});
    return end.ok() ? line_result{} : report_error(end, &inv);
  }

  line_result run_command(invocation inv) {
    if (const auto ok = resolve_password(inv); !ok) return report_error(ok.error());
    const auto begin = std::chrono::steady_clock::now();
    inv = cli::adapt_to_output({.json = json_only_, .terminal = out_is_terminal_}, std::move(inv));
    if (const auto ok = resolve_nodes(port_, inv); !ok) return report_error(ok.error());
    const bool watch = inv.spec->act == action::watch;
    if (terminal_ == nullptr && (options_.in != stdin || ::isatty(STDIN_FILENO) != 1))
      inv.is_confirmed = true;
    task t(std::move(inv), {}, options_.timeout_ms);
    const bool endless = t.endless();
    auto shown = t.shown();  // copied, because the task is moved into the driver
    const bool json = json_only_ || shown.value("-o") == "json";
    driver_hooks hooks;
    hooks.stop_fd = options_.stop_fd;
    hooks.partial = [&](const command_result& r) {
      if (json && cli::is_preview(r)) return;
      fit_screen_ = watch && out_is_terminal_ && !json_only_;
      if (fit_screen_) std::fputs("\x1b[H\x1b[2J", options_.out);
      show(r, shown, json);
      fit_screen_ = false;
    };
    hooks.note = [&](const std::string& text) { print_note(shown.names().in(text)); };
    if (terminal_ != nullptr) {
      if (::isatty(STDERR_FILENO) == 1) hooks.progress = show_progress;
      hooks.confirm = [this](const std::string& question) { return confirm(question); };
      hooks.interrupt_fd = terminal_->input_fd();
      hooks.interrupted = [this] { return terminal_->interrupted(); };
    } else if (options_.in == stdin) {
      confirm_on_terminal(hooks);
    }
    auto end = run_task(port_, std::move(t), hooks);
    if (!json) complete_for_people(port_, end, shown);
    line_result out;
    if (!endless || end.failure.code != errc::cancelled) out = show(end, shown, json);
    if (timing_) {
      const std::chrono::nanoseconds took = std::chrono::steady_clock::now() - begin;
      const auto ns = static_cast<std::uint64_t>(took.count());
      std::fprintf(options_.err, "time: %s\n", format_duration_ns(ns).c_str());
    }
    return out;
  }

  [[nodiscard]] winsize screen_size() const {
    winsize screen{};
    return ::ioctl(fileno(options_.out), TIOCGWINSZ, &screen) == 0 ? screen : winsize{};
  }
  [[nodiscard]] std::size_t screen_columns() const {
    return out_is_terminal_ ? std::max<std::size_t>(80, screen_size().ws_col) : any_width;
  }

  void print(const std::string& text) {
    auto shown = out_is_terminal_ ? for_terminal(text) : text;
    const auto screen = screen_size();  // watched output must fit on the screen
    if (fit_screen_ && screen.ws_row > 2 && screen.ws_col > 0)
      shown = first_rows(shown, screen.ws_row, screen.ws_col);
    std::fwrite(shown.data(), 1, shown.size(), options_.out);
  }

  line_result show(const command_result& r, const invocation& inv, bool json) {
    if (json) {
      auto text = render_json(r, &inv);
      if (json_only_ && !r.ok())
        text.insert(text.size() - 1, ",\"line\":" + std::to_string(line_number_));
      std::fprintf(options_.out, "%s\n", text.c_str());
    } else {
      print(render_text(r, inv, screen_columns()));
      if (!r.ok()) return report_error(r, &inv);
    }
    std::fflush(options_.out);
    if (!json) std::fputs(for_terminal(cli::guest_stderr_text(r)).c_str(), options_.err);
    std::fflush(options_.err);
    return {cli::exit_code_of(r), false};
  }

  port& port_;
  const shell_options& options_;
  bool out_is_terminal_;
  bool colour_;
  bool json_only_ = false;
  bool fit_screen_ = false;
  bool timing_ = false;
  bool has_warned_of_encoding_ = false;
  int line_number_ = 0;  // the current line of the script
  int source_depth_ = 0;
  std::optional<std::string> prompt_prefix_;  // the prompt's prefix; unset until whoami answers
  terminal* terminal_ = nullptr;              // null in a script
};

}  // namespace

std::string default_history_file() {
  if (auto file = path_variable("BLIXARD_HISTORY"); !file.empty()) return file;
  if (const auto state = path_variable("XDG_STATE_HOME"); !state.empty()) {
    ::mkdir((state + "/blixard").c_str(), 0700);
    return state + "/blixard/history";
  }
  return expand_home("~/.blixard_history", home_directory());
}

int run_shell(port& p, const shell_options& options) {
  shell s(p, options);
  const bool is_interactive =
      ::isatty(fileno(options.in)) == 1 && ::isatty(fileno(options.out)) == 1;
  return is_interactive ? s.run_interactive() : s.run_script();
}

}  // namespace blixard::shell
