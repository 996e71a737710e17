// Tests how a node classifies a request before it checks the caller's permissions.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "runtime/state/tables/command_view.hpp"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using ::testing::ElementsAre;
using testing::from_text;

TEST(subject_of, detects_a_forged_identity_anywhere_and_parses_requests_like_the_state_machine) {
  const auto of = [](frame_kind kind, const std::string& bytes) {
    return subject_of(kind, slice::copy_of(bytes));
  };
  const auto command = [](const char* text) {
    return from_text<pb::Command>(text).SerializeAsString();
  };
  const auto query = [](const char* text) {
    return from_text<pb::Query>(text).SerializeAsString();
  };
  const auto put = command("client: 'c' seq: 1 kv_put { key: 'k' }");
  const auto get = query("stale: true kv_get { key: 'k' }");
  EXPECT_THAT((std::vector{of(frame_kind::command, put), of(frame_kind::local, get),
                           of(frame_kind::query, query("job_show: 1")),
                           of(frame_kind::command, command("who {}") + put),
                           of(frame_kind::query, get + query("who { node: 1 }")),
                           of(frame_kind::query, query("vm_list {}") + get),
                           of(frame_kind::command, put + command("quota_delete: 'a'")),
                           of(frame_kind::query,
                              // a truncated field would swallow bytes appended to it
                              get + "\x1a\x05"),
                           of(frame_kind::query, get + std::string(2, '\0'))}),
              ElementsAre(subject::key_write, subject::key_read, subject::other, subject::forged,
                          subject::forged, subject::unreadable, subject::unreadable,
                          subject::unreadable, subject::unreadable));
}

}  // namespace
}  // namespace blixard::state
