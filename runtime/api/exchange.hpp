// A request that takes time, and what it sees of its connection.
//
// An exchange has no socket, clock or thread: it asks the node through a port, and is given a turn
// whenever something has happened. That is an answer of the node, bytes from the client, room to
// write, or the time that it has asked for.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "messages/http.hpp"
#include "runtime/cli/core/task.hpp"

namespace blixard::api {

class client_end {
 public:
  /// The whole answer. The exchange gets no more turns.
  virtual void answer(const http_answer& whole) = 0;
  /// Instead: its head, then bytes, then the end, which is that of the connection.
  virtual void open_stream(const http_answer& head) = 0;
  virtual void write(std::string_view bytes) = 0;
  virtual void end_stream() = 0;

  /// Written, and not taken by the client yet. Who streams asks the node for more only at 0.
  [[nodiscard]] virtual std::size_t unsent() const = 0;
  /// What the client has sent behind its request. No more is read while much is left in here.
  [[nodiscard]] virtual std::string& received() = 0;
  /// A turn at that time (task_clock::mono_ms), in the place of the one asked for before.
  virtual void wake_at(std::uint64_t mono_ms) = 0;
  [[nodiscard]] virtual cli::task_clock now() const = 0;

 protected:
  ~client_end() = default;
};

class exchange {
 public:
  exchange() = default;
  /// Cancels what it has asked of the node. It may be destroyed between any two turns.
  virtual ~exchange() = default;
  exchange(const exchange&) = delete;
  exchange& operator=(const exchange&) = delete;

  /// The first one begins it.
  virtual void turn() = 0;
};

}  // namespace blixard::api
