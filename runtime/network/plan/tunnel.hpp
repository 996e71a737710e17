// Manages the WireGuard interface `bx1`, which encrypts VM traffic between hosts if the cluster has
// TLS.
//
// Each node generates a private key, which is stored only in the interface, and registers the
// public key with the cluster over a connection that its certificate authenticates. A host's key
// permits sending only from the addresses of that node and its VMs.
//
// Uses the kernel's WireGuard, or wireguard-go if the kernel has none.
#pragma once

#include <cstddef>
#include <map>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/network/plan/counted_set.hpp"

namespace blixard::network {

inline constexpr std::size_t tunnel_key_bytes = 32;

/// A WireGuard peer.
struct tunnel_peer {
  std::string at;         // HOST:PORT
  counted_set addresses;  // AllowedIPs
  friend bool operator==(const tunnel_peer&, const tunnel_peer&) = default;
};

class tunnel {
 public:
  /// Creates the interface, or adopts that of an earlier incarnation together with its key. An
  /// error names the missing requirement.
  [[nodiscard]] static tl::expected<tunnel, error> open();

  [[nodiscard]] const std::string& public_key() const noexcept { return public_key_; }
  /// Recreates the interface if it was removed. Returns an error message, or an empty string on
  /// success.
  [[nodiscard]] std::string restore();
  /// Returns false if another program has changed the key or the peers. The next connect() repairs
  /// them.
  [[nodiscard]] bool is_intact();
  /// Configures the peers, keyed by public key. Unchanged peers are not touched, so their packets
  /// in flight are not lost. Returns an error message, or an empty string on success.
  [[nodiscard]] std::string connect(const std::map<std::string, tunnel_peer>& wanted);

 private:
  tunnel() = default;
  [[nodiscard]] std::string make_link() const;

  std::string ip_, wg_;
  std::string private_key_;  // in base64, as `wg` prints it
  std::string public_key_;
  unsigned index_ = 0;       // the interface's ifindex
  bool is_in_sync_ = false;  // the interface's peers match `applied_peers_`
  std::map<std::string, tunnel_peer> applied_peers_;
};

}  // namespace blixard::network
