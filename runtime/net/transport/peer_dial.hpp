// Connects to another node for a bulk stream (disk replication, the memory of a migration) and
// verifies that it is the intended node.
//
//   connect() ─► wait until writable ─► send hello_bytes() ─► verify() until it returns a length
//
// Nothing here blocks: the caller polls the stream and moves the bytes. The main channel is dialled
// by session.hpp, which makes the same checks (verify_listener).
#pragma once

#include <memory>
#include <span>
#include <string>
#include <tl/expected.hpp>

#include "runtime/net/tls/tls_stream.hpp"
#include "runtime/net/transport/handshake.hpp"

namespace blixard::net {

class tls_credentials;

/// All errors have the code `unavailable`, except a malformed address and those of
/// verify_listener().
class peer_dial {
 public:
  struct endpoints {
    cluster_id cluster;
    node_id self;
    node_id peer;
    channel chan = channel::disk;
  };
  explicit peer_dial(endpoints ends) : ends_(ends) {}

  /// Starts to connect to `host_and_port`. `tls` is null without TLS; otherwise `scratch` must
  /// outlive the stream.
  [[nodiscard]] tl::expected<std::unique_ptr<byte_stream>, error> connect(
      const std::string& host_and_port, tls_credentials* tls, tls_scratch& scratch);
  /// Returns the first bytes to send.
  [[nodiscard]] std::string hello_bytes() const;
  /// Checks the bytes received so far. Returns the length of the peer's hello, or 0 if it is not
  /// complete yet.
  [[nodiscard]] tl::expected<std::size_t, error> verify(std::span<const std::byte> received) const;
  /// Returns the outcome of the TLS handshake; null without TLS.
  [[nodiscard]] const std::shared_ptr<tls_outcome>& tls() const noexcept { return tls_; }

 private:
  endpoints ends_;
  std::shared_ptr<tls_outcome> tls_;
};

}  // namespace blixard::net
