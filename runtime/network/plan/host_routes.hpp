// Reads the host's IPv4 routes from the JSON output of `ip route`.
#pragma once

#include <string>
#include <string_view>
#include <vector>

namespace blixard::network {

/// A route that delivers packets. A multipath route has one entry for each path.
struct host_route {
  std::string to;            // an address or a subnet; "0.0.0.0/0" for a default route
  std::string gateway = {};  // empty if there is none
  std::string link = {};     // the interface's name
  bool is_default = false;   // a default route in the main table
  bool is_ours = false;      // a node has added it
  friend bool operator==(const host_route&, const host_route&) = default;
};
using host_routes = std::vector<host_route>;

/// Parses the output of `ip -json -Numeric route`. Omits routes that discard their packets. Pure.
[[nodiscard]] host_routes parse_routes(std::string_view json);
/// Returns the routes of all tables, which includes the host's own addresses. Blocks.
[[nodiscard]] host_routes routes_of_host();

}  // namespace blixard::network
