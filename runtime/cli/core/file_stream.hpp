// The file of a command whose caller is on another machine: the body of an HTTP request, or of its
// answer (invocation::stream). It goes by once, at the caller's pace, and nothing here waits for
// it.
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
  // From the caller.
  /// What has not been taken yet, whether it has come or not.
  [[nodiscard]] virtual std::uint64_t unread() const = 0;
  /// The next so many. Nothing: they have not all come, see wait_for_stream(). @pre <= unread()
  [[nodiscard]] virtual std::optional<std::string> take(std::size_t bytes) = 0;

  // To the caller. The file is whole if the command ends well.
  /// From here on the caller hears of a failure only that the file breaks off.
  virtual void open(std::string_view name, std::optional<std::uint64_t> bytes) = 0;
  /// False: the caller has not taken what was written, see wait_for_stream().
  [[nodiscard]] virtual bool has_room() = 0;
  virtual void write(std::string_view bytes) = 0;

 protected:
  ~file_stream() = default;
};

/// The step after such a "not yet". Its timer comes early when the stream has moved.
[[nodiscard]] inline task::step wait_for_stream() {
  return {.what = task::step::kind::wait, .wait_ms = 1000};
}

}  // namespace blixard::cli
