// `blixard ctl`: runs one command, or one per line of input (--jsonl). Results go to stdout and
// everything else to stderr. The exit code reports the outcome (apps/manual/reference/cli.md, "Exit
// codes").
#include <fcntl.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <cstring>

#include "apps/cli/commands.hpp"
#include "apps/cli/credentials.hpp"
#include "runtime/base/config/flags.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/top.hpp"
#include "runtime/cli/commands/vm/guest_output.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/cli/core/task.hpp"
#include "runtime/cli/shell/console.hpp"
#include "runtime/cli/shell/driver.hpp"
#include "runtime/cli/shell/guest_input.hpp"
#include "runtime/cli/shell/interruption.hpp"
#include "runtime/cli/shell/jsonl.hpp"
#include "runtime/cli/shell/password.hpp"
#include "runtime/cli/shell/viewer.hpp"
#include "runtime/client/client.hpp"

namespace blixard::apps {
namespace {

constexpr const char* ctl_usage =
    "usage: blixard ctl [--connect HOST:PORT[,...]] [-o table|json] [--timeout S] COMMAND "
    "[ARG...]\n"
    "       blixard ctl [--connect HOST:PORT[,...]] [--timeout S] --jsonl [--strict]\n"
    "\n"
    "  --connect HOST:PORT[,...]  nodes to connect to, tried in order [BLIXARD_CONNECT or\n"
    "                             127.0.0.1:7001]\n"
    "  -o table|json              output format; use json in scripts [table]\n"
    "  --timeout S                seconds to wait for each answer [10]\n"
    "  --jsonl                    read one command per line, and print one JSON answer for each\n"
    "  --strict                   with --jsonl, exit with the code of the first failure\n";

constexpr const char* exit_codes =
    "\n"
    "Exit codes: 0 success, 1 failure, 2 invalid usage, 3 not found,\n"
    "4 not permitted, 5 no leader or no reachable node, 6 conflict, 7 outcome unknown,\n"
    "8 no node can run the VM, 9 `diff --exit-code` has found changes.\n"
    "A command for several VMs, or with several steps, can fail partway.\n"
    "\n";

constexpr std::size_t jsonl_connections_max = 8;

struct ctl_flags {
  std::optional<std::string> connect;
  tls_flags tls;
  std::string output = "table";
  std::string timeout;
  bool jsonl = false;
  bool strict = false;
  bool help = false;
};

/// Extracts one of ctl's own flags from the command's words, where users often put it.
void extract_flag(const std::string& flag, strings& words, std::optional<std::string>& to) {
  for (std::size_t i = 0; i < words.size() && words[i] != "--"; ++i) {
    const bool separate = words[i] == flag && i + 1 < words.size();
    if (!separate && !words[i].starts_with(flag + "=")) continue;
    to = separate ? words[i + 1] : words[i].substr(flag.size() + 1);
    const auto at = words.begin() + static_cast<std::ptrdiff_t>(i);
    words.erase(at, at + (separate ? 2 : 1));
    return;
  }
}

bool write_out(std::string_view text) {
  return std::fwrite(text.data(), 1, text.size(), stdout) == text.size() &&
         std::fflush(stdout) == 0;
}

/// Renders a result: unchanged for a pipe, and with control characters escaped for a terminal.
std::string result_text(const cli::command_result& r, const cli::invocation& inv) {
  winsize screen{};
  if (::isatty(STDOUT_FILENO) != 1 || ::ioctl(STDOUT_FILENO, TIOCGWINSZ, &screen) != 0)
    return cli::render_text(r, inv, cli::any_width);
  return for_terminal(cli::render_text(r, inv, std::max<std::size_t>(80, screen.ws_col)));
}

/// Replaces the terminal's contents with the result, cut to the screen size.
void fill_screen(const cli::command_result& r, const cli::invocation& inv) {
  auto text = r.ok() ? result_text(r, inv) : cli::render_failure(r, &inv);
  if (winsize screen{};
      ::ioctl(STDOUT_FILENO, TIOCGWINSZ, &screen) == 0 && screen.ws_row > 2 && screen.ws_col > 0)
    text = first_rows(text, screen.ws_row, screen.ws_col);
  (void)write_out("\x1b[H\x1b[2J" + text);
}

/// Prints a result and returns its exit code.
int print_result(const cli::command_result& r, const cli::invocation* inv, bool json) {
  // Write errors are detected when the program exits.
  if (json) {
    const auto whole = cli::write_json(r, inv, [](const std::string& piece) {
      std::fwrite(piece.data(), 1, piece.size(), stdout);
    });
    (void)write_out("\n");
    if (!whole) return print_result(cli::result_of(whole.error()), nullptr, json);
  } else if (inv != nullptr) {
    (void)write_out(result_text(r, *inv));
  }
  if (!json && !r.ok()) std::fputs(cli::render_failure(r, inv).c_str(), stderr);
  if (auto errors = json ? std::string{} : cli::guest_stderr_text(r); !errors.empty()) {
    if (::isatty(STDERR_FILENO) == 1) errors = for_terminal(errors);
    std::fwrite(errors.data(), 1, errors.size(), stderr);
  }
  return cli::exit_code_of(r);
}

/// Runs one command. `output` is the format to use if the command has no -o.
int run_one(client::client& client, cli::invocation inv, const std::string& output) {
  using cli::action;
  const auto act = inv.spec->act;
  if (act == action::timing || act == action::source || act == action::quit)
    return print_result(cli::result_of(make_error(errc::invalid_argument,
                                                  inv.spec->name() + " works only in the shell",
                                                  "start the shell with `blixard repl`")),
                        &inv, inv.value("-o").value_or(output) == "json");
  if (const auto ok = shell::resolve_tenant(client, inv); !ok)
    return print_result(cli::result_of(ok.error()), &inv,
                        inv.value("-o").value_or(output) == "json");
  if (act == action::console) {
    const auto end = shell::run_console(client, inv, {});
    return end.ok() ? 0 : print_result(end, &inv, inv.value("-o").value_or(output) == "json");
  }
  if (shell::wants_viewer(inv)) {
    const shell::interruption viewer_interrupted;
    const auto end = shell::run_viewer(client, inv, viewer_interrupted.fd(), stderr);
    return end.ok() ? 0 : print_result(end, &inv, inv.value("-o").value_or(output) == "json");
  }
  inv = cli::adapt_to_output({.json = output == "json", .terminal = ::isatty(STDOUT_FILENO) == 1},
                             std::move(inv));
  const bool refreshes = inv.spec->act != act;
  const auto input = shell::resolve_password(inv).and_then([&] {
    return shell::read_guest_input(inv, STDIN_FILENO);  // while Ctrl-C still exits
  });
  const shell::interruption interrupted;
  if (const auto ok = input.and_then([&] { return shell::resolve_nodes(client, inv); }); !ok)
    return print_result(cli::result_of(ok.error()), &inv,
                        inv.value("-o").value_or(output) == "json");
  inv.is_confirmed = inv.is_confirmed || ::isatty(STDIN_FILENO) != 1;
  inv.is_only_for_json = inv.value("-o").value_or(output) == "json";
  cli::task task(inv, {}, 10'000);
  auto shown = task.shown();  // copied, because the task is moved into the driver
  const bool json = shown.value("-o").value_or(output) == "json";
  shell::driver_hooks hooks;
  hooks.stop_fd = interrupted.fd();
  hooks.partial = [&](const cli::command_result& r) {
    if (json && cli::is_preview(r)) return;
    refreshes ? fill_screen(r, shown) : (void)print_result(r, &shown, json);
  };
  hooks.note = [&](const std::string& text) {
    std::fputs(for_terminal("note: " + shown.names().in(text) + "\n").c_str(), stderr);
  };
  if (::isatty(STDERR_FILENO) == 1) hooks.progress = shell::show_progress;
  shell::confirm_on_terminal(hooks);
  auto end = shell::run_task(client, std::move(task), hooks);
  if (!json) shell::complete_for_people(client, end, shown);
  interrupted.reraise();
  if (const auto note = shell::unread_input_note(inv, STDIN_FILENO); end.ok() && !note.empty())
    hooks.note(note);
  return print_result(end, &shown, json);
}

/// Runs --jsonl. Returns 0 once all lines are answered or, with `strict`, the exit code of the
/// first failure.
int run_jsonl(client::client& client, std::uint32_t timeout_ms, bool strict) {
  std::string out;
  shell::jsonl_options options;
  options.timeout_ms = timeout_ms;
  shell::jsonl_session session(client, options, [&out](const std::string& line) {
    out += line;
    out += '\n';
  });
  std::array<char, 64 * 1024> bytes;
  bool reading = true;
  while (true) {
    if (!out.empty() && !write_out(std::exchange(out, {}))) return ctl_exit::unknown;
    if (session.finished()) return strict ? session.first_failure() : 0;
    const auto now = shell::system_clock();
    int wait = session.wait_ms(now.mono_ms);
    if (const int own = client.wait_ms(); own >= 0) wait = wait < 0 ? own : std::min(wait, own);
    std::array<pollfd, 2> fds{pollfd{client.wait_fd(), POLLIN, 0},
                              pollfd{reading && session.wants_input() ? 0 : -1, POLLIN, 0}};
    ::poll(fds.data(), fds.size(), wait);
    session.turn(shell::system_clock());
    if (fds[1].revents != 0) {
      const auto n = ::read(0, bytes.data(), bytes.size());
      if (n > 0) {
        session.feed({bytes.data(), static_cast<std::size_t>(n)}, shell::system_clock());
      } else if (n == 0 || errno != EINTR) {
        reading = false;
        session.end_of_input(shell::system_clock());
      }
    }
    client.process();
    session.turn(shell::system_clock());
  }
}

int parse_ctl_flags(const strings& args, ctl_flags& flags, strings& words) {
  flag_parser parser;
  parser.stop_at_first_argument();
  parser.option("--connect", flags.connect);
  add_tls_flags(parser, flags.tls);
  parser.option("-o,--output", flags.output);
  parser.option("--timeout", flags.timeout);
  parser.toggle("--jsonl", flags.jsonl);
  parser.toggle("--strict", flags.strict);
  parser.toggle("--help,-h", flags.help);
  const auto rest = parser.parse(args);
  if (!rest) return report_error(ctl_exit::usage, rest.error(), "see blixard ctl --help");
  words = *rest;
  if (!words.empty() && words[0].starts_with("-") && words[0] != "--")
    return unknown_flag(words[0], parser.names(), "blixard ctl --help");
  if (!words.empty() && words[0] == "--") words.erase(words.begin());
  extract_flag("--connect", words, flags.connect);
  extract_flag("--tls-ca", words, flags.tls.ca);
  extract_flag("--tls-cert", words, flags.tls.cert);
  extract_flag("--tls-key", words, flags.tls.key);
  if (flags.output != "table" && flags.output != "json")
    return report_error(ctl_exit::usage, "-o: \"" + flags.output + "\" is neither table nor json");
  return 0;
}

/// Parses the command and passes ctl's --timeout on to it.
tl::expected<cli::invocation, error> parse_words(const strings& words, const ctl_flags& flags) {
  auto inv = cli::parse_command(words);
  if (inv && !flags.timeout.empty() && !inv->has("--timeout"))
    inv->flags["--timeout"] = {flags.timeout};
  return inv;
}

/// Returns the output format for a command that does not parse, so that `-o json` still gives JSON.
std::string fallback_output_format(const strings& words, const ctl_flags& flags) {
  const auto at = std::ranges::find(words, "-o");
  return at != words.end() && std::next(at) != words.end() ? *std::next(at) : flags.output;
}

}  // namespace

int run_ctl(const strings& args) {
  ctl_flags flags;
  strings words;
  if (const int code = parse_ctl_flags(args, flags, words); code != 0) return code;
  if (flags.help) {
    std::fputs(ctl_usage, stdout);
    std::fputs(tls_usage, stdout);
    std::fputs(exit_codes, stdout);
    std::fputs(cli::help_text({})->c_str(), stdout);
    return 0;
  }
  const auto addresses = connect_addresses(flags.connect);
  if (!addresses)
    return report_error(ctl_exit::usage, "--connect: " + addresses.error().message,
                        addresses.error().hint);
  std::uint64_t timeout_ms = 10'000;
  if (!flags.timeout.empty()) {
    const auto ms = parse_duration_ms(flags.timeout);
    if (!ms || *ms == 0)
      return report_error(ctl_exit::usage, "--timeout: \"" + flags.timeout + "\" is not a duration",
                          "such as 2 or 0.5");
    timeout_ms = *ms;
  }
  const auto connection = connect_options(flags.connect, flags.tls);
  client::options options;
  options.addresses = *addresses;
  if (connection) options = *connection;
  if (flags.jsonl) {
    if (!words.empty())
      return report_error(ctl_exit::usage, "--jsonl reads its commands from standard input");
    if (!connection) return print_result(cli::result_of(connection.error()), nullptr, false);
    // Connect to several nodes, so that commands can go directly to the leader.
    options.lanes = std::min(options.addresses.size(), jsonl_connections_max);
    client::client client(std::move(options));
    return run_jsonl(client,
                     static_cast<std::uint32_t>(std::min<std::uint64_t>(timeout_ms, UINT32_MAX)),
                     flags.strict);
  }
  if (flags.strict) return report_error(ctl_exit::usage, "--strict needs --jsonl");
  if (words.empty())
    return report_error(ctl_exit::usage, "no command given", "see blixard ctl --help");
  auto inv = parse_words(words, flags);
  const bool json = (inv ? inv->value("-o").value_or(flags.output)
                         : fallback_output_format(words, flags)) == "json";
  if (!inv) return print_result(cli::result_of(inv.error()), nullptr, json);
  if (!connection && inv->spec->act != cli::action::help)
    return print_result(cli::result_of(connection.error()), nullptr, json);
  client::client client(std::move(options));
  return run_one(client, std::move(*inv), flags.output);
}

}  // namespace blixard::apps
