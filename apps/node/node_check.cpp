#include "apps/node/node_check.hpp"

#include <fmt/format.h>
#include <spdlog/spdlog.h>
#include <unistd.h>

#include <array>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>

#include "apps/node/node_addresses.hpp"
#include "apps/node/node_http.hpp"
#include "apps/node/node_tls.hpp"
#include "apps/node/update_check.hpp"
#include "runtime/base/os/status_page.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/consensus/storage/data_dir.hpp"
#include "runtime/consensus/storage/error.hpp"
#include "runtime/consensus/storage/file_system.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/net/io/address.hpp"
#include "runtime/net/io/socket.hpp"

namespace blixard::apps {
namespace {

constexpr std::size_t written_bytes = 64 * limits::KiB;  // more than a node writes at startup

tl::unexpected<start_error> check_error(exit_code code, std::string why) {
  return tl::unexpected(start_error{static_cast<int>(code), std::move(why)});
}

/// Returns the pid of the node that runs on this data directory, or 0.
pid_t running_node(const std::string& data_dir) {
  const auto page = status_page_reader::open(data_dir + "/status");
  return page && page->is_writer_alive() ? static_cast<pid_t>(page->pid()) : 0;
}

// ---------------------------------------------------------------- ports

/// Formats an address like /proc/net/tcp: 32-bit words in host byte order, in hexadecimal.
std::string proc_text(const net::address& a) {
  const std::size_t size = a.kind() == net::address::family::v6 ? 16 : 4;
  std::string out;
  for (std::size_t word = 0; word < size; word += 4)
    for (std::size_t i = 4; i > 0; --i) out += fmt::format("{:02X}", a.bytes()[word + i - 1]);
  return out;
}

bool is_wildcard(const std::string& host) {
  return host.find_first_not_of('0') == std::string::npos;
}

/// Returns the listening sockets, by inode, that conflict with listening on `where`.
std::set<std::string> listeners_at(const net::address& where) {
  constexpr std::string_view listens = "0A";
  const auto own = proc_text(where);
  std::set<std::string> out;
  for (const char* table : {"/proc/net/tcp", "/proc/net/tcp6"}) {
    std::ifstream in{table};
    std::string line;
    std::getline(in, line);  // header line
    while (std::getline(in, line)) {
      std::istringstream fields{line};
      std::array<std::string, 10> field;
      for (auto& one : field) fields >> one;
      const auto colon = field[1].find(':');
      const auto host = field[1].substr(0, colon);
      const bool is_port = field[1].substr(colon + 1) == fmt::format("{:04X}", where.port());
      if (field[3] == listens && is_port && (host == own || is_wildcard(host) || is_wildcard(own)))
        out.insert("socket:[" + field[9] + "]");
    }
  }
  return out;
}

/// Returns true if the process has all of these sockets open. The descriptors of a more privileged
/// process cannot be read; the sockets are then assumed to be its own.
bool owns_sockets(pid_t pid, std::set<std::string> sockets) {
  std::error_code listing;
  std::filesystem::directory_iterator at{"/proc/" + std::to_string(pid) + "/fd", listing};
  bool is_hidden = static_cast<bool>(listing);
  while (!listing && at != std::filesystem::directory_iterator{}) {
    std::error_code reading;  // also set if the descriptor was just closed
    sockets.erase(std::filesystem::read_symlink(at->path(), reading).string());
    is_hidden = is_hidden || reading == std::errc::permission_denied;
    at.increment(listing);
  }
  return is_hidden || sockets.empty();
}

start_result<void> check_port(const std::string& setting, const net::address& where, pid_t node) {
  const auto taken = net::listen_on(where);
  if (taken) return {};
  const auto conflicting = listeners_at(where);
  if (node != 0 && !conflicting.empty() && owns_sockets(node, conflicting)) return {};
  return listen_error(setting, taken.error());
}

/// Returns true if listening on `a` prevents listening on `b`.
bool overlap(const net::address& a, const net::address& b) {
  if (a.port() == 0 || a.port() != b.port() || a.kind() != b.kind()) return false;
  return proc_text(a) == proc_text(b) || is_wildcard(proc_text(a)) || is_wildcard(proc_text(b));
}

start_result<void> check_ports(const node_config& config) {
  const auto node = running_node(config.data_dir);
  const auto bind = net::address::parse(to_string(config.bind));
  if (!bind) return check_error(exit_code::configuration, bind.error().message);
  if (auto ok = check_port("bind", *bind, node); !ok) return ok;
  if (const auto second = second_address_of(config); second.valid())
    if (auto ok = check_port("second-address", second, node); !ok) return ok;
  const auto metrics = metrics_address(config);
  if (!metrics) return tl::unexpected(metrics.error());
  if (overlap(*bind, *metrics))
    return check_error(exit_code::bind, "metrics: " + metrics->to_string() +
                                            " is also used by bind. Each needs its own port");
  if (auto ok = check_port("metrics", *metrics, node); !ok) return ok;
  if (auto ok = check_http(config); !ok || !config.http.is_explicit || !config.http.address)
    return ok;
  const auto http = net::address::parse(to_string(*config.http.address)).value();
  if (overlap(http, *bind) || overlap(http, *metrics))
    return check_error(
        exit_code::bind,
        "http: " + http.to_string() + " is also used by bind or metrics. Each needs its own port");
  return check_port("http", http, node);
}

start_result<void> check_dial_overrides(const node_config& config) {
  for (const auto& [id, where] : config.dial)
    if (const auto parsed = net::address::parse(to_string(where)); !parsed)
      return check_error(exit_code::configuration, "dial: " + parsed.error().message);
  return {};
}

start_result<void> check_advertised(const node_config& config) {
  if (!config.advertise) return {};
  const auto advertised = net::address::parse(to_string(*config.advertise));
  if (advertised && net::can_be_dialled(*advertised)) return {};
  return check_error(exit_code::configuration,
                     unusable_address_message(to_string(*config.advertise)));
}

// ---------------------------------------------------------------- data directory

/// Returns `path` if it exists, or else its nearest existing ancestor.
std::string existing_ancestor(std::string path) {
  std::error_code ignored;
  while (!path.empty() && path != "/" && !std::filesystem::exists(path, ignored))
    path = std::filesystem::path(path).parent_path().string();
  return path.empty() ? "." : path;
}

/// Returns the cluster whose data the directory holds, or 0 if it holds none yet.
start_result<cluster_id> check_data(const node_config& config) {
  storage::posix_file_system files;
  const auto owner = storage::owner_for(files, config.data_dir, config.id);
  if (!owner)
    return tl::unexpected(
        start_error{storage::exit_code(owner.error().code), owner.error().message});
  const bool has_cluster = owner->has_value() && (*owner)->cluster.value() != 0;
  if (!has_cluster && !config.bootstrap && config.join.empty())
    return check_error(exit_code::configuration, no_cluster_message(config));
  if (has_cluster)
    if (auto ok = check_witness(config); !ok) return tl::unexpected(ok.error());
  if (auto ok = check_data_is_local(config); !ok) return tl::unexpected(ok.error());
  const auto test_file = existing_ancestor(config.data_dir) + "/.blixard-check";
  const auto written = write_file(test_file, std::string(written_bytes, '\n'), true);
  ::unlink((test_file + ".tmp").c_str());
  ::unlink(test_file.c_str());
  if (written) return has_cluster ? (*owner)->cluster : cluster_id{};
  const bool is_full = written.error().code == errc::disk_full;
  return check_error(is_full ? exit_code::no_space : exit_code::write_failed,
                     written.error().message);
}

}  // namespace

start_result<void> check_data_is_local(const node_config& config) {
  const auto local = disks::check_local_directory(existing_ancestor(config.data_dir));
  if (local || local.error().code != errc::unsupported) return {};
  const auto why = "the data directory " + local.error().message;
  if (::access((config.data_dir + "/node.json").c_str(), F_OK) != 0)
    return check_error(exit_code::configuration, why + ": choose a local one with --data-dir");
  spdlog::warn("{}: move it to a local file system", why);
  return {};
}

start_result<void> check_start(const node_config& config) {
  // A node that signs its own certificate has none until it starts.
  const bool signs = signs_certificate(config);
  const auto tls = signs ? tls_ptr{} : read_certificate(config);
  if (!tls) return tl::unexpected(tls.error());
  const auto cluster = check_data(config);
  if (!cluster) return tl::unexpected(cluster.error());
  if (running_node(config.data_dir) != 0)
    if (auto ok = check_running_cluster(config); !ok) return ok;
  for (const auto check : {check_guards, check_ports, check_advertised, check_dial_overrides})
    if (auto ok = check(config); !ok) return ok;
  if (signs) return {};
  if (*cluster && !config.join.empty())
    if (auto ok = check_join(config, *tls, *cluster); !ok) return ok;
  return check_certificate(config, *tls);
}

tl::unexpected<start_error> listen_error(const std::string& setting, const error& why) {
  auto hint = why.hint;
  if (why.code == errc::not_found) {  // for example, DHCP gave the host another address
    hint = "set " + setting + " in node.toml, or --" + setting + ", to an address of this host";
    if (setting == "bind") hint += "; `blixard init --address ADDRESS` changes the file";
  }
  return check_error(exit_code::bind,
                     setting + ": " + why.message + (hint.empty() ? "" : ": " + hint));
}

}  // namespace blixard::apps
