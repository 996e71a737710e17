// `hotpaths`: derives the cost of a node's five hot paths from its metrics.
//
// Each row is a sum of metrics since the process started, or a ratio of two such sums. The client
// computes the rows, so a new row needs no change to the protocol or the node.
#pragma once

#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace blixard::cli {

/// Metric values by series, in Prometheus notation: `name` or `name{label="value"}`.
using samples = std::map<std::string, double, std::less<>>;

/// One row of the table. `numerator` and `denominator` list series; a name without labels means all
/// series of that metric. If there is a denominator, the value is a ratio, which is undefined while
/// the denominator is zero.
struct hotpath_row {
  std::string_view area;
  std::string_view what;  // identifies the row in JSON, and must not change
  std::span<const std::string_view> numerator;
  std::span<const std::string_view> denominator;
  std::string_view good;        // completes "A good value is"; a row without an answer helps nobody
  std::string_view label = {};  // replaces `what` in the text output, unless it is empty
};

[[nodiscard]] std::span<const hotpath_row> hotpath_rows();

struct hotpath_stat {
  const hotpath_row* row = nullptr;
  std::optional<double> value;
};

/// Returns one value per row, in table order.
[[nodiscard]] std::vector<hotpath_stat> hotpath_stats(const samples& values);
[[nodiscard]] std::string hotpaths_text(const samples& values);

/// Parses one line of the Prometheus text format. Comments and invalid lines are skipped.
void read_sample(std::string_view line, samples& into);
[[nodiscard]] samples read_samples(const auto& lines) {
  samples out;
  for (const auto& line : lines) read_sample(line, out);
  return out;
}

}  // namespace blixard::cli
