// A node's TOML file as a text that a program changes and a person owns: only the lines of the
// settings that are set or erased are touched. Comments and everything else stay. Pure.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/errc.hpp"

namespace blixard {

/// Settings go by their names (settings.hpp), which must exist.
class settings_file {
 public:
  settings_file() = default;
  /// invalid_argument, with `path` and the line: it is not TOML.
  [[nodiscard]] static tl::expected<settings_file, error> parse(std::string text,
                                                                const std::string& path);

  /// A text or a number; nothing: the file does not have it, or as something else.
  [[nodiscard]] std::optional<std::string> get(std::string_view name) const;
  /// In the place of what was there. A setting that takes one value gets the last. Precondition:
  /// there is one, and they are UTF-8.
  void set(std::string_view name, const std::vector<std::string>& values);
  void erase(std::string_view name);

  [[nodiscard]] const std::string& text() const noexcept { return text_; }

 private:
  explicit settings_file(std::string text) : text_(std::move(text)) {}

  std::string text_;  // always TOML, of whole lines
};

}  // namespace blixard
