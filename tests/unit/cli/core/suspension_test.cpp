// Tests the errors and notes that `vm suspend` and `vm resume` print.
#include "runtime/cli/core/suspension.hpp"

#include <gtest/gtest.h>

namespace blixard::cli {
namespace {

pb::Vm web_after(pb::Why::Code what, pb::Desired desired) {
  pb::Vm vm;
  vm.mutable_spec()->set_name("web");
  vm.set_desired(desired);
  auto& event = *vm.add_events();
  event.set_index(8);
  event.set_text("so it is");
  event.mutable_why()->set_code(what);
  return vm;
}

TEST(suspending, fails_only_for_events_after_its_command) {
  const auto vm = web_after(pb::Why::NOT_RESUMED, pb::DESIRED_STOPPED);
  const auto failure = suspension_failure(vm, log_index{7}).value_or(error{});
  EXPECT_EQ(failure.message, "web: so it is");
  EXPECT_EQ(failure.hint, "`vm start web --discard-memory` boots the VM without its saved memory");
  EXPECT_FALSE(suspension_failure(vm, log_index{8}));
}

TEST(suspending, booting_instead_of_resuming_gives_a_note_but_no_failure) {
  const auto vm = web_after(pb::Why::MEMORY_LOST, pb::DESIRED_RUNNING);
  EXPECT_FALSE(suspension_failure(vm, log_index{7}));
  EXPECT_EQ(lost_memory_note(vm, log_index{7}), "web: so it is");
}

}  // namespace
}  // namespace blixard::cli
