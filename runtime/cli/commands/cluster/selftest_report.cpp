#include "runtime/cli/commands/cluster/selftest_report.hpp"

#include <array>
#include <cmath>
#include <map>

#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/node_names.hpp"

namespace blixard::cli {
namespace {

constexpr std::array selftest_flags{
    flag_spec{.name = "--node",
              .value = "NODE",
              .help = "test only this node",
              .kind = completes::node,
              .repeated = true,
              .by_default = "all"},
    flag_spec{.name = "--network",
              .value = "NET",
              .help = "network for the test VMs",
              .kind = completes::listed,
              .choices = "network",
              .by_default = "default"},
    flag_spec{.name = "--resolve",
              .value = "NAME",
              .help = "also look up this outside name, which tests the upstream DNS servers"},
    flag_spec{.name = "--tenant",
              .value = "T",
              .help = "tenant for the test VMs",
              .kind = completes::name,
              .by_default = "selftest"},
    flag_spec{.name = "--timeout",
              .value = "S",
              .help = "time limit for each step",
              .by_default = "120",
              .offered = offered_in::calls}};

std::string measurement_text(const pb::SelftestReport::Check& check) {
  if (check.name() == "speed" || check.name() == "link")
    return format_size(std::llround(check.value())) + "/s";
  const auto amount = format_duration_ns(std::llround(std::abs(check.value()) * 1e9));
  return check.name() != "clock" ? amount : (check.value() < 0 ? "-" : "+") + amount;
}

std::string selftest_text(const command_result& r, const invocation& inv, std::size_t /*columns*/) {
  struct row {
    int passed = 0;
    int ran = 0;
    std::map<std::string, std::string> values{
        {"fsync", "-"}, {"clock", "-"}, {"speed", "-"}, {"link", "-"}};
    std::map<std::string, std::string> skipped;  // the names of the checks, by reason
  };
  std::map<std::uint64_t, row> rows;
  std::string findings;
  for (const auto& check : r.answer->selftest().checks()) {
    auto& of_node = rows[check.node()];
    const auto detail = printable(inv.names().in(check.detail()));
    if (check.has_value()) of_node.values[check.name()] = measurement_text(check);
    if (check.outcome() == pb::SelftestReport::SKIPPED) {
      auto& names = of_node.skipped[detail];
      names += (names.empty() ? "" : ", ") + check.name();
      continue;
    }
    ++of_node.ran;
    const bool has_passed = check.outcome() == pb::SelftestReport::PASSED;
    of_node.passed += has_passed ? 1 : 0;
    if (!has_passed || !detail.empty())
      findings += std::string{has_passed ? "\nnote" : "\nFAILED"} + " on node " +
                  inv.names().of(check.node()) + ": " + check.name() + ": " + detail +
                  "\n  remedy: " + printable(inv.names().in(check.remedy())) + "\n";
  }
  text_table table({"NODE", ">PASSED", ">FSYNC", ">CLOCK", ">SPEED", ">LINK"});
  std::string skips;
  for (auto& [node, one] : rows) {
    table.add({inv.names().of(node), std::to_string(one.passed) + " of " + std::to_string(one.ran),
               one.values["fsync"], one.values["clock"], one.values["speed"], one.values["link"]});
    for (const auto& [reason, names] : one.skipped)
      skips += "skipped on node " + inv.names().of(node) + ": " + names + ": " + reason + "\n";
  }
  return table.str() + (skips.empty() ? "" : "\n") + skips + findings +
         (r.ok() ? "\nno check failed\n" : "\n");
}

json selftest_json(const pb::SelftestReport& report) {
  json checks = json::array();
  for (const auto& check : report.checks())
    checks.push_back({{"node", check.node()},
                      {"name", check.name()},
                      {"outcome", check.outcome() == pb::SelftestReport::PASSED   ? "passed"
                                  : check.outcome() == pb::SelftestReport::FAILED ? "failed"
                                                                                  : "skipped"},
                      {"detail", check.detail()},
                      {"remedy", check.remedy()},
                      {"value", check.has_value() ? json(check.value()) : json{}}});
  return {{"checks", std::move(checks)}};
}

}  // namespace

command_spec selftest_command() {
  return {.group = "cluster",
          .verb = "selftest",
          .args = no_args,
          .flags = selftest_flags,
          .summary = "test every node with small temporary VMs",
          .example = "cluster selftest --resolve debian.org",
          .declares = contract::local(),
          .act = action::selftest};
}

view selftest_view() {
  return {pb::Answer::kSelftestFieldNumber, selftest_text,
          [](const command_result& r, const invocation*) {
            return selftest_json(r.answer->selftest());
          }};
}

}  // namespace blixard::cli
