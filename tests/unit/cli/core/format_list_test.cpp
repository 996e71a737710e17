// Tests list output: what fits into 80 columns, and what is shortened or dropped when space runs
// out.
#include <gmock/gmock.h>

#include <sstream>

#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/core/format.hpp"
#include "tests/unit/cli/answers.hpp"

namespace blixard::cli {
namespace {

using namespace test;
using ::testing::HasSubstr;

/// Returns the width of the longest line, in columns.
std::size_t widest(const std::string& text) {
  std::size_t out = 0;
  std::istringstream lines(text);
  for (std::string line; std::getline(lines, line);) out = std::max(out, display_width(line));
  return out;
}

TEST(text, node_list_has_a_labels_column_only_if_a_node_has_labels) {
  auto a = good();
  auto& n = *a.mutable_nodes()->add_nodes();
  n.set_id(1);
  EXPECT_EQ(text_of(a, "node list").find("LABELS"), std::string::npos);
  auto& l = *n.add_labels();
  l.set_key("zone");
  l.set_value("a");
  EXPECT_THAT(text_of(a, "node list"), HasSubstr("LABELS"));
  EXPECT_THAT(text_of(a, "node list"), HasSubstr("zone=a"));
}

TEST(text, lists_of_ordinary_nodes_and_caches_fit_into_80_columns) {
  auto a = good();
  auto& n = *a.mutable_nodes()->add_nodes();
  n.set_id(12);
  n.set_name("node-12");
  n.set_address("127.0.0.1:7012");
  n.set_state(pb::NODE_CORDONED);
  n.mutable_capacity()->set_vcpus(16);
  n.mutable_allocated()->set_vcpus(12);
  n.mutable_capacity()->set_memory_bytes(8035ULL << 20U);
  n.mutable_allocated()->set_memory_bytes(1536ULL << 20U);
  n.mutable_capacity()->set_disk_bytes(221ULL << 30U);
  n.mutable_allocated()->set_disk_bytes(105ULL << 30U);
  n.add_backends(pb::BACKEND_QEMU);
  n.add_backends(pb::BACKEND_PROCESS);
  n.set_accelerator("tcg");
  const auto list = text_of(a, "node list");
  EXPECT_LE(widest(list), 80U) << list;
  EXPECT_THAT(list, HasSubstr("12/16  1536/8035M  105/221G  qemu/tcg,process\n"));
  EXPECT_EQ(list.find("NAME"), std::string::npos) << "default names add nothing to the ID";
  n.set_name("rack-a");
  EXPECT_THAT(text_of(a, "node list"), HasSubstr("12  rack-a  127"));

  auto s = good();
  auto& m = *s.mutable_status()->add_members();
  m.set_id(2);
  m.set_address("127.0.0.1:7002");
  m.set_role("follower");
  m.set_state("joining");
  m.set_match_index(12'345);
  m.set_window_messages(256);
  m.set_quality("disconnected");
  m.set_rtt_us(12'340);
  m.set_version("0.1.0");
  EXPECT_LE(widest(text_of(s, "cluster status")), 80U) << text_of(s, "cluster status");
  m.set_quality("excellent");
  m.set_certificate_ends(1'800'000'000);
  EXPECT_LE(widest(text_of(s, "cluster status")), 80U) << text_of(s, "cluster status");
  EXPECT_LE(widest(text_of(s, "cluster status --wide")), 80U);

  auto c = good();
  auto& cache = *c.mutable_caches()->add_caches();
  cache.set_name("placement");
  cache.set_hits(1'234'567);
  cache.set_size(1234);
  cache.set_capacity(4096);
  EXPECT_LE(widest(text_of(c, "cache stats")), 80U) << text_of(c, "cache stats");
}

TEST(text, vm_list_abridges_a_long_reason_and_vm_show_prints_it_in_full) {
  auto a = good();
  auto& vm = *a.mutable_vms()->add_vms();
  vm.mutable_spec()->set_name("web");
  const auto why =
      "killed by signal 9 (SIGKILL): " + std::string(200, 'x') + " (restart 1 of 3 in 5 s)";
  vm.set_reason(why);
  EXPECT_THAT(text_of(a, "vm list"), HasSubstr("killed by signal"));
  EXPECT_THAT(text_of(a, "vm list"), HasSubstr("of 3 in 5 s)\n"));
  EXPECT_LE(widest(text_of(a, "vm list")), 80U) << text_of(a, "vm list");
  auto b = good();
  *b.mutable_vm() = vm;
  EXPECT_THAT(text_of(b, "vm show web"), HasSubstr(why));
}

TEST(text, a_vm_list_row_always_fits_into_80_columns) {
  auto a = good();
  auto& vm = *a.mutable_vms()->add_vms() = sample_vm();
  EXPECT_THAT(text_of(a, "vm list"),
              testing::Eq("NAME  PHASE    NODE  BACKEND     VCPUS  MEMORY\n"
                          "web   running     2  qemu (tcg)      2    512M\n"));
  vm.set_crashes(12);
  vm.set_phase(pb::PHASE_SCHEDULED);
  vm.set_reason("its disk is on node 3, which is down since 2026-11-24 01:57:03Z");
  EXPECT_THAT(text_of(a, "vm list"),
              HasSubstr("web   scheduled     2    512M        12  its disk is on no ... "));
  for (std::size_t n = 1; n <= 63; ++n) {
    vm.mutable_spec()->set_name(std::string(n, 'n'));
    EXPECT_LE(widest(text_of(a, "vm list")), 80U) << text_of(a, "vm list");
  }
  const auto inv = command("vm list");
  EXPECT_THAT(render_text(result_from(a), inv, 200), HasSubstr("qemu (tcg)"));
  EXPECT_THAT(render_text(result_from(a), inv, 200), HasSubstr("down since 2026-11-24 01:57:03Z"));
}

TEST(text, a_list_without_a_width_limit_keeps_all_columns_and_full_values) {
  auto a = good();
  *a.mutable_vms()->add_vms() = sample_vm();
  auto& vm = *a.mutable_vms()->add_vms() = sample_vm();
  vm.mutable_spec()->set_name(std::string(63, 'n'));
  const std::string why(300, 'y');
  vm.set_reason(why);
  const auto list = render_text(result_from(a), command("vm list"), any_width);
  EXPECT_THAT(list, HasSubstr("  PHASE    NODE  BACKEND     VCPUS  MEMORY  REASON\n"));
  EXPECT_THAT(list, HasSubstr("  running     2  qemu (tcg)      2    512M  " + why + "\n"));
  auto b = good();
  auto& item = *b.mutable_kv_items()->add_items();
  item.set_key("k");
  item.set_value(std::string(5000, 'v'));
  EXPECT_THAT(render_text(result_from(b), command("kv list"), any_width),
              HasSubstr("  " + item.value() + "\n"));
}

TEST(text, vm_list_uses_natural_order_for_text_and_byte_order_for_json) {
  auto a = good();
  for (const auto& [tenant, name] :
       {std::pair{"acme", "a"}, {"default", "p1"}, {"default", "p10"}, {"default", "p2"}}) {
    auto& spec = *a.mutable_vms()->add_vms()->mutable_spec();
    spec.set_tenant(tenant);
    spec.set_name(name);
  }
  std::vector<std::string> text;
  std::istringstream lines(text_of(a, "vm list"));
  for (std::string line; std::getline(lines, line);) text.push_back(line.substr(0, line.find(' ')));
  EXPECT_THAT(text, testing::ElementsAre("NAME", "acme/a", "p1", "p2", "p10"));
  std::vector<std::string> names;
  const auto listed = shown(a, "vm list");
  for (const auto& vm : listed["result"]["vms"]) names.push_back(vm["name"]);
  EXPECT_THAT(names, testing::ElementsAre("a", "p1", "p10", "p2"));
  EXPECT_EQ(text_of(a, "vm list").find("the list is truncated"), std::string::npos);
  a.mutable_vms()->set_truncated(true);
  EXPECT_THAT(text_of(a, "vm list"), HasSubstr("the list is truncated\n"));
  a.mutable_vms()->set_next("default/p2");
  EXPECT_THAT(text_of(a, "vm list"),
              HasSubstr("the list is truncated; continue with --after default/p2\n"));
  EXPECT_EQ(shown(a, "vm list")["result"]["truncated"], true);
  EXPECT_EQ(shown(a, "vm list")["result"]["next"], "default/p2");
}

TEST(text, kv_list_shows_as_much_of_each_value_as_fits) {
  auto a = good();
  auto& item = *a.mutable_kv_items()->add_items();
  item.set_key("key");
  item.set_version(7);
  item.set_value(std::string(66, 'x'));
  EXPECT_THAT(text_of(a, "kv list"), HasSubstr("key        7  " + std::string(66, 'x') + "\n"));
  item.set_value(std::string(256, 'x'));
  EXPECT_THAT(text_of(a, "kv list"),
              HasSubstr("key        7  " + std::string(56, 'x') + "... (256B)\n"));
  item.set_key(std::string(100, 'k'));
  item.set_value(std::string(3 << 10, 'x'));
  EXPECT_THAT(text_of(a, "kv list"), HasSubstr("7  " + std::string(22, 'x') + "... (3K)\n"));
  EXPECT_EQ(first_columns("gr\xC3\xB6\xC3\x9F"
                          "e",
                          3),
            "gr\xC3\xB6");
  EXPECT_EQ(first_columns("gr", 3), "gr");
}

TEST(text, a_list_that_ends_at_a_binary_key_explains_how_to_continue) {
  auto a = good();
  a.mutable_kv_items()->add_items()->set_key("a\xff");
  a.mutable_kv_items()->set_truncated(true);
  a.mutable_kv_items()->set_next("a\xff");
  EXPECT_THAT(text_of(a, "kv list"), HasSubstr("`next_base64` of -o json"));
  EXPECT_EQ(shown(a, "kv list")["result"]["next_base64"], "Yf8=");
}

TEST(text, logs_are_marked_truncated_if_they_exceed_the_answer_size) {
  auto a = good();
  auto& lines = *a.mutable_lines();
  lines.set_next("p");
  for (int i = 0; i < 40'000; ++i) lines.add_lines(std::string(68, 'x'));
  EXPECT_EQ(shown(a, "vm logs web -n 100000")["result"]["truncated"], false);
  for (int i = 0; i < 1'920; ++i) lines.add_lines(std::string(68, 'x'));
  EXPECT_EQ(shown(a, "vm logs web -n 100000")["result"]["truncated"], true);
  EXPECT_EQ(shown(a, "vm logs web --after o")["result"]["truncated"], false)
      << "with --after, the next page has the remaining lines";
}

}  // namespace
}  // namespace blixard::cli
