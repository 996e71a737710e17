// Checks the conventions of the command line, and what each command declares, over the whole table.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>

#include "messages/limits.hpp"
#include "tests/unit/cli/answers.hpp"
#include "tests/unit/cli/procedure_fixture.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

bool has_flag_named(const command_spec& c, std::string_view name) {
  return std::ranges::count(c.flags, name, &flag_spec::name) == 1;
}

TEST(conventions, every_word_for_a_node_accepts_its_name) {
  for (const auto& c : command_table()) {
    for (const auto& a : c.args)
      if (c.name() != "cluster join") {  // that node is not known yet
        EXPECT_EQ(a.name == "NODE", a.kind == completes::node) << c.name() << " " << a.name;
      }
    for (const auto& f : c.flags)
      EXPECT_EQ(f.value == "NODE", f.kind == completes::node) << c.name() << " " << f.name;
  }
}

TEST(conventions, everything_that_belongs_to_a_tenant_takes_the_flag) {
  const std::set<std::string_view> named_within_tenants{"vm",    "disk",    "snapshot", "backup",
                                                        "trash", "service", "wait"};
  const std::set<std::string_view> owned_by_tenants{"image", "rule", "policy", "task", "event"};
  for (const auto& c : command_table()) {
    const bool lists_or_makes = c.verb == "list" || c.verb == "create" || c.verb == "add";
    const bool needs_flag = named_within_tenants.contains(c.group) ||
                            (owned_by_tenants.contains(c.group) && lists_or_makes);
    if (needs_flag && c.name() != "vm search") {  // there, a tenant is a search term
      EXPECT_TRUE(has_flag_named(c, "--tenant")) << c.name();
    }
  }
}

TEST(conventions, a_change_without_a_result_names_its_object) {
  for (const auto& c : command_table()) {
    if (c.declares.kind != impact::log_entry || !c.declares.result.empty()) continue;
    const auto inv = test::command(std::string{c.example});
    const auto text = render_text(test::result_from(test::good()), inv);
    EXPECT_THAT(text, Not(HasSubstr("index"))) << c.name();
    EXPECT_THAT(text, HasSubstr(std::string{inv.args.empty() ? c.group : inv.arg(0)}));
  }
}

TEST(conventions, long_work_takes_both_flags_for_waiting) {
  for (const auto& c : command_table()) {
    const bool is_long = c.declares.wait.work != long_work::none;
    EXPECT_EQ(has_flag_named(c, "--no-wait"), is_long) << c.name();
    EXPECT_EQ(has_flag_named(c, "--wait"), is_long || c.name() == "event list") << c.name();
    if (c.declares.wait.work == long_work::returns) {
      EXPECT_NE(c.declares.wait.follow, nullptr) << c.name();
    }
  }
  EXPECT_FALSE(parse_command(*split_words("vm stop web --wait --no-wait")));
}

TEST(conventions, help_has_a_line_for_each_resource_and_groups_long_lists_of_flags) {
  const auto overview = *help_text({});
  for (const auto& c : command_table()) {
    if (!is_tool(c)) {
      EXPECT_THAT(overview, HasSubstr("\n  " + std::string{c.group} + " "));
    }
    EXPECT_LE(std::ranges::count(c.flags, "", &flag_spec::group), 21) << c.name();
    for (const auto& f : c.flags)
      EXPECT_THAT(std::string{f.help}, Not(HasSubstr(" ["))) << "declare the default of " << f.name;
  }
}

TEST(conventions, a_printed_time_can_be_pasted_without_quotes) {
  const auto inv = test::command("backup test web --taken 2026-03-01 02:00:07Z --tenant shop");
  EXPECT_EQ(inv.value("--taken"), "2026-03-01 02:00:07Z");
  EXPECT_EQ(inv.args, std::vector<std::string>{"web"});
}

TEST(contracts, what_a_command_declares_matches_its_request) {
  for (const auto& c : command_table()) {
    auto inv = test::command(std::string{c.example});
    if (c.act == action::several) inv.args.resize(1);
    if (c.build == nullptr || c.name() == "apply") continue;
    const auto built = c.build(inv, {});
    if (!built) continue;  // the example names a file
    const bool is_entry = built->kind == frame_kind::command || built->kind == frame_kind::planned;
    if (c.declares.kind == impact::log_entry) {
      EXPECT_TRUE(is_entry) << c.name();
    }
    if (c.declares.kind == impact::read) {
      EXPECT_TRUE(built->kind == frame_kind::query || built->kind == frame_kind::local) << c.name();
    }
  }
}

using declared_levels = procedure_test;

TEST_F(declared_levels, a_command_above_the_clusters_level_sends_only_the_check) {
  int checked = 0;
  for (const auto& c : command_table()) {
    const auto example = test::command(std::string{c.example});
    const auto level = required_level(example);
    if (level == 0 || task(example, {}, 1000).start({}).result) continue;
    ASSERT_LE(level, limits::level);
    int requests = 0;
    const auto end = run(std::string{c.example}, [&](const request& r) {
      ++requests;
      EXPECT_TRUE(query_of(r).has_cluster_status()) << c.name();
      pb::Answer a;
      a.mutable_status()->set_level(level - 1);
      return a;
    });
    EXPECT_EQ(end.failure.code, errc::unsupported) << c.name();
    EXPECT_EQ(requests, 1) << c.name();
    ++checked;
  }
  EXPECT_GT(checked, 20);
}

TEST_F(declared_levels, the_level_is_checked_once_for_several_vms_and_not_without_need) {
  const auto checks_of = [this](const std::string& line) {
    int checks = 0;
    EXPECT_TRUE(run(line, [&](const request& r) {
                  auto a = test::good();
                  checks += r.kind == frame_kind::local ? 1 : 0;
                  if (r.kind == frame_kind::local) a.mutable_status()->set_level(limits::level);
                  return a;
                }).ok());
    return checks;
  };
  EXPECT_EQ(checks_of("vm create a b c --watchdog"), 1);
  EXPECT_EQ(checks_of("vm create a b c"), 0);
}

}  // namespace
}  // namespace blixard::cli
