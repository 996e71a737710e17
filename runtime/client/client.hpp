// The client's side of the protocol: a few connections, many requests in flight, one thread.
//
// Each lane is one connection: TCP, our hello, the node's hello, then frames, pipelined. Answers
// come back in any order and are matched by request id. Frames of one turn are gathered into one
// write.
//
// When a node is gone (refused, silent, hello refused, connection lost) the lane goes to the next
// address; each address is tried once per round. A request moves with the lane only while none of
// its bytes was given to the kernel; after that its outcome is unknown and it fails with
// errc::connection_lost. No command is sent twice, but for one that a node which stops has refused:
// that goes on to the next address, once to each. When a round fails, what waits fails with
// errc::unavailable: surely not sent. Where an address neither took nor refused the connection, or
// did not greet, another round begins, with more patience, as long as somebody has time to wait.
//
// A node may also hang with its connections open. When it owes an answer and has said nothing for a
// second, not even to a ping, or when a request gets no answer in time and nothing at all came on
// its connection since it was sent, the lane goes to the next address with what is new (back to the
// same one only when no other can be reached). The old connection stays for what is outstanding
// there. The next node is asked who leads: is it another one than the node that hangs, then
// commands fail with errc::leadership_lost and linearizable reads are asked again. What any node
// can answer waits until it is answered or late. With one address nothing of this happens.
//
// A node that does not lead passes commands and linearizable reads on, and its answer says to whom.
// From then on such requests take a lane that is connected to that node, where there is one, and
// save a hop; lanes that have nothing to do yet connect for that. What any node can answer, and
// what would be too much for one connection, stays on its own lane.
//
// With TLS the other side must have a node's certificate; which node is up to the address. What the
// two hold against each other is told as errc::unauthenticated, with the remedy.
//
// Not thread-safe: one thread submits and processes.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "messages/limits.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/client/port.hpp"

namespace blixard::net {
class tls_credentials;
}

namespace blixard::client {

/// Who says hello. With TLS its certificate says so, too.
struct greeting {
  node_id node;           // 0: nobody has said hello
  cluster_id cluster;     // 0: of none yet, or it does not tell
  std::string authority;  // that has signed its certificate, as a word has it; empty: no TLS
};

struct options {
  std::vector<endpoint> addresses;          // at least one
  std::size_t lanes = 1;                    // connections; lane i starts at address i mod n
  std::uint32_t connect_timeout_ms = 1000;  // per address until the node's hello, at first
  std::size_t max_frame_bytes = limits::frame_max_bytes;
  cluster_id cluster;                         // whose nodes alone may answer; 0: any
  std::shared_ptr<net::tls_credentials> tls;  // null: without TLS
  std::string token;  // the secret of a word, which says who this is; empty: the certificate does
  /// With `tls`: a node on a loopback address that has no TLS is asked without, and without
  /// `token`.
  bool plain_on_loopback = false;
  std::function<void(const greeting&)> on_greeting;  // of each node that takes this client
  std::string hint_if_tls;                           // without `tls`, for where a node wants it
  std::string hint_if_unreached;                     // empty: the usual one
};

/// Why an address was given up where nothing came back: nobody can tell what is there.
inline constexpr const char* no_answer = "no answer in time";

class client final : public port {
 public:
  explicit client(options how);
  ~client() override;
  client(const client&) = delete;
  client& operator=(const client&) = delete;

  /// On lane 0.
  call_id submit(const request& r, reply_fn done) override;
  /// On a given lane (modulo their number).
  call_id submit(const request& r, std::size_t lane, reply_fn done);
  void cancel(call_id id) override;
  [[nodiscard]] int wait_fd() const override;
  [[nodiscard]] int wait_ms() const override;
  void process() override;
  /// Waits at most `timeout_ms` (-1: no limit) for something to do and does it.
  void poll(int timeout_ms);

  /// Requests that wait for an answer.
  [[nodiscard]] std::size_t outstanding() const noexcept;
  /// The node that lane 0 is connected to, from its hello; 0: not connected.
  [[nodiscard]] node_id connected_node() const noexcept;
  /// Who answered on lane 0 last, also where it refused this client: it may have too many.
  [[nodiscard]] greeting last_greeting() const noexcept;

 private:
  class impl;
  std::unique_ptr<impl> impl_;
};

}  // namespace blixard::client
