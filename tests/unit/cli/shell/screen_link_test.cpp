// Tests screen_link, the client's connection to a VM's screen, against a fake node.
#include "runtime/cli/shell/screen_link.hpp"

#include <gtest/gtest.h>

#include <string>

#include "tests/unit/cli/shell/scripted_port.hpp"

namespace blixard::shell {
namespace {

struct screen_link_test : ::testing::Test {
  test::scripted_port node;
  screen_link link{node, {}};
  std::uint64_t now_ms = 1;

  [[nodiscard]] pb::ScreenCall sent_call(std::size_t index) const {
    const auto& body = node.calls.at(index).what.body;
    pb::Query q;
    EXPECT_TRUE(q.ParseFromArray(body.data(), static_cast<int>(body.size())));
    return q.screen();
  }
  void answer(std::size_t index, const std::string& data, std::uint64_t taken_bytes = 0) {
    pb::Answer a;
    a.mutable_screen()->set_data(data);
    a.mutable_screen()->set_bytes(taken_bytes);
    node.answer(index, a);
  }
  void open() {
    link.proceed(now_ms, true);
    answer(0, "");
  }
  void wait_for_retry(bool has_space) {
    link.proceed(now_ms, has_space);
    ASSERT_TRUE(node.calls.empty());
    link.proceed(now_ms = link.due_ms(now_ms), has_space);
  }
};

TEST_F(screen_link_test, requests_more_output_only_when_the_consumer_has_space) {
  open();
  link.proceed(now_ms, true);
  answer(0, "RFB");
  EXPECT_EQ(link.take_output(), "RFB");
  link.proceed(now_ms, false);
  EXPECT_TRUE(node.calls.empty());
  link.proceed(now_ms, true);
  EXPECT_EQ(sent_call(0).offset(), 3U);
}

TEST_F(screen_link_test, resends_input_from_the_last_acknowledged_offset) {
  open();
  link.add_input("abc");
  link.proceed(now_ms, false);
  node.fail(0, errc::connection_lost);
  wait_for_retry(false);
  EXPECT_EQ(sent_call(0).data(), "abc");
  answer(0, "", 2);
  link.proceed(now_ms, false);
  EXPECT_EQ(sent_call(0).offset(), 2U);
  EXPECT_EQ(sent_call(0).data(), "c");
}

TEST_F(screen_link_test, fails_if_no_answer_arrives_within_the_timeout) {
  open();
  link.proceed(now_ms, true);
  node.fail(0, errc::timeout);
  wait_for_retry(true);
  node.fail(0, errc::timeout);
  link.proceed(now_ms + screen_link::timeout_ms, true);
  ASSERT_TRUE(link.end());
  EXPECT_EQ(link.end()->code, errc::timeout);
}

TEST_F(screen_link_test, confirms_with_the_leader_that_the_vm_does_not_exist) {
  for (const auto kind : {frame_kind::local, frame_kind::query}) {
    EXPECT_FALSE(link.end());
    link.proceed(now_ms, true);
    EXPECT_EQ(node.calls.at(0).what.kind, kind);
    node.fail(0, errc::not_found);
  }
  EXPECT_TRUE(link.end());
}

}  // namespace
}  // namespace blixard::shell
