// Tests `cluster plan`, and the line of `cluster status` that reports whether the cluster can
// tolerate the failure of one node.
#include <gmock/gmock.h>
#include <google/protobuf/text_format.h>

#include <nlohmann/json.hpp>
#include <string>

#include "messages/proto.hpp"
#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

/// Returns the request that the command sends, or the error message if the command is rejected.
template <class Message>
std::string sent_by(const std::string& line) {
  const auto inv = test::command(line);
  const auto built = inv.spec->build(inv, {});
  if (!built) return built.error().message;
  Message body;
  EXPECT_TRUE(parse(body, built->body));
  return body.ShortDebugString();
}

pb::Answer answer_of(const std::string& text) {
  auto out = test::good();
  EXPECT_TRUE(google::protobuf::TextFormat::MergeFromString(text, &out)) << text;
  return out;
}

TEST(cluster_plan, accepts_combined_and_repeated_flags) {
  EXPECT_EQ(sent_by<pb::Query>("cluster plan --fail 2 --drain 1 --fail 3 "
                               "--add vcpus=16,memory=1K,disk=2K,zone=b,label=gpu=yes"),
            "cluster_plan { add { vcpus: 16 memory_bytes: 1024 disk_bytes: 2048 "
            "labels { key: \"zone\" value: \"b\" } labels { key: \"gpu\" value: \"yes\" } } "
            "drain: 1 fail: 2 fail: 3 }");
}

TEST(cluster_plan, explains_invalid_flags) {
  for (const auto& [flags, why] : std::initializer_list<std::pair<std::string, std::string>>{
           {"", "needs --fail, --drain, --add or --back"},
           {"--add vcpus=4", "needs vcpus and memory"},
           {"--add vcpus=0,memory=1G", "vcpus must be more than 0"},
           {"--add vcpus=4,memroy=1G", "is not vcpus, memory, disk, zone or label"},
           {"--add vcpus=4,vcpus=8,memory=1G", "vcpus is given twice"},
           {"--add vcpus=4,memory=much", "--add memory"},
           {"--add vcpus=4,memory=1G,label=gpu", "is not KEY=VALUE"},
           {"--add 16", "is not KEY=VALUE"},
           {"--fail 0", "--fail"}})
    EXPECT_THAT(sent_by<pb::Query>("cluster plan " + flags), HasSubstr(why));
}

const std::string blocked_vms = R"(
    voters: 3 voters_left: 2 counts: [1, 0, 3, 1]
    vms { tenant: "shop" name: "web" priority: 100 what: NO_ROOM from: 2 note: "add a node"
          fixes { code: ADD_NODE } })";

TEST(cluster_plan, shows_a_row_for_each_vm) {
  const auto a = answer_of("forecast { off: 2 added: 4" + blocked_vms +
                           R"( vms { tenant: "default" name: "db" priority: 900 from: 2 to: 4 }})");
  EXPECT_EQ(
      test::text_of(a, "cluster plan --fail 2"),
      "majority  yes: 2 of 3 voters are left\n"
      "vms       1 VM starts on another node, 3 do not fit on any node and 1 waits for its disk\n\n"
      "VM        PRIORITY  NODE  WHAT WOULD HAPPEN\n"
      "shop/web       100     2  does not fit on any node; fix: add a node\n"
      "db             900     2  starts on new node 4\n");
  const auto result = test::shown(a, "cluster plan --fail 2")["result"];
  EXPECT_EQ(result["ok"], false);
  EXPECT_EQ(result["counts"]["no_room"], 3);
  EXPECT_EQ(result["vms"][0], nlohmann::json::parse(R"({"name":"web","tenant":"shop",
      "priority":100,"fate":"no_room","from":2,"to":0,"live":false,"note":"add a node"})"));
}

TEST(cluster_status, reports_whether_one_node_may_fail) {
  const auto with = [](const std::string& reserve) {
    return answer_of("status { leader: 1 members { id: 1 } members { id: 2 name: 'beta' } " +
                     reserve + "}");
  };
  const auto line = [&](const std::string& nodes) {
    return test::text_of(with("reserve { current: true " + nodes + "}"), "cluster status");
  };
  const std::string fine = "nodes { node: 1 voters: 3 voters_left: 2 counts: 5 }";
  const std::string full = "nodes { node: 2" + blocked_vms + "}";
  EXPECT_THAT(line(fine), HasSubstr("failover  one node can fail\n"));
  EXPECT_THAT(line(fine + full),
              HasSubstr("at risk: if node beta fails, 3 VMs do not fit on any node "
                        "and 1 waits for its disk (shop/web, ...)\n"));
  EXPECT_THAT(line(full + "nodes { node: 1 voters: 2 voters_left: 1 }"),
              HasSubstr("if node 1 fails, no majority is left; 1 other node is also critical\n"));
  EXPECT_THAT(test::text_of(with("reserve { index: 7 " + fine + "}"), "cluster status"),
              HasSubstr("one node can fail (as of index 7)\n"));
  EXPECT_THAT(test::text_of(with(""), "cluster status"), Not(HasSubstr("failover")));
  EXPECT_TRUE(test::shown(with(""), "cluster status")["result"]["one_host"].is_null());
}

TEST(vm_placement_flags, accepts_start_order_and_spread_flags) {
  const auto create = sent_by<pb::Command>(
      "vm create web --after db --after cache --after db --anti-affinity web --spread zone");
  EXPECT_THAT(create, HasSubstr("spread: \"zone\""));
  EXPECT_THAT(create, HasSubstr("after: \"db\" after: \"cache\" }"));
  EXPECT_THAT(sent_by<pb::Command>("vm set web --no-after --no-spread"),
              HasSubstr("fields: 25 placement: 7"));
  EXPECT_EQ(sent_by<pb::Command>("vm create web --spread zone"), "--spread needs --anti-affinity");
  EXPECT_THAT(sent_by<pb::Command>("vm create web --after db,cache"), HasSubstr("not the name"));
  const auto shown = test::text_of(
      answer_of("vm { spec { name: 'web' after: ['db', 'cache'] placement { spread: 'zone' } } }"),
      "vm show web");
  EXPECT_THAT(shown, HasSubstr("starts after  db, cache\n"));
  EXPECT_THAT(shown, HasSubstr("spread by     zone\n"));
}

TEST(vm_placement_flags, explain_lists_zones_when_the_group_is_spread) {
  const auto a = answer_of(R"(decision { node: 3 spread: "zone"
      candidates { node: 3 score: 0.25 zone: "b" }
      candidates { node: 2 score: -1.5 zone_vms: 2 } })");
  EXPECT_THAT(test::text_of(a, "vm explain web"),
              HasSubstr("  node 3: zone b, with no other VM of its group; score 0.250\n"
                        "  node 2: no zone, with 2 other VMs of its group; score 0.500\n"));
}

TEST(cluster_plan, lists_detached_disks_that_would_be_unreachable) {
  const auto bytes =
      answer_of("forecast { disk_count: 2 disks { tenant: 'shop' name: 'old' from: 2 } }")
          .SerializeAsString();
  EXPECT_THAT(render_text(result_of(std::as_bytes(std::span(bytes))),
                          test::command("cluster plan --fail 2")),
              HasSubstr("2 detached disks would be unavailable: shop/old on node 2\n"));
}

}  // namespace
}  // namespace blixard::cli
