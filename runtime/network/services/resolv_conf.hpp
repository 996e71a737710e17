// Parses resolv.conf(5), so that guests' queries are forwarded in the same way as the host's own.
// Pure.
#pragma once

#include <chrono>
#include <string>
#include <string_view>
#include <vector>

namespace blixard::network {

struct name_servers {
  /// Numeric addresses for getaddrinfo(), such as "9.9.9.9" or "fe80::1%eth0", in the order to try.
  std::vector<std::string> at;
  std::chrono::seconds timeout{2};  // per server, before the next one is tried
  int rounds = 2;
  bool rotates = false;  // "rotate": each query starts with a different server
  bool by_tcp = false;   // "use-vc": always use TCP
};

/// If the file lists no server, the result has 127.0.0.1.
[[nodiscard]] name_servers read_resolv_conf(std::string_view text);

}  // namespace blixard::network
