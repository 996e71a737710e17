// Reads the IPv4 routes that the kernel and other programs have added to this host.
#pragma once

#include <string>
#include <vector>

namespace blixard::network {

/// A route that delivers packets. A multipath route has one entry for each path.
struct host_route {
  std::string to;            // an address or a subnet; "0.0.0.0/0" for a default route
  std::string gateway = {};  // empty if there is none
  std::string link = {};     // the interface's name
  bool is_default = false;   // a default route in the main table
  friend bool operator==(const host_route&, const host_route&) = default;
};
using host_routes = std::vector<host_route>;

/// Returns the routes of all tables, which includes the host's own addresses. Omits our routes, and
/// those that discard their packets.
[[nodiscard]] host_routes routes_of_host();

}  // namespace blixard::network
