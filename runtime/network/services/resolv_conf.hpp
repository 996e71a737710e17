// The host's own name servers, as resolv.conf(5) has them: how the host asks is how its VMs are
// asked for. Pure.
#pragma once

#include <chrono>
#include <string>
#include <string_view>
#include <vector>

namespace blixard::network {

struct name_servers {
  /// Addresses as getaddrinfo reads them: "9.9.9.9", "fe80::1%eth0". In this order.
  std::vector<std::string> at;
  std::chrono::seconds timeout{2};  // then the next one is asked
  int rounds = 2;
  bool takes_turns = false;  // each question begins with another one
  bool by_tcp = false;       // always
};

/// Without any the host has one itself.
[[nodiscard]] name_servers read_resolv_conf(std::string_view text);

}  // namespace blixard::network
