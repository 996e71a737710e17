// See credentials.hpp.
#include "apps/cli/credentials.hpp"

#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <utility>

#include "runtime/base/config/config.hpp"
#include "runtime/base/files/atomic_file.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/input_file.hpp"
#include "runtime/base/text/env_value.hpp"

namespace blixard::apps {
namespace {

constexpr const char* login_hint = "on a cluster host, use sudo; elsewhere, run `blixard login`";

std::string text_of_variable(const char* name) {
  const char* value = std::getenv(name);
  return value == nullptr ? std::string{} : std::string{trim_and_unquote(value)};
}

std::vector<endpoint> default_addresses() { return *parse_endpoints(default_connect); }

std::string text_of_login(const login& saved) {
  std::string where;
  for (const auto& a : saved.addresses) where += (where.empty() ? "" : ",") + to_string(a);
  return saved.token.text() + "\n" + (where.empty() ? "" : where + "\n");
}

/// Returns the options for a saved login. If a node's certificate chain reaches the login's CA
/// through a newer CA, the cluster was rekeyed. The login then saves the new CA, so that the old
/// key alone can no longer impersonate a node. If the file cannot be written, the next command
/// tries again.
client::options options_from_login(const login& saved) {
  auto out = saved.options();
  out.on_greeting = [saved](const client::greeting& node) {
    if (node.authority.empty() || node.authority == saved.token.authority) return;
    auto newer = saved;
    newer.token.authority = node.authority;
    (void)newer.save(&saved);
  };
  out.hint_if_unreached =
      "these addresses come from your login; use --connect HOST:PORT for other nodes";
  return out;
}

/// Returns options without TLS or addresses if the node's files are missing or unreadable.
tl::expected<client::options, error> options_from_local_node() {
  client::options out;
  const auto may_read = [&out](const std::string& path) {
    if (::access(path.c_str(), R_OK) == 0) return true;
    if (errno == EACCES)
      out.hint_if_unreached =
          std::string{"use --connect HOST:PORT to choose a node; "} + login_hint;
    return false;
  };
  auto file = path_variable("BLIXARD_CONFIG");
  if (file.empty()) file = "/etc/blixard/node.toml";
  if (!may_read(file)) return out;
  auto sources = system_sources();
  sources.variables["STATE_DIRECTORY"] = service_data;  // as systemd sets it
  const auto node = parse_node_config(strings{"--config", file}, sources);
  if (!node) {
    out.hint_if_unreached =
        "cannot use the local node's settings (" + node.error().message + "); " + login_hint;
    return out;
  }
  const auto& config = node->config;
  const auto own = config.data_dir + "/tls/";
  // Trust only the newest CA: a stolen disk may hold the key of an earlier one.
  const auto newest = own + "newest-ca.pem";
  const auto ca = ::access(newest.c_str(), F_OK) == 0 ? newest : own + "ca.pem";
  const auto files = config.tls.cert.empty() || config.tls.of_cluster
                         ? tls_files{.ca = ca, .cert = own + "node.pem", .key = own + "node.key"}
                         : config.tls;
  if (!may_read(files.key)) return out;
  auto tls = net::tls_credentials::load(files, std::nullopt);
  if (!tls) return tl::unexpected(tls.error());
  out.tls = std::move(*tls);
  out.addresses = {config.bind};
  if (config.bind.host == "0.0.0.0") out.addresses[0].host = "127.0.0.1";
  if (config.bind.host == "::") out.addresses[0].host = "::1";
  if (const auto second = config.second_endpoint()) out.addresses.push_back(*second);
  out.hint_if_unreached = "is the local node running? Use --connect HOST:PORT for other nodes";
  return out;
}

tl::expected<client::options, error> implicit_options() {
  const auto saved = login::read();
  if (saved) return options_from_login(*saved);
  if (saved.error().code != errc::not_found) return tl::unexpected(saved.error());
  return options_from_local_node();
}

tl::expected<client::options, error> explicit_options(const tls_flags& flags) {
  auto tls = client_tls(flags);
  if (!tls) return tl::unexpected(tls.error());
  client::options out;
  out.tls = std::move(*tls);
  const auto text = text_of_variable("BLIXARD_TOKEN");
  if (out.tls || text.empty()) return out;
  auto token = parse_access_token(text);
  if (token) return login{std::move(*token), {}}.options();
  token.error().message = "BLIXARD_TOKEN: " + token.error().message;
  return tl::unexpected(token.error());
}

}  // namespace

tl::expected<std::vector<endpoint>, error> named_addresses(
    const std::optional<std::string>& connect) {
  if (!connect && text_of_variable("BLIXARD_CONNECT").empty()) return std::vector<endpoint>{};
  return connect_addresses(connect).map_error([](error e) {
    e.message = "--connect: " + e.message;
    return e;
  });
}

tl::expected<client::options, error> connect_options(const std::optional<std::string>& connect,
                                                     const tls_flags& tls) {
  const auto named = named_addresses(connect);
  if (!named) return tl::unexpected(named.error());
  auto out = explicit_options(tls);
  if (!out) return out;
  if (!out->tls) {
    auto found = implicit_options();
    if (!found && named->empty()) return found;
    if (found) out = std::move(*found);
    out->hint_if_tls = found ? login_hint : found.error().message + "; " + found.error().hint;
    out->plain_on_loopback = !named->empty();
  }
  if (!named->empty()) {
    out->addresses = *named;
    out->hint_if_unreached.clear();
  }
  if (out->addresses.empty()) out->addresses = default_addresses();
  return out;
}

tl::expected<net::token, error> parse_access_token(std::string_view text) {
  auto token = net::token::parse(text);
  if (!token || token->is == net::token::kind::token) return token;
  return tl::unexpected(make_error(
      errc::invalid_argument, "this is a join token, not an access token",
      "use it with `sudo blixard join TOKEN`; `token create NAME` creates an access token"));
}

std::string login::path() {
  const auto directory = path_variable("XDG_CONFIG_HOME");
  return (directory.empty() ? expand_home("~/.config", home_directory()) : directory) +
         "/blixard/login";
}

tl::expected<login, error> login::read() {
  const auto file = path();
  // This also covers a directory that belongs to another user, as after `sudo -u`.
  if (::access(file.c_str(), F_OK) != 0) return tl::unexpected(make_error(errc::not_found, file));
  const auto unusable = [&](const error& why) {
    return tl::unexpected(make_error(errc::invalid_argument,
                                     "the login in " + file + " cannot be used: " + why.message,
                                     "run `blixard login` again, or `blixard logout`"));
  };
  const auto text = read_named_file(file, 64 * limits::KiB);
  if (!text) return unusable(text.error());
  const auto line_end = std::min(text->find('\n'), text->size());
  auto token = parse_access_token(text->substr(0, line_end));
  if (!token) return unusable(token.error());
  const std::string rest{trim_and_unquote(text->substr(line_end))};
  auto addresses = rest.empty() ? std::vector<endpoint>{} : parse_endpoints(rest);
  if (!addresses) return unusable(make_error(errc::invalid_argument, "line 2 has no addresses"));
  return login{std::move(*token), std::move(*addresses)};
}

tl::expected<void, error> login::save(const login* instead_of) const {
  const std::filesystem::path file{path()};
  std::error_code ignored;
  std::filesystem::create_directories(file.parent_path().parent_path(), ignored);
  ::mkdir(file.parent_path().c_str(), 0700);
  atomic_file next{file.string()};
  if (auto begun = next.begin(); !begun) {
    if (begun.error().code != errc::conflict) return begun;
    return tl::unexpected(
        make_error(errc::conflict, "another command is writing " + file.string(), "try again"));
  }
  if (instead_of != nullptr && read().map(text_of_login) != text_of_login(*instead_of)) return {};
  return next.write(0, text_of_login(*this)).and_then([&] { return next.end(); }).and_then([&] {
    return next.place();
  });
}

client::options login::options() const {
  client::options out;
  out.addresses = !addresses.empty()         ? addresses
                  : !token.addresses.empty() ? token.addresses
                                             : default_addresses();
  out.tls = net::tls_credentials::trusting(token.authority);
  out.token = token.secret;
  return out;
}

}  // namespace blixard::apps
