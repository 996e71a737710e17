// From callers_level on, nothing but keys can be changed or read without a caller.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <string>

#include "messages/domain/levels.hpp"
#include "messages/errc.hpp"
#include "messages/schema/cluster.pb.h"
#include "tests/unit/state/helpers.hpp"

namespace blixard::state {
namespace {

using testing::code_of;
using testing::fixture;
using testing::from_text;

struct callers : ::testing::Test {
  fixture f;

  void SetUp() override {
    auto n = fixture::node_of(1);
    n.set_level(limits::level);
    ASSERT_EQ(code_of(f.register_node(n)), errc::ok);
    raise_to(callers_level - 1);
  }
  void raise_to(std::uint32_t level) {
    ASSERT_EQ(code_of(as_sent("cluster_level { level: " + std::to_string(level) + " }")), errc::ok);
  }
  /// Applies the command without the caller that the fixture would add.
  pb::Answer as_sent(const std::string& text) {
    return *f.apply_as_is(from_text<pb::Command>(text).SerializeAsString()).answer;
  }
  pb::Event last_event() const {
    return *f.ask(from_text<pb::Query>("event_list {}")).events().items().rbegin();
  }
};

TEST_F(callers, every_command_but_those_of_keys_needs_a_caller) {
  raise_to(callers_level);
  const auto& operations = *pb::Command::descriptor()->FindOneofByName("op");
  for (int i = 0; i < operations.field_count(); ++i) {
    const auto& field = *operations.field(i);
    using type = google::protobuf::FieldDescriptor;
    const auto* const value = field.cpp_type() == type::CPPTYPE_MESSAGE  ? " {}"
                              : field.cpp_type() == type::CPPTYPE_STRING ? ": ''"
                                                                         : ": 0";
    const auto answer = as_sent(field.name() + value);
    EXPECT_EQ(answer.message() == "the command has no caller, and was not applied",
              !field.name().starts_with("kv_"))
        << field.name();
  }
}

TEST_F(callers, an_old_entry_without_a_caller_replays_and_a_new_one_can_be_retried_with_a_caller) {
  const auto create = [](const std::string& name, int seq) {
    return "client: 'c' seq: " + std::to_string(seq) + " vm_create { spec { name: '" + name +
           "' }}";
  };
  EXPECT_EQ(code_of(as_sent(create("old", 1))), errc::ok);
  raise_to(callers_level);
  EXPECT_EQ(code_of(as_sent(create("new", 2))), errc::unavailable);
  EXPECT_EQ(code_of(as_sent(create("new", 2) + " who { via: 1 from: 'here' }")), errc::unavailable);
  EXPECT_EQ(f.sm.size().vms, 1U);
  EXPECT_EQ(code_of(as_sent(create("new", 2) + " who { name: 'owner' }")), errc::ok);
  EXPECT_EQ(f.sm.size().vms, 2U);
}

TEST_F(callers, a_query_without_a_caller_sees_nothing_even_if_everybody_is_admin) {
  ASSERT_EQ(code_of(f.create(fixture::spec_of("web"))), errc::ok);
  const auto list = from_text<pb::Query>("vm_list {}");
  EXPECT_FALSE(f.sm.refusal_of(list));
  raise_to(callers_level);
  const auto why = f.sm.refusal_of(list).value_or(make_error(errc::ok, {}));
  EXPECT_EQ(why.code, errc::permission_denied);
  EXPECT_THAT(why.hint, ::testing::Not(::testing::HasSubstr("grant")));
  EXPECT_EQ(f.sm.answer(list).vms().vms_size(), 0);
  EXPECT_EQ(f.sm.answer_own(list).vms().vms_size(), 1);
}

TEST_F(callers, a_nodes_report_is_recorded_as_the_clusters_work_but_its_commands_as_its_own) {
  raise_to(callers_level);
  ASSERT_EQ(code_of(as_sent("who { node: 1 } node_cordon { node: 1 cordon: true }")), errc::ok);
  EXPECT_EQ(last_event().who().node(), 1U);
  ASSERT_EQ(code_of(as_sent("who { node: 1 } node_down { node: 1 incarnation: 1 }")), errc::ok);
  EXPECT_EQ(last_event().kind(), "node.down");
  EXPECT_FALSE(last_event().has_who());
}

}  // namespace
}  // namespace blixard::state
