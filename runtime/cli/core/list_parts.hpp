// A long list, divided into parts of a few items.
//
// A decoded VM takes ten times the memory of its encoding, and its JSON tree a hundred times. So
// the items of a long answer stay encoded until they are rendered (json_stream.hpp). Each part is
// an ordinary result, which the list's usual view renders:
//
//   answer ─► the rest (index, next, ...) + encoded items ─► part(0), part(1), ...
//
// The rows of `disk list` and the results of a command for several VMs are divided in the same way.
#pragma once

#include <cstddef>
#include <tl/expected.hpp>

#include "runtime/cli/core/format.hpp"

namespace blixard::cli {

/// Like result_of(), but leaves the items of a long list encoded if the command is only rendered as
/// JSON. The answer of such a result has no items.
[[nodiscard]] command_result result_of_list(const reply& r, const invocation& list);

class list_parts {
 public:
  /// `inv` may be null, and must otherwise outlive this object.
  list_parts(command_result whole, const invocation* inv);

  /// Returns 0 unless the result is a long list.
  [[nodiscard]] std::size_t count() const noexcept;
  /// Returns a result with only the items of this part. Errors: errc::internal, if they cannot be
  /// decoded.
  [[nodiscard]] tl::expected<command_result, error> part(std::size_t number) const;
  /// Returns the result without the items of its parts.
  [[nodiscard]] command_result rest() const;
  /// Returns the result as it was given, except that its items may now be encoded.
  [[nodiscard]] const command_result& whole() const noexcept { return whole_; }
  /// Estimates the memory that the items take.
  [[nodiscard]] std::size_t bytes() const noexcept;

 private:
  [[nodiscard]] std::size_t long_rows() const noexcept;

  command_result whole_;
  const invocation* inv_;
};

}  // namespace blixard::cli
