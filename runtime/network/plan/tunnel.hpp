// What goes from host to host, encrypted: a link of WireGuard, `bx1`, where the cluster has TLS.
//
// Each node makes a key of its own, which never leaves the kernel's link, and registers the public
// part; certificates vouch for that. Whoever has the key of a host sends from the addresses of the
// VMs there, and from no others.
//
// By the kernel, or by wireguard-go where the kernel has none.
#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard::network {

inline constexpr std::size_t tunnel_key_bytes = 32;

/// A node at the other end.
struct far_end {
  std::string at;         // HOST:PORT
  std::string addresses;  // that are there, with commas between
  friend bool operator==(const far_end&, const far_end&) = default;
};

class tunnel {
 public:
  /// Makes the link, or takes over the one of a former life with its key. Errors: what is missing.
  [[nodiscard]] static tl::expected<tunnel, error> open();

  [[nodiscard]] const std::string& public_key() const noexcept { return public_key_; }
  /// Makes the link again where somebody has removed it. The answer is what the tools said; empty:
  /// it is there.
  [[nodiscard]] std::string restore();
  /// False: somebody has changed its ends, which the next connect() makes right.
  [[nodiscard]] bool is_whole();
  /// By public key. What has not changed is not touched, so that nothing on its way there is lost.
  /// Answer: as restore().
  [[nodiscard]] std::string connect(const std::map<std::string, far_end>& wanted);

 private:
  tunnel() = default;
  [[nodiscard]] std::string make_link() const;

  std::string ip_, wg_;
  std::string private_key_;  // as the tools write it
  std::string public_key_;
  unsigned index_ = 0;     // of the link
  bool is_known_ = false;  // its ends are `made_`
  std::map<std::string, far_end> made_;
};

}  // namespace blixard::network
