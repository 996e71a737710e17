// What a noun brings to the command line: its rows of the grammar, and how its answers are shown.
//
// All of it stands in the noun's own file: the rows, the requests that they make, answers as text
// and as JSON. Parser, help, completion and suggestions read the rows. (INTERNAL)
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

/// How one kind of answer is shown. `columns`: see render_text. Without an invocation nobody knows
/// what was asked for.
struct view {
  int result;  // field of pb::Answer
  std::string (*text)(const command_result&, const invocation&, std::size_t columns);
  json (*as_json)(const command_result&, const invocation*);
};

/// Of an answer that says all by itself: `Part` is its result, as pb::Answer::status.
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

/// All nouns, in the order of `help`.
[[nodiscard]] const std::vector<const resource*>& resources();

/// The view of an answer of that kind: of the command's own noun, if that has one.
[[nodiscard]] const view* view_of(int result, const invocation* inv);

}  // namespace blixard::cli
