// Edits a node's TOML file while preserving the user's formatting. Only the lines of settings that
// are set or erased change; comments and everything else stay. Does no I/O.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/errc.hpp"

namespace blixard {

/// Settings are identified by name (settings.hpp). The name must exist.
class settings_file {
 public:
  settings_file() = default;
  /// Fails with invalid_argument, naming `path` and the line, if the text is not TOML.
  [[nodiscard]] static tl::expected<settings_file, error> parse(std::string text,
                                                                const std::string& path);

  /// Returns a string or integer value, or nullopt if the setting is absent or has another type.
  [[nodiscard]] std::optional<std::string> get(std::string_view name) const;
  /// Replaces the setting in place, or adds it. A single-valued setting gets the last value.
  /// Precondition: `values` is not empty, and all are UTF-8.
  void set(std::string_view name, const std::vector<std::string>& values);
  void erase(std::string_view name);

  [[nodiscard]] const std::string& text() const noexcept { return text_; }

 private:
  explicit settings_file(std::string text) : text_(std::move(text)) {}

  std::string text_;  // always valid TOML, in complete lines
};

}  // namespace blixard
