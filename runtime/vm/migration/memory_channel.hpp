// The way of a guest's memory between two nodes: the channel `memory` of their usual port.
//
//   QEMU ─ pair ─ thread ══ TLS ══ thread ─ pair ─ QEMU         without TLS both get the connection
//
// A connection has one question and its answer, each a length and a text. The memory may follow,
// and QEMU's answers to it. What is asked, and who may ask it, is the supervisor's business. Each
// connection has a thread of its own.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/net/io/byte_stream.hpp"

namespace blixard::net {
class tls_credentials;
}

namespace blixard::vm {

using memory_answer = tl::expected<std::string, error>;
/// Gets the descriptor for QEMU, on the connection's thread; none: the connection is lost.
using stream_taker = std::function<void(unique_fd)>;

struct memory_question {
  node_id from;
  std::string text;
  /// Once, by any thread. With a taker, the memory follows an answer that is no error.
  std::function<void(memory_answer, stream_taker)> answer;
};

class memory_channel {
 public:
  static constexpr std::size_t text_max_bytes = std::size_t{64} * 1024;
  static constexpr std::size_t connections_max = 64;   // in both directions
  static constexpr std::uint64_t greeting_ms = 5'000;  // until the question is there
  static constexpr std::uint64_t silence_ms = 60'000;  // for an answer, and inside the memory

  struct settings {
    node_id self;
    std::shared_ptr<net::tls_credentials> tls;  // null: without TLS
    /// Called on a connection's thread; returns at once.
    std::function<void(memory_question)> on_question;
  };
  explicit memory_channel(settings s) : settings_(std::move(s)) {}
  ~memory_channel() { stop(); }
  memory_channel(const memory_channel&) = delete;
  memory_channel& operator=(const memory_channel&) = delete;

  struct asking {
    cluster_id cluster;
    node_id to;
    std::string address;  // host:port
    std::string text;
    bool streams = false;  // the memory follows an answer that is no error
  };
  /// Any thread; returns at once. `done` is called once, by any thread, with QEMU's descriptor
  /// where the memory follows. Errors: those of the other node; errc::connection_lost (it is not
  /// reached).
  void ask(asking what, std::function<void(memory_answer, unique_fd)> done);
  /// A member has dialled, and was greeted. Any thread; returns at once.
  void serve(node_id from, std::unique_ptr<net::byte_stream> stream);
  /// Ends the connections with that node. Any thread; returns at once.
  void end_those_of(node_id peer);
  /// Ends all, and waits for them. Nothing is asked or served from then on.
  void stop();

 private:
  struct call;
  [[nodiscard]] bool start(node_id peer, std::function<void(call&)> work);
  void dial(call& own, const asking& what,
            const std::function<void(memory_answer, unique_fd)>& done);
  void answer(call& own, std::unique_ptr<net::byte_stream> stream);

  const settings settings_;
  std::mutex mutex_;  // protects what follows
  std::list<std::shared_ptr<call>> calls_;
  bool stopping_ = false;
};

}  // namespace blixard::vm
