// Presents an HTTP request body or response body as the file argument of a command.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/api/transport/exchange.hpp"
#include "runtime/cli/core/file_stream.hpp"

namespace blixard::api {

/// What the request headers declare about the body, which arrives through client_end::received().
struct announced_body {
  std::uint64_t bytes = 0;
  bool waits_to_continue = false;  // `Expect: 100-continue`
};

class http_file final : public cli::file_stream {
 public:
  static constexpr std::uint64_t silence_max_ms = 20'000;  // idle timeout of an upload
  static constexpr const char* any_type = "application/octet-stream";

  /// `client` must outlive this object. `type` is the Content-Type of a download.
  explicit http_file(client_end& client, announced_body body = {}, const char* type = any_type)
      : client_(client), body_(body), type_(type) {}

  [[nodiscard]] std::uint64_t unread() const override { return body_.bytes; }
  [[nodiscard]] std::uint64_t arrived() const override {
    return std::min<std::uint64_t>(body_.bytes, buffered_.size() + client_.received().size());
  }
  [[nodiscard]] std::optional<std::string> take(std::size_t bytes) override;
  /// Starts a download. Without a size, it uses chunked encoding. Either way, the client can detect
  /// truncation. For HTTP/1.0, such a download just ends with the connection.
  void open(std::string_view name, std::optional<std::uint64_t> bytes) override;
  [[nodiscard]] bool has_capacity() override;
  void write(std::string_view bytes) override;

  /// Returns true if take() or has_capacity() had to wait and can now make progress.
  [[nodiscard]] bool has_moved() const;
  /// Returns true if take() has received nothing for silence_max_ms.
  [[nodiscard]] bool has_stalled() const;
  [[nodiscard]] bool is_open() const noexcept { return is_open_; }
  /// @pre is_open()
  void close(bool is_complete);

 private:
  enum class wait_state : std::uint8_t { nothing, bytes, capacity };

  client_end& client_;
  announced_body body_;
  const char* type_;
  std::string buffered_;  // collected for the next take()
  wait_state waiting_for_ = wait_state::nothing;
  std::uint64_t received_ms_ = 0;
  bool is_open_ = false;
  bool is_chunked_ = false;
};

/// Returns the 408 response for a stalled upload. `hint` states what was not done.
[[nodiscard]] http_answer body_timeout_response(std::string hint);

}  // namespace blixard::api
