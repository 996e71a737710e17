#include "apps/node/node_http.hpp"

#include <netdb.h>
#include <spdlog/spdlog.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <set>
#include <utility>

#include "apps/page/files.hpp"
#include "apps/version.hpp"
#include "runtime/base/os/descriptors.hpp"
#include "runtime/base/os/input_file.hpp"
#include "runtime/net/tls/tls_directory.hpp"

namespace blixard::apps {
namespace {

tl::unexpected<start_error> http_error(exit_code code, const std::string& what, const error& why) {
  return tl::unexpected(start_error{
      static_cast<int>(code), what + why.message + (why.hint.empty() ? "" : ": " + why.hint)});
}

/// Returns the names and addresses under which users may reach this host.
std::vector<std::string> names_of_host(const node_config& config) {
  std::array<char, 256> own{};
  (void)::gethostname(own.data(), own.size() - 1);
  std::set<std::string> all{"localhost", "127.0.0.1", "::1", own.data(), config.bind.host};
  for (const auto& where : {config.advertise, config.second_address, config.http.address})
    if (where) all.insert(where->host);
  all.insert(config.http.names.begin(), config.http.names.end());
  std::erase_if(all, [](const auto& n) { return !is_host_name(n) || n == "0.0.0.0" || n == "::"; });
  return {all.begin(), all.end()};
}

tl::expected<std::string, error> text_of_setting(const char* name, const std::string& path) {
  return read_named_file(path).map_error([&](error why) {
    return make_error(errc::invalid_argument, std::string(name) + ": " + path + ": " + why.message);
  });
}

/// Returns the certificate from --http-cert, or else one signed by the cluster's CA. If there is
/// neither, the result has no chain and the node's certificate is used: a witness has no CA, and a
/// node that has just joined receives it shortly afterwards.
tl::expected<api::certificate_texts, error> read_web_certificate(const node_config& config) {
  const auto& tls = config.tls;
  api::certificate_texts out;
  out.client_cas = read_named_file(tls.clients_ca.empty() ? tls.ca : tls.clients_ca).value_or("");
  if (!config.http.cert.empty()) {
    auto chain = text_of_setting("http-cert", config.http.cert);
    auto key = text_of_setting("http-key", config.http.key);
    if (!chain || !key) return tl::unexpected(chain ? key.error() : chain.error());
    out.chain = std::move(*chain);
    out.key = std::move(*key);
  } else if (tls.of_cluster) {
    auto chain = net::tls_directory{config.data_dir}.host_certificate(names_of_host(config));
    auto key = read_named_file(tls.key);
    if (!chain || !key) return out;
    out.chain = std::move(*chain);
    out.key = std::move(*key);
  }
  return out;
}

api::server_limits limits_of(const node_config& config) {
  api::server_limits out;
  out.connections_max = std::min(out.connections_max, max_clients_for(descriptor_limit()) / 2);
  out.bodies_max_bytes = out.answers_max_bytes =
      std::max<std::size_t>(config.memory_cap_bytes / 16, 2 * out.body_max_bytes);
  return out;
}

/// Resolves a host name. Only the metrics address may contain one.
endpoint resolved(endpoint e) {
  if (net::address::parse(to_string(e))) return e;
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  if (::getaddrinfo(e.host.c_str(), nullptr, &hints, &found) != 0) return e;
  std::array<char, NI_MAXHOST> host{};
  if (::getnameinfo(found->ai_addr, found->ai_addrlen, host.data(), host.size(), nullptr, 0,
                    NI_NUMERICHOST) == 0)
    e.host = host.data();
  ::freeaddrinfo(found);
  return e;
}

}  // namespace

start_result<net::address> metrics_address(const node_config& config) {
  if (const auto where = net::address::parse(to_string(resolved(config.metrics)))) return *where;
  return listen_error("metrics",
                      make_error(errc::invalid_argument, "cannot resolve " + config.metrics.host));
}

start_result<http_ptr> serve_metrics(const node_config& config, metrics::exposer_sources sources,
                                     net::loop& io_loop, net::transport& io) {
  const auto where = metrics_address(config);
  if (!where) return tl::unexpected(where.error());
  api::server_options options{.bind = *where, .limits = api::metrics_limits};
  options.answer_all = [pages = std::move(sources)](const http_request& request) {
    return metrics::handle_request(request, pages);
  };
  auto opened = api::server::open(std::move(options), io_loop, io);
  if (!opened) return listen_error("metrics", opened.error());
  (*opened)->start();
  return std::move(*opened);
}

start_result<void> check_http(const node_config& config) {
  const auto& http = config.http;
  if (!http.address) return {};
  if (const auto where = net::address::parse(to_string(*http.address)); !where)
    return http_error(exit_code::configuration, "http: ", where.error());
  std::error_code ignored;
  if (!http.page_dir.empty() && !std::filesystem::is_directory(http.page_dir, ignored))
    return http_error(exit_code::configuration, "page-dir: ",
                      make_error(errc::not_found, http.page_dir + " is not a directory"));
  if (http.cert.empty()) return {};
  const auto ok = api::web_certificate([&] { return read_web_certificate(config); }).renew();
  return ok ? start_result<void>{} : http_error(exit_code::tls, "", ok.error());
}

start_result<http_ptr> open_http(const node_config& config, const tls_ptr& tls,
                                 std::function<node_id()> leader, net::loop& io_loop,
                                 net::transport& io) {
  if (auto ok = check_http(config); !ok) return tl::unexpected(ok.error());
  if (!config.http.address) return http_ptr{};
  api::server_options options{.bind = net::address::parse(to_string(*config.http.address)).value(),
                              .tls = tls,
                              .certificate = [&config] { return read_web_certificate(config); },
                              .page_dir = config.http.page_dir,
                              .version = version,
                              .leader = std::move(leader),
                              .limits = limits_of(config)};
  options.page.reserve(page::files().size());
  for (const auto& f : page::files()) options.page.push_back({f.path, f.content_type, f.bytes});
  auto opened = api::server::open(std::move(options), io_loop, io);
  if (opened) {
    spdlog::info("the API and the web UI are at {}", url_of(opened->get(), config));
    return std::move(*opened);
  }
  if (config.http.is_explicit) return listen_error("http", opened.error());
  spdlog::warn(
      "the API and the web UI are unavailable on this node: {}. Choose another address with --http",
      opened.error().message);
  return http_ptr{};
}

std::string url_of(const api::server* server, const node_config& config) {
  if (server == nullptr) return {};
  return (config.tls.configured() ? "https://" : "http://") + server->address().to_string();
}

std::vector<metrics::registry::binding> bind_http(metrics::registry& registry,
                                                  const api::server* server) {
  const auto read = [server](auto counter) {
    return [server, counter] {
      return server == nullptr ? 0.0 : static_cast<double>((server->counters().*counter).load());
    };
  };
  using api::server_counters;
  using metrics::metric;
  std::vector<metrics::registry::binding> out;
  out.push_back(registry.bind<metric::http_connections>(read(&server_counters::connections)));
  out.push_back(registry.bind<metric::http_requests>(read(&server_counters::requests)));
  out.push_back(registry.bind<metric::http_dropped>(read(&server_counters::dropped)));
  return out;
}

}  // namespace blixard::apps
