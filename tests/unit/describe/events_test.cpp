// Tests that every event has a text and a stable kind, such as "vm.stop".
#include "runtime/describe/events.hpp"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>

namespace blixard::describe {
namespace {

pb::Event event_of(const char* resource, const reason& why, std::uint32_t error = 0) {
  pb::Event event;
  event.set_noun(resource);
  event.set_name("x");
  event.set_error(error);
  *event.mutable_why() = why;
  annotate(event);
  return event;
}

TEST(event_text, every_event_code_has_a_text) {
  for (int code = reason::COMMAND; code < reason::WAITS_FOR_VM; ++code) {
    if (!reason::Code_IsValid(code)) continue;
    const auto text = sentence_for(make_reason(static_cast<reason::Code>(code)));
    EXPECT_FALSE(text.empty() || text.starts_with("reason ")) << code;
  }
}

TEST(event_text, the_kind_is_the_resource_and_the_code_name_unless_a_command_defines_it) {
  EXPECT_EQ(event_of("vm", make_reason(reason::TOLD_TO_STOP_NOW)).kind(), "vm.stop");
  EXPECT_EQ(event_of("vm", make_reason(reason::PLACED)).kind(), "vm.placed");
  EXPECT_EQ(event_of("vm", make_reason(reason::MOVED)).kind(), "vm.moved");
  EXPECT_EQ(event_of("vm", make_reason(reason::FINISHED)).kind(), "vm.finished");
  EXPECT_EQ(event_of("vm", make_reason(reason::WELL)).kind(), "vm.well");
  EXPECT_EQ(event_of("vm", make_reason(reason::UNWELL)).kind(), "vm.unwell");
  EXPECT_EQ(event_of("vm", make_reason(reason::COPY_OUT)).kind(), "vm.copy_out");
  EXPECT_EQ(event_of("task", make_reason(reason::TASK_DONE)).kind(), "task.done");
}

TEST(event_text, the_known_kinds_include_commands_codes_and_resource_prefixes) {
  const auto known = known_kinds();
  for (const char* kind : {"vm", "trash", "access.grant", "vm.stop", "vm.placed", "vm.copy_differs",
                           "vm.verify_begun", "node.down", "task.failed", "events.gap"})
    EXPECT_EQ(std::ranges::count(known, kind), 1) << kind;
  for (const char* kind : {"", "vm.", "vms", "vm.told_to_stop", "node.stop"})
    EXPECT_EQ(std::ranges::count(known, kind), 0) << kind;
}

TEST(event_text, a_command_without_a_text_is_described_by_its_name) {
  const auto why = make_reason(reason::COMMAND, {pb::Command::kNodeLease});
  EXPECT_EQ(event_of("disk", why).kind(), "node.lease");
  EXPECT_EQ(event_of("disk", why).text(), "disk x: `node lease` was run");
  EXPECT_EQ(event_of("disk", why, 2).text(), "disk x: could not run `node lease`: not found");
}

TEST(event_text, codes_from_a_newer_version_are_described_by_number) {
  EXPECT_EQ(event_of("vm", make_reason(reason::COMMAND, {999})).kind(), "command.999");
  EXPECT_EQ(event_of("vm", make_reason(static_cast<reason::Code>(999))).kind(), "vm.reason_999");
  EXPECT_EQ(event_of("vm", make_reason(reason::READ_BACKUP), 99).text(),
            "x: could not read its state for a backup: error 99");
}

}  // namespace
}  // namespace blixard::describe
