// A resource of the command line, such as `vm` or `quota`: its commands and the views of their
// answers (INTERNAL).
//
// Each resource defines its commands, their requests, and their text and JSON output in its own
// file. The parser, help, completion and suggestions all read these definitions.
#pragma once

#include <cstddef>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"

namespace blixard::cli {

using json = nlohmann::ordered_json;

/// Renders one kind of answer. For `columns`, see render_text(). The invocation of `as_json` is
/// null if the command is unknown.
struct view {
  int result;  // field number in pb::Answer
  std::string (*text)(const command_result&, const invocation&, std::size_t columns);
  json (*as_json)(const command_result&, const invocation*);
};

/// Creates a view that needs only the answer. `Part` is the accessor of its result field, such as
/// pb::Answer::status.
template <auto Part, auto Text, auto AsJson>
view plain_view(int result) {
  return {result,
          [](const command_result& r, const invocation&, std::size_t) -> std::string {
            return Text((r.answer.get()->*Part)());
          },
          [](const command_result& r, const invocation*) -> json {
            return AsJson((r.answer.get()->*Part)());
          }};
}

struct resource {
  std::vector<command_spec> commands;
  std::vector<view> views;
};

/// Returns what render_json() prints.
[[nodiscard]] json json_of(const command_result& r, const invocation* inv);
[[nodiscard]] std::string json_text_of(const json& value);

/// Returns all resources, in the order in which `help` lists them.
[[nodiscard]] const std::vector<const resource*>& resources();

/// Returns the view for that kind of answer, preferring the view of the command's own resource.
[[nodiscard]] const view* view_of(int result, const invocation* inv);

}  // namespace blixard::cli
