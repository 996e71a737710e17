// Tests that a long list has the same JSON in pieces as it has as one tree.
#include "runtime/cli/core/list_parts.hpp"

#include <gtest/gtest.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/json_stream.hpp"
#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

void expect_same_json(const command_result& divisible, const command_result& whole,
                      const invocation& inv) {
  const json_stream pieces(divisible, &inv);
  EXPECT_GT(pieces.parts().count(), 3U);
  const auto expected = json_text_of(json_of(whole, &inv));
  EXPECT_GT(expected.size(), 10'000U);
  EXPECT_TRUE(render_json(divisible, &inv) == expected);
}

TEST(list_parts, every_kind_of_list_keeps_its_json) {
  using answer = pb::Answer;
  using name = const std::string&;
  const auto add_vm = [](answer& a, name n) {
    (*a.mutable_vms()->add_vms() = test::sample_vm()).mutable_spec()->set_name(n);
    a.mutable_vms()->set_next(n);
    a.mutable_vms()->mutable_counts()->set_matching(7);
  };
  const auto add_image = [](answer& a, name n) {
    auto& image = *a.mutable_images()->add_items();
    image.set_name(n);
    if (a.images().items_size() > 250) image.mutable_source()->set_vm("web");
  };
  const auto add_deleted = [](answer& a, name n) {
    auto& one = *a.mutable_trash()->add_items();
    one.mutable_vm()->mutable_spec()->set_name(n);
    one.mutable_vm()->mutable_spec()->set_tenant(a.trash().items_size() % 2 == 0 ? "shop" : "lab");
    one.set_deleted_index(static_cast<std::uint64_t>(a.trash().items_size() * 37 % 101));
  };
  const std::vector<std::pair<std::string, std::function<void(answer&, name)>>> lists{
      {"vm list", add_vm},
      {"vm search", add_vm},
      {"image list", add_image},
      {"snapshot list", add_image},
      {"trash list", add_deleted},
      {"trash list --tenant shop", add_deleted},
      {"access list", [](answer& a, name n) { a.mutable_access()->add_items()->set_name(n); }},
      {"event list", [](answer& a, name n) { a.mutable_events()->add_items()->set_name(n); }},
      {"kv list",
       [](answer& a, name n) {
         a.mutable_kv_items()->add_items()->set_key(n + "\xff\n\"\\\x7f\u00e9");
       }},
      {"stack list", [](answer& a, name n) { a.mutable_kv_items()->add_items()->set_key(n); }},
      {"network list", [](answer& a, name n) { a.mutable_networks()->add_items()->set_name(n); }},
      {"node list", [](answer& a, name n) { a.mutable_nodes()->add_nodes()->set_name(n); }},
      {"policy list", [](answer& a, name n) { a.mutable_policies()->add_items()->set_name(n); }},
      {"pool list",
       [](answer& a, name n) { a.mutable_pools()->add_items()->mutable_pool()->set_name(n); }},
      {"quota list", [](answer& a, name n) { a.mutable_quotas()->add_items()->set_tenant(n); }},
      {"rule list", [](answer& a, name n) { a.mutable_rules()->add_items()->set_name(n); }},
      {"service list", [](answer& a, name n) { a.mutable_services()->add_items()->set_name(n); }},
      {"backup list", [](answer& a, name n) { a.mutable_store_report()->add_stores()->set_vm(n); }},
      {"task list", [](answer& a, name n) { a.mutable_tasks()->add_items()->set_name(n); }},
      {"token list", [](answer& a, name n) { a.mutable_tokens()->add_items()->set_name(n); }},
      {"vm top", [](answer& a, name n) { a.mutable_top()->add_vms()->set_name(n); }}};
  for (const auto& [line, add] : lists) {
    SCOPED_TRACE(line);
    auto a = test::good();
    a.add_warnings(R"("result":{"vms":[)");
    for (int i = 0; i < 500; ++i) add(a, std::string(80, 'x') + std::to_string(i));
    auto inv = test::command(line);
    const auto whole = apply_list_filters(test::result_from(a), inv);
    const auto bytes = a.SerializeAsString();
    EXPECT_FALSE(result_of_list(std::as_bytes(std::span{bytes}), inv).items);
    inv.is_only_for_json = true;
    const auto encoded = result_of_list(std::as_bytes(std::span{bytes}), inv);
    EXPECT_LT(encoded.answer->ByteSizeLong(), 200U);
    expect_same_json(encoded, whole, inv);
    if (!inv.has("--tenant")) expect_same_json(whole, whole, inv);
  }
}

TEST(list_parts, disks_and_the_results_for_several_vms_keep_their_json) {
  auto vm = test::good();
  *vm.mutable_vm() = test::sample_vm();
  std::vector<command_result> each(300, test::result_from(vm));
  each[299] = result_of(make_error(errc::not_found, "it is gone"));
  auto disks = std::make_shared<disk_items>(disk_items{.truncated = true, .next = "more"});
  for (std::size_t i = 0; i < each.size(); ++i) {
    each[i].about = "vm" + std::to_string(i);
    disks->rows.push_back({.id = each[i].about});
  }
  expect_same_json(result_of_each(each), result_of_each(each), test::command("vm stop a b"));
  expect_same_json({.disks = disks}, {.disks = disks}, test::command("disk list"));
}

TEST(list_parts, a_damaged_answer_is_an_error_and_never_a_shorter_list) {
  auto a = test::good();
  for (int i = 0; i < 1000; ++i) *a.mutable_vms()->add_vms() = test::sample_vm();
  auto inv = test::command("vm list");
  inv.is_only_for_json = true;
  auto cut = a.SerializeAsString();
  auto garbled = cut;
  cut.pop_back();
  garbled[garbled.rfind("front") - 1] = '\x7f';  // the length of a label
  for (const auto& bytes : {cut, garbled}) {
    const auto shown = render_json(result_of_list(std::as_bytes(std::span{bytes}), inv), &inv);
    EXPECT_EQ(json::parse(shown)["error"]["code"], "internal");
  }
}

}  // namespace
}  // namespace blixard::cli
