// Tests how the memory and file system statistics that a guest reports are parsed and validated.
#include "runtime/vm/guest/guest_stats.hpp"

#include <gmock/gmock.h>

#include <string>

namespace blixard::vm {
namespace {

std::string balloon_reply(const std::string& total, const std::string& available,
                          const std::string& at = "17") {
  return R"({"stats":{"stat-free-memory":1,"stat-total-memory":)" + total +
         R"(,"stat-available-memory":)" + available + R"(},"last-update":)" + at + "}";
}

std::string mounted(const std::string& device, const std::string& mount, const std::string& used,
                    const std::string& type = "ext4") {
  return R"({"name":")" + device + R"(","mountpoint":")" + mount + R"(","type":")" + type +
         R"(","used-bytes":)" + used + R"(,"total-bytes":100},)";
}

std::vector<std::string> mounts_in(const std::string& items) {
  std::vector<std::string> out;
  for (const auto& one : file_systems_in("[" + items + "7]"))
    out.push_back(one.mount() + " " + std::to_string(one.used_bytes()));
  return out;
}

TEST(guest_stats, used_memory_is_total_minus_available_and_invalid_reports_are_ignored) {
  const auto memory = guest_memory_in(balloon_reply("1000", "300"));
  ASSERT_TRUE(memory);
  EXPECT_EQ(memory->used_bytes, 700U);
  EXPECT_EQ(memory->reported_at, 17U);
  for (const auto& text : {balloon_reply("18446744073709551615", "300"),
                           balloon_reply("1000", "-1"), balloon_reply("1000", "1001"),
                           balloon_reply("1000", "300", "0"), balloon_reply("\"x\"", "1"),
                           std::string{"{}"}, std::string{R"({"stats":3})"}, std::string{"["}})
    EXPECT_FALSE(guest_memory_in(text)) << text;
}

TEST(guest_stats, lists_each_file_system_that_can_fill_up_once_and_the_fullest_first) {
  EXPECT_THAT(
      mounts_in(mounted("vda1", "/", "10") + mounted("vda1", "/bound", "10") +
                mounted("vdb", "/var", "95") + mounted("vdc", "/var", "5") +
                mounted("loop0", "/snap/core", "100", "squashfs") + mounted("vdd", "/more", "101") +
                mounted("vde", "/less", "-1") + R"({"name":"old","mountpoint":"/old"},)"),
      ::testing::ElementsAre("/var 95", "/ 10"));
  for (const char* text : {"", "{}", "[[]]", "null"}) EXPECT_TRUE(file_systems_in(text).empty());
}

TEST(guest_stats, guest_input_is_limited_in_size_and_stripped_of_control_characters) {
  EXPECT_THAT(mounts_in(mounted("a", R"(/\u001b[2J\né)", "1")),
              ::testing::ElementsAre("/?[2J??? 1"));
  EXPECT_THAT(mounts_in(mounted("a", std::string(1000, 'x'), "1")),
              ::testing::ElementsAre(std::string(mount_max_bytes, 'x') + " 1"));
  std::string many;
  for (int i = 0; i < 100; ++i)
    many += mounted(std::to_string(i), "/" + std::to_string(i), std::to_string(i));
  ASSERT_EQ(mounts_in(many).size(), file_systems_max);
  EXPECT_EQ(mounts_in(many).front(), "/99 99");
  EXPECT_TRUE(mounts_in(many + std::string(1 << 20, ' ')).empty());
}

TEST(guest_addresses, are_those_of_the_vms_nics_in_canonical_form) {
  const std::string interfaces = R"([
    {"hardware-address": "00:00:00:00:00:00", "ip-addresses": [{"ip-address": "127.0.0.1"}]},
    {"hardware-address": "02:42:00:00:00:01", "ip-addresses": [{"ip-address": "172.17.0.1"}]},
    {"hardware-address": "02:bc:00:00:00:01", "ip-addresses": [
      {"ip-address": "2001:DB8:0::5"}, {"ip-address": "fe80::1"}, {"ip-address": "192.0.2.5"}]}])";
  using texts = std::vector<std::string>;
  EXPECT_EQ(addresses_in(interfaces, {"02:bc:00:00:00:01"}), (texts{"192.0.2.5", "2001:db8::5"}));
  EXPECT_EQ(addresses_in(interfaces, {}), (texts{"172.17.0.1", "192.0.2.5", "2001:db8::5"}));
}

TEST(guest_addresses, are_limited_and_never_arbitrary_text) {
  for (
      const auto* text :
      {"", "{}", "[1, null]", R"([{"ip-addresses": 5}])",
       R"([{"ip-addresses": [5, {"ip-address": 5}]}])",
       R"([{"ip-addresses": [{"ip-address": "<b>"}, {"ip-address": "2001:db8::5\u0000\u001b[2J"}]}])"})
    EXPECT_TRUE(addresses_in(text, {}).empty()) << text;
  std::string many = R"([{"ip-addresses": [{})";
  for (int i = 1; i <= 200; ++i)
    many += R"(, {"ip-address": "192.0.2.)" + std::to_string(i) + "\"}";
  EXPECT_EQ(addresses_in(many + "]}]", {}).size(), reported_addresses_max);
}

}  // namespace
}  // namespace blixard::vm
