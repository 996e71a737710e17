#include "runtime/base/config/settings.hpp"

#include <algorithm>
#include <array>
#include <vector>

#include "runtime/base/text/device_address.hpp"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/suggest.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"

namespace blixard {
namespace {

using applied = tl::expected<void, error>;

tl::unexpected<error> invalid_setting(std::string message, std::string hint = {}) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

/// Stores a parsed value, or returns the parse error.
template <class To, class From>
applied store(To& to, tl::expected<From, error>&& from) {
  if (!from) return tl::unexpected(std::move(from.error()));
  to = static_cast<To>(*from);
  return {};
}

std::string lower_cased(std::string text) {
  for (auto& c : text)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  return text;
}

applied store_bool(bool& to, const std::string& v) {
  const auto lowered = lower_cased(v);
  constexpr std::array yes{"true", "yes", "on", "1"};
  constexpr std::array no{"false", "no", "off", "0"};
  const bool is_yes = std::ranges::find(yes, lowered) != yes.end();
  if (!is_yes && std::ranges::find(no, lowered) == no.end())
    return invalid_setting("\"" + v + "\" must be true or false");
  to = is_yes;
  return {};
}

applied store_text(std::string& to, const std::string& v) {
  if (v.empty()) return invalid_setting("the value is empty");
  to = v;
  return {};
}

applied store_milliseconds(std::uint32_t& to, const std::string& v) {
  constexpr std::uint64_t max_ms = 600'000;
  if (!v.ends_with('s')) return store(to, parse_unsigned(v, max_ms));
  auto ms = parse_duration_ms(v);
  if (ms && *ms > max_ms)
    return invalid_setting("\"" + v + "\" is longer than " + format_duration_ms(max_ms));
  return store(to, std::move(ms));
}

/// Stores one of `choices`, ignoring case. The error suggests the closest choice.
applied store_choice(std::string& to, const std::string& v, std::vector<std::string> choices) {
  auto lowered = lower_cased(v);
  if (std::ranges::find(choices, lowered) != choices.end()) {
    to = std::move(lowered);
    return {};
  }
  std::string all;
  for (const auto& c : choices) all += (all.empty() ? "" : ", ") + c;
  return invalid_setting("\"" + v + "\" is not one of " + all, did_you_mean(v, choices));
}

/// Also accepts the level names that appear in the log output.
applied set_lowest_log_level(node_config& c, const std::string& v) {
  auto lowered = lower_cased(v);
  if (lowered == "warning") lowered = "warn";
  if (lowered == "err") lowered = "error";
  return store_choice(c.log_level, lowered,
                      {"trace", "debug", "info", "warn", "error", "critical", "off"});
}

applied append_endpoints(std::vector<endpoint>& to, const std::string& v) {
  auto some = parse_endpoints(v);
  if (!some) return tl::unexpected(std::move(some.error()));
  for (auto& e : *some) {
    if (e.port == 0) return invalid_setting("\"" + v + "\": cannot connect to port 0");
    to.push_back(std::move(e));
  }
  return {};
}

applied set_second_address(node_config& c, const std::string& v) {
  auto e = parse_ip(v) ? endpoint{v, 0} : parse_endpoint(v);
  if (!e || !parse_ip(e->host) || e->host == "0.0.0.0" || e->host == "::")
    return invalid_setting("\"" + v + "\" is not an IP address of this host, such as 10.1.0.1");
  c.second_address = std::move(*e);
  return {};
}

applied set_advertise(node_config& c, const std::string& v) {
  auto e = parse_endpoint(v);
  if (!e) return tl::unexpected(std::move(e.error()));
  if (e->port == 0) return invalid_setting("other nodes cannot connect to port 0");
  c.advertise = std::move(*e);
  return {};
}

applied set_http(node_config& c, const std::string& v) {
  c.http.is_explicit = true;
  c.http.address.reset();
  if (lower_cased(v) == "off") return {};
  return store(c.http.address, parse_endpoint(v));
}

applied add_http_name(node_config& c, const std::string& v) {
  const auto name = lower_cased(v);
  if (!is_host_name(name))
    return invalid_setting("\"" + v + "\" is not a host name or IP address",
                           "for example cloud.example.org or 192.168.1.10");
  c.http.names.push_back(name);
  return {};
}

applied set_name(node_config& c, const std::string& v) {
  if (!is_dns_label(v))
    return invalid_setting("\"" + v + "\" is not a valid name", std::string(dns_label_hint));
  c.name = v;
  return {};
}

applied store_image_mirror(node_config& c, const std::string& v) {
  if (!v.starts_with("http://") && !v.starts_with("https://"))
    return invalid_setting("\"" + v + "\" does not begin with http:// or https://");
  c.image_mirror = v.substr(0, v.find_last_not_of('/') + 1);
  return {};
}

/// The minimum gives a task the time to register a file that it has written.
applied store_keep_unused_images(node_config& c, const std::string& v) {
  const auto ms = parse_duration_ms(v);
  if (ms && *ms < 10'000) return invalid_setting("\"" + v + "\" is less than 10s");
  return store(c.keep_unused_images_ms, parse_duration_ms(v));
}

applied add_label(node_config& c, const std::string& v) {
  const auto equals = v.find('=');
  if (equals == std::string::npos || equals == 0)
    return invalid_setting("\"" + v + "\" is not a label", "use KEY=VALUE, for example zone=a");
  if (!is_utf8(v)) return invalid_setting("the label " + v.substr(0, equals) + " is not UTF-8");
  const auto key = v.substr(0, equals);
  if (key.size() > limits::name_max_bytes || v.size() - equals - 1 > limits::name_max_bytes)
    return invalid_setting("\"" + v + "\": a label's key and value must be at most 63 bytes each");
  if (!c.labels.emplace(key, v.substr(equals + 1)).second)
    return invalid_setting("label " + key + " is given twice");
  return {};
}

applied add_host_device(node_config& c, const std::string& v) {
  const auto equals = v.find('=');
  const auto name = v.substr(0, equals);
  if (equals == std::string::npos || !is_dns_label(name))
    return invalid_setting("\"" + v + "\" is not NAME=ADDRESS", "for example dongle=usb:0529:0001");
  const auto address = parse_device_address(std::string_view{v}.substr(equals + 1));
  if (!address) return tl::unexpected(address.error());
  if (c.devices.contains(name)) return invalid_setting("device " + name + " is given twice");
  for (const auto& [other, text] : c.devices)
    if (const auto has = parse_device_address(text); has && overlap(*has, *address))
      return invalid_setting("devices " + other + " and " + name + " refer to the same device",
                             "identify USB devices of the same model by port, for example usb:1-2");
  c.devices.emplace(name, to_string(*address));
  return {};
}

applied add_backend(node_config& c, const std::string& v) {
  std::string one;
  if (auto ok = store_choice(one, v, {"qemu", "process"}); !ok) return ok;
  if (std::ranges::find(c.backends, one) == c.backends.end()) c.backends.push_back(one);
  return {};
}

applied add_dial(node_config& c, const std::string& v) {
  const auto equals = v.find('=');
  const auto id = parse_unsigned(std::string_view(v).substr(0, equals));
  if (equals == std::string::npos || !id || *id == 0)
    return invalid_setting("\"" + v + "\" is not ID=HOST:PORT", "for example 2=127.0.0.1:7102");
  auto e = parse_endpoint(std::string_view(v).substr(equals + 1));
  if (!e) return tl::unexpected(std::move(e.error()));
  if (e->port == 0) return invalid_setting("\"" + v + "\": cannot connect to port 0");
  if (!c.dial.emplace(node_id{*id}, std::move(*e)).second)
    return invalid_setting("node " + std::to_string(*id) + " is given twice");
  return {};
}

applied set_id(node_config& c, const std::string& v) {
  auto n = parse_unsigned(v);
  if (!n) return tl::unexpected(std::move(n.error()));
  if (*n == 0) return invalid_setting("node IDs start at 1");
  c.id = node_id{*n};
  return {};
}

using cfg = node_config;
using str = const std::string&;
constexpr auto single = setting_kind::single;
constexpr auto toggle = setting_kind::toggle;
constexpr auto list = setting_kind::list;
constexpr auto table = setting_kind::table;

constexpr std::array settings{
    setting{"id", "N", single, "this node's ID, 1 or more (required)", set_id},
    setting{"data-dir", "DIR", single,
            "directory for the Raft log, snapshots and VM disks (required)",
            [](cfg& c, str v) { return store_text(c.data_dir, v); }},
    setting{"bind", "HOST:PORT", single,
            "listen address for other nodes and clients [127.0.0.1:7001]",
            [](cfg& c, str v) { return store(c.bind, parse_endpoint(v)); }},
    setting{"advertise", "HOST:PORT", single,
            "address that other nodes connect to [same as --bind]", set_advertise},
    setting{"second-address", "IP[:PORT]", single,
            "address on a second network, used if the first one fails", set_second_address},
    setting{"bootstrap", "", toggle, "create a new cluster with this node as its first member",
            [](cfg& c, str v) { return store_bool(c.bootstrap, v); }},
    setting{"join", "HOST:PORT", list,
            "addresses of existing nodes, used to join or find the cluster",
            [](cfg& c, str v) { return append_endpoints(c.join, v); }},
    setting{"witness", "", toggle, "join as a witness: a voter that stores no data and runs no VMs",
            [](cfg& c, str v) { return store_bool(c.witness, v); }},
    setting{"metrics", "HOST:PORT", single,
            "listen address for Prometheus metrics [127.0.0.1:9464]",
            [](cfg& c, str v) { return store(c.metrics, parse_endpoint(v)); }},
    setting{"vm-metrics", "auto|on|off", single,
            "serve per-VM metrics [auto: on if --metrics is a loopback address and TLS is off]",
            [](cfg& c, str v) {
              return store_choice(c.vm_metrics, v, {"auto", "on", "off"});
            }},
    setting{"http", "HOST:PORT", single,
            "listen address for the API and the web UI, or off [127.0.0.1:7080]", set_http},
    setting{"name", "NAME", single, "name of this node [node-ID]", set_name},
    setting{"vcpus", "N", single, "vCPUs to offer to VMs [four per host CPU]",
            [](cfg& c, str v) { return store(c.vcpus, parse_unsigned(v, 1'000'000)); }},
    setting{"memory", "SIZE", single, "memory to offer to VMs [90% of the host's memory]",
            [](cfg& c, str v) { return store(c.memory_bytes, parse_memory_or_disk_size(v)); }},
    setting{"disk", "SIZE", single, "disk space to offer to VMs [derived from the file system]",
            [](cfg& c, str v) { return store(c.disk_bytes, parse_memory_or_disk_size(v)); }},
    setting{"overcommit", "HOW", single, "overcommit preset: conservative, moderate or aggressive",
            [](cfg& c, str v) {
              return store_choice(c.overcommit, v, {"conservative", "moderate", "aggressive"});
            }},
    setting{"replicas-after", "DURATION", single,
            "replace a node's disk replicas after it has been down this long [10m]",
            [](cfg& c, str v) { return store(c.replicas_after_ms, parse_duration_ms(v)); }},
    setting{"keep-unused-images", "DURATION", single,
            "keep the files of deleted images and snapshots this long, at least 10s [10m]",
            store_keep_unused_images},
    setting{"image-mirror", "URL", single,
            "download vendors' images, such as debian13, from URL/HOST/PATH instead of "
            "https://HOST/PATH",
            store_image_mirror},
    setting{"label", "K=V", table, "label for this node, which VMs can require", add_label},
    setting{"device", "NAME=ADDRESS", table,
            "host device for VMs, such as dongle=usb:0529:0001 or gpu=pci:03:00.0",
            add_host_device},
    setting{"backend", "qemu|process", list, "VM backends to enable on this node [all available]",
            add_backend},
    setting{"guest-kernel", "FILE", single,
            "default kernel for VMs [the one built by `blixard guest`]",
            [](cfg& c, str v) { return store_text(c.guest_kernel, v); }},
    setting{"guest-initrd", "FILE", single,
            "default initrd for VMs [the one built by `blixard guest`]",
            [](cfg& c, str v) { return store_text(c.guest_initrd, v); }},
    setting{"network", "auto|routed|nat|off", single,
            "VM network mode [auto: routed if other hosts can reach this node]",
            [](cfg& c, str v) {
              return store_choice(c.network, v, {"auto", "routed", "nat", "off"});
            }},
    setting{"repl", "", toggle, "open an interactive shell on this terminal",
            [](cfg& c, str v) { return store_bool(c.repl, v); }},
    setting{"tls-ca", "FILE", single,
            "your own CA certificate; without --tls-cert, used for clients only",
            [](cfg& c, str v) { return store_text(c.tls.ca, v); }},
    setting{"tls-cert", "FILE", single,
            "this node's TLS certificate, issued for URI:blixard://node/ID",
            [](cfg& c, str v) { return store_text(c.tls.cert, v); }},
    setting{"tls-key", "FILE", single, "private key for --tls-cert",
            [](cfg& c, str v) { return store_text(c.tls.key, v); }},
    setting{"http-name", "NAME", list, "additional host name or address for the API's certificate",
            add_http_name},
    setting{"http-cert", "FILE", single, "your own TLS certificate for the API and the web UI",
            [](cfg& c, str v) { return store_text(c.http.cert, v); }},
    setting{"http-key", "FILE", single, "private key for --http-cert",
            [](cfg& c, str v) { return store_text(c.http.key, v); }},
    setting{"log-level", "LEVEL", single,
            "log level: trace, debug, info, warn, error, critical or off [info]",
            set_lowest_log_level},
    setting{"dial", "ID=HOST:PORT", table,
            "connect to node ID at this address instead of its advertised one", add_dial},
    setting{"tick-ms", "N", single, "resolution of Raft's timers, in milliseconds [10]",
            [](cfg& c, str v) { return store_milliseconds(c.tick_ms, v); }},
    setting{"heartbeat-ms", "N", single,
            "interval between the leader's heartbeats, in milliseconds [50]",
            [](cfg& c, str v) { return store_milliseconds(c.heartbeat_ms, v); }},
    setting{"election-min-ms", "N", single, "shortest election timeout, in milliseconds [150]",
            [](cfg& c, str v) { return store_milliseconds(c.election_min_ms, v); }},
    setting{"election-max-ms", "N", single, "longest election timeout, in milliseconds [300]",
            [](cfg& c, str v) { return store_milliseconds(c.election_max_ms, v); }},
    setting{"election-rank", "N", single,
            "leader preference from 0 to 15; the lowest rank is preferred [0]",
            [](cfg& c, str v) {
              return store(c.election_rank, parse_unsigned(v, limits::election_rank_max));
            }},
    setting{"window", "HOW", single,
            "flow control for log replication: adaptive or fixed [adaptive]",
            [](cfg& c, str v) {
              std::string how;
              auto ok = store_choice(how, v, {"adaptive", "fixed"});
              c.adaptive_window = how != "fixed";
              return ok;
            }},
    setting{"reads", "HOW", single,
            "how the leader confirms reads: quorum, or lease (clock-based) [quorum]",
            [](cfg& c, str v) {
              std::string how;
              auto ok = store_choice(how, v, {"quorum", "lease"});
              c.lease_reads = how == "lease";
              return ok;
            }},
    setting{"clock-drift-percent", "N", single,
            "maximum clock drift between nodes, for --reads lease [10]",
            [](cfg& c, str v) {
              return store(c.clock_drift_percent,
                           parse_unsigned(v, limits::clock_drift_max_percent));
            }},
    setting{"snapshot-entries", "N", single, "log entries between two Raft snapshots [100000]",
            [](cfg& c, str v) { return store(c.snapshot_entries, parse_unsigned(v)); }},
    setting{"snapshot-rate", "SIZE", single,
            "bytes per second for sending Raft snapshots; 0 for no limit [64M]",
            [](cfg& c, str v) { return store(c.snapshot_rate, parse_rate(v)); }},
    setting{"segment-bytes", "SIZE", single, "size of each Raft log segment file [64M]",
            [](cfg& c, str v) { return store(c.segment_bytes, parse_size(v)); }},
    setting{"max-frame-bytes", "SIZE", single, "largest network message to accept [8M]",
            [](cfg& c, str v) { return store(c.max_frame_bytes, parse_size(v)); }},
    setting{"memory-cap", "SIZE", single,
            "memory limit for client requests and answers, half for each [512M]",
            [](cfg& c, str v) { return store(c.memory_cap_bytes, parse_size(v)); }},
    setting{"page-dir", "DIR", single, "serve the web UI from this directory, for development",
            [](cfg& c, str v) { return store_text(c.http.page_dir, v); }},
    setting{"seed", "N", single, "random seed, for tests [from the kernel]",
            [](cfg& c, str v) { return store(c.seed, parse_unsigned(v)); }},
};

tl::unexpected<config_error> setting_error(exit_code code, std::string message,
                                           std::string hint = {}) {
  return tl::unexpected(config_error{code, std::move(message), std::move(hint)});
}

tl::expected<void, config_error> check_membership(const node_config& c) {
  if (!c.id) return setting_error(exit_code::usage, "id is missing", "pass --id N (1 or more)");
  if (c.data_dir.empty())
    return setting_error(exit_code::usage, "data-dir is missing", "pass --data-dir DIR");
  if (c.bootstrap && !c.join.empty())
    return setting_error(exit_code::usage, "bootstrap and join cannot be used together",
                         "--bootstrap creates a new cluster; --join joins an existing one");
  if (c.bootstrap && c.witness)
    return setting_error(exit_code::usage, "bootstrap and witness cannot be used together",
                         "the first node of a cluster must store data");
  if (c.dial.contains(c.id))
    return setting_error(exit_code::configuration, "dial contains this node's own ID",
                         "dial only applies to other nodes");
  return {};
}

tl::expected<void, config_error> check_network(const node_config& c) {
  if (c.tls.configured() && !c.tls.missing().empty())
    return setting_error(exit_code::configuration, c.tls.missing() + " is missing",
                         "mutual TLS needs tls-ca, tls-cert and tls-key together");
  if (!c.tls.configured() && !is_loopback(c.bind))
    return setting_error(
        exit_code::configuration,
        "bind: " + to_string(c.bind) + " is not a loopback address, and TLS is not configured",
        "other addresses require mutual TLS, which `blixard init` and `blixard join` set up. "
        "Alternatively, set tls-ca, tls-cert and tls-key, or bind to 127.0.0.1 or [::1]");
  if (const auto& second = c.second_address) {
    if (!c.tls.configured() && !is_loopback(*second))
      return setting_error(exit_code::configuration,
                           "second-address: " + second->host +
                               " is not a loopback address, and TLS is not configured",
                           "`blixard init` and `blixard join` set it up");
    if (second->port == 0 && c.bind.port == 0)
      return setting_error(exit_code::configuration,
                           "second-address needs a port, because bind has none");
    if (second->host == c.advertise.value_or(c.bind).host)
      return setting_error(exit_code::configuration,
                           "second-address: " + second->host + " is the first address",
                           "use this host's address on another network");
  }
  if ((c.bind.host == "0.0.0.0" || c.bind.host == "::") && !c.advertise)
    return setting_error(
        exit_code::configuration,
        "bind: " + to_string(c.bind) + " is not an address that others can connect to",
        "set advertise to the address at which other nodes reach this node, for example "
        "192.168.1.10:7001");
  return {};
}

tl::expected<void, config_error> check_http(const node_config& c) {
  if (c.http.cert.empty() != c.http.key.empty())
    return setting_error(exit_code::configuration, "http-cert and http-key must be set together");
  if (c.tls.configured()) return {};
  constexpr const char* tls_hint =
      "without TLS, a cluster cannot authenticate users; `blixard init` creates a cluster with TLS";
  if (c.http.address && !is_loopback(*c.http.address))
    return setting_error(exit_code::configuration,
                         "http: " + to_string(*c.http.address) +
                             " is not a loopback address, and TLS is not configured",
                         tls_hint);
  if (!c.http.cert.empty())
    return setting_error(exit_code::configuration, "http-cert requires a cluster with TLS",
                         tls_hint);
  return {};
}

tl::expected<void, config_error> check_timing(const node_config& c) {
  const auto wrong = [](std::string what) {
    return setting_error(exit_code::configuration, std::move(what),
                         "required: tick-ms <= heartbeat-ms, and 2 x heartbeat-ms <= "
                         "election-min-ms < election-max-ms");
  };
  if (c.tick_ms == 0) return wrong("tick-ms is 0");
  if (c.heartbeat_ms < c.tick_ms) return wrong("heartbeat-ms is shorter than tick-ms");
  if (c.election_min_ms < 2 * c.heartbeat_ms)
    return wrong("election-min-ms is shorter than two heartbeats");
  if (c.election_max_ms <= c.election_min_ms)
    return wrong("election-max-ms is not longer than election-min-ms");
  return {};
}

// The frame limit must fit everything that nodes send each other, or a member could never receive
// it. The largest messages are list answers forwarded by a follower, and appends with many short
// entries.
constexpr std::uint64_t frame_min_bytes = 6 * limits::MiB;
static_assert(limits::list_max_bytes + limits::value_max_bytes < frame_min_bytes);
static_assert(frame_min_bytes <= limits::frame_max_bytes);

tl::expected<void, config_error> check_sizes(const node_config& c) {
  struct bound {
    std::string_view name;
    std::uint64_t value, min, max;
    bool is_count = false;
  };
  // The cluster refuses to register a node above these limits. An overcommit preset offers more
  // than the given amount, so the limit is halved.
  constexpr std::uint64_t labels_max = 64;
  const auto offered_max = std::uint64_t{1} << (c.overcommit.empty() ? 50 : 49);
  const std::array bounds{
      bound{"memory", c.memory_bytes, 0, offered_max},
      bound{"disk", c.disk_bytes, 0, offered_max},
      bound{"labels", c.labels.size(), 0, labels_max, true},
      bound{"devices", c.devices.size(), 0, labels_max, true},
      bound{"snapshot-entries", c.snapshot_entries, 1, std::uint64_t{1} << 40, true},
      bound{"segment-bytes", c.segment_bytes, 64 * limits::KiB, 2 * limits::GiB},
      bound{"max-frame-bytes", c.max_frame_bytes, frame_min_bytes, 512 * limits::MiB},
      bound{"memory-cap", c.memory_cap_bytes, 16 * limits::MiB, std::uint64_t{1} << 50},
  };
  for (const auto& b : bounds) {
    const auto text = [&b](std::uint64_t n) {
      return b.is_count ? std::to_string(n) : format_size(n);
    };
    if (b.value < b.min || b.value > b.max)
      return setting_error(exit_code::configuration, std::string(b.name) + ": " + text(b.value) +
                                                         " is not between " + text(b.min) +
                                                         " and " + text(b.max));
  }
  return {};
}

}  // namespace

std::span<const setting> setting_table() { return settings; }

const setting* find_setting(std::string_view key) {
  std::string name(key);
  std::ranges::replace(name, '_', '-');
  const auto* const at = std::ranges::find(settings, name, &setting::name);
  return at == settings.end() ? nullptr : at;
}

std::string_view heading_before(const setting& s) {
  constexpr std::array<std::pair<std::string_view, std::string_view>, 4> headings{
      {{"id", "Node and cluster"},
       {"vcpus", "Resources for VMs"},
       {"repl", "Shell, TLS and logging"},
       {"dial", "Tuning and tests"}}};
  for (const auto& [first, heading] : headings)
    if (s.name == first) return heading;
  return {};
}

std::string hint_for_unknown(std::string_view name, std::span<const std::string> known) {
  if (name == "--copies-after") return "it is now called --replicas-after";
  if (name == "copies_after" || name == "copies-after") return "it is now called replicas_after";
  return did_you_mean(name, known);
}

std::string variable_of(std::string_view name) {
  std::string out = "BLIXARD_";
  for (const char c : name)
    out += c == '-' ? '_' : c >= 'a' && c <= 'z' ? static_cast<char>(c - 'a' + 'A') : c;
  return out;
}

std::string key_of(const setting& s) {
  std::string out(s.name);
  std::ranges::replace(out, '-', '_');
  return out;
}

tl::expected<void, config_error> check_config(const node_config& c) {
  return check_membership(c)
      .and_then([&] { return check_network(c); })
      .and_then([&] { return check_http(c); })
      .and_then([&] { return check_timing(c); })
      .and_then([&] { return check_sizes(c); });
}

}  // namespace blixard
