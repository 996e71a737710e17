// Tests `vm top`, `node top` and a VM's statistics history: which nodes are queried, and what is
// printed.
#include "runtime/cli/commands/cluster/top.hpp"

#include <gmock/gmock.h>

#include <deque>
#include <map>

#include "runtime/cli/core/task.hpp"
#include "runtime/stats/values.hpp"
#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;

template <class Subject>
pb::Figure& add_stat(Subject& subject, pb::Figure::Kind k, double now) {
  auto& one = *subject.add_figures();
  one.set_kind(k);
  one.set_now(now);
  return one;
}

/// A fake cluster. Each node returns its entry in `node_answers`; a node without an entry times
/// out.
class top_test : public ::testing::Test {
 protected:
  pb::Answer listed = test::good();
  std::map<std::uint64_t, pb::Answer> node_answers;
  std::vector<request> node_requests;  // requests addressed to a specific node
  std::size_t most_open = 0;
  invocation inv;

  pb::Node& add_node(std::uint64_t id, pb::NodeState state = pb::NODE_READY) {
    auto& node = *listed.mutable_nodes()->add_nodes();
    node.set_id(id);
    node.set_name("node-" + std::to_string(id));
    node.set_incarnation(1);
    node.set_state(state);
    return node;
  }
  pb::NodeFigures& add_host(std::uint64_t id) {
    add_node(id);
    return *node_answers[id].mutable_top()->add_nodes();
  }
  pb::VmFigures& add_vm(std::uint64_t node, const std::string& name, double cpu) {
    auto& vm = *node_answers[node].mutable_top()->add_vms();
    vm.set_tenant("default");
    vm.set_name(name);
    vm.set_node(node);
    vm.set_vcpus(2);
    vm.set_memory_bytes(512 << 20);
    if (stats::is_known(cpu)) add_stat(vm, pb::Figure::CPU, cpu);
    return vm;
  }

  /// Runs `line`, answering the most recent request first.
  command_result run(const std::string& line, caller who = caller::person) {
    inv = test::command(line);
    node_requests.clear();
    task t(inv, {}, 10'000, who);
    std::deque<std::pair<std::size_t, request>> open;
    std::size_t sent = 0;
    auto s = t.start({});
    while (s.what != task::step::kind::finish) {
      for (const auto& r : s.send) open.emplace_back(sent++, r);
      most_open = std::max(most_open, open.size());
      const auto [which, r] = open.back();
      open.pop_back();
      if (r.target) node_requests.push_back(r);
      const auto known = node_answers.find(r.target.value());
      const auto bytes = (!r.target                     ? listed
                          : known != node_answers.end() ? known->second
                                                        : test::failed(errc::timeout))
                             .SerializeAsString();
      s = t.on_reply(std::as_bytes(std::span(bytes)), {}, which);
    }
    EXPECT_TRUE(open.empty());
    return std::move(*s.result);
  }
  std::string text(const std::string& line, std::size_t columns = 80) {
    const auto r = run(line);
    return render_text(r, inv, columns);
  }
  nlohmann::json result(const std::string& line) {
    const auto r = run(line);
    return nlohmann::json::parse(render_json(r, &inv))["result"];
  }
  std::vector<std::string> names(const std::string& line) {
    const auto r = run(line);
    return names_of(r, inv);
  }
};

TEST_F(top_test, merges_vms_of_all_nodes_and_omits_unknown_values) {
  add_host(1);
  add_host(2);
  auto& web = add_vm(1, "web", 0.25);
  add_stat(web, pb::Figure::HOST_MEMORY, 600 << 20);
  add_stat(web, pb::Figure::GUEST_MEMORY, 212 << 20);
  add_stat(web, pb::Figure::NETWORK_IN, 1500);
  add_vm(1, "new", stats::unknown);
  add_stat(add_vm(2, "db", 1.5), pb::Figure::HOST_MEMORY, 3 << 20);
  EXPECT_EQ(text("vm top"),
            "NAME  NODE     CPU     MEMORY  DISK  FULL  READ/s  WRITE/s  IN/s  OUT/s\n"
            "db       2  1.50/2  3.0M/512M     -     -       -        -     -      -\n"
            "web      1  0.25/2  212M/512M     -     -       -        -  1.5K      -\n"
            "new      1       -          -     -     -       -        -     -      -\n");
  const auto vms = result("vm top")["vms"];
  EXPECT_EQ(vms[0]["figures"], (nlohmann::json{{"cpu", 1.5}, {"host_memory_bytes", 3 << 20}}));
  EXPECT_EQ(vms[2]["figures"], nlohmann::json::object());
  EXPECT_THAT(names("vm top --sort memory"), ElementsAre("web", "db", "new"));
  EXPECT_THAT(names("vm top --sort name"), ElementsAre("db", "new", "web"));
  EXPECT_THAT(names("vm top --node 1"), ElementsAre("web", "new"));
  EXPECT_THAT(names("vm top --limit 1"), ElementsAre("db"));
  EXPECT_EQ(result("vm top --limit 2")["truncated"], true);
  EXPECT_EQ(run("vm top --node 9").failure.code, errc::not_found);

  add_vm(2, std::string(30, 'x'), 0);
  EXPECT_LE(text("vm top").find('\n'), 80U);
  EXPECT_THAT(text("vm top"), HasSubstr("IN/s"));
  EXPECT_THAT(text("vm top", any_width), HasSubstr("DISK  FULL  READ/s"));
}

TEST_F(top_test, each_sort_order_uses_the_matching_statistic) {
  add_host(1);
  const std::map<std::string, pb::Figure::Kind> orders{{"memory", pb::Figure::HOST_MEMORY},
                                                       {"disk", pb::Figure::DISK_STORED},
                                                       {"full", pb::Figure::DISK_FULL},
                                                       {"io", pb::Figure::DISK_WRITE},
                                                       {"network", pb::Figure::NETWORK_OUT}};
  add_vm(1, "cpu", 1);
  for (const auto& [by, k] : orders) add_stat(add_vm(1, by, 0), k, 1);
  for (const auto& [by, k] : orders) EXPECT_EQ(names("vm top --sort " + by).at(0), by);
}

TEST_F(top_test, reports_unresponsive_nodes_but_not_nodes_that_cannot_run_vms) {
  auto& host = add_host(1);
  host.set_cpus(8);
  host.set_vms(3);
  add_stat(host, pb::Figure::CPU, 2);
  add_node(2).set_name("rack-7");
  add_node(3, pb::NODE_DOWN);
  add_node(4);
  node_answers[4] = test::failed(errc::timeout);
  add_node(5, pb::NODE_LEFT);
  add_node(6, pb::NODE_JOINING).set_incarnation(0);
  EXPECT_EQ(text("node top"),
            "node rack-7 does not respond: it is not shown\n"
            "node 3 does not respond: it is not shown\n"
            "node 4 does not respond: it is not shown\n"
            "NODE  VMS     CPU  MEMORY  DISK  FULL  READ/s  WRITE/s  IN/s  OUT/s\n"
            "1       3  2.00/8       -     -     -       -        -     -      -\n");
  ASSERT_EQ(node_requests.size(), 3U) << "a node that is down must not be queried";
  EXPECT_EQ(node_requests[0].timeout_ms, 2000U);
  EXPECT_THAT(text("vm top"), Not(HasSubstr("no running VMs")));
  EXPECT_EQ(result("vm top --timeout 7")["missing"][0],
            (nlohmann::json{{"node", 2}, {"name", "rack-7"}, {"code", "timeout"}}));
  EXPECT_EQ(node_requests[0].timeout_ms, 7000U);
}

TEST_F(top_test, queries_at_most_128_nodes_at_a_time) {
  for (std::uint64_t id = 1; id <= 1000; ++id) {
    add_host(id);
    add_vm(id, "on-" + std::to_string(id), static_cast<double>(id % 500));
  }
  EXPECT_THAT(names("vm top --limit 3"), ElementsAre("on-499", "on-999", "on-498"));
  EXPECT_EQ(most_open, 128U);
}

TEST_F(top_test, vm_show_prints_the_history_and_works_if_the_node_does_not_answer) {
  *listed.mutable_vm() = test::sample_vm();
  EXPECT_THAT(text("vm show web"), Not(HasSubstr("last day")));
  ASSERT_EQ(node_requests.size(), 1U);
  EXPECT_EQ(node_requests[0].target, node_id{2});
  EXPECT_EQ(node_requests[0].timeout_ms, 1000U);

  auto& stored = add_stat(*node_answers[2].mutable_figures(), pb::Figure::DISK_STORED, 7 << 20);
  for (const double mebibytes : {stats::unknown, 1.0, 4.0, 7.0})
    stored.mutable_day()->add_values(static_cast<float>(mebibytes * (1 << 20)));
  stored.mutable_day()->set_step_seconds(600);
  EXPECT_THAT(text("vm show web"), HasSubstr("last day:       NOW  AVERAGE  PEAK  CHANGE  GRAPH\n"
                                             "  disk stored  7.0M     4.0M  7.0M   +6.0M  ·▂▅█\n"));
  (void)run("vm show web -o json");
  EXPECT_TRUE(node_requests.empty());
  (void)run("vm show web", caller::program);
  EXPECT_TRUE(node_requests.empty());

  const auto out = test::shown(node_answers[2], "vm stats web")["result"];
  EXPECT_EQ(out["day"]["figures"]["disk_stored_bytes"],
            (nlohmann::json{nullptr, 1 << 20, 4 << 20, 7 << 20}));
  EXPECT_EQ(out["day"]["step_seconds"], 600);
  EXPECT_TRUE(out["hour"].is_null());
}

TEST(top, refreshes_only_on_a_terminal_and_with_valid_arguments) {
  const auto runs = [](const std::string& line, output to) {
    const auto inv = adapt_to_output(to, test::command(line));
    return inv.spec->act == action::watch ? inv.args : std::vector<std::string>{};
  };
  EXPECT_THAT(runs("vm top --sort io --stale", {.terminal = true}),
              ElementsAre("vm", "top", "--sort", "io", "--stale"));
  EXPECT_THAT(runs("node top", {.terminal = true}), ElementsAre("node", "top"));
  for (const char* line : {"vm top --once", "vm top -o json", "vm top --limit 0", "vm list"})
    EXPECT_THAT(runs(line, {.terminal = true}), ElementsAre()) << line;
  EXPECT_THAT(runs("vm top", {}), ElementsAre());
  EXPECT_THAT(runs("vm top", {.json = true, .terminal = true}), ElementsAre());
}

}  // namespace
}  // namespace blixard::cli
