// Runs every kind of workflow with every fault at every moment, and in the full tier with every
// pair of faults. The client is always gone: nothing but the first command comes from it.
#include <gmock/gmock.h>

#include <array>
#include <functional>
#include <set>
#include <string>
#include <vector>

#include "tests/sim/workflows/workflow_cluster.hpp"
#include "tests/unit/tier.hpp"

namespace blixard::state::testing {
namespace {

using ::testing::AnyOf;
using ::testing::Each;
using ::testing::HasSubstr;
using ::testing::Pair;

enum class fault : std::uint8_t {
  leader_is_lost,   // with its entries and the answers to its requests
  entries_repeat,   // all that any leader has proposed
  request_repeats,  // the user runs the command again
  state_is_loaded,  // from a snapshot
  node_restarts,    // that of the job, or else of the VM or step
  node_dies,        // the same, and it stays down for a while
  is_cancelled,
  caller_is_revoked,
};
constexpr int fault_count = static_cast<int>(fault::caller_is_revoked) + 1;
struct timed_fault {
  fault what;
  int tick;
};

struct story {
  const char* name;
  std::function<std::string(workflow_cluster&)> request;
  /// Checks the effect of a workflow that has succeeded.
  std::function<void(workflow_cluster&)> expect_done;
};

int rollbacks_of(const workflow_cluster& c, const std::string& vm) {
  const auto events = c.f.ask(from_text<pb::Query>("event_list { limit: 1000 }")).events();
  return static_cast<int>(std::ranges::count_if(events.items(), [&](const pb::Event& e) {
    return e.name() == vm && e.why().code() == pb::Why::GOES_BACK;
  }));
}

const std::array<story, 6> stories{{
    {"rollback", [](auto&) { return rollback_request; },
     [](workflow_cluster& c) {
       EXPECT_EQ(rollbacks_of(c, "db"), 1);
       EXPECT_EQ(c.results.size(), 1U) << "the replaced state is kept";
     }},
    {"replacement", [](auto&) { return replace_request; },
     [](workflow_cluster& c) { EXPECT_EQ(c.results["web"], 1); }},
    {"site",
     [](auto&) {
       const auto network =
           from_text<pb::Command>("network_create { name: 'lab' subnet: '10.9.0.0/24' }");
       pb::WorkflowStart site = from_text<pb::WorkflowStart>("from { url: '/t' secrets: 'hush' }");
       site.mutable_site()->add_settings()->set_command(network.SerializeAsString());
       for (const auto* vm : {"a", "b", "c", "d", "e", "f"})
         site.mutable_site()->add_restores()->mutable_fetch()->set_vm(vm);
       std::string text;
       google::protobuf::TextFormat::PrintToString(site, &text);
       return text;
     },
     [](workflow_cluster& c) { EXPECT_EQ(c.results.size(), 6U); }},
    {"rebalance",
     [](workflow_cluster& c) {
       const auto replicas = c.replicas_of("db");
       std::uint64_t free = 2;
       while (std::ranges::contains(replicas, free)) ++free;
       return "rebalance { moves { name: 'web' to: " + std::to_string(c.replicas_of("web").back()) +
              " } moves { name: 'db' is_replica: true from: " + std::to_string(replicas.back()) +
              " to: " + std::to_string(free) + " } }";
     },
     [](workflow_cluster& c) { EXPECT_EQ(c.replicas_of("db").size(), 2U); }},
    {"removal", [](auto&) { return std::string{"removal: 1"}; },
     [](workflow_cluster& c) { EXPECT_TRUE(c.f.node(1).removed()); }},
    {"power_off", [](auto&) { return std::string{"power_off {}"}; },
     [](workflow_cluster& c) {
       for (const auto* vm : {"db", "web"}) EXPECT_TRUE(c.f.vm(vm).has_after_power_on());
     }},
}};

class trial {
 public:
  explicit trial(const story& told) : story_(told) {
    c_.SetUp();
    request_ = told.request(c_);
    const auto started = c_.start(request_);
    EXPECT_EQ(started.message(), "");
    id_ = started.index();
  }

  /// Returns the number of ticks that the workflow took.
  int run(const std::vector<timed_fault>& faults) {
    int tick = 0;
    for (; tick < 500 && c_.is_running(id_); ++tick) {
      for (const auto& one : faults)
        if (one.tick == tick && c_.is_running(id_)) inject(one.what);
      c_.step();
      c_.loses_messages = false;
    }
    EXPECT_FALSE(c_.is_running(id_)) << c_.task(id_).DebugString();
    check_leftovers();
    check_outcome();
    return tick;
  }

 private:
  [[nodiscard]] std::uint64_t busy_node() const {
    for (const auto& step : c_.task(id_).steps())
      if (step.state() == pb::Task::RUNNING && step.node() != 0) return step.node();
    return 1;
  }

  void inject(fault what) {
    injected_.insert(what);
    const auto node = busy_node();
    switch (what) {
      case fault::leader_is_lost:
        c_.loses_messages = true;
        c_.step();
        c_.loses_messages = false;
        c_.workflows.emplace();
        c_.leader.emplace();
        return;
      case fault::entries_repeat:
        for (const auto& entry : c_.entries) c_.f.run(entry);
        return;
      case fault::request_repeats:
        if (!has(fault::is_cancelled) && !has(fault::caller_is_revoked))
          EXPECT_EQ(c_.start(request_).tasks().items(0).id(), id_);
        return;
      case fault::state_is_loaded: {
        const auto bytes = c_.f.sm.view().encode({});
        machine loaded;
        ASSERT_TRUE(loaded.load(bytes.bytes()));
        c_.f.sm = std::move(loaded);
        return;
      }
      case fault::node_restarts:
        if (c_.hosts[node].down_ticks == 0 && !c_.f.node(node).removed()) c_.join_node(node);
        return;
      case fault::node_dies:
        if (!c_.f.node(node).removed()) c_.take_down(node, 8);
        return;
      case fault::is_cancelled:
        c_.run_text("task_cancel: " + std::to_string(id_));
        return;
      case fault::caller_is_revoked:
        c_.must("access_set { name: 'ann' }");
        if (first_denied_ == UINT32_MAX)
          first_denied_ = find_workflow(c_.f.sm.contents(), id_)->next();
        return;
    }
  }
  [[nodiscard]] bool has(fault what) const { return injected_.contains(what); }

  void check_leftovers() {
    const auto& t = c_.f.sm.contents();
    EXPECT_EQ(std::get<workflow_secrets_table>(t.all).items().size(), 0U);
    EXPECT_EQ(c_.f.sm.digest(), c_.f.sm.digest_from_scratch());
    EXPECT_THAT(c_.results, Each(Pair(::testing::_, 1))) << "no job takes effect twice";
    EXPECT_LE(rollbacks_of(c_, "db"), 1);
    for (const auto* name : {"db", "web"}) {
      const auto vm = c_.f.vm(name);
      EXPECT_EQ(vm.workflow(), 0U);
      EXPECT_TRUE(vm.desired() == pb::DESIRED_RUNNING || vm.has_after_power_on()) << name;
      EXPECT_TRUE(std::ranges::any_of(vm.disks(0).copies(),
                                      [&](const pb::Disk::Copy& replica) {
                                        return is_in_sync(replica) &&
                                               !c_.f.node(replica.node()).removed();
                                      }) ||
                  vm.disks(0).copies().empty())
          << name << " has lost its data";
    }
    EXPECT_EQ(c_.f.vm("db").disks_size(), 2) << "the newer disk is attached";
  }

  void check_outcome() {
    const auto task = c_.task(id_);
    SCOPED_TRACE(task.DebugString());
    EXPECT_EQ(task.by(), "ann");
    bool has_begun = false;
    for (const auto& step : task.steps()) {
      EXPECT_THAT(step.state(), ::testing::Not(AnyOf(pb::Task::PENDING, pb::Task::RUNNING)));
      has_begun = has_begun || step.attempts() != 0;
      if (step.number() >= first_denied_ && !step.has_undoes())
        EXPECT_NE(step.state(), pb::Task::DONE) << "after the revocation";
    }
    const bool may_fail = has(fault::node_dies) || has(fault::caller_is_revoked);
    if (task.state() == pb::Task::DONE) story_.expect_done(c_);
    if (task.state() == pb::Task::FAILED) EXPECT_TRUE(may_fail);
    if (task.state() == pb::Task::CANCELLED) EXPECT_TRUE(has(fault::is_cancelled));
    if (task.state() == pb::Task::CANCELLED) EXPECT_FALSE(c_.f.node(1).draining());
    if (task.state() == pb::Task::FAILED && has_begun)
      EXPECT_THAT(c_.problem_of(id_), HasSubstr(task.failure().message()));
    else
      EXPECT_EQ(c_.problem_of(id_), "");
  }

  const story& story_;
  workflow_cluster c_;
  std::string request_;
  std::uint64_t id_ = 0;
  std::set<fault> injected_;
  std::uint32_t first_denied_ = UINT32_MAX;
};

struct workflow_faults : ::testing::TestWithParam<story> {
  [[nodiscard]] static std::vector<timed_fault> all_faults() {
    std::vector<timed_fault> out;
    const int ticks = trial{GetParam()}.run({});
    for (int tick = 0; tick < ticks; ++tick)
      for (int what = 0; what < fault_count; ++what)
        out.push_back({static_cast<fault>(what), tick});
    return out;
  }
  static void run_with(const std::vector<timed_fault>& faults) {
    std::string text;
    for (const auto& [what, tick] : faults)
      text +=
          "fault " + std::to_string(static_cast<int>(what)) + " at " + std::to_string(tick) + "; ";
    SCOPED_TRACE(text);
    trial{GetParam()}.run(faults);
  }
};
INSTANTIATE_TEST_SUITE_P(each, workflow_faults, ::testing::ValuesIn(stories),
                         [](const auto& one) { return one.param.name; });

TEST_P(workflow_faults, it_ends_cleanly_whatever_happens_at_any_moment) {
  const auto faults = all_faults();
  for (std::size_t i = 0; i < faults.size() && !HasFailure(); ++i) {
    run_with({faults[i]});
    for (auto k = i + 1; k < faults.size() && !is_quick_tier() && !HasFailure(); ++k)
      run_with({faults[i], faults[k]});
  }
}

}  // namespace
}  // namespace blixard::state::testing
