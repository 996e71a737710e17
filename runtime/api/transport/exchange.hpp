// An exchange handles one long-running HTTP request; client_end is its view of the connection.
//
// An exchange has no socket, clock or thread. It sends requests to the node through a port, and its
// turn() is called whenever something happens: the node answers, the client sends data, the output
// drains, or a requested time is reached.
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
  /// Sends a complete response. The exchange gets no further turns.
  virtual void answer(const http_answer& whole) = 0;
  /// The alternative to answer(): send the head, then write() the body. end_stream() closes the
  /// connection.
  virtual void open_stream(const http_answer& head) = 0;
  virtual void write(std::string_view bytes) = 0;
  virtual void end_stream() = 0;

  /// Returns false if the client speaks HTTP/1.0, which has no chunked encoding.
  [[nodiscard]] virtual bool accepts_chunks() const = 0;
  /// Returns the bytes written but not yet sent. A stream asks the node for more only when this is
  /// 0.
  [[nodiscard]] virtual std::size_t unsent() const = 0;
  /// Returns the input received after the request. Reading pauses while this buffer is large.
  [[nodiscard]] virtual std::string& received() = 0;
  /// Requests a turn at that time (task_clock::mono_ms), replacing any earlier request.
  virtual void wake_at(std::uint64_t mono_ms) = 0;
  [[nodiscard]] virtual cli::task_clock now() const = 0;

 protected:
  ~client_end() = default;
};

class exchange {
 public:
  exchange() = default;
  /// Cancels the outstanding node requests. An exchange may be destroyed between any two turns.
  virtual ~exchange() = default;
  exchange(const exchange&) = delete;
  exchange& operator=(const exchange&) = delete;

  /// Makes progress. The first call starts the exchange.
  virtual void turn() = 0;
};

}  // namespace blixard::api
