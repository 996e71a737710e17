// Stands in for a command's local file when the caller is on another machine. The data is the body
// of an HTTP request or response (invocation::stream). It can be read or written only once, at the
// caller's pace, and no method blocks.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/cli/core/task.hpp"

namespace blixard::cli {

class file_stream {
 public:
  // Reading from the caller.
  /// Returns the number of bytes not yet consumed, including bytes that have not arrived yet.
  [[nodiscard]] virtual std::uint64_t unread() const = 0;
  /// Returns how many of those have arrived.
  [[nodiscard]] virtual std::uint64_t arrived() const { return unread(); }
  /// Consumes the next `bytes` bytes. Returns nullopt if they have not all arrived yet; see
  /// wait_for_stream(). @pre bytes <= unread()
  [[nodiscard]] virtual std::optional<std::string> take(std::size_t bytes) = 0;

  // Writing to the caller. The file is complete if the command succeeds.
  /// Starts the response. After this call, the caller sees a failure only as a truncated file.
  virtual void open(std::string_view name, std::optional<std::uint64_t> bytes) = 0;
  /// Returns false while the caller has not consumed the earlier writes; see wait_for_stream().
  [[nodiscard]] virtual bool has_capacity() = 0;
  virtual void write(std::string_view bytes) = 0;

 protected:
  ~file_stream() = default;
};

/// Returns the step to take when the stream is not ready. Its timer fires early if the stream makes
/// progress.
[[nodiscard]] inline task::step wait_for_stream() {
  return {.what = task::step::kind::wait, .wait_ms = 1000};
}

}  // namespace blixard::cli
