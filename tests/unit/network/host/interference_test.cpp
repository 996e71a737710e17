// Tests the detection of other programs that undo the node's network configuration. A single
// occurrence is not reported; repeated ones are, with the program that is probably responsible.
#include "runtime/network/host/interference.hpp"

#include <gmock/gmock.h>
#include <stdlib.h>

#include <filesystem>
#include <fstream>

#include "runtime/network/host/sysctl_files.hpp"

namespace blixard::network {
namespace {

using namespace std::chrono_literals;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

const interference_tracker::time_point begin{1000h};

TEST(interference, repeated_interference_is_reported_with_a_fix) {
  interference_tracker u;
  EXPECT_TRUE(u.note(component::routes, "", "", begin));
  EXPECT_TRUE(u.note(component::routes, "systemd-networkd", "", begin + 1min));
  EXPECT_THAT(u.messages(begin + 1min), IsEmpty());
  EXPECT_TRUE(u.note(component::routes, "", "", begin + 2min));
  EXPECT_THAT(u.messages(begin + 2min),
              ElementsAre("systemd-networkd keeps removing VM addresses and routes: set "
                          "`ManageForeignRoutes=no` and `ManageForeignRoutingPolicyRules=no` under "
                          "[Network] in /etc/systemd/networkd.conf"));
  EXPECT_FALSE(u.note(component::routes, "", "", begin + 3min))
      << "the interference has already been logged";
  EXPECT_THAT(u.messages(begin + 14min), IsEmpty()) << "the interference has stopped";
  EXPECT_TRUE(u.note(component::routes, "", "", begin + 15min))
      << "a new occurrence is logged again";
}

TEST(interference, occasional_interference_is_not_reported) {
  interference_tracker u;
  for (int i = 0; i < 20; ++i) EXPECT_TRUE(u.note(component::table, "nft", "", begin + i * 6min));
  EXPECT_THAT(u.messages(begin + 114min), IsEmpty());
}

TEST(interference, an_unidentified_program_is_not_named) {
  interference_tracker u;
  for (int i = 0; i < interference_tracker::repeat_threshold; ++i)
    u.note(component::forwarding, "", "/etc/sysctl.d/a.conf sets net.ipv4.ip_forward to 0", begin);
  EXPECT_THAT(u.messages(begin), ElementsAre("another program keeps removing packet forwarding: "
                                             "/etc/sysctl.d/a.conf sets net.ipv4.ip_forward to 0"));
}

TEST(interference, a_socket_opened_by_systemd_is_attributed_to_networkd) {
  EXPECT_EQ(name_of_sender(1, "/"), "systemd-networkd");
  EXPECT_EQ(name_of_sender(1, "/no/such/folder"), name_of_process(1));
}

TEST(sysctl_files, the_file_loaded_last_takes_precedence) {
  std::string root = ::testing::TempDir() + "sysctl-XXXXXX";
  ASSERT_NE(::mkdtemp(root.data()), nullptr);
  const auto write = [&](const std::string& file, const std::string& text) {
    std::filesystem::create_directories(std::filesystem::path{root + "/" + file}.parent_path());
    std::ofstream{root + "/" + file} << text;
  };
  const auto file_setting = [&](const std::string& value) {
    const auto file = file_that_sets("net.ipv4.ip_forward", value, root);
    return file.empty() ? file : std::filesystem::relative(file, root).string();
  };
  EXPECT_EQ(file_setting("0"), "");
  write("usr/lib/sysctl.d/50-default.conf", "# net.ipv4.ip_forward = 1\n-net/ipv4/ip_forward=0\n");
  EXPECT_EQ(file_setting("0"), "usr/lib/sysctl.d/50-default.conf");
  EXPECT_EQ(file_setting("1"), "");
  write("etc/sysctl.d/50-default.conf", "kernel.panic = 1\n");
  EXPECT_EQ(file_setting("0"), "") << "the file in /etc overrides the one in /usr/lib";
  write("etc/sysctl.conf", "net.ipv4.ip_forward = 1");
  write("etc/sysctl.d/99.conf", "net.ipv4.ip_forward = 0\n");
  EXPECT_EQ(file_setting("1"), "etc/sysctl.conf");
  EXPECT_EQ(file_setting("0"), "");
  std::filesystem::remove_all(root);
}

}  // namespace
}  // namespace blixard::network
