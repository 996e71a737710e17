// Reads the host's sysctl configuration files. They are applied at every boot, and again by
// programs that reconfigure the network.
#pragma once

#include <string>

namespace blixard::network {

/// Returns the file that determines the final value of `setting` (such as "net.ipv4.ip_forward"),
/// if that value is `value`. Otherwise returns an empty string. `root` is "/" except in tests.
[[nodiscard]] std::string file_that_sets(const std::string& setting, const std::string& value,
                                         const std::string& root = "/");

}  // namespace blixard::network
