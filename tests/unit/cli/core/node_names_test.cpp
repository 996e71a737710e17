// Tests node names, both as command arguments and in text output.
#include "runtime/cli/core/node_names.hpp"

#include <gmock/gmock.h>

#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

using test::command;
using ::testing::HasSubstr;

node_names sample_names() {
  node_names out;
  out.add(1, "node-1");
  out.add(2, "rack-7");
  out.add(3, "twin");
  out.add(4, "twin");
  return out;
}

TEST(node_names, an_unnamed_node_is_shown_by_its_id) {
  EXPECT_EQ(sample_names().of(1), "1");
  EXPECT_EQ(sample_names().of(2), "rack-7");
  EXPECT_EQ(sample_names().of(9), "9");
}

TEST(node_names, are_accepted_wherever_a_node_id_is) {
  for (const std::string line :
       {"node drain rack-7", "vm migrate web --to rack-7", "node show Rack-7",
        "vm list --node rack-7", "disk list --node=rack-7"}) {
    auto inv = command(line);
    EXPECT_TRUE(has_node_names(inv)) << line;
    ASSERT_TRUE(resolve_node_names(sample_names(), inv)) << line;
    EXPECT_FALSE(has_node_names(inv)) << line;
    EXPECT_TRUE(inv.arg(0) == "2" || inv.value("--to") == "2" || inv.value("--node") == "2")
        << line;
  }
  auto usual = command("node show node-5");
  ASSERT_TRUE(resolve_node_names(sample_names(), usual));
  EXPECT_EQ(usual.arg(0), "5");
  EXPECT_FALSE(has_node_names(command("node show 2")));
  EXPECT_FALSE(has_node_names(command("vm show rack-7"))) << "the argument is a VM name";
  EXPECT_FALSE(has_node_names(command("vm set web --node any"))) << "'any' is not a node name";
  EXPECT_TRUE(has_node_names(command("watch vm list --node rack-7")));
}

TEST(node_names, a_name_that_looks_like_another_nodes_id_is_ignored) {
  node_names names;
  names.add(3, "2");
  names.add(4, "node-2");
  EXPECT_EQ(names.of(3), "3");
  EXPECT_EQ(names.of(4), "4");
  EXPECT_EQ(names.id_of("node-2"), 2U);
}

TEST(node_names, are_fetched_first_by_commands_that_print_while_running) {
  for (const char* line : {"watch vm list", "vm logs web --follow", "node drain 1"})
    EXPECT_TRUE(prints_nodes_while_running(command(line))) << line;
  EXPECT_FALSE(prints_nodes_while_running(command("kv get k")));
}

TEST(node_names, unknown_or_ambiguous_names_are_rejected) {
  auto none = command("node drain rack-8");
  EXPECT_EQ(resolve_node_names(sample_names(), none).error().code, errc::not_found);
  auto two = command("node drain twin");
  const auto both = resolve_node_names(sample_names(), two);
  ASSERT_FALSE(both);
  EXPECT_EQ(both.error().code, errc::conflict);
  EXPECT_THAT(both.error().message, HasSubstr("nodes 3 and 4"));
}

TEST(node_names, replace_ids_in_messages_from_nodes) {
  EXPECT_EQ(sample_names().in("node 2 is full, node 1 is not; see `node list`"),
            "node rack-7 is full, node 1 is not; see `node list`");
  EXPECT_EQ(sample_names().in("on node 2"), "on node rack-7");
  EXPECT_EQ(sample_names().in(""), "");
  auto a = test::failed(errc::invalid_state);
  a.set_message("VM 'web' is pinned to node 2");
  const auto r = test::result_from(a);
  auto inv = command("vm migrate web");
  inv.nodes = std::make_shared<const node_names>(sample_names());
  EXPECT_THAT(render_failure(r, &inv), HasSubstr("is pinned to node rack-7"));
}

TEST(node_names, text_output_uses_names_and_json_keeps_ids) {
  auto a = test::good();
  *a.mutable_vm() = test::sample_vm();
  auto inv = command("vm show web");
  const auto r = test::result_from(a);
  inv.nodes = std::make_shared<const node_names>(sample_names());
  EXPECT_THAT(render_text(r, inv), HasSubstr("rack-7"));
  EXPECT_EQ(nlohmann::json::parse(render_json(r, &inv))["result"]["node"], 2);
}

TEST(node_names, the_reports_of_a_guard_are_shown_with_names) {
  const std::string report = "the replica on node 2: refused";
  auto vm = test::sample_vm();
  vm.set_reason(report);
  vm.add_events()->set_text(report);
  vm.mutable_events()->rbegin()->mutable_why()->set_said(report);
  auto shown = test::good();
  *shown.mutable_vm() = vm;
  auto listed = test::good();
  *listed.mutable_vms()->add_vms() = vm;
  auto events = test::good();
  auto& event = *events.mutable_events()->add_items();
  event.set_text(report);
  event.mutable_why()->set_said(report);
  for (const auto& [line, answer] :
       {std::pair{"vm show web", shown}, {"vm list", listed}, {"event list", events}}) {
    auto inv = command(line);
    inv.nodes = std::make_shared<const node_names>(sample_names());
    const auto text = render_text(test::result_from(answer), inv);
    EXPECT_THAT(text, HasSubstr("the replica on node rack-7")) << line;
    EXPECT_THAT(text, ::testing::Not(HasSubstr("node 2"))) << line;
  }
}

TEST(node_names, a_removed_node_keeps_its_name_only_until_another_node_takes_it) {
  pb::Answer list;
  for (const auto* name : {"reused", "reused", "reused", "retired", "retired"}) {
    auto& node = *list.mutable_nodes()->add_nodes();
    node.set_id(static_cast<std::uint64_t>(list.nodes().nodes_size()));
    node.set_name(name);
    node.set_removed(node.id() != 2);
  }
  command_result answer;
  answer.answer = std::make_shared<const pb::Answer>(list);
  const node_names names{answer};
  EXPECT_EQ(names.id_of("reused"), 2U);
  EXPECT_EQ(names.of(3), "3");
  EXPECT_EQ(names.id_of("retired"), 5U);
}

}  // namespace
}  // namespace blixard::cli
