// Tests that answers get human-readable text alongside their reason codes.
#include "runtime/describe/annotate.hpp"

#include <gtest/gtest.h>

#include "runtime/describe/reasons.hpp"

namespace blixard::describe {
namespace {

TEST(annotation, text_is_added_for_each_reason_of_a_vm) {
  pb::Answer a;
  auto& vm = *a.mutable_vm();
  *vm.mutable_why() = make_reason(reason::NODE_DOWN, {2});
  *vm.add_fixes() = make_reason(reason::ADD_NODE);
  auto& node = *vm.add_rejected();
  *node.add_why() = make_reason(reason::PORT_TAKEN, {80});
  auto& event = *vm.add_events();
  *event.mutable_why() = make_reason(reason::STOPPED);
  event.set_times(3);
  EXPECT_TRUE(has_reasons(vm));
  annotate(a);
  EXPECT_EQ(vm.reason(), "node 2 is down");
  EXPECT_EQ(vm.fix(), "add a node: none is registered");
  ASSERT_EQ(vm.rejected(0).reasons_size(), 1);
  EXPECT_EQ(vm.rejected(0).reasons(0), "another VM has port 80 of the node");
  EXPECT_EQ(vm.events(0).text(), "stopped [3 times]");
  const auto once = a.SerializeAsString();
  annotate(a);
  EXPECT_EQ(a.SerializeAsString(), once) << "the text is not added twice";
}

TEST(annotation, text_stored_by_an_earlier_feature_level_is_kept) {
  pb::Vm vm;
  vm.set_reason("node 2 is down");
  vm.set_fix("wait");
  vm.add_rejected()->add_reasons("is down");
  vm.add_events()->set_text("created");
  const auto before = vm.SerializeAsString();
  annotate(vm);
  EXPECT_EQ(vm.SerializeAsString(), before);
}

}  // namespace
}  // namespace blixard::describe
