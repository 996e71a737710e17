// An exchange handles one long-running HTTP request; client_end is its view of the connection.
//
// An exchange has no socket, clock or thread. It sends requests to the node through a port, and its
// turn() is called whenever something happens: the node answers, the client sends data, the output
// drains, or a requested time is reached.
#pragma once

#include <cstddef>
#include <cstdint>
#include <format>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "messages/http.hpp"
#include "runtime/cli/core/task.hpp"

namespace blixard::api {

/// A response that is produced piece by piece, as fast as the client reads it. Each call does about
/// a millisecond of work.
class long_response {
 public:
  long_response() = default;
  virtual ~long_response() = default;
  long_response(const long_response&) = delete;
  long_response& operator=(const long_response&) = delete;

  /// Returns nullopt if it needs another call. If the head has a body, that is the whole response.
  [[nodiscard]] virtual std::optional<http_answer> head() = 0;
  /// Returns the next piece, which may be empty, or nullopt if the body cannot be completed.
  [[nodiscard]] virtual std::optional<std::string> next() = 0;
  [[nodiscard]] virtual bool has_ended() const = 0;
  /// Estimates the memory that it holds until it is destroyed; 0 if it is short.
  [[nodiscard]] virtual std::size_t bytes() const = 0;
  /// Returns true if the request has changed nothing, so that the client can simply repeat it.
  [[nodiscard]] virtual bool may_be_refused() const = 0;
};

/// Frames a piece of a chunked body. An empty piece ends the body.
[[nodiscard]] inline std::string http_chunk(std::string_view piece) {
  return std::format("{:x}\r\n", piece.size()).append(piece).append("\r\n");
}

class client_end {
 public:
  /// Sends a complete response. The exchange gets no further turns.
  virtual void answer(const http_answer& whole) = 0;
  virtual void answer_in_pieces(std::unique_ptr<long_response> response) = 0;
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
