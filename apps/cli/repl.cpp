// `blixard repl`: opens the shell on a running node, over the network.
#include <unistd.h>

#include <cstdio>
#include <cstring>

#include "apps/cli/commands.hpp"
#include "apps/cli/credentials.hpp"
#include "apps/version.hpp"
#include "runtime/base/config/flags.hpp"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/cli/shell/driver.hpp"
#include "runtime/cli/shell/interruption.hpp"
#include "runtime/cli/shell/shell.hpp"
#include "runtime/client/client.hpp"

namespace blixard::apps {
namespace {

constexpr const char* repl_usage =
    "usage: blixard repl [--connect HOST:PORT[,...]] [--tls-ca F --tls-cert F --tls-key F]\n"
    "\n"
    "Opens a shell on a running node. If standard input is not a terminal, runs it as a script\n"
    "and stops at the first error, with that error's exit code (see blixard ctl --help).\n";

/// Runs a script. If a signal interrupts it, the current command is cleaned up first.
int run_piped_lines(client::client& client) {
  const shell::interruption interrupted;
  shell::shell_options options;
  options.stop_fd = interrupted.fd();
  const int code = shell::run_shell(client, options);
  interrupted.reraise();
  return code;
}

}  // namespace

int run_repl(const strings& args) {
  std::optional<std::string> connect;
  tls_flags tls_given;
  bool help = false;
  flag_parser parser;
  parser.option("--connect", connect);
  add_tls_flags(parser, tls_given);
  parser.toggle("--help,-h", help);
  const auto rest = parser.parse(args);
  if (!rest) return report_error(ctl_exit::usage, rest.error(), "see blixard repl --help");
  if (help) {
    std::fputs(repl_usage, stdout);
    std::fputs("\n", stdout);
    std::fputs(tls_usage, stdout);
    return 0;
  }
  if (!rest->empty()) return unknown_flag(rest->front(), parser.names(), "blixard repl --help");
  auto options = connect_options(connect, tls_given);
  if (!options)
    return report_error(cli::ctl_exit_code(options.error().code), options.error().message,
                        options.error().hint);
  client::client client(std::move(*options));
  if (::isatty(STDIN_FILENO) != 1 || ::isatty(STDOUT_FILENO) != 1) return run_piped_lines(client);
  const auto status = shell::ask_once(client, cli::build::local_status(3000));
  if (!status.ok()) {
    std::fputs(cli::render_failure(status, nullptr).c_str(), stderr);
    return cli::ctl_exit_code(status.failure.code);
  }
  const std::string release{version, std::strcspn(version, "+")};
  std::printf("blixard %s, connected to node %s. Type help for commands, Ctrl-D to exit.\n",
              release.c_str(), to_string(client.connected_node()).c_str());
  return shell::run_shell(client, {});
}

}  // namespace blixard::apps
