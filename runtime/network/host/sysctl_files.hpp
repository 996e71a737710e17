// What the host's files of kernel settings say (sysctl): those that are loaded at each boot, and by
// programs that set the network up anew.
#pragma once

#include <string>

namespace blixard::network {

/// The file that gives `setting`, as "net.ipv4.ip_forward", that value once all are loaded; empty:
/// none does. `root`: "/", but in tests.
[[nodiscard]] std::string file_that_sets(const std::string& setting, const std::string& value,
                                         const std::string& root = "/");

}  // namespace blixard::network
