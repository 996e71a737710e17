// Checks that the cost of applying a command grows linearly with the length of each list in a VM's
// spec. Every node applies a command, and applies nothing else in the meantime.
#include <gtest/gtest.h>

#include <algorithm>
#include <ctime>
#include <vector>

#include "tests/unit/state/live_cluster.hpp"

namespace blixard::state {
namespace {

using proto_field = google::protobuf::FieldDescriptor;
using list_path = std::vector<const proto_field*>;

void collect_lists(const google::protobuf::Descriptor& type, list_path at,
                   std::vector<list_path>& out) {
  at.emplace_back();
  for (int i = 0; i < type.field_count(); ++i) {
    at.back() = type.field(i);
    if (at.back()->is_repeated())
      out.push_back(at);
    else if (const auto* inner = at.back()->message_type())
      collect_lists(*inner, at, out);
  }
}

/// Returns a value for the field in text format that differs for each number. A message gets only
/// its first field, which is the key, and a guest port.
std::string numbered_value(const proto_field& field, int number) {
  const auto* inner = field.message_type();
  if (inner != nullptr)
    return field.name() + " { " + numbered_value(*inner->field(0), number) +
           (inner->FindFieldByName("guest") != nullptr ? "guest: 80 } " : "} ");
  const auto digits = std::to_string(10'000 + number);
  const bool is_text = field.cpp_type() == proto_field::CPPTYPE_STRING;
  return field.name() + ": " + (is_text ? "'v" + digits + "' " : digits + " ");
}

struct long_lists : testing::live_cluster {
  void SetUp() override {
    join_node(1);
    run_text("vm_create { spec { name: 'old' desired: DESIRED_STOPPED } }");
  }

  /// Returns the processor time for creating a VM with the list, and for giving it to another.
  double cost_of(const list_path& list, int count) {
    std::string text;
    for (std::size_t i = 0; i + 1 < list.size(); ++i) text += list[i]->name() + " { ";
    for (int i = 0; i < count; ++i) text += numbered_value(*list.back(), i);
    text += std::string(list.size() - 1, '}');
    const std::vector commands{
        testing::from_text<pb::Command>("vm_create { spec { name: 'new" +
                                        std::to_string(++created) + "' desired: DESIRED_STOPPED " +
                                        text + " } }"),
        testing::from_text<pb::Command>("vm_set { name: 'old' spec { " + text + " } }"),
        testing::from_text<pb::Command>("vm_set { name: 'old' spec { " + text + " } fields: " +
                                        std::to_string(list.front()->number()) + " }")};
    const auto before = std::clock();
    for (const auto& command : commands) f.run(command);
    return static_cast<double>(std::clock() - before) / CLOCKS_PER_SEC;
  }

  /// Sixteen times the items cost 256 times as much if the work is quadratic. An interrupted
  /// measurement is repeated.
  bool grows_linearly(const list_path& list) {
    constexpr double negligible_seconds = 0.005;
    for (int attempt = 0; attempt < 3; ++attempt) {
      const auto few = cost_of(list, 250);
      if (cost_of(list, 4000) < std::max(48 * few, negligible_seconds)) return true;
    }
    return false;
  }

  int created = 0;
};

TEST_F(long_lists, the_cost_of_each_list_in_a_spec_grows_linearly) {
  std::vector<list_path> lists;
  collect_lists(*pb::VmSpec::descriptor(), {}, lists);
  EXPECT_GT(lists.size(), 10U);
  for (const auto& list : lists) EXPECT_TRUE(grows_linearly(list)) << list.back()->full_name();
}

}  // namespace
}  // namespace blixard::state
