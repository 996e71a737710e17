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

/// Runs a copy of `vm create` that a test can give the next feature level.
struct declared_levels : procedure_test {
  static constexpr std::uint32_t next_level = limits::level + 1;
  command_spec create = *test::command("vm create a").spec;
  std::vector<flag_spec> flags{create.flags.begin(), create.flags.end()};
  std::uint32_t local_level = limits::level;
  std::uint32_t leader_level = limits::level;
  std::string requests;

  errc result_of_create(const std::string& rest) {
    auto command = test::command("vm create " + rest);
    create.flags = flags;
    command.spec = &create;
    requests.clear();
    const auto node = [this](const request& r) {
      auto a = test::good();
      const bool is_local = r.kind == frame_kind::local;
      const bool is_check =
          (is_local || r.kind == frame_kind::query) && query_of(r).has_cluster_status();
      requests += !is_check ? "create " : is_local ? "local " : "leader ";
      if (is_check) a.mutable_status()->set_level(is_local ? local_level : leader_level);
      return a;
    };
    return run(std::move(command), node).failure.code;
  }
};

TEST_F(declared_levels, a_command_above_the_clusters_level_sends_only_the_check) {
  create.declares = create.declares.needs(next_level);
  EXPECT_EQ(result_of_create("a"), errc::unsupported);
  EXPECT_EQ(requests, "local leader ");
}

TEST_F(declared_levels, the_leader_is_asked_if_the_node_does_not_know_the_level) {
  create.declares = create.declares.needs(next_level);
  local_level = 0;
  leader_level = next_level;
  EXPECT_EQ(result_of_create("a"), errc::ok);
  EXPECT_EQ(requests, "local leader create ");
}

TEST_F(declared_levels, the_level_of_a_flag_is_checked_once_and_only_if_the_flag_is_given) {
  std::ranges::find(flags, "--watchdog", &flag_spec::name)->level = next_level;
  EXPECT_EQ(result_of_create("a b"), errc::ok);
  EXPECT_EQ(requests, "create create ");
  EXPECT_EQ(result_of_create("a b --watchdog"), errc::unsupported);
  local_level = next_level;
  EXPECT_EQ(result_of_create("a b --watchdog"), errc::ok);
  EXPECT_EQ(requests, "local create create ");
}

}  // namespace
}  // namespace blixard::cli
