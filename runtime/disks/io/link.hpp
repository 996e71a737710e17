// One connection from a VM's relay to the replica server on another node.
//
//   dial ─► connecting ─► greeting ─► opening ─► ready ─► messages (wire.hpp)
//            (TCP)         (TLS, hello) (each disk of the VM)
//
// Non-blocking: the owner polls the descriptor and calls turn(). After an error, call close() and
// dial again.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "runtime/disks/io/message_stream.hpp"
#include "runtime/disks/replication/relay.hpp"
#include "runtime/net/transport/peer_dial.hpp"

namespace blixard::disks {

/// Identifies the writing node and its disks. Shared by all links of a VM; must outlive them.
struct writer_info {
  struct disk {
    std::string id;           // binary UUID, uuid_bytes long
    std::uint64_t bytes = 0;  // the size of the disk
    bool unstamped = false;   // true if the disk has no stamp yet, so its stamp is ignored
  };
  node_id self;
  cluster_id cluster;
  std::shared_ptr<net::tls_credentials> tls;  // null: no TLS
  std::vector<disk> disks;                    // at most disks_max
  std::string owner;                          // the contents of vm.json
};

class link {
 public:
  enum class state : std::uint8_t { closed, connecting, greeting, opening, ready };
  /// `scratch` is the calling thread's TLS buffer; it is unused without TLS.
  link(const writer_info& writer, net::tls_scratch& scratch) : writer_(writer), scratch_(scratch) {}

  /// Starts connecting. `where` is the host:port that the other node advertises. `generation` is
  /// that of the writer's current decision.
  [[nodiscard]] tl::expected<void, error> dial(node_id to, const std::string& where,
                                               std::uint64_t generation);
  void close() noexcept;

  [[nodiscard]] state now() const noexcept { return state_; }
  [[nodiscard]] int fd() const noexcept;  // -1 if closed
  [[nodiscard]] short events() const noexcept;
  /// Returns the combined stamp of the remote disks. Valid once the link is ready.
  [[nodiscard]] replication::stamp remote_stamp() const noexcept {
    return remote_stamp_.value_or(replication::stamp{});
  }
  [[nodiscard]] bool is_ready() const noexcept { return state_ == state::ready; }
  /// Returns true if data has arrived since the last call.
  [[nodiscard]] bool take_activity() noexcept { return std::exchange(has_activity_, false); }

  /// Call when poll reports an event on the socket. Then call next() until it returns nothing.
  [[nodiscard]] tl::expected<void, error> turn();
  /// Returns the next received message; nothing if there is none or the link is not ready.
  [[nodiscard]] tl::expected<std::optional<message_stream::received>, error> next();
  /// Queues a message, which flush() sends. Precondition: the link is ready.
  void send(const message& m, slice body = {}, std::optional<std::uint32_t> crc = {}) {
    stream_->send(m, std::move(body), crc);
  }
  [[nodiscard]] bool wants_flush() const noexcept {
    return stream_ && stream_->queued_bytes() > 0 && state_ != state::connecting;
  }
  [[nodiscard]] tl::expected<void, error> flush() { return stream_->flush(); }

 private:
  [[nodiscard]] tl::expected<void, error> read_hello();
  void open_disks();
  [[nodiscard]] tl::expected<void, error> read_open_replies();

  const writer_info& writer_;
  net::tls_scratch& scratch_;
  state state_ = state::closed;
  std::optional<net::peer_dial> dial_;
  std::uint64_t generation_ = 0;
  std::unique_ptr<message_stream> stream_;
  std::size_t opened_ = 0;
  std::optional<replication::stamp> remote_stamp_;  // ignores disks marked `unstamped`
  bool has_activity_ = false;
};

}  // namespace blixard::disks
