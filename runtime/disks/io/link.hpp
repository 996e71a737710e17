// One connection from a VM's relay to the replica server on another node.
//
//   dial ─► connecting ─► greeting ─► opening ─► ready ─► messages (wire.hpp)
//            (TCP)         (TLS, hello) (each disk of the VM)
//
// Non-blocking: the owner polls the descriptor and calls turn(). After an error, call close() and
// dial again.
#pragma once

#include <atomic>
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
#include "runtime/disks/io/send_thread.hpp"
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
  /// `scratch` is the calling thread's TLS buffer; it is unused without TLS. With `is_frozen`,
  /// large writes go through a send_thread, which obeys that flag.
  link(const writer_info& writer, net::tls_scratch& scratch,
       const std::atomic<bool>* is_frozen = nullptr)
      : writer_(writer), scratch_(scratch), is_frozen_(is_frozen) {}

  /// Starts connecting. `where` is the host:port that the other node advertises. `generation` is
  /// that of the writer's current decision.
  [[nodiscard]] tl::expected<void, error> dial(node_id to, const std::string& where,
                                               std::uint64_t generation);
  void close() noexcept;
  /// Like close(), but also discards the data in the kernel's send buffer.
  void reset() noexcept;

  [[nodiscard]] state now() const noexcept { return state_; }
  /// What to poll for turn(); -1 if closed. Both may change with each call of turn() or flush().
  [[nodiscard]] int fd() const noexcept;
  [[nodiscard]] short events() const noexcept;
  /// Returns the combined stamp of the remote disks. Valid once the link is ready.
  [[nodiscard]] replication::stamp remote_stamp() const noexcept {
    return remote_stamp_.value_or(replication::stamp{});
  }
  [[nodiscard]] bool is_ready() const noexcept { return state_ == state::ready; }

  /// Call when poll reports an event on fd(). Then call next() until it returns nothing.
  [[nodiscard]] tl::expected<void, error> turn();
  /// Returns the next received message; nothing if there is none or the link is not ready.
  [[nodiscard]] tl::expected<std::optional<message_stream::received>, error> next();
  /// Queues a message, which flush() sends. Precondition: the link is ready.
  void send(const message& m, slice body = {}, std::optional<std::uint32_t> crc = {});
  [[nodiscard]] bool wants_flush() const noexcept;
  [[nodiscard]] tl::expected<void, error> flush();
  /// Returns false unless another thread has the socket. Otherwise takes it back, so that the next
  /// turn() sees every reply that has arrived.
  [[nodiscard]] bool recall();

 private:
  [[nodiscard]] bool is_lent() const noexcept { return sender_ && sender_->has_stream(); }
  [[nodiscard]] bool is_worth_lending() const noexcept;
  [[nodiscard]] tl::expected<void, error> read_hello();
  void open_disks();
  [[nodiscard]] tl::expected<void, error> read_open_replies();

  const writer_info& writer_;
  net::tls_scratch& scratch_;
  const std::atomic<bool>* const is_frozen_;
  state state_ = state::closed;
  std::optional<net::peer_dial> dial_;
  std::uint64_t generation_ = 0;
  std::unique_ptr<message_stream> stream_;
  std::unique_ptr<send_thread> sender_;  // from the first large write on
  bool is_recalled_ = false;
  std::size_t opened_ = 0;
  std::optional<replication::stamp> remote_stamp_;  // ignores disks marked `unstamped`
};

}  // namespace blixard::disks
