// Tests storage pools in the replicated state, with commands as a user would type them.
#include "messages/domain/pools.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/rules/cluster/problems.hpp"
#include "tests/unit/combined/model/typed_commands.hpp"

namespace blixard::model {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::UnorderedElementsAre;

/// Nodes 2 and 3 have the pool "ssd" with 10 GiB.
class storage_pools : public ::testing::Test {
 protected:
  typed_commands c;

  storage_pools() {
    EXPECT_EQ(error_of("pool remove word"), "");
    EXPECT_EQ(error_of("pool add ssd /mnt/ssd/ --node 2 --node 3"), "");
    for (const std::uint64_t node : {2, 3}) c.report_pool(node, "ssd", 10 * GiB);
  }
  std::string error_of(const std::string& line) {
    const auto answer = c.type(line);
    return answer.error() == 0 ? "" : answer.message() + "; " + answer.hint();
  }
  std::uint64_t allocated(std::uint64_t node, const std::string& pool) const {
    return c.f.sm.inventory()->find(node_id{node})->allocated.in_pool(pool);
  }
  std::vector<std::uint64_t> nodes_of(const std::string& disk) {
    std::vector<std::uint64_t> out;
    const auto shown = c.disk(disk);
    for (const auto& copy : shown.copies()) out.push_back(copy.node());
    return out;
  }
  void report_moved(std::uint64_t node, const std::string& disk, const std::string& pool) {
    pb::NodePools report;
    auto& replica = *report.add_replicas();
    replica.set_disk(c.disk(disk).id());
    replica.set_pool(pool);
    c.report(node, report);
  }
};

TEST_F(storage_pools, a_vm_and_its_replicas_go_only_to_nodes_with_the_pool) {
  ASSERT_EQ(error_of("vm create db --disk 6G --pool ssd --replicas 3"), "");
  EXPECT_THAT(nodes_of("db"), UnorderedElementsAre(2, 3));
  EXPECT_EQ(allocated(2, "ssd"), 6 * GiB);
  EXPECT_EQ(allocated(2, ""), 0U);
  EXPECT_THAT(error_of("vm create more --disk 5G --pool ssd"),
              HasSubstr("free 1G in pool 'ssd' on node 2"));
  EXPECT_THAT(error_of("vm create pinned --disk 1G --pool ssd --node 1"), HasSubstr("no node can"));
  EXPECT_THAT(error_of("disk set db --size 11G"), HasSubstr("has 4G left in pool 'ssd'"));
  EXPECT_EQ(error_of("vm create plain --disk 50G"), "");
}

TEST_F(storage_pools, the_advice_for_a_missing_replica_names_a_pool_that_other_nodes_lack) {
  ASSERT_EQ(error_of("vm create db --disk 6G --pool ssd --replicas 3"), "");
  const auto advice = [this] {
    return state::find_problems({c.f.sm.contents(), {}}).all["replicas/default/db"].fix();
  };
  EXPECT_THAT(advice(), HasSubstr("add pool ssd on another node"));
  ASSERT_EQ(error_of("pool add ssd /mnt/ssd --node 1"), "");
  c.report_pool(1, "ssd", GiB);
  EXPECT_THAT(advice(), HasSubstr("make room"));
}

TEST_F(storage_pools, a_disk_cannot_outgrow_the_pool_that_it_has_yet_to_leave) {
  ASSERT_EQ(error_of("vm create db --disk 4G --pool ssd"), "");
  ASSERT_EQ(error_of("disk move db --pool default"), "");
  EXPECT_EQ(error_of("disk set db --size 10G"), "");
  for (const std::uint64_t node : {2, 3}) {
    EXPECT_THAT(error_of("disk set db --size 11G"), HasSubstr("has yet to leave that pool"));
    report_moved(node, "db", "");
  }
  EXPECT_EQ(error_of("disk set db --size 11G"), "");
}

TEST_F(storage_pools, a_vm_needs_the_pools_of_all_of_its_disks) {
  ASSERT_EQ(error_of("disk create data --size 2G --pool ssd"), "");
  ASSERT_EQ(error_of("vm create first --disk 1G --node 1"), "");
  EXPECT_THAT(error_of("disk attach data first"), HasSubstr("node 1 needs a replica"));
  ASSERT_EQ(error_of("vm create db --disk 1G --stopped"), "");
  ASSERT_EQ(error_of("disk attach data db"), "");
  ASSERT_EQ(error_of("vm start db"), "");
  EXPECT_THAT(nodes_of("data"), UnorderedElementsAre(2, 3));
  EXPECT_EQ(allocated(3, "ssd"), 2 * GiB);
}

TEST_F(storage_pools, a_replica_is_charged_to_both_pools_until_its_node_has_moved_it) {
  ASSERT_EQ(error_of("vm create db --disk 4G --pool ssd --firmware uefi"), "");
  ASSERT_EQ(error_of("disk move db --pool default"), "");
  EXPECT_EQ(c.f.vm("db").spec().pool(), "");
  EXPECT_EQ(firmware_disk_of(c.f.vm("db"))->pool(), "");
  EXPECT_EQ(allocated(2, "ssd"), 4 * GiB);
  EXPECT_EQ(allocated(2, ""), 4 * GiB);
  report_moved(2, "db", "ssd");  // refers to the disk's former pool
  EXPECT_EQ(allocated(2, "ssd"), 4 * GiB);
  report_moved(2, "db", "");
  EXPECT_EQ(allocated(2, "ssd"), 0U);
  EXPECT_THAT(error_of("pool remove ssd --node 3"), HasSubstr("VM 'db' uses pool 'ssd' on node 3"));

  ASSERT_EQ(error_of("disk move db --pool ssd"), "");
  const auto disk = c.disk("db");
  EXPECT_TRUE(replica_on(disk.copies(), node_id{2})->has_move());
  EXPECT_FALSE(replica_on(disk.copies(), node_id{3})->has_move()) << "it never left the pool";
  EXPECT_EQ(allocated(3, ""), 0U);
}

TEST_F(storage_pools, a_move_needs_the_pool_on_every_node_with_a_replica) {
  ASSERT_EQ(error_of("vm create db --disk 1G --node 1"), "");
  EXPECT_THAT(error_of("disk move db --pool ssd"), HasSubstr("node 1 needs a replica"));
  EXPECT_THAT(error_of("disk move db --pool nvme"), HasSubstr("there is no pool 'nvme'"));
  EXPECT_THAT(error_of("disk move none --pool ssd"), HasSubstr("there is no disk"));
  EXPECT_EQ(c.disk("db").pool(), "");
}

TEST_F(storage_pools, quotas_limit_each_pool_and_the_total) {
  ASSERT_EQ(error_of("quota set default --disk 5G --pool ssd=2G --pool default=4G"), "");
  EXPECT_THAT(error_of("vm create db --disk 3G --pool ssd"),
              HasSubstr("may have 2G in pool 'ssd', has 0"));
  ASSERT_EQ(error_of("disk create fast --size 2G --pool ssd"), "");
  ASSERT_EQ(error_of("disk create slow --size 3G"), "");
  EXPECT_THAT(error_of("disk create more --size 1G"), HasSubstr("may have 5G disk"));
  EXPECT_THAT(error_of("disk move slow --pool ssd"), HasSubstr("in pool 'ssd', has 2G"));
  ASSERT_EQ(error_of("quota set default --pool ssd=none"), "");
  EXPECT_EQ(error_of("disk move slow --pool ssd"), "") << "the total does not change";
}

TEST_F(storage_pools, an_unavailable_pool_gets_no_disks) {
  for (const std::uint64_t node : {2, 3}) c.report_pool(node, "ssd", 10 * GiB, "it is missing");
  EXPECT_THAT(error_of("vm create db --disk 1G --pool ssd"),
              HasSubstr("make pool 'ssd' available on node 2"));
}

TEST_F(storage_pools, a_pool_is_set_up_again_only_with_replace) {
  const auto size = [this] { return pool_on(c.f.node(2), "ssd")->size_bytes(); };
  ASSERT_EQ(error_of("pool add ssd /mnt/ssd"), "");
  EXPECT_EQ(size(), 10 * GiB);
  EXPECT_THAT(error_of("pool add ssd /mnt/other"), HasSubstr("node 2 has pool 'ssd' in"));
  pb::NodePools delayed;
  *delayed.add_pools() = *pool_on(c.f.node(2), "ssd");
  ASSERT_EQ(error_of("pool add ssd /mnt/other --replace --node 2"), "");
  c.report(2, delayed);
  EXPECT_EQ(size(), 0U);
}

TEST_F(storage_pools, a_replacement_outdates_the_replicas_in_a_lost_pool_and_no_others) {
  const auto in_sync_on = [this](const std::string& disk, std::uint64_t node) {
    return is_in_sync_on(c.disk(disk).copies(), node_id{node});
  };
  ASSERT_EQ(error_of("vm create db --disk 1G --pool ssd --node 2"), "");
  ASSERT_EQ(error_of("vm create plain --disk 1G --replicas 3"), "");
  for (const char* name : {"db", "plain"}) c.run_in_sync(name);
  const std::string replace = "pool add ssd /mnt/ssd --replace";
  EXPECT_THAT(error_of(replace), HasSubstr("one node at a time"));
  EXPECT_THAT(error_of(replace + " --node 3"), HasSubstr("is available, and VM 'db' uses it"));
  for (const std::uint64_t node : {2, 3}) c.report_pool(node, "ssd", 10 * GiB, "it is missing");
  EXPECT_THAT(error_of(replace + " --node 2"), HasSubstr("VM 'db' still runs from pool 'ssd'"));
  ASSERT_TRUE(in_sync_on("db", 3) && in_sync_on("plain", 3));
  ASSERT_EQ(error_of(replace + " --node 3"), "");
  EXPECT_FALSE(in_sync_on("db", 3));
  EXPECT_TRUE(in_sync_on("db", 2) && in_sync_on("plain", 3));
}

TEST_F(storage_pools, pools_outlast_a_restart_of_their_node) {
  auto restarted = c.f.node(2);
  restarted.clear_pools();
  restarted.set_incarnation(restarted.incarnation() + 1);
  ASSERT_EQ(c.f.register_node(restarted).message(), "");
  EXPECT_EQ(c.f.sm.inventory()->find(node_id{2})->capacity.in_pool("ssd"), 10 * GiB);
}

TEST_F(storage_pools, bad_requests_are_refused) {
  EXPECT_THAT(error_of("pool add default /mnt/a"), HasSubstr("always exists"));
  EXPECT_THAT(error_of("pool add a mnt"), HasSubstr("not an absolute path"));
  EXPECT_THAT(error_of("pool add a /" + std::string(512, 'a')), HasSubstr("at most 512 bytes"));
  EXPECT_THAT(error_of("pool add a /mnt --node 9"), HasSubstr("there is no node 9"));
  EXPECT_THAT(error_of("pool remove ssd --node 1"), HasSubstr("there is no pool 'ssd' there"));
  EXPECT_THAT(error_of("vm create db --pool ssd"), HasSubstr("there is no disk to put"));
  EXPECT_THAT(error_of("vm create db --disk 1G --pool nvme"), HasSubstr("there is no pool"));
  EXPECT_THAT(error_of("quota set acme --pool 5G"), HasSubstr("is not POOL=SIZE"));
  EXPECT_THAT(error_of("quota set acme --pool nvme=5G"), HasSubstr("there is no pool 'nvme'"));
  for (int n = 0; n < node_pools_max; ++n)
    ASSERT_EQ(error_of("pool add p" + std::to_string(n) + " /mnt --node 1"), "");
  EXPECT_THAT(error_of("pool add more /mnt --node 1"), HasSubstr("has 16 pools, the maximum"));
}

TEST_F(storage_pools, the_list_has_the_default_pool_and_pages_by_node) {
  const auto page = [this](const std::string& text) {
    const auto list = c.f.ask(from_text<pb::Query>("pool_list { " + text + " }")).pools();
    std::vector<std::string> out;
    for (const auto& item : list.items())
      out.push_back(shown_pool(item.pool().name()) + std::to_string(item.node()));
    out.push_back(std::to_string(list.next()));
    return out;
  };
  EXPECT_THAT(page("limit: 2"), ElementsAre("default1", "default2", "ssd2", "2"));
  EXPECT_THAT(page("limit: 2 after: 2"), ElementsAre("default3", "ssd3", "0"));
  EXPECT_THAT(page("name: 'ssd' node: 3"), ElementsAre("ssd3", "0"));
}

TEST(cluster_settings, one_command_can_change_all_of_them) {
  typed_commands c;
  EXPECT_THAT(c.type("cluster set --resync-bandwidth 1K").message(), HasSubstr("at least 1M/s"));
  EXPECT_EQ(c.type("cluster set --voters 3 --failover-after 9s --keep-deleted 1h --verify-every 2d "
                   "--max-migrations 3 --shutdown-drain 1m --resync-bandwidth 5M/s "
                   "--migration-bandwidth 1G")
                .message(),
            "");
  const auto events = c.f.ask(from_text<pb::Query>("event_list { kinds: 'cluster.set' }")).events();
  EXPECT_THAT(events.items().rbegin()->text(),
              HasSubstr("--shutdown-drain 1m --resync-bandwidth 5M/s --migration-bandwidth 1G/s"));
}

}  // namespace
}  // namespace blixard::model
