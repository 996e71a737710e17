// A state machine with three nodes on the LAN 10.99.0.0/24, which takes commands and queries as a
// user would type them.
#pragma once

#include <gmock/gmock.h>

#include <string>

#include "messages/proto.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/tables/host_view.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::lan_tests {

using state::testing::code_of;
using state::testing::from_text;

inline constexpr const char* lan_flags =
    "--bridge br0 --subnet 10.99.0.0/24 --gateway 10.99.0.254 --range 10.99.0.100-10.99.0.109 "
    "--floating 10.99.0.50-10.99.0.51 --subnet6 fd99::/64 --gateway6 fd99::254 "
    "--range fd99::100-fd99::109 --floating fd99::50 --tenant '*'";

class typed_cluster {
 public:
  state::testing::fixture f;

  explicit typed_cluster(std::uint32_t level = limits::level) {
    for (const std::uint64_t id : {1, 2, 3}) register_node(node(id));
    raise_level(level);
  }
  void raise_level(std::uint32_t level) {
    f.run(from_text<pb::Command>("cluster_level { level: " + std::to_string(level) +
                                 " cluster_id: 0xc253d65d451d38dd }"));
  }

  static pb::Node node(std::uint64_t id, std::uint64_t incarnation = 1) {
    auto n = state::testing::fixture::node_of(id, 1000, 1000 * state::testing::GiB);
    n.set_level(limits::level);
    n.set_incarnation(incarnation);
    n.set_address("10.99.0." + std::to_string(id) + ":7001");
    state::set_reach(n, {pb::Node::REACH_ALL, true});
    *n.mutable_lans() =
        from_text<pb::NodeLans>("has_bridge_firewall: true subnets: ['10.99.0.0/24', 'fd99::/64']");
    return n;
  }
  void register_node(const pb::Node& n) { EXPECT_EQ(f.register_node(n).message(), ""); }

  /// Runs the command or query, as `user` if there is one. An error of the CLI is returned like one
  /// of the state machine.
  pb::Answer type(const std::string& line, const std::string& user = {}) {
    const auto request = cli::parse_command(*cli::split_words(line)).and_then([](const auto& i) {
      return i.spec->build(i, {});
    });
    pb::Answer refused;
    if (!request) {
      refused.set_error(static_cast<std::uint32_t>(request.error().code));
      refused.set_message(request.error().message);
      return refused;
    }
    if (pb::Query query; request->kind == frame_kind::query && parse(query, request->body)) {
      if (!user.empty()) query.mutable_who()->set_name(user);
      return f.ask(query);
    }
    pb::Command command;
    EXPECT_TRUE(parse(command, request->body)) << line;
    if (!user.empty()) command.mutable_who()->set_name(user);
    if (command.has_vm_create())
      command.mutable_vm_create()->mutable_decision()->set_node(next_node_);
    return f.run(command);
  }
  pb::Answer ok(const std::string& line, const std::string& user = {}) {
    auto answer = type(line, user);
    EXPECT_EQ(answer.message(), "") << line;
    return answer;
  }
  /// Returns the error message.
  std::string refusal(const std::string& line, const std::string& user = {}) {
    const auto before = f.sm.for_hosts();
    const auto answer = type(line, user);
    EXPECT_NE(answer.error(), 0U) << line;
    EXPECT_EQ(f.sm.for_hosts().tables, before.tables) << line;
    return answer.message();
  }

  /// Creates a VM with a cloud-init seed, which may be refused.
  pb::Answer create_on(std::uint64_t on, const std::string& arguments) {
    next_node_ = on;
    return type("vm create " + arguments + " --hostname guest");
  }
  /// Creates a VM with a cloud-init seed, and lets its node report that it is running.
  pb::Vm run_vm(const std::string& name, std::uint64_t on, const std::string& flags = {}) {
    next_node_ = on;
    const auto created = ok("vm create " + name + " --hostname guest " + flags).vm();
    report(created, pb::PHASE_RUNNING);
    return *f.sm.vm(created.spec().tenant(), name);
  }
  void report(const pb::Vm& vm, pb::Phase phase, const std::string& more = {}) {
    auto one = from_text<pb::VmReport::One>(more);
    one.set_vm(vm.id());
    one.set_generation(f.sm.vm(vm_id{vm.id()})->generation());
    one.set_phase(phase);
    one.set_backend(pb::BACKEND_QEMU);
    one.set_pid(phase == pb::PHASE_RUNNING ? 4711 : 0);
    one.set_started_index(phase == pb::PHASE_RUNNING ? 0 : f.sm.applied_index().value());
    EXPECT_EQ(f.report(vm.node(), one).message(), "");
  }

  /// Returns the lines of `vm explain`, joined.
  std::string explain(const std::string& arguments, const std::string& user = {}) {
    const auto answer = ok("vm explain " + arguments, user);
    std::string out = answer.lines().allowed() ? "yes" : "no";
    for (const auto& line : answer.lines().lines()) out += " | " + line;
    return out;
  }

 private:
  std::uint64_t next_node_ = 1;
};

}  // namespace blixard::lan_tests
