// The fixture for the tests of policies: a state machine with two nodes, and the leader's policy
// controller with its clock.
#pragma once

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "messages/proto.hpp"
#include "runtime/consensus/controllers/policy_controller.hpp"
#include "runtime/state/rules/data/backup_view.hpp"
#include "runtime/state/rules/data/policy_view.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::consensus::policy_tests {

using state::testing::fixture;
using state::testing::from_text;
using names = std::vector<std::string>;

inline constexpr std::int64_t minute = 60'000;
inline constexpr std::int64_t hour = 60 * minute;
inline constexpr std::int64_t day = 24 * hour;
inline constexpr std::int64_t new_year = 1'798'761'600'000;  // Friday, 2027-01-01 00:00 UTC

struct policies : ::testing::Test {
  fixture f;
  policy_controller leader;
  std::uint64_t now_ns = 0;
  std::uint32_t level = 2;

  void SetUp() override {
    f.clock_ms = new_year + 12 * hour;
    add_node(1);
    ASSERT_EQ(execute("cluster_level { level: " + std::to_string(level) + " }").message(), "");
    add_node(2);
  }
  void TearDown() override {
    EXPECT_EQ(f.sm.digest(), f.sm.digest_from_scratch());
    const auto before = listed().SerializeAsString();
    ASSERT_TRUE(f.sm.load(f.sm.view().encode({}).bytes()));
    EXPECT_EQ(listed().SerializeAsString(), before)
        << "loading a snapshot rebuilds the derived data";
  }

  void add_node(std::uint64_t id, std::uint64_t incarnation = 1) {
    auto n = fixture::node_of(id, 4096, 4096 * state::testing::GiB);
    n.set_level(limits::level);
    n.set_incarnation(incarnation);
    ASSERT_EQ(f.register_node(n).message(), "");
  }
  pb::Answer execute(const std::string& text) { return f.run(from_text<pb::Command>(text)); }
  pb::Answer query(const std::string& text) { return f.ask(from_text<pb::Query>(text)); }
  void vm(const std::string& name, std::uint64_t node, const std::string& more = "") {
    ASSERT_EQ(execute("vm_create { spec { name: '" + name + "' disk_bytes: 1048576 " + more +
                      " labels { key: 'env' value: 'prod' } } decision { node: " +
                      std::to_string(node) + " } }")
                  .message(),
              "");
  }
  /// Creates a VM that runs on node 1 and has an in-sync replica on node 2.
  void replicated_vm(const std::string& name) {
    vm(name, 1, "copies: 2");
    for (const std::string what : {"OPEN", "IN_SYNC copy: 2 stamped: 2"})
      ASSERT_EQ(execute("copies_change { node: 1 stamped: 1 what: " + what +
                        " vm: " + std::to_string(f.vm(name).id()) +
                        " generation: " + std::to_string(f.vm(name).copies_generation()) + " }")
                    .message(),
                "");
    f.observe(name, pb::PHASE_RUNNING);
  }
  pb::Answer create(const std::string& name, const std::string& more,
                    const std::string& secrets = "") {
    auto a = execute("policy_create { policy { name: '" + name + "' zone: 'UTC' " + more +
                     " } secrets: '" + secrets + "' }");
    run_controller();
    return a;
  }
  void nightly(const std::string& more = "") {
    ASSERT_EQ(
        create("nightly",
               "minute: 120 keep { days: 7 } url: '/t' labels { key: 'env' value: 'prod' } " + more,
               "RESTIC_PASSWORD=hunter2")
            .message(),
        "");
  }

  std::vector<slice> due_commands() {
    return leader.due(f.sm, f.clock_ms, now_ns += 1'000'000'000);
  }
  /// Runs the policy controller until it is idle. Each command is applied twice.
  void run_controller() {
    for (int quiet = 0; quiet < 3;) {
      const auto all = due_commands();
      quiet = all.empty() ? quiet + 1 : 0;
      for (const auto& command : all)
        for (int i = 0; i < 2; ++i) f.apply_bytes(command.text());
    }
  }
  void at(std::int64_t since_new_year) {
    f.clock_ms = new_year + since_new_year;
    run_controller();
  }
  pb::Run run_on(std::uint64_t node) {
    const auto* run = f.sm.policies().run_on(node_id{node});
    return run == nullptr ? pb::Run{} : *run;
  }
  pb::Answer end(const pb::Run& run, const std::string& more = "") {
    auto a = execute("run_end { id: " + std::to_string(run.id()) +
                     " node: " + std::to_string(run.node()) + " " + more + " }");
    run_controller();
    return a;
  }
  void fail(std::uint64_t node) { end(run_on(node), "error: 3 said: 'the target is full'"); }
  /// Completes all runs successfully, one after the other, and returns the names of their VMs.
  names finish_runs() {
    names out;
    for (std::uint64_t node = 1; node <= 8; ++node)
      if (const auto run = run_on(node); run.id() != 0) {
        out.push_back((run.kind() == pb::Run::TEST ? "test " : "") + run.vm());
        f.clock_ms += 1000;
        end(run);
        node = 0;
      }
    return out;
  }

  pb::PolicyItems listed() { return query("policy_list {}").policies(); }
  pb::Cover cover(const std::string& name) {
    const auto shown = query("vm_show { name: '" + name + "' }").vm();
    return shown.policies().empty() ? pb::Cover{} : shown.policies(0);
  }
  names events(const std::string& kind) {
    names out;
    const auto all = query("event_list { kinds: '" + kind + "' }");
    for (const auto& e : all.events().items()) out.push_back(e.text());
    return out;
  }
  std::string series() { return state::backup_view::of(f.sm.policies()).exposition(); }
};

}  // namespace blixard::consensus::policy_tests
