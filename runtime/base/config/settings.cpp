#include "runtime/base/config/settings.hpp"

#include <algorithm>
#include <array>
#include <vector>

#include "runtime/base/text/device_address.hpp"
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

/// Stores the value of a parse, or passes its error on.
template <class To, class From>
applied store(To& to, tl::expected<From, error>&& from) {
  if (!from) return tl::unexpected(std::move(from.error()));
  to = static_cast<To>(*from);
  return {};
}

std::string in_small_letters(std::string text) {
  for (auto& c : text)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  return text;
}

applied store_bool(bool& to, const std::string& v) {
  const auto word = in_small_letters(v);
  constexpr std::array yes{"true", "yes", "on", "1"};
  constexpr std::array no{"false", "no", "off", "0"};
  const bool is_yes = std::ranges::find(yes, word) != yes.end();
  if (!is_yes && std::ranges::find(no, word) == no.end())
    return invalid_setting("\"" + v + "\" is neither true nor false");
  to = is_yes;
  return {};
}

applied store_text(std::string& to, const std::string& v) {
  if (v.empty()) return invalid_setting("the value is empty");
  to = v;
  return {};
}

applied store_milliseconds(std::uint32_t& to, const std::string& v) {
  return store(to, parse_unsigned(v, 600'000));
}

/// One of a few words, in any case; the error names the nearest.
applied store_choice(std::string& to, const std::string& v, std::vector<std::string> choices) {
  auto word = in_small_letters(v);
  if (std::ranges::find(choices, word) != choices.end()) {
    to = std::move(word);
    return {};
  }
  std::string all;
  for (const auto& c : choices) all += (all.empty() ? "" : ", ") + c;
  return invalid_setting("\"" + v + "\" is not one of " + all, did_you_mean(v, choices));
}

/// Also by the names that the log itself has for them.
applied set_log_level(node_config& c, const std::string& v) {
  auto word = in_small_letters(v);
  if (word == "warning") word = "warn";
  if (word == "err") word = "error";
  return store_choice(c.log_level, word,
                      {"trace", "debug", "info", "warn", "error", "critical", "off"});
}

applied append_endpoints(std::vector<endpoint>& to, const std::string& v) {
  auto some = parse_endpoints(v);
  if (!some) return tl::unexpected(std::move(some.error()));
  for (auto& e : *some) {
    if (e.port == 0) return invalid_setting("\"" + v + "\": port 0 cannot be dialled");
    to.push_back(std::move(e));
  }
  return {};
}

applied set_advertise(node_config& c, const std::string& v) {
  auto e = parse_endpoint(v);
  if (!e) return tl::unexpected(std::move(e.error()));
  if (e->port == 0) return invalid_setting("others cannot dial port 0");
  c.advertise = std::move(*e);
  return {};
}

applied set_http(node_config& c, const std::string& v) {
  c.http.is_chosen = true;
  c.http.address.reset();
  if (in_small_letters(v) == "off") return {};
  return store(c.http.address, parse_endpoint(v));
}

applied add_http_name(node_config& c, const std::string& v) {
  const auto name = in_small_letters(v);
  if (!is_host_name(name))
    return invalid_setting("\"" + v + "\" is not the name or the address of a host",
                           "such as cloud.example.org or 192.168.1.10");
  c.http.names.push_back(name);
  return {};
}

applied set_name(node_config& c, const std::string& v) {
  if (!is_dns_label(v))
    return invalid_setting("\"" + v + "\" is not a name", std::string(dns_label_hint));
  c.name = v;
  return {};
}

applied add_label(node_config& c, const std::string& v) {
  const auto equals = v.find('=');
  if (equals == std::string::npos || equals == 0)
    return invalid_setting("\"" + v + "\" is not a label", "write KEY=VALUE, such as zone=a");
  if (!is_utf8(v)) return invalid_setting("the label " + v.substr(0, equals) + " is not UTF-8");
  const auto key = v.substr(0, equals);
  if (key.size() > limits::name_max_bytes || v.size() - equals - 1 > limits::name_max_bytes)
    return invalid_setting("\"" + v + "\": key and value of a label have at most 63 bytes");
  if (!c.labels.emplace(key, v.substr(equals + 1)).second)
    return invalid_setting("label " + key + " is given twice");
  return {};
}

applied add_host_device(node_config& c, const std::string& v) {
  const auto equals = v.find('=');
  const auto name = v.substr(0, equals);
  if (equals == std::string::npos || !is_dns_label(name))
    return invalid_setting("\"" + v + "\" is not NAME=ADDRESS", "such as dongle=usb:0529:0001");
  const auto address = parse_device_address(std::string_view{v}.substr(equals + 1));
  if (!address) return tl::unexpected(address.error());
  if (c.devices.contains(name)) return invalid_setting("device " + name + " is given twice");
  for (const auto& [other, text] : c.devices)
    if (const auto has = parse_device_address(text); has && overlap(*has, *address))
      return invalid_setting("devices " + other + " and " + name + " are the same one",
                             "name USB devices of one kind by their ports, such as usb:1-2");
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
    return invalid_setting("\"" + v + "\" is not ID=HOST:PORT", "such as 2=127.0.0.1:7102");
  auto e = parse_endpoint(std::string_view(v).substr(equals + 1));
  if (!e) return tl::unexpected(std::move(e.error()));
  if (e->port == 0) return invalid_setting("\"" + v + "\": port 0 cannot be dialled");
  if (!c.dial.emplace(node_id{*id}, std::move(*e)).second)
    return invalid_setting("node " + std::to_string(*id) + " is given twice");
  return {};
}

applied set_id(node_config& c, const std::string& v) {
  auto n = parse_unsigned(v);
  if (!n) return tl::unexpected(std::move(n.error()));
  if (*n == 0) return invalid_setting("node ids begin at 1");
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
    setting{"id", "N", single, "id of this node, 1 or more (required)", set_id},
    setting{"data-dir", "DIR", single,
            "folder for the log, the snapshots and the disks of VMs (required)",
            [](cfg& c, str v) { return store_text(c.data_dir, v); }},
    setting{"bind", "HOST:PORT", single,
            "address to listen on, for nodes and clients [127.0.0.1:7001]",
            [](cfg& c, str v) { return store(c.bind, parse_endpoint(v)); }},
    setting{"advertise", "HOST:PORT", single, "address that others should use [the one of --bind]",
            set_advertise},
    setting{"bootstrap", "", toggle, "make a new cluster with this node",
            [](cfg& c, str v) { return store_bool(c.bootstrap, v); }},
    setting{"join", "HOST:PORT", list,
            "members of the cluster to join, or to find again after a move",
            [](cfg& c, str v) { return append_endpoints(c.join, v); }},
    setting{"witness", "", toggle, "join as a voter that has no data and runs no VMs",
            [](cfg& c, str v) { return store_bool(c.witness, v); }},
    setting{"metrics", "HOST:PORT", single,
            "address of the HTTP server for Prometheus [127.0.0.1:9464]",
            [](cfg& c, str v) { return store(c.metrics, parse_endpoint(v)); }},
    setting{"vm-metrics", "auto|on|off", single,
            "name VMs on /metrics/vms [auto: only without TLS, on loopback]",
            [](cfg& c, str v) {
              return store_choice(c.vm_metrics, v, {"auto", "on", "off"});
            }},
    setting{"http", "HOST:PORT", single,
            "address of the API and the web page, or off [127.0.0.1:7080]", set_http},
    setting{"name", "NAME", single, "name of this node, for people [node-ID]", set_name},
    setting{"vcpus", "N", single, "processors to offer to VMs [four times the host's]",
            [](cfg& c, str v) { return store(c.vcpus, parse_unsigned(v, 1'000'000)); }},
    setting{"memory", "SIZE", single, "memory to offer to VMs [nine tenths of the host's]",
            [](cfg& c, str v) { return store(c.memory_bytes, parse_amount(v)); }},
    setting{"disk", "SIZE", single, "disk space to offer to VMs [what the file system has]",
            [](cfg& c, str v) { return store(c.disk_bytes, parse_amount(v)); }},
    setting{"overcommit", "HOW", single,
            "how much of the host to offer: conservative, moderate or aggressive",
            [](cfg& c, str v) {
              return store_choice(c.overcommit, v, {"conservative", "moderate", "aggressive"});
            }},
    setting{"replicas-after", "DURATION", single,
            "copy the disks of a node elsewhere after it is down this long [10m]",
            [](cfg& c, str v) { return store(c.copies_after_ms, parse_duration_ms(v)); },
            "copies-after"},
    setting{"label", "K=V", table, "a label of this node, which VMs can require", add_label},
    setting{"device", "NAME=ADDRESS", table,
            "a device for VMs, such as dongle=usb:0529:0001 or gpu=pci:03:00.0", add_host_device},
    setting{"backend", "qemu|process", list,
            "backends that VMs may use on this node [all that work]", add_backend},
    setting{"guest-kernel", "FILE", single, "kernel for VMs that name none [that of blixard guest]",
            [](cfg& c, str v) { return store_text(c.guest_kernel, v); }},
    setting{"guest-initrd", "FILE", single, "initrd for VMs that name none [that of blixard guest]",
            [](cfg& c, str v) { return store_text(c.guest_initrd, v); }},
    setting{"network", "auto|routed|nat|off", single,
            "whether VMs get addresses [auto: if other hosts reach this one]",
            [](cfg& c, str v) {
              return store_choice(c.network, v, {"auto", "routed", "nat", "off"});
            }},
    setting{"repl", "", toggle, "open a shell on this terminal",
            [](cfg& c, str v) { return store_bool(c.repl, v); }},
    setting{"tls-ca", "FILE", single, "TLS: your own authority; alone: one for clients only",
            [](cfg& c, str v) { return store_text(c.tls.ca, v); }},
    setting{"tls-cert", "FILE", single, "TLS: certificate of this node, for URI:blixard://node/ID",
            [](cfg& c, str v) { return store_text(c.tls.cert, v); }},
    setting{"tls-key", "FILE", single, "TLS: private key of this node",
            [](cfg& c, str v) { return store_text(c.tls.key, v); }},
    setting{"http-name", "NAME", list, "TLS: one more name of this host, for the API's certificate",
            add_http_name},
    setting{"http-cert", "FILE", single, "TLS: your own certificate for the API and the web page",
            [](cfg& c, str v) { return store_text(c.http.cert, v); }},
    setting{"http-key", "FILE", single, "TLS: private key of that certificate",
            [](cfg& c, str v) { return store_text(c.http.key, v); }},
    setting{"log-level", "LEVEL", single,
            "what to log: trace, debug, info, warn, error, critical, off [info]", set_log_level},
    setting{"dial", "ID=HOST:PORT", table,
            "connect to node ID at this address, not at the advertised one", add_dial},
    setting{"tick-ms", "N", single, "unit of Raft's time, in milliseconds [10]",
            [](cfg& c, str v) { return store_milliseconds(c.tick_ms, v); }},
    setting{"heartbeat-ms", "N", single, "time between the heartbeats of a leader [50]",
            [](cfg& c, str v) { return store_milliseconds(c.heartbeat_ms, v); }},
    setting{"election-min-ms", "N", single, "shortest election timeout [150]",
            [](cfg& c, str v) { return store_milliseconds(c.election_min_ms, v); }},
    setting{"election-max-ms", "N", single, "longest election timeout [300]",
            [](cfg& c, str v) { return store_milliseconds(c.election_max_ms, v); }},
    setting{"election-rank", "N", single, "who should lead: 0 before 1, and so on up to 15 [0]",
            [](cfg& c, str v) {
              return store(c.election_rank, parse_unsigned(v, limits::election_rank_max));
            }},
    setting{"window", "HOW", single,
            "how much to send ahead to a follower: adaptive or fixed [adaptive]",
            [](cfg& c, str v) {
              std::string how;
              auto ok = store_choice(how, v, {"adaptive", "fixed"});
              c.adaptive_window = how != "fixed";
              return ok;
            }},
    setting{"reads", "HOW", single,
            "how a leader confirms reads: quorum, or lease (trusts clocks) [quorum]",
            [](cfg& c, str v) {
              std::string how;
              auto ok = store_choice(how, v, {"quorum", "lease"});
              c.lease_reads = how == "lease";
              return ok;
            }},
    setting{"clock-drift-percent", "N", single,
            "how far clocks may drift apart, for --reads lease [10]",
            [](cfg& c, str v) {
              return store(c.clock_drift_percent,
                           parse_unsigned(v, limits::clock_drift_max_percent));
            }},
    setting{"snapshot-entries", "N", single, "log entries between two snapshots [100000]",
            [](cfg& c, str v) { return store(c.snapshot_entries, parse_unsigned(v)); }},
    setting{"snapshot-rate", "SIZE", single,
            "how fast to send snapshots, per second; 0: no limit [64M]",
            [](cfg& c, str v) { return store(c.snapshot_rate, parse_size(v)); }},
    setting{"segment-bytes", "SIZE", single, "size of a file of the log [64M]",
            [](cfg& c, str v) { return store(c.segment_bytes, parse_size(v)); }},
    setting{"max-frame-bytes", "SIZE", single, "largest message to accept [8M]",
            [](cfg& c, str v) { return store(c.max_frame_bytes, parse_size(v)); }},
    setting{"memory-cap", "SIZE", single,
            "memory for clients, half for requests, half for answers [512M]",
            [](cfg& c, str v) { return store(c.memory_cap_bytes, parse_size(v)); }},
    setting{"page-dir", "DIR", single, "serve the web page from this folder, to work on it",
            [](cfg& c, str v) { return store_text(c.http.page_dir, v); }},
    setting{"seed", "N", single, "seed for random choices, for tests [from the kernel]",
            [](cfg& c, str v) { return store(c.seed, parse_unsigned(v)); }},
};

tl::unexpected<config_error> setting_error(exit_code code, std::string message,
                                           std::string hint = {}) {
  return tl::unexpected(config_error{code, std::move(message), std::move(hint)});
}

tl::expected<void, config_error> check_membership(const node_config& c) {
  if (!c.id) return setting_error(exit_code::usage, "id is missing", "give --id N (1 or more)");
  if (c.data_dir.empty())
    return setting_error(exit_code::usage, "data-dir is missing", "give --data-dir DIR");
  if (c.bootstrap && !c.join.empty())
    return setting_error(exit_code::usage, "bootstrap and join exclude each other",
                         "--bootstrap makes a new cluster, --join enters an existing one");
  if (c.bootstrap && c.witness)
    return setting_error(exit_code::usage, "bootstrap and witness exclude each other",
                         "a cluster begins with a node that has data");
  if (c.dial.contains(c.id))
    return setting_error(exit_code::configuration, "dial names this node itself",
                         "dial is for the other nodes");
  return {};
}

tl::expected<void, config_error> check_network(const node_config& c) {
  if (c.tls.configured() && !c.tls.missing().empty())
    return setting_error(exit_code::configuration, c.tls.missing() + " is missing",
                         "mutual TLS needs tls-ca, tls-cert and tls-key together");
  if (!c.tls.configured() && !is_loopback(c.bind))
    return setting_error(
        exit_code::configuration,
        "bind: " + to_string(c.bind) + " is not a loopback address and there is no TLS",
        "an open port without mutual TLS is refused: `blixard init` and `blixard join` set "
        "it up. Or give tls-ca, tls-cert and tls-key, or bind to 127.0.0.1 or [::1]");
  if ((c.bind.host == "0.0.0.0" || c.bind.host == "::") && !c.advertise)
    return setting_error(
        exit_code::configuration,
        "bind: " + to_string(c.bind) + " is not an address that others can connect to",
        "set advertise to the address at which they reach this node, such as 192.168.1.10:7001");
  return {};
}

tl::expected<void, config_error> check_http(const node_config& c) {
  if (c.http.cert.empty() != c.http.key.empty())
    return setting_error(exit_code::configuration, "http-cert and http-key are needed together");
  if (c.tls.configured()) return {};
  constexpr const char* get_tls =
      "without TLS a cluster cannot know who asks: `blixard init` sets up one with TLS";
  if (c.http.address && !is_loopback(*c.http.address))
    return setting_error(
        exit_code::configuration,
        "http: " + to_string(*c.http.address) + " is not a loopback address and there is no TLS",
        get_tls);
  if (!c.http.cert.empty())
    return setting_error(exit_code::configuration, "http-cert is for a cluster with TLS", get_tls);
  return {};
}

tl::expected<void, config_error> check_timing(const node_config& c) {
  const auto wrong = [](std::string what) {
    return setting_error(
        exit_code::configuration, std::move(what),
        "tick <= heartbeat, 2 x heartbeat <= shortest election timeout < longest one");
  };
  if (c.tick_ms == 0) return wrong("tick-ms is 0");
  if (c.heartbeat_ms < c.tick_ms) return wrong("heartbeat-ms is shorter than tick-ms");
  if (c.election_min_ms < 2 * c.heartbeat_ms)
    return wrong("election-min-ms is shorter than two heartbeats");
  if (c.election_max_ms <= c.election_min_ms)
    return wrong("election-max-ms is not longer than election-min-ms");
  return {};
}

// What nodes send each other must fit, or a member never gets it: the longest are lists on their
// way through a follower and appends full of short entries.
constexpr std::uint64_t frame_min_bytes = 6 * limits::MiB;
static_assert(limits::list_max_bytes + limits::value_max_bytes < frame_min_bytes);
static_assert(frame_min_bytes <= limits::frame_max_bytes);

tl::expected<void, config_error> check_sizes(const node_config& c) {
  struct bound {
    std::string_view name;
    std::uint64_t value, min, max;
  };
  // A cluster registers no node with more. A preset offers more than it is given.
  constexpr std::uint64_t labels_max = 64;
  const auto offered_max = std::uint64_t{1} << (c.overcommit.empty() ? 50 : 49);
  const std::array bounds{
      bound{"memory", c.memory_bytes, 0, offered_max},
      bound{"disk", c.disk_bytes, 0, offered_max},
      bound{"labels", c.labels.size(), 0, labels_max},
      bound{"devices", c.devices.size(), 0, labels_max},
      bound{"snapshot-entries", c.snapshot_entries, 1, std::uint64_t{1} << 40},
      bound{"segment-bytes", c.segment_bytes, 64 * limits::KiB, 2 * limits::GiB},
      bound{"max-frame-bytes", c.max_frame_bytes, frame_min_bytes, 512 * limits::MiB},
      bound{"memory-cap", c.memory_cap_bytes, 16 * limits::MiB, std::uint64_t{1} << 50},
  };
  for (const auto& b : bounds)
    if (b.value < b.min || b.value > b.max)
      return setting_error(exit_code::configuration,
                           std::string(b.name) + ": " + std::to_string(b.value) + " is not from " +
                               format_size(b.min) + " to " + format_size(b.max));
  return {};
}

}  // namespace

std::span<const setting> setting_table() { return settings; }

const setting* find_setting(std::string_view key) {
  std::string name(key);
  std::ranges::replace(name, '_', '-');
  const auto* const at = std::ranges::find_if(settings, [&](const setting& s) {
    return s.name == name || (!s.alias.empty() && s.alias == name);
  });
  return at == settings.end() ? nullptr : at;
}

std::string_view heading_before(const setting& s) {
  constexpr std::array<std::pair<std::string_view, std::string_view>, 4> headings{
      {{"id", "The node and its cluster"},
       {"vcpus", "What the node offers to VMs"},
       {"repl", "Shell, TLS and log"},
       {"dial", "Tuning and tests"}}};
  for (const auto& [first, heading] : headings)
    if (s.name == first) return heading;
  return {};
}

std::string help_of(const setting& s) {
  return std::string(s.help) + (s.alias.empty() ? "" : " (alias: --" + std::string(s.alias) + ")");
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
