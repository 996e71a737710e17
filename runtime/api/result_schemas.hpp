// The schemas of results, read off the code that writes them.
//
//   a pb::Answer with every field set ─► cli::render_json ─► keys and types
//   the same with none set            ─► cli::render_json ─► which of them may be null
//
// So a new key of an answer is in the description without a word about it here. No key is
// `required`: `fields` leaves out any. Pure. (INTERNAL to the description.)
#pragma once

#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "runtime/cli/core/commands.hpp"

namespace blixard::api {

/// `what`: "schemas/Vm".
[[nodiscard]] nlohmann::ordered_json reference_to(std::string_view what);
[[nodiscard]] nlohmann::ordered_json any_object();

class result_schemas {
 public:
  result_schemas();

  /// Any object, for a command of which nothing is known.
  [[nodiscard]] nlohmann::ordered_json of(const cli::command_spec& command) const;
  /// What these refer to, by name.
  [[nodiscard]] const nlohmann::ordered_json& named() const noexcept { return named_; }

 private:
  void add_what_no_sample_shows();
  void refer_to_named(nlohmann::ordered_json& schema) const;

  nlohmann::ordered_json named_ = nlohmann::ordered_json::object();
  std::map<std::string, std::string_view> name_by_command_;
};

}  // namespace blixard::api
