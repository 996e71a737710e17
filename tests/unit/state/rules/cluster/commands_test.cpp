// Tests properties that every command type must have. The commands are enumerated by reflection, so
// new ones are covered automatically.
#include <google/protobuf/descriptor.h>
#include <google/protobuf/text_format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <map>
#include <vector>

#include "messages/byte_limits.hpp"
#include "runtime/state/tables/table.hpp"
#include "tests/unit/state/random_log.hpp"

namespace blixard::state {
namespace {

using google::protobuf::FieldDescriptor;
using testing::code_of;
using testing::fixture;
using testing::random_log;

/// The field numbers of the commands introduced by feature level 0 (release d13cc1e) and level 1
/// (release f3ebe34), and levels 3 and 4. All others were introduced by level 2. Command 150 raises
/// the level.
const std::array<std::vector<int>, 2> released{
    {{10, 11, 12, 20, 21, 22, 23, 30, 31, 32, 34, 150},
     {100, 101, 102, 103, 104, 105, 110, 111, 112, 113, 114, 151, 160,
      161, 170, 180, 190, 191, 192, 193, 200, 201, 202, 203, 204}}};
const std::vector<int> of_level_3{116, 117, 118, 119, 174, 175, 176, 177, 178, 181, 182,
                                  183, 184, 185, 205, 206, 207, 208, 215, 216, 217, 218};
const std::vector<int> of_level_4{241, 242, 243, 244, 245, 246, 247, 248, 249};
const std::vector<int> of_level_5{250, 251, 260, 261};
const std::vector<int> of_level_6{13, 280, 281, 282, 290, 291, 292, 293, 294, 295, 296};

TEST(commands, each_has_a_rule_with_the_feature_level_that_introduced_it) {
  const auto& all = *pb::Command::descriptor()->FindOneofByName("op");
  for (int i = 0; i < all.field_count(); ++i) {
    const auto& field = *all.field(i);
    const auto* rule = rule_of_command(static_cast<std::uint32_t>(field.number()));
    ASSERT_NE(rule, nullptr) << field.name();
    ASSERT_NE(rule->run, nullptr) << field.name();
    const auto contains_field = [&](const auto& numbers) {
      return std::ranges::count(numbers, field.number()) == 1;
    };
    EXPECT_EQ(rule->level, contains_field(of_level_6)   ? 6
                           : contains_field(of_level_5) ? 5
                           : contains_field(of_level_4) ? 4
                           : contains_field(of_level_3)
                               ? 3
                               : std::ranges::find_if(released, contains_field) - released.begin())
        << field.name() << ": members of a lower feature level do not support it";
  }
}

/// One sample of each command that needs free space in the state. Each succeeds if there is space.
constexpr std::array storing{
    R"(kv_put { key: "new" })",
    R"(kv_puts { puts { key: "newer" } })",
    R"(kv_cas { key: "old" expected: "" value: "more" })",
    R"(vm_create { spec { name: "new" } })",
    R"(vm_set { name: "old" spec { labels { key: "a" value: "b" } } })",
    R"(disk_create { name: "data" bytes: 1048576 })",
    R"(image_add { node: 1 image { name: "new" files {
         hash: "0123456789abcdef0123456789abcdef" disk_bytes: 1 format: "raw" } } })",
    R"(backup_return { task: 3 create { spec { name: "back" } } image { files {
         hash: "0123456789abcdef0123456789abcdef" disk_bytes: 1048576 format: "qcow2" } } })",
    R"(network_create { name: "new" subnet: "10.88.0.0/24" })",
    R"(network_set { network { name: "default" dns: "10.1.1.1" } fields: 4 })",
    R"(policy_create { policy { name: "new" action: STOP zone: "UTC" } })",
    R"(policy_set { policy { name: "old" vms: "old" } fields: 5 })",
    R"(service_create { name: "new" selector { key: "a" } ports { host: 81 guest: 80 } })",
    R"(service_set { name: "old" selector { key: "b" } })",
    R"(disk_recover { id: "0123456789abcdef" name: "found" })",
    R"(disk_undo { name: "saved" new_name: "undone" })",
    R"(rule_create { name: "new" })",
    R"(workflow_start { site { restores { fetch { vm: "new" } } } })"};

TEST(commands, those_that_need_space_are_rejected_while_the_state_is_full) {
  fixture f;
  auto node = fixture::node_of(1);
  node.set_level(limits::level);
  f.register_node(node);
  pb::Command raise;
  raise.mutable_cluster_level()->set_level(testing::tested_level());
  f.run(raise);
  f.run(testing::from_text<pb::Command>(
      "task_begin { task { kind: RESTORE tenant: 'default' node: 1 incarnation: 1 } }"));
  f.create("old");
  f.run(testing::from_text<pb::Command>(
      "policy_create { policy { name: 'old' action: STOP zone: 'UTC' } }"));
  f.run(testing::from_text<pb::Command>(
      "service_create { name: 'old' selector { key: 'a' } ports { host: 80 guest: 80 } }"));
  f.run(testing::from_text<pb::Command>(R"(node_files { node: 1 incarnation: 1 kept {
      disk: true id: "0123456789abcdef" found { id: "0123456789abcdef" bytes: 512 } } })"));
  for (
      const char* text :
      {R"(vm_create { uuid: "0123456789-saved" disk_id: "0123456789-disks"
           spec { name: "saved" backend: BACKEND_QEMU disk_bytes: 1048576 } })",
       R"(copies_change { what: DAMAGE node: 1 disk_id: "0123456789-disks" saved { blocks: 1 } })"})
    f.run(testing::from_text<pb::Command>(text));
  f.observe("saved", pb::PHASE_RUNNING);
  f.run(testing::from_text<pb::Command>("vm_action { name: 'saved' action: VM_STOP }"));
  f.observe("saved", pb::PHASE_STOPPED);
  f.put("old", "");
  f.put("rest", "");
  testing::fill(f.sm);
  f.put("rest", std::string(limits::state_max_bytes - f.sm.size().bytes, 'r'));

  const auto is_known = [](int op) {
    return rule_of_command(static_cast<std::uint32_t>(op))->level <= testing::tested_level();
  };
  std::map<int, pb::Command> samples;
  for (const char* text : storing) {
    pb::Command c;
    ASSERT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &c)) << text;
    if (!is_known(c.op_case())) continue;
    EXPECT_EQ(code_of(f.run(c)), errc::quota_exceeded) << text;
    EXPECT_EQ(f.sm.size().bytes, limits::state_max_bytes) << text;
    samples[c.op_case()] = c;
  }
  f.del("1000000");
  for (const auto& [op, c] : samples) EXPECT_EQ(f.run(c).message(), "") << op;

  const auto& all = *pb::Command::descriptor()->FindOneofByName("op");
  for (int i = 0; i < all.field_count(); ++i) {
    const auto& op = *all.field(i);
    EXPECT_EQ(samples.contains(op.number()),
              is_known(op.number()) &&
                  rule_of_command(static_cast<std::uint32_t>(op.number()))->size_check ==
                      size_check::asked)
        << op.name();
  }
}

/// Sets the name and writes `text` into one other randomly chosen field. All other fields stay
/// unset, so that the command is as likely as possible to be valid.
void write_long(google::protobuf::Message& m, random_log& random, const std::string& text) {
  const auto& r = *m.GetReflection();
  std::vector<const FieldDescriptor*> places;
  for (int i = 0; i < m.GetDescriptor()->field_count(); ++i) {
    const auto* f = m.GetDescriptor()->field(i);
    const bool is_text = f->cpp_type() == FieldDescriptor::CPPTYPE_STRING;
    if (is_text && f->name() == "name")
      r.SetString(&m, f, "long" + std::to_string(random.below(1000)));
    else if (is_text || f->cpp_type() == FieldDescriptor::CPPTYPE_MESSAGE)
      places.push_back(f);
  }
  if (places.empty()) return;
  const auto* f = places[random.below(places.size())];
  if (f->cpp_type() == FieldDescriptor::CPPTYPE_MESSAGE)
    write_long(f->is_repeated() ? *r.AddMessage(&m, f) : *r.MutableMessage(&m, f), random, text);
  else if (f->is_repeated())
    r.AddString(&m, f, text);
  else
    r.SetString(&m, f, text);
}

TEST(commands, client_data_cannot_grow_a_full_state) {
  random_log log(8000);
  fixture f;
  for (int i = 0; i < 1000; ++i) f.sm.apply(log.next(f.sm));
  testing::fill(f.sm);
  const std::string text(64 * limits::KiB, 'x');
  const auto& all = *pb::Command::descriptor()->FindOneofByName("op");
  for (int i = 0; i < all.field_count(); ++i) {
    const auto& op = *all.field(i);
    const auto* rule = rule_of_command(static_cast<std::uint32_t>(op.number()));
    const bool may_store = rule->from != proposer::node || rule->size_check == size_check::asked;
    if (!may_store || op.cpp_type() != FieldDescriptor::CPPTYPE_MESSAGE) continue;
    for (int times = 0; times < 300; ++times) {
      pb::Command c;
      write_long(*c.GetReflection()->MutableMessage(&c, &op), log, text);
      (void)f.run(c);
    }
    EXPECT_LT(f.sm.size().bytes, limits::state_max_bytes + limits::MiB) << op.name();
  }
}

}  // namespace
}  // namespace blixard::state
