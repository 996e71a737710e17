// Code shared by the client subcommands (ctl, repl, bench): --connect, --tls-*, and usage errors.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/base/config/flags.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/cli/core/ctl_exit.hpp"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::apps {

namespace ctl_exit = cli::ctl_exit;

using strings = std::vector<std::string>;

inline constexpr const char* default_connect = "127.0.0.1:7001";
inline constexpr const char* service_data = "/var/lib/blixard";  // the package's data directory

/// Returns the addresses from --connect, else from BLIXARD_CONNECT, else the default. An empty
/// --connect is an error, so that --connect "$NODES" with an unset variable cannot reach a
/// different cluster.
[[nodiscard]] tl::expected<std::vector<endpoint>, error> connect_addresses(
    const std::optional<std::string>& flag);

/// --tls-ca, --tls-cert and --tls-key.
struct tls_flags {
  std::optional<std::string> ca;
  std::optional<std::string> cert;
  std::optional<std::string> key;
};

inline constexpr const char* tls_usage =
    "  --tls-ca F --tls-cert F --tls-key F\n"
    "                             CA, client certificate and key for mutual TLS; give all three\n"
    "                             [BLIXARD_TLS_CA, BLIXARD_TLS_CERT, BLIXARD_TLS_KEY]\n"
    "\n"
    "Without these flags, the client uses the first available of: the token in BLIXARD_TOKEN,\n"
    "the token saved by `blixard login`, and the local node's certificate (with sudo). Each of\n"
    "these also provides the addresses to connect to.\n";

void add_tls_flags(flag_parser& parser, tls_flags& to);

/// Loads and checks the TLS files from the flags, or else from BLIXARD_TLS_*. Returns null if none
/// are given. Errors: invalid_argument or unauthenticated (tls_credentials::load).
[[nodiscard]] tl::expected<std::shared_ptr<net::tls_credentials>, error> client_tls(
    const tls_flags& flags);

/// Prints an error and its hint to stderr. @returns `code`.
int report_error(int code, const std::string& message, const std::string& hint = {});

/// Returns a sentence that tells the user when the VMs of a recovered or restored cluster start.
[[nodiscard]] std::string vm_start_notice(bool others_are_off);

/// Reports an unknown flag with the closest match in `known`, or an unexpected argument.
/// @returns ctl_exit::usage.
int unknown_flag(const std::string& flag, const strings& known, const std::string& help);

}  // namespace blixard::apps
