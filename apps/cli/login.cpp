// `blixard login` verifies an access token with the cluster and saves it for later commands.
// With single sign-on, it first turns a new secret into a session (runtime/sso/sign_in.hpp).
// `blixard logout` deletes the saved token.
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <utility>

#include "apps/cli/commands.hpp"
#include "apps/cli/credentials.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/config/flags.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/shell/driver.hpp"
#include "runtime/cli/shell/raw_terminal.hpp"

namespace blixard::apps {
namespace {

constexpr const char* login_usage =
    "usage: blixard login [TOKEN] [--connect HOST:PORT[,...]]\n"
    "       blixard login --sso\n"
    "       blixard logout\n"
    "\n"
    "login saves an access token from `token create NAME` in ~/.config/blixard/login, for\n"
    "use by later commands. Without TOKEN, it prompts for the token or reads standard input.\n"
    "That is safer, because other users can see a command's arguments.\n"
    "With the code from `sso show` in place of TOKEN, you sign in through your browser.\n"
    "logout deletes the saved token, but only `token revoke ID` invalidates it.\n"
    "\n"
    "  --connect HOST:PORT[,...]  nodes to use now and later [the addresses in the token]\n"
    "  --sso                      sign in again to the cluster of the saved login\n";

constexpr std::size_t pasted_max_bytes = 4096;

/// Reads one line without echo. Returns nullopt after Ctrl-C.
std::optional<std::string> prompt_for_token() {
  constexpr char ctrl_d = 0x04;
  constexpr char erase = 0x7f;
  const shell::raw_terminal quiet{STDIN_FILENO, shell::raw_terminal::mode::keys, true};
  std::fputs("token (input is hidden): ", stderr);
  std::string out;
  char c = 0;
  while (out.size() < pasted_max_bytes && ::read(STDIN_FILENO, &c, 1) == 1 && c != '\r' &&
         c != '\n' && c != ctrl_d && c != shell::ctrl_c) {
    if (c != erase)
      out += c;
    else if (!out.empty())
      out.pop_back();
  }
  ::tcflush(STDIN_FILENO, TCIFLUSH);  // keep the rest of a paste out of the shell and its history
  std::fputs("\r\n", stderr);
  return c == shell::ctrl_c ? std::nullopt : std::optional{out};
}

std::optional<std::string> read_token(const strings& words) {
  std::string out;
  for (const auto& part : words) out += part;
  if (!words.empty()) return out;
  if (::isatty(STDIN_FILENO) == 1) return prompt_for_token();
  out.resize(pasted_max_bytes);
  out.resize(std::fread(out.data(), 1, out.size(), stdin));
  return out;
}

int report_login_error(const error& why) {
  std::fputs(cli::render_failure(cli::result_of(why), nullptr).c_str(), stderr);
  return cli::ctl_exit_code(why.code);
}

/// Runs the device flow. On success, the cluster accepts the login's secret.
tl::expected<void, error> sign_in_with_provider(const login& wanted) {
  client::client nodes(wanted.options());
  pb::Query query;
  auto& request = *query.mutable_sign_in();
  request.set_hash(net::hash_of_secret(wanted.token.secret));
  const auto ask = [&](pb::SignIn::Step step) {
    request.set_step(step);
    return shell::ask_once(
        nodes, cli::build::make_request(frame_kind::local, query, {.timeout_ms = 25'000}));
  };
  const auto begun = ask(pb::SignIn::BEGIN_DEVICE);
  if (!begun.ok()) return tl::unexpected(begun.failure);
  const auto& prompt = begun.answer->sign_in();
  std::fprintf(stderr, "Open %s\nand confirm the code %s\n", printable(prompt.url()).c_str(),
               printable(prompt.user_code()).c_str());
  request.set_code(prompt.device_code());
  for (std::uint32_t waited = 0, pause = std::max(prompt.interval_seconds(), 1U);
       waited < prompt.expires_seconds(); waited += pause) {
    ::sleep(pause);
    const auto got = ask(pb::SignIn::POLL_DEVICE);
    if (got.ok() && !got.answer->has_sign_in()) return {};
    if (!got.ok() && !cli::is_transient_failure(got)) return tl::unexpected(got.failure);
    if (got.ok())
      pause += got.answer->sign_in().interval_seconds();
    else
      std::fprintf(stderr, "note: %s; trying again\n", printable(got.failure.message).c_str());
  }
  return tl::unexpected(make_error(errc::timeout, "the code has expired", "run the command again"));
}

int log_in(login wanted) {
  if (!wanted.token.has_secret()) {
    wanted.token.secret = net::generate_secret();
    if (const auto ok = sign_in_with_provider(wanted); !ok) return report_login_error(ok.error());
  }
  client::client nodes(wanted.options());
  const auto whoami = *cli::parse_command(strings{"whoami"});
  const auto who = shell::run_task(nodes, cli::task(whoami, {}, 10'000), {});
  if (!who.ok()) return report_login_error(who.failure);
  if (auto newest = nodes.last_greeting().authority; !newest.empty())
    wanted.token.authority = std::move(newest);
  if (const auto saved = wanted.save(); !saved) return report_login_error(saved.error());
  std::printf("logged in as %s", cli::render_text(who, whoami).c_str());
  for (const char* variable : {"BLIXARD_TLS_CERT", "BLIXARD_TOKEN"})
    if (!path_variable(variable).empty())
      std::fprintf(stderr, "note: %s is set and overrides the saved login\n", variable);
  return 0;
}

}  // namespace

int run_login(const strings& args) {
  std::optional<std::string> connect;
  bool help = false;
  bool sso = false;
  flag_parser parser;
  parser.option("--connect", connect);
  parser.toggle("--sso", sso);
  parser.toggle("--help,-h", help);
  const auto rest = parser.parse(args);
  if (!rest) return report_error(ctl_exit::usage, rest.error(), "see blixard login --help");
  if (help) {
    std::fputs(login_usage, stdout);
    return 0;
  }
  const auto& words = *rest;
  for (const auto& one : words)
    if (one.starts_with("-")) return unknown_flag(one, parser.names(), "blixard login --help");
  auto addresses = named_addresses(connect);
  if (!addresses) return report_login_error(addresses.error());
  if (sso && words.empty()) {
    auto saved = login::read();
    if (!saved)
      return report_error(
          ctl_exit::usage, "there is no saved login that names the cluster",
          "the first time, use the command that `sso show` prints; ask an admin for it");
    saved->token.secret.assign(net::token::part_bytes, '\0');
    if (!addresses->empty()) saved->addresses = std::move(*addresses);
    return log_in(std::move(*saved));
  }
  const auto text = read_token(words);
  if (!text) return ctl_exit::failed;
  auto token = parse_access_token(*text);
  if (!token) return report_login_error(token.error());
  return log_in({std::move(*token), std::move(*addresses)});
}

int run_logout(const strings& args) {
  if (args == strings{"--help"} || args == strings{"-h"}) return run_login(args);
  if (!args.empty()) return unknown_flag(args[0], {"--help"}, "blixard logout --help");
  const auto file = login::path();
  if (::unlink(file.c_str()) == 0)
    std::puts("logged out; the token remains valid until it expires or is revoked");
  else if (errno == ENOENT)
    std::puts("you were not logged in");
  else
    return report_error(ctl_exit::failed, "cannot remove " + file + ": " + system_text());
  return 0;
}

}  // namespace blixard::apps
