// Formats the statistics for `vm top`, `vm stats` and `node top`. An unknown value is shown as a
// dash in a table, a dot in a graph and null in a JSON series. Elsewhere in JSON, its key is
// omitted.
#include "runtime/cli/commands/cluster/stats.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <span>
#include <string_view>
#include <vector>

#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/stats/values.hpp"

namespace blixard::cli {
namespace {

using statistic = pb::Figure;
using stats::is_known;
using stats::now_of;

struct stat_name {
  std::string_view title;
  const char* key;
};
/// Indexed by pb::Figure::Kind.
constexpr std::array<stat_name, stats::kind_count> stat_names{
    {{"cpu", "cpu"},
     {"host memory", "host_memory_bytes"},
     {"guest memory", "guest_memory_bytes"},
     {"disk stored", "disk_stored_bytes"},
     {"disk full", "disk_full_percent"},
     {"disk read/s", "disk_read_bytes_per_second"},
     {"disk write/s", "disk_write_bytes_per_second"},
     {"network in/s", "network_in_bytes_per_second"},
     {"network out/s", "network_out_bytes_per_second"}}};

/// A newer release may report kinds that this client does not know.
bool is_known_kind(const statistic& f) { return statistic::Kind_IsValid(f.kind()); }

// ---------------------------------------------------------------- numbers

std::string with_decimals(double value, int decimals) {
  std::array<char, 32> text{};
  const auto [end, failed] =
      std::to_chars(text.begin(), text.end(), value, std::chars_format::fixed, decimals);
  return failed == std::errc{} ? std::string{text.data(), end} : "-";
}

/// Returns "512B", "1.4K" or "212M", with no more digits than a measurement justifies.
std::string rough_size(double bytes) {
  constexpr std::array<const char*, 6> units{"B", "K", "M", "G", "T", "P"};
  if (bytes < 0.5) return "0";
  std::size_t unit = 0;
  for (; bytes >= 999.5 && unit + 1 < units.size(); ++unit) bytes /= 1024;
  return with_decimals(bytes, unit != 0 && bytes < 9.95 ? 1 : 0) + units[unit];
}

std::string stat_text(stats::kind k, double value) {
  if (!is_known(value)) return "-";
  if (k == statistic::CPU) return with_decimals(value, 2);
  return k == statistic::DISK_FULL ? with_decimals(value, 0) + "%" : rough_size(value);
}

json stat_json(stats::kind k, double value) {
  if (!is_known(value)) return nullptr;
  if (k == statistic::CPU || k == statistic::DISK_FULL) return std::round(value * 1000) / 1000;
  return std::llround(value);
}

// ---------------------------------------------------------------- top

/// Returns "212M/512M", or only "212M" if the total is unknown.
std::string usage_fraction_text(double used, std::uint64_t total) {
  if (!is_known(used)) return "-";
  if (total == 0) return rough_size(used);
  const auto exact = format_size(total);
  const auto rough = rough_size(static_cast<double>(total));
  return rough_size(used) + "/" + (exact.size() <= rough.size() ? exact : rough);
}

template <class Subject>
std::vector<std::string> top_row(std::vector<std::string> cells, const Subject& s,
                                 std::uint32_t cpus) {
  const auto cpu = now_of(s, statistic::CPU);
  cells.push_back(stat_text(statistic::CPU, cpu) +
                  (is_known(cpu) && cpus != 0 ? "/" + std::to_string(cpus) : ""));
  cells.push_back(usage_fraction_text(stats::memory_of(s), s.memory_bytes()));
  cells.push_back(usage_fraction_text(now_of(s, statistic::DISK_STORED), s.disk_bytes()));
  for (const auto k : {statistic::DISK_FULL, statistic::DISK_READ, statistic::DISK_WRITE,
                       statistic::NETWORK_IN, statistic::NETWORK_OUT})
    cells.push_back(stat_text(k, now_of(s, k)));
  return cells;
}

/// Renders rows that consist of two leading cells and the cells of top_row(). On a narrow terminal,
/// columns are dropped, starting with those that have no values. Scripts get all columns.
std::string top_table(const std::string& first, const std::string& second,
                      const std::vector<std::vector<std::string>>& rows, std::size_t columns) {
  const std::vector<std::string> titles{first,   second,    ">CPU",     ">MEMORY", ">DISK",
                                        ">FULL", ">READ/s", ">WRITE/s", ">IN/s",   ">OUT/s"};
  std::vector<std::size_t> shown_columns{0, 1, 2, 3, 4, 5, 6, 7, 8, 9};
  const auto cells_of = [&shown_columns](const std::vector<std::string>& row) {
    std::vector<std::string> out;
    out.reserve(shown_columns.size());
    for (const auto i : shown_columns) out.push_back(row[i]);
    return out;
  };
  const auto text = [&] {
    text_table table(cells_of(titles));
    for (const auto& row : rows) table.add(cells_of(row));
    return table.str();
  };
  auto out = text();
  const auto drop_column = [&](std::size_t column) {
    if (out.find('\n') <= columns) return;  // the header is as wide as the widest row
    std::erase(shown_columns, column);
    out = text();
  };
  for (std::size_t i = 4; i < titles.size(); ++i)
    if (std::ranges::all_of(rows, [i](const auto& row) { return row[i] == "-"; })) drop_column(i);
  for (const std::size_t least : {4U, 1U, 5U}) drop_column(least);
  return out;
}

node_names names_in_top(const pb::TopItems& items) {
  node_names out;
  for (const auto& node : items.nodes()) out.add(node.node(), node.name());
  for (const auto& node : items.missing()) out.add(node.node(), node.name());
  return out;
}

errc missing_error_code(const pb::TopItems::Missing& node) {
  const bool is_code = node.error() < static_cast<std::uint32_t>(errc_count);
  return is_code ? static_cast<errc>(node.error()) : errc::internal;
}

/// Lists the nodes that sent no statistics. This goes above the table, which may not fit on the
/// screen.
std::string missing_nodes_text(const pb::TopItems& items, const node_names& names,
                               std::string_view consequence) {
  std::string out;
  for (const auto& node : items.missing())
    out +=
        "node " + names.of(node.node()) + " does not respond: " + std::string{consequence} + "\n";
  return out;
}

std::string vm_top_text(const command_result& r, const invocation& /*inv*/, std::size_t columns) {
  const auto& items = r.answer->top();
  const auto names = names_in_top(items);
  const auto missing = missing_nodes_text(items, names, "its VMs are not shown");
  if (items.vms().empty()) return missing.empty() ? "no running VMs\n" : missing;
  std::vector<std::vector<std::string>> rows;
  rows.reserve(static_cast<std::size_t>(items.vms_size()));
  for (const auto& vm : items.vms()) {
    const auto name = shown_name(vm.tenant(), vm.name());
    rows.push_back(top_row({name, names.of(vm.node())}, vm, vm.vcpus()));
  }
  return missing + top_table("NAME", ">NODE", rows, columns) +
         truncation_note(items.truncated(), {});
}

template <class Subject>
json stats_now_json(const Subject& s) {
  json out = json::object();
  for (const auto& f : s.figures())
    if (is_known_kind(f) && f.has_now())
      out[stat_names[f.kind()].key] = stat_json(f.kind(), f.now());
  return out;
}

json measured_vm_json(const pb::VmFigures& vm) {
  return {{"name", vm.name()},
          {"tenant", vm.tenant()},
          {"node", vm.node()},
          {"vcpus", vm.vcpus()},
          {"memory_bytes", vm.memory_bytes()},
          {"disk_bytes", vm.disk_bytes()},
          {"figures", stats_now_json(vm)}};
}

json measured_node_json(const pb::NodeFigures& node) {
  json out{{"node", node.node()}, {"name", node.name()}, {"vms", node.vms()}};
  if (node.cpus() != 0) out["cpus"] = node.cpus();
  if (node.memory_bytes() != 0) out["memory_bytes"] = node.memory_bytes();
  if (node.disk_bytes() != 0) out["disk_bytes"] = node.disk_bytes();
  out["figures"] = stats_now_json(node);
  out["blocked_host_access"] = node.blocked_host_access();
  return out;
}

json with_missing(json out, const pb::TopItems& items) {
  out.update(list_json("missing", items.missing(), [](const pb::TopItems::Missing& node) {
    return json{{"node", node.node()},
                {"name", node.name()},
                {"code", to_string(missing_error_code(node))}};
  }));
  return out;
}

// ---------------------------------------------------------------- history

using period = const statistic::Series& (statistic::*)() const;

/// Returns the average of the known values.
double average_of(std::span<const float> steps) {
  double sum = 0;
  double count = 0;
  for (const auto value : steps) {
    if (!is_known(value)) continue;
    sum += value;
    count += 1;
  }
  return count == 0 ? stats::unknown : sum / count;
}

/// Draws a sparkline, scaled from zero to the highest bar.
std::string sparkline(std::span<const float> steps) {
  constexpr std::size_t bars_max = 24;
  constexpr std::array<const char*, 8> heights{"▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"};
  const auto width = (steps.size() + bars_max - 1) / bars_max;
  std::vector<double> bars;
  double top = 0;
  for (std::size_t at = 0; at < steps.size(); at += width) {
    bars.push_back(average_of(steps.subspan(at, std::min(width, steps.size() - at))));
    top = std::fmax(top, bars.back());
  }
  std::string out;
  for (const auto bar : bars) {
    const auto share = bar > 0 && std::isfinite(top) ? bar / top : 0;
    const auto height = std::lround(share * static_cast<double>(heights.size() - 1));
    out += is_known(bar) ? heights[static_cast<std::size_t>(height)] : "·";
  }
  return out;
}

/// For a gauge, returns its change since the first known step. Returns an empty string for a rate.
std::string change_text(stats::kind k, double now, std::span<const float> steps) {
  const auto first = std::ranges::find_if(steps, is_known);
  if (stats::is_rate(k) || first == steps.end() || !is_known(now)) return {};
  // Round to the precision of the steps, so that a constant value shows no change.
  const double change = static_cast<float>(now) - *first;
  return (change < 0 ? "-" : "+") + stat_text(k, std::abs(change));
}

template <class Subject>
std::string period_text(const Subject& s, period of, const std::string& title) {
  text_table table({title, ">NOW", ">AVERAGE", ">PEAK", ">CHANGE", "GRAPH"});
  for (const auto& f : s.figures()) {
    const auto& series = (f.*of)().values();
    if (!is_known_kind(f) || series.empty()) continue;
    const std::span steps{series.data(), static_cast<std::size_t>(series.size())};
    const auto now = now_of(s, f.kind());
    double peak = now;
    for (const auto value : steps) peak = std::fmax(peak, value);
    table.add({"  " + std::string{stat_names[f.kind()].title}, stat_text(f.kind(), now),
               stat_text(f.kind(), average_of(steps)), stat_text(f.kind(), peak),
               change_text(f.kind(), now, steps), sparkline(steps)});
  }
  return table.empty() ? "" : table.str();
}

std::string file_systems_text(const pb::VmFigures& vm) {
  text_table table({"file systems:", ">USED", ">FULL"});
  for (const auto& one : vm.file_systems()) {
    const auto used = static_cast<double>(one.used_bytes());
    table.add(
        {"  " + printable(one.mount()), usage_fraction_text(used, one.size_bytes()),
         stat_text(statistic::DISK_FULL, 100 * used / static_cast<double>(one.size_bytes()))});
  }
  return table.empty() ? "" : table.str();
}

std::string vm_stats_text(const command_result& r, const invocation& inv, std::size_t /*columns*/) {
  const auto& vm = r.answer->figures();
  const auto out = period_text(vm, &statistic::hour, "last hour:") + last_day_text(vm);
  if (!out.empty()) return out;
  return "no statistics yet: " + std::string{inv.arg(0)} + " is not running or has just started\n";
}

std::string node_top_text(const command_result& r, const invocation& inv, std::size_t columns) {
  const auto& items = r.answer->top();
  const auto names = names_in_top(items);
  std::vector<std::vector<std::string>> rows;
  rows.reserve(static_cast<std::size_t>(items.nodes_size()));
  for (const auto& node : items.nodes())
    rows.push_back(top_row({names.of(node.node()), std::to_string(node.vms())}, node, node.cpus()));
  auto out = missing_nodes_text(items, names, "it is not shown") +
             (rows.empty() ? "" : top_table("NODE", ">VMS", rows, columns));
  for (const auto& node : items.nodes())
    if (node.blocked_host_access() != 0)
      out += "blocked attempts of guests on node " + names.of(node.node()) +
             " to reach a host or its NFS server: " + std::to_string(node.blocked_host_access()) +
             "\n";
  if (inv.has("--node") && !rows.empty())
    out += period_text(items.nodes(0), &statistic::hour, "last hour:") +
           period_text(items.nodes(0), &statistic::day, "last day:");
  return out;
}

/// Returns null if there is no data for the period.
template <class Subject>
json period_json(const Subject& s, period of) {
  json out;
  for (const auto& f : s.figures()) {
    const auto& series = (f.*of)();
    if (!is_known_kind(f) || series.values().empty()) continue;
    out["step_seconds"] = series.step_seconds();
    out["end_ms"] = series.end_ms();
    auto& steps = out["figures"][stat_names[f.kind()].key];
    for (const auto value : series.values()) steps.push_back(stat_json(f.kind(), value));
  }
  return out;
}

json vm_stats_json(const command_result& r, const invocation* /*inv*/) {
  const auto& vm = r.answer->figures();
  auto out = measured_vm_json(vm);
  out.update(list_json("file_systems", vm.file_systems(), [](const pb::GuestFileSystem& one) {
    return json{
        {"mount", one.mount()}, {"used_bytes", one.used_bytes()}, {"size_bytes", one.size_bytes()}};
  }));
  out["hour"] = period_json(vm, &statistic::hour);
  out["day"] = period_json(vm, &statistic::day);
  return out;
}

}  // namespace

std::string last_day_text(const pb::VmFigures& vm) {
  return period_text(vm, &statistic::day, "last day:") + file_systems_text(vm);
}

view vm_top_view() {
  return {pb::Answer::kTopFieldNumber, vm_top_text, [](const command_result& r, const invocation*) {
            const auto& items = r.answer->top();
            auto out = list_json("vms", items.vms(), measured_vm_json);
            out["truncated"] = items.truncated();
            return with_missing(std::move(out), items);
          }};
}

view vm_stats_view() { return {pb::Answer::kFiguresFieldNumber, vm_stats_text, vm_stats_json}; }

view node_top_view() {
  return {pb::Answer::kTopFieldNumber, node_top_text,
          [](const command_result& r, const invocation* inv) {
            const auto& items = r.answer->top();
            const auto node_json = [inv](const pb::NodeFigures& node) {
              auto out = measured_node_json(node);
              if (inv == nullptr || !inv->has("--node")) return out;
              out["hour"] = period_json(node, &statistic::hour);
              out["day"] = period_json(node, &statistic::day);
              return out;
            };
            return with_missing(list_json("nodes", items.nodes(), node_json), items);
          }};
}

}  // namespace blixard::cli
