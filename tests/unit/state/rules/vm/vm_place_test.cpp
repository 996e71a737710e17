// Tests starting a VM that is waiting for a node, and how forwarded host ports constrain placement.
#include <gtest/gtest.h>

#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;

/// Two nodes with 8 vCPUs and 8 GiB each.
struct vm_placement : ::testing::Test {
  fixture f;
  void SetUp() override {
    f.register_node(1);
    f.register_node(2);
  }
};

TEST_F(vm_placement, starting_a_pending_vm_places_it_immediately_or_explains_why_not) {
  auto spec = fixture::spec_of("web");
  spec.mutable_restart()->set_backoff_seconds(300);
  f.create(spec, 1);
  for (const std::uint64_t node : {1, 2}) {  // both give up, causing a 5-minute back-off
    if (node == 2) f.place(f.vm("web").id(), f.vm("web").generation(), node);
    auto one = f.vm_report_for("web", pb::PHASE_FAILED);
    one.set_gave_up(true);
    f.report(node, one);
  }
  ASSERT_EQ(f.vm("web").phase(), pb::PHASE_PENDING);
  const auto started = f.act("web", pb::VM_START);
  EXPECT_EQ(code_of(started), errc::ok);
  EXPECT_NE(started.vm().node(), 0);
  EXPECT_EQ(started.vm().phase(), pb::PHASE_SCHEDULED);
  EXPECT_EQ(started.vm().gave_up_size(), 0) << "a start clears the list of nodes that gave up";
  for (const std::uint64_t node : {1, 2}) f.node_down(node);
  const auto before = f.vm("web").SerializeAsString();
  const auto refused = f.act("web", pb::VM_START);
  EXPECT_EQ(code_of(refused), errc::unplaceable);
  EXPECT_FALSE(refused.hint().empty());
  EXPECT_EQ(f.vm("web").SerializeAsString(), before) << "the VM keeps waiting";
}

TEST_F(vm_placement, a_vm_forwards_a_bounded_number_of_ports) {
  auto spec = fixture::spec_of("web");
  for (std::uint32_t i = 1; i <= 65; ++i) {
    auto& port = *spec.add_ports();
    port.set_host(i);
    port.set_guest(i);
  }
  EXPECT_EQ(code_of(f.create(spec, 1)), errc::invalid_argument);
  spec.mutable_ports()->RemoveLast();
  EXPECT_EQ(code_of(f.create(spec, 1)), errc::ok);
}

TEST_F(vm_placement, vms_that_forward_the_same_host_port_never_share_a_node) {
  const auto web = [](const std::string& name, std::uint32_t host) {
    auto spec = fixture::spec_of(name);
    auto& port = *spec.add_ports();
    port.set_host(host);
    port.set_guest(80);
    return spec;
  };
  EXPECT_EQ(f.create(web("a", 8080), 1).vm().node(), 1);
  EXPECT_EQ(f.create(web("b", 8080), 1).vm().node(), 2)
      << "the stale decision for node 1 is overridden";
  EXPECT_EQ(f.create(web("c", 8081), 1).vm().node(), 1);
  const auto none = f.create(web("d", 8080), 1);
  EXPECT_EQ(code_of(none), errc::unplaceable);
  EXPECT_EQ(none.decision().rejected(0).reasons(0), "another VM has port 8080 of the node");
  EXPECT_EQ(none.hint(), "forward another port of the host than 8080 or add a node");
  f.act("a", pb::VM_STOP);
  EXPECT_EQ(code_of(f.create(web("d", 8080), 1)), errc::unplaceable)
      << "a stopped VM keeps its port";
  f.act("a", pb::VM_DELETE);
  auto gone = f.vm_report_for("a", pb::PHASE_STOPPED);
  gone.set_gone(true);
  f.report(1, gone);
  EXPECT_EQ(f.create(web("d", 8080), 2).vm().node(), 1);
}

}  // namespace
}  // namespace blixard::state
