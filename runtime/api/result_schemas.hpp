// Derives the JSON schemas of command results from the code that renders them. Internal to
// openapi.cpp.
//
//   a pb::Answer with every field set ─► cli::render_json ─► keys and types
//   the same with no field set        ─► cli::render_json ─► which keys may be null
//
// A new key in a result therefore appears in the OpenAPI document automatically. No key is
// `required`, because `fields` can omit any of them.
#pragma once

#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "runtime/cli/core/commands.hpp"

namespace blixard::api {

/// Returns a $ref to a component such as "schemas/Vm".
[[nodiscard]] nlohmann::ordered_json reference_to(std::string_view what);
[[nodiscard]] nlohmann::ordered_json any_object();

class result_schemas {
 public:
  result_schemas();

  /// Returns the schema of a command's result, or a generic object if it is not known.
  [[nodiscard]] nlohmann::ordered_json of(const cli::command_spec& command) const;
  /// Returns the named schemas that of() refers to.
  [[nodiscard]] const nlohmann::ordered_json& named() const noexcept { return named_; }

 private:
  void add_unsampled_keys();
  void refer_to_named(nlohmann::ordered_json& schema) const;

  nlohmann::ordered_json named_ = nlohmann::ordered_json::object();
};

}  // namespace blixard::api
