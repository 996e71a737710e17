// Renders a result as JSON piece by piece, so that a long list never exists as one tree or text
// (core/list_parts.hpp). Any other result is one piece. Implemented in format_json.cpp.
#pragma once

#include <cstddef>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "runtime/cli/core/list_parts.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

class json_stream {
 public:
  /// `inv` may be null, and must otherwise outlive this object.
  json_stream(command_result r, const invocation* inv);

  /// The answer, which may be changed before the first piece. A long list has no items in it.
  [[nodiscard]] json& document() noexcept { return document_; }
  [[nodiscard]] const list_parts& parts() const noexcept { return parts_; }
  /// Returns the `result` of a list that has only the items of this part.
  [[nodiscard]] tl::expected<json, error> result_of_part(std::size_t number) const;

  [[nodiscard]] bool has_ended() const noexcept { return pieces_ > parts_.count(); }
  /// Returns the next piece, which may be empty. `adjust` may change the `result` of a part first.
  /// After an error the text cannot be completed. @pre !has_ended()
  [[nodiscard]] tl::expected<std::string, error> next(
      const std::function<void(json&)>& adjust = {});

 private:
  const invocation* inv_;
  list_parts parts_;
  json document_;
  std::size_t pieces_ = 0;
  bool has_items_ = false;
  std::string ending_;  // the text after the items
};

}  // namespace blixard::cli
