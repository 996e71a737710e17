// The entry point of the `blixard` binary. It runs the subcommand that the first argument names,
// and gives all subcommands the same guarantees: the standard descriptors are open, errors have one
// format, and a failure to write the output is reported.
#include <fcntl.h>
#include <google/protobuf/stubs/logging.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <string>

#include "apps/cli/commands.hpp"
#include "apps/node/node.hpp"
#include "apps/node/node_check.hpp"
#include "apps/version.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/suggest.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/consensus/storage/wal_command.hpp"
#include "runtime/guard/process/guard.hpp"

namespace blixard::apps {
namespace {

constexpr const char* usage =
    "usage: blixard COMMAND ...\n"
    "\n"
    "  vm list    run a command on a running node; blixard ctl help lists them all\n"
    "  ctl        run one such command, or many from a script\n"
    "  repl       open a shell on a running node\n"
    "  login      save an access token; logout removes it\n"
    "  init       set up this host as the first node of a cluster\n"
    "  join       add this host to a cluster with a join token\n"
    "  node       run a node\n"
    "  status     show whether the node on this host is running and leads, even if it hangs\n"
    "  recover    create a cluster from a surviving node after a majority is lost\n"
    "  restore    create a cluster from a backup (see cluster backup)\n"
    "  guest      build the default guest, a small Linux for VMs without an image\n"
    "  certs      create certificates for testing TLS\n"
    "  wal        print or verify the log of a stopped node\n"
    "  hotpaths   show what frequent operations cost on a running node\n"
    "  bench kv   benchmark a cluster\n"
    "  version    print the version\n"
    "\n"
    "blixard COMMAND --help explains a command. blixard help vm lists the VM commands, and\n"
    "blixard help vm create explains one of them.\n";

int check_node(const node_config& config) {
  if (const auto checked = check_start(config); !checked)
    return report_error(checked.error().code, checked.error().message, {});
  std::printf("the settings of node %s are valid\n", to_string(config.id).c_str());
  return 0;
}

int start_node(strings args) {
  const bool check = std::erase(args, "--check") != 0;
  const bool rejoin = std::erase(args, "--rejoin") != 0;
  auto parsed = parse_node_config(args, system_sources());
  if (parsed) parsed->config.rejoin = rejoin;
  if (!parsed) {
    const int code = static_cast<int>(parsed.error().code);
    if (parsed.error().code != exit_code::usage)
      std::printf("%s\n", cli::fatal_event(code, parsed.error().message).c_str());
    return report_error(code, parsed.error().message, parsed.error().hint);
  }
  if (parsed->help) {
    std::fputs(node_usage().c_str(), stdout);
    return 0;
  }
  for (const auto& warning : parsed->warnings)
    std::fprintf(stderr, "blixard: %s\n", warning.c_str());
  if (check) return check_node(parsed->config);
  return run_node(parsed->config);
}

int run_wal(strings args) {
  constexpr const char* help = "usage: blixard wal dump|verify [--json] DATA_DIR\n";
  const bool json = std::erase(args, "--json") != 0;
  for (const auto& a : args)
    if (a == "--help" || a == "-h") {
      std::fputs(help, stdout);
      return 0;
    }
  for (const auto& a : args)
    if (a.starts_with("-")) return unknown_flag(a, {"--json", "--help"}, "blixard wal --help");
  if (args.size() != 2 || (args[0] != "dump" && args[0] != "verify")) {
    std::fputs(help, stderr);
    return ctl_exit::usage;
  }
  return storage::wal_command(args[0] == "verify", json, args[1], stdout, stderr);
}

/// Returns true if the arguments are a ctl command: `blixard vm list` means `blixard ctl vm list`.
/// `blixard node --id 1` still starts a node, because only flags follow `node`. A known resource
/// with a mistyped verb also goes to ctl, which explains the error.
bool is_cluster_command(const strings& args) {
  if (args.empty() || (args[0] == "node" && (args.size() == 1 || args[1].starts_with("-"))))
    return false;
  return std::ranges::any_of(cli::command_table(), [&](const auto& c) {
    const bool asks_a_node = c.act == cli::action::request || c.act == cli::action::watch;
    return c.group == args[0] || (c.group.empty() && c.verb == args[0] && asks_a_node);
  });
}

/// Runs a ctl command that was given without `ctl`. A trailing --help, as in `blixard vm list
/// --help`, is translated to ctl's `help` command.
int run_cluster_command(strings args) {
  const bool help = args.size() <= 3 && (args.back() == "--help" || args.back() == "-h");
  if (help) {
    args.pop_back();
    args.insert(args.begin(), "help");
  }
  return run_ctl(args);
}

const strings programs{"init",    "join",  "node",    "repl",    "ctl",   "hotpaths",
                       "bench",   "wal",   "recover", "restore", "guest", "certs",
                       "version", "login", "logout",  "status"};

int run(const strings& args);

/// Handles `blixard help vm create` and `blixard help recover`. A name that is both a subcommand
/// and a resource is treated as a resource; `blixard node --help` explains how to start a node.
int run_help(const strings& topic) {
  if (topic.empty()) {
    std::fputs(usage, stdout);
    return 0;
  }
  const bool is_program = std::ranges::find(programs, topic[0]) != programs.end();
  if (is_program && !is_cluster_command({topic[0], "list"})) return run({topic[0], "--help"});
  strings words{"help"};
  words.insert(words.end(), topic.begin(), topic.end());
  return run_ctl(words);
}

int unknown_program(const std::string& name) {
  auto names = programs;
  names.insert(names.end(), {"help", "--help", "--version"});
  for (const auto& c : cli::command_table())
    if (!c.group.empty() || is_cluster_command({std::string{c.verb}}))
      names.emplace_back(c.group.empty() ? c.verb : c.group);
  const auto hint = did_you_mean(name, names);
  return report_error(ctl_exit::usage, "unknown command " + name,
                      hint.empty() ? "see blixard help" : hint);
}

int run(const strings& args) {
  if (args.empty()) {
    std::fputs(usage, stderr);
    return ctl_exit::usage;
  }
  const strings rest(args.begin() + 1, args.end());
  const auto& name = args[0];
  if (is_cluster_command(args)) return run_cluster_command(args);
  if (name == "node") return start_node(rest);
  if (name == "init") return run_init(rest);
  if (name == "join") return run_join(rest);
  if (name == "repl") return run_repl(rest);
  if (name == "ctl") return run_ctl(rest);
  if (name == "login") return run_login(rest);
  if (name == "logout") return run_logout(rest);
  if (name == "status") return run_status(rest);
  if (name == "bench") return run_bench(rest);
  if (name == "wal") return run_wal(rest);
  if (name == "recover") return run_recover(rest);
  if (name == "restore") return run_restore(rest);
  if (name == "guest" || name == "certs") return run_script(name, rest);
  if (name == "complete") return run_complete(rest);
  if (name == "texts") return run_texts(rest);
  if (name == "version" || name == "--version") {
    // A release build prints no suffix, because scripts parse this line.
    const std::string profile = build_profile;
    const auto note = profile == "release" ? "" : " (" + profile + " build)";
    std::printf("blixard %s%s\n", version, note.c_str());
    return 0;
  }
  if (name == "help" || name == "--help" || name == "-h") return run_help(rest);
  return unknown_program(name);
}

/// If descriptor 0, 1 or 2 were closed, the next file or socket would get its number and receive
/// the program's output. /dev/null is opened read-only, so that printing still fails and is
/// detected.
void open_standard_descriptors() {
  for (int fd = 0; fd <= 2; ++fd)
    if (::fcntl(fd, F_GETFD) < 0 && errno == EBADF) (void)!::open("/dev/null", O_RDONLY);
}

/// Turns a failure to write stdout into an error exit. For a cluster command, the exit code means
/// "outcome unknown", because the caller never saw the result.
int check_output(const strings& args, int code) {
  if (std::fflush(stdout) == 0 && std::ferror(stdout) == 0) return code;
  const auto why = system_text();
  report_error(ctl_exit::failed, "standard output cannot be written: " + why);
  const bool asked =
      !args.empty() && (args[0] == "ctl" || args[0] == "repl" || is_cluster_command(args));
  return code != 0 ? code : asked ? ctl_exit::unknown : ctl_exit::failed;
}

}  // namespace
}  // namespace blixard::apps

int main(int argc, char** argv) {
  blixard::apps::open_standard_descriptors();
  // A VM's guard is a small single-threaded process, so it branches off before any other setup.
  if (argc > 1 && std::string(argv[1]) == "guard")
    return blixard::vm::guard_main(argc - 2, argv + 2);
  // Parse errors are reported as error values with context. Protobuf's own messages on stderr would
  // only add noise that any client could trigger.
  google::protobuf::SetLogHandler(nullptr);
  const blixard::apps::strings args(argv + 1, argv + argc);
  return blixard::apps::check_output(args, blixard::apps::run(args));
}
