#include "apps/cli/args.hpp"

#include <chrono>
#include <cstdio>
#include <cstdlib>

#include "messages/failover.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/text/env_value.hpp"
#include "runtime/base/text/suggest.hpp"

namespace blixard::apps {

tl::expected<std::vector<endpoint>, error> connect_addresses(
    const std::optional<std::string>& flag) {
  std::string text = flag.value_or("");
  if (!flag)
    if (const char* value = std::getenv("BLIXARD_CONNECT"); value != nullptr)
      text = trim_and_unquote(value);
  if (text.empty() && !flag) text = default_connect;
  auto out = parse_endpoints(text);
  if (!out) return out;
  for (const auto& e : *out)
    if (e.port == 0)
      return tl::unexpected(
          make_error(errc::invalid_argument, "\"" + text + "\": cannot connect to port 0"));
  return out;
}

void add_tls_flags(flag_parser& parser, tls_flags& to) {
  parser.option("--tls-ca", to.ca);
  parser.option("--tls-cert", to.cert);
  parser.option("--tls-key", to.key);
}

tl::expected<std::shared_ptr<net::tls_credentials>, error> client_tls(const tls_flags& flags) {
  const auto given = [](const std::optional<std::string>& flag, const char* variable) {
    return flag ? expand_home(*flag, home_directory()) : path_variable(variable);
  };
  tls_files files{.ca = given(flags.ca, "BLIXARD_TLS_CA"),
                  .cert = given(flags.cert, "BLIXARD_TLS_CERT"),
                  .key = given(flags.key, "BLIXARD_TLS_KEY")};
  if (!files.configured() && !flags.ca && !flags.cert && !flags.key) return nullptr;
  if (const auto missing = files.missing(); !missing.empty())
    return tl::unexpected(
        make_error(errc::invalid_argument, "--" + missing + " is missing",
                   "mutual TLS needs --tls-ca, --tls-cert and --tls-key together"));
  return net::tls_credentials::load(std::move(files), std::nullopt);
}

int report_error(int code, const std::string& message, const std::string& hint) {
  std::fprintf(stderr, "error: %s\n", message.c_str());
  if (!hint.empty()) std::fprintf(stderr, "hint: %s\n", hint.c_str());
  return code;
}

std::string vm_start_notice(bool others_are_off) {
  if (others_are_off) return "The VMs start immediately.";
  constexpr auto minutes =
      std::chrono::duration_cast<std::chrono::minutes>(limits::failover_after_max).count();
  return "The VMs start " + std::to_string(minutes) +
         " minutes later, when the VMs on other hosts are certain to have stopped. With "
         "--others-are-off they start immediately.";
}

int unknown_flag(const std::string& flag, const strings& known, const std::string& help) {
  if (!flag.starts_with("-"))
    return report_error(ctl_exit::usage, "unexpected argument \"" + flag + "\"", "see " + help);
  const auto name = flag.substr(0, flag.find('='));
  const auto hint = did_you_mean(name, known);
  return report_error(ctl_exit::usage, "unknown flag " + name, hint.empty() ? "see " + help : hint);
}

}  // namespace blixard::apps
