// Tests `task list`, `task show` and `task cancel`: the queries that they send and the output that
// they print.
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <memory>
#include <nlohmann/json.hpp>
#include <string>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/format.hpp"

namespace blixard::cli {
namespace {

invocation task_command(const std::string& line) { return *parse_command(*split_words(line)); }

/// Returns the query that the command sends, or the error message if the command is rejected.
std::string task_query(const std::string& line) {
  const auto inv = task_command(line);
  const auto r = inv.spec->build(inv, {});
  if (!r) return r.error().message;
  pb::Query q;
  EXPECT_TRUE(q.ParseFromArray(r->body.data(), static_cast<int>(r->body.size())));
  return q.ShortDebugString();
}

command_result task_answer(const std::string& items) {
  auto a = std::make_shared<pb::Answer>();
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(items, a->mutable_tasks()));
  command_result r;
  r.answer = std::move(a);
  return r;
}

constexpr const char* a_drain = R"(items {
  id: 1431 kind: DRAIN what: "drain node 2" by: "bob" node: 2 since_ms: 1000 age_ms: 360000
  vms: 17 vms_done: 12 percent: 70 more_waits: 3
  waits { code: WAITS_FOR_VM names: "shop" names: "db" because { code: FITS_NOWHERE } }
  waits { code: NODE_DOWN }
  waiting: "shop/db fits on no other node" waiting: "node 2 is down" })";

TEST(cluster_tasks, builds_queries_from_the_arguments) {
  EXPECT_EQ(task_query("task list --vm db --node 2 --kind copy --kind cluster-backup"),
            R"(with_finished: true task_list { tenant: "default" vm: "db" node: 2 )"
            "kinds: COPY kinds: CLUSTER_BACKUP }");
  EXPECT_EQ(task_query("task show 12"), "with_finished: true task_show: 12");
  EXPECT_EQ(task_query("task cancel web"), R"("web" is not a task ID)");
  EXPECT_EQ(task_query("task show 0"), R"("0" is not a task ID)");
}

TEST(cluster_tasks, list_prints_a_table) {
  const auto r = task_answer(std::string{a_drain} + R"(
    items { id: 1502 kind: IMAGE what: "image add debian12" by: "al\033ice" node: 1 age_ms: 40000
            percent: 43 progress { step: DOWNLOADING done: 450 total: 1024 } }
    items { kind: COPY what: "copy of db for node 3" node: 1 percent: 80 })");
  EXPECT_EQ(
      render_text(r, task_command("task list"), any_width),
      "  ID  WHAT                   BY         NODE  AGE  PROGRESS                 WAITING\n"
      "1431  drain node 2           bob        2      6m  12 of 17 VMs             shop/db fits "
      "on no other node\n"
      "1502  image add debian12     al\\x1bice  1     40s  downloading, 43 % of 1K\n"
      "   -  copy of db for node 3  -          1       -  80 %\n");
  EXPECT_EQ(render_text(task_answer(""), task_command("task list")), "no tasks\n");
}

TEST(cluster_tasks, completion_offers_tasks_that_have_an_id) {
  const auto r = task_answer(std::string{a_drain} + " items { kind: COPY } items { id: 1502 }");
  EXPECT_EQ(names_of(r, task_command("task list")), (std::vector<std::string>{"1431", "1502"}));
}

TEST(cluster_tasks, show_lists_everything_that_a_task_waits_for) {
  const auto inv = task_command("task show 1431");
  EXPECT_EQ(render_text(task_answer(a_drain), inv),
            "id        1431\n"
            "what      drain node 2\n"
            "by        bob\n"
            "node      2\n"
            "started   1970-01-01 00:00:01Z (6m)\n"
            "progress  12 of 17 VMs\n"
            "waiting   shop/db fits on no other node\n"
            "          node 2 is down\n"
            "          and 3 more\n");
  const auto shown = nlohmann::json::parse(render_json(task_answer(a_drain), &inv))["result"];
  EXPECT_EQ(shown["kind"], "drain");
  EXPECT_EQ(shown["percent"], 70);
  EXPECT_EQ(shown["total_vms"], 17);
  EXPECT_TRUE(shown["total_bytes"].is_null());
  EXPECT_EQ(shown["waits"][0]["code"], "fits_nowhere");
  EXPECT_EQ(shown["waits"][0]["vm"], "db");
}

}  // namespace
}  // namespace blixard::cli
