// Parses the flags of a program (`blixard node`, `ctl`, `login` and so on).
//
// CLI11 does the work. Only flags.cpp includes it, because it adds about ten seconds to the compile
// time of every file that does. Its error messages ("At Most 1 required but received 2") are
// rewritten to describe the command line.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <tl/expected.hpp>
#include <vector>

namespace CLI {  // NOLINT(readability-identifier-naming): the library's name
class App;
}

namespace blixard {

/// `names` is a comma-separated list of spellings: "-o,--output". Targets must outlive parse().
class flag_parser {
 public:
  enum class repeats : std::uint8_t { no, yes };

  flag_parser();
  ~flag_parser();

  /// Declares a flag with one value.
  void option(const std::string& names, std::string& to);
  void option(const std::string& names, std::optional<std::string>& to);
  void option(const std::string& names, repeats repetition,
              std::function<void(const std::string&)> handler);
  /// Declares a flag without a value.
  void toggle(const std::string& names, bool& to);
  void toggle(const std::string& names, std::function<void()> handler);
  /// Everything from the first positional argument on is left to the caller, flags included.
  void stop_at_first_argument();

  /// Returns the positional arguments and unknown flags, in order, or an error message.
  [[nodiscard]] tl::expected<std::vector<std::string>, std::string> parse(
      std::span<const std::string> args);

  /// Returns every declared spelling, for suggestions.
  [[nodiscard]] std::vector<std::string> names() const;

 private:
  std::unique_ptr<CLI::App> app_;
};

}  // namespace blixard
