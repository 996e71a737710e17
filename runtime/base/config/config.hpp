// A node's configuration, and how it is read from flags, environment variables and a TOML file.
//
// One table (settings.cpp) defines each setting's name and parser. Flags override BLIXARD_*
// variables, which override the file, which overrides the defaults below. The whole configuration
// is validated before any thread or socket is created.
//
//   --data-dir D          flag
//   BLIXARD_DATA_DIR=D    variable; lists are comma-separated; outer blanks and quotes are ignored
//   data_dir = "D"        key in the file (or data-dir); lists are arrays, and KEY=VALUE settings
//                         such as label and dial may be tables
//
// A path may start with "~" in any source.
//
// Parsing does no I/O: the environment and the file are supplied through `config_sources`.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/limits.hpp"
#include "runtime/base/os/exit_code.hpp"
#include "runtime/base/text/endpoint.hpp"

namespace blixard {

/// The files for mutual TLS. Either all three are set, or none.
struct tls_files {
  std::string ca;
  std::string cert;
  std::string key;
  /// The files are the cluster's own (DIR/tls), and `ca` is trusted for nodes only.
  bool of_cluster = false;
  /// With `of_cluster`: an optional user-supplied CA that is trusted for clients only.
  std::string clients_ca;

  [[nodiscard]] bool configured() const noexcept {
    return !ca.empty() || !cert.empty() || !key.empty();
  }
  /// Returns the first missing setting ("tls-ca", "tls-cert" or "tls-key"), or an empty string.
  [[nodiscard]] std::string missing() const {
    return ca.empty() ? "tls-ca" : cert.empty() ? "tls-cert" : key.empty() ? "tls-key" : "";
  }
};

/// The settings of the HTTP API and the web UI.
struct http_config {
  std::optional<endpoint> address = endpoint{"127.0.0.1", 7080};  // nullopt disables the server
  bool is_explicit = false;  // set explicitly; if not, the node starts even when the port is taken
  std::string cert;          // replaces the certificate signed by the cluster; requires `key`
  std::string key;
  std::vector<std::string> names;  // extra host names for the certificate signed by the cluster
  std::string page_dir;            // files here override the built-in web UI
};

/// All settings of `blixard node`. Sizes are in bytes and times in milliseconds.
struct node_config {
  node_id id;            // required, 1 or more
  std::string data_dir;  // required
  std::string name;      // default "node-<id>"; a DNS label
  endpoint bind{"127.0.0.1", 7001};
  std::optional<endpoint> advertise;  // default: `bind`, with the actual port
  std::optional<endpoint> second_address;
  /// Returns it with the port of `bind`, unless it has its own.
  [[nodiscard]] std::optional<endpoint> second_endpoint() const {
    if (!second_address || second_address->port != 0) return second_address;
    return endpoint{second_address->host, bind.port};
  }
  endpoint metrics{"127.0.0.1", 9464};
  http_config http;
  std::string vm_metrics = "auto";  // whether /metrics/vms is served: auto | on | off

  bool bootstrap = false;            // create a new cluster; ignored if the node has data
  std::vector<endpoint> join;        // members to contact, to join the cluster or find it again
  std::map<node_id, endpoint> dial;  // overrides the address at which a peer is dialled

  std::uint32_t vcpus = 0;         // capacity to offer; 0 derives it from the host
  std::uint64_t memory_bytes = 0;  // 0 derives it from the host
  std::uint64_t disk_bytes = 0;    // 0 derives it from the data directory's file system
  std::string overcommit;  // conservative | moderate | aggressive; empty if no preset is used
  /// How long a node may be down before its disk replicas are recreated on other nodes.
  std::uint64_t replicas_after_ms = 600'000;
  std::uint64_t keep_unused_images_ms = 600'000;
  std::string image_mirror;  // without a final slash
  std::map<std::string, std::string> labels;
  std::map<std::string, std::string> devices;  // host devices, by name (device_address.hpp)
  std::vector<std::string> backends;           // "qemu", "process"; empty for all available
  std::string guest_kernel;  // for VMs without their own; empty uses the built-in search path
  std::string guest_initrd;

  std::string network = "auto";  // auto | routed | nat | off (apps/node/node_network.hpp)

  bool repl = false;  // run a shell on this process's terminal
  tls_files tls;
  std::string log_level = "info";  // trace | debug | info | warn | error | off

  std::uint32_t tick_ms = limits::tick_ms;
  std::uint32_t heartbeat_ms = limits::heartbeat_ms;
  std::uint32_t election_min_ms = limits::election_min_ms;
  std::uint32_t election_max_ms = limits::election_max_ms;
  std::uint32_t election_rank = 0;         // the available node with the lowest rank should lead
  bool witness = false;                    // join as a voter that stores no data and runs no VMs
  bool adaptive_window = true;             // adapt the amount of unacknowledged data per follower
  bool lease_reads = false;                // as leader, answer reads from the lease
  std::uint32_t clock_drift_percent = 10;  // maximum drift between two nodes, for lease_reads
  bool rejoin = false;                     // not a setting, because it applies to one start
  std::uint64_t snapshot_entries = limits::snapshot_entries;  // entries between snapshots
  std::uint64_t snapshot_rate = 64 * limits::MiB;  // bytes per second to all peers; 0 for no limit
  std::uint64_t segment_bytes = limits::segment_bytes;
  std::uint64_t max_frame_bytes = limits::frame_max_bytes;
  std::uint64_t memory_cap_bytes = 512 * limits::MiB;  // for client requests and their answers
  std::uint64_t seed = 0;  // for all random choices; 0 takes one from the kernel
};

/// Why a configuration was rejected. `message` names the setting and its source: the flag, the
/// variable, or the file and line.
struct config_error {
  exit_code code = exit_code::configuration;
  std::string message;
  std::string hint;  // may be empty
};

/// The sources of settings other than the command line.
struct config_sources {
  /// The environment's BLIXARD_* variables by name.
  std::map<std::string, std::string, std::less<>> variables;
  /// Reads a file. The message of any error is shown to the user.
  std::function<tl::expected<std::string, error>(const std::string& path)> read_file;
  /// The directory that "~" expands to.
  std::string home;
};

/// Returns the sources for this process's environment and file system.
[[nodiscard]] config_sources system_sources();

/// The parsed command line of `blixard node`.
struct node_request {
  node_config config;
  bool help = false;  // --help: print `node_usage()` and exit 0; `config` is not valid
  /// One line per warning, for example an unknown variable or a publicly reachable metrics address.
  std::vector<std::string> warnings;
};

/// Parses the arguments after `blixard node`, the variables and the file, and validates the result.
/// Fails with exit_code::usage for malformed arguments, and exit_code::configuration otherwise. The
/// content of the TLS files is checked later, when they are loaded (exit_code::tls).
[[nodiscard]] tl::expected<node_request, config_error> parse_node_config(
    std::span<const std::string> args, const config_sources& sources);

/// Returns the help text of `blixard node`, generated from the settings table.
[[nodiscard]] std::string node_usage();

}  // namespace blixard
