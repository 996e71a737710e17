// The way from a VM's relay to a copy on another node: one connection, until it is lost.
//
//   dial ─► connecting ─► greeting ─► opening ─► ready ─► messages (wire.hpp)
//            (TCP)         (TLS, hello) (each disk of the VM)
//
// Non-blocking; whoever owns it polls and calls turn(). An error ends it: close() and dial again.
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

/// Who writes, and what. The same for all links of a VM; outlives them.
struct writer_info {
  struct disk {
    std::string id;           // uuid_bytes
    std::uint64_t bytes = 0;  // its size
    bool unstamped = false;   // as relay_thread::disk has it
  };
  node_id self;
  cluster_id cluster;
  std::shared_ptr<net::tls_credentials> tls;  // null: without TLS
  std::vector<disk> disks;                    // at most disks_max
  std::string owner;                          // the text of vm.json
};

class link {
 public:
  enum class state : std::uint8_t { closed, connecting, greeting, opening, ready };
  /// `scratch`: of the thread; used with TLS only.
  link(const writer_info& who, net::tls_scratch& scratch) : who_(who), scratch_(scratch) {}

  /// `where`: host:port as the other node tells it. `generation`: of the writer's decision.
  [[nodiscard]] tl::expected<void, error> dial(node_id to, const std::string& where,
                                               std::uint64_t generation);
  void close() noexcept;

  [[nodiscard]] state now() const noexcept { return state_; }
  [[nodiscard]] int fd() const noexcept;  // -1: closed
  [[nodiscard]] short events() const noexcept;
  /// What all disks there say; once ready.
  [[nodiscard]] replication::stamp told() const noexcept {
    return told_.value_or(replication::stamp{});
  }
  /// Something came since the last call.
  [[nodiscard]] bool take_heard() noexcept { return std::exchange(heard_, false); }

  /// The socket is ready for something. Then take what came by next() until there is nothing.
  [[nodiscard]] tl::expected<void, error> turn();
  /// The next message of one that is ready.
  [[nodiscard]] tl::expected<std::optional<message_stream::received>, error> next();
  /// Precondition: ready. Leaves with flush().
  void send(const message& m, slice body = {}, std::optional<std::uint32_t> crc = {}) {
    stream_->send(m, std::move(body), crc);
  }
  [[nodiscard]] bool wants_flush() const noexcept {
    return stream_ && stream_->queued_bytes() > 0 && state_ != state::connecting;
  }
  [[nodiscard]] tl::expected<void, error> flush() { return stream_->flush(); }

 private:
  [[nodiscard]] tl::expected<void, error> hear_hello();
  void open_disks();
  [[nodiscard]] tl::expected<void, error> hear_opened();

  const writer_info& who_;
  net::tls_scratch& scratch_;
  state state_ = state::closed;
  std::optional<net::peer_dial> dial_;
  std::uint64_t generation_ = 0;
  std::unique_ptr<message_stream> stream_;
  std::size_t opened_ = 0;
  std::optional<replication::stamp> told_;  // by those that are to prove something
  bool heard_ = false;
};

}  // namespace blixard::disks
