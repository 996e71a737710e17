// What a guest with cloud-init finds at its first boot.
#include "runtime/vm/qemu/seed.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "messages/schema/cluster.pb.h"

namespace blixard::vm {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

pb::Vm guest(int links) {
  pb::Vm vm;
  vm.mutable_spec()->set_name("web");
  vm.mutable_spec()->set_boots_own_disk(true);
  for (int i = 0; i < links; ++i) {
    vm.add_nics()->set_mac(std::string(5, '\0') + char('a' + i));
    vm.mutable_nics(i)->set_address("10.77.0." + std::to_string(5 + i));
  }
  return vm;
}

std::size_t count(const std::string& text, std::string_view what) {
  std::size_t n = 0;
  for (auto at = text.find(what); at != std::string::npos; at = text.find(what, at + 1)) ++n;
  return n;
}

TEST(seed, waits_for_the_first_link_and_for_no_other) {
  const auto seed = make_seed(guest(3), "id", true);
  EXPECT_EQ(count(seed, "dhcp4"), 3U);
  EXPECT_EQ(count(seed, "optional"), 2U);
  EXPECT_EQ(count(make_seed(guest(1), "id", true), "optional"), 0U);
}

TEST(seed, says_where_the_names_of_other_vms_are_found) {
  auto vm = guest(1);
  const auto seed = make_seed(vm, "id", true);
  EXPECT_THAT(seed, HasSubstr("\"dhcp4\": true"));
  EXPECT_THAT(seed, HasSubstr("\"macaddress\": \"00:00:00:00:00:61\""));
  EXPECT_THAT(seed, HasSubstr("\"set-name\": \"eth0\""));
  EXPECT_THAT(seed, HasSubstr("\"vm.internal\""));
  EXPECT_THAT(make_seed(vm, "id", false), Not(HasSubstr("ethernets")))
      << "the link that QEMU makes has another address";
  vm.mutable_nics(0)->clear_address();
  EXPECT_THAT(make_seed(vm, "id", true), Not(HasSubstr("ethernets"))) << "it is on a LAN";
}

TEST(seed, another_address_is_looked_at_with_the_next_boot) {
  EXPECT_THAT(make_seed(guest(1), "id", true), HasSubstr("\"boot-new-instance\", \"boot\""));
}

TEST(seed, a_guest_of_an_earlier_release_keeps_the_names_of_its_links) {
  auto vm = guest(1);
  vm.mutable_spec()->clear_boots_own_disk();
  EXPECT_THAT(make_seed(vm, "id", true), Not(HasSubstr("ethernets")));
  vm = guest(2);
  vm.mutable_spec()->clear_boots_own_disk();
  const auto seed = make_seed(vm, "id", true);
  EXPECT_THAT(seed, HasSubstr("\"net1\""));
  EXPECT_EQ(count(seed, "optional"), 1U);
  EXPECT_THAT(seed, HasSubstr("\"vm.internal\""));
  EXPECT_THAT(seed, Not(HasSubstr("set-name")));
  EXPECT_THAT(seed, Not(HasSubstr("boot-new-instance")));
}

TEST(seed, opens_ssh_for_a_password_where_that_is_asked_for) {
  auto vm = guest(1);
  vm.mutable_spec()->mutable_first_boot()->set_password_hash("$6$x$y");
  EXPECT_THAT(make_seed(vm, "id", true), Not(HasSubstr("ssh_pwauth")));
  vm.mutable_spec()->mutable_first_boot()->set_ssh_password(true);
  EXPECT_THAT(make_seed(vm, "id", true), HasSubstr("\"ssh_pwauth\": true"));
}

TEST(seed, lets_root_in_where_that_is_the_user) {
  auto vm = guest(1);
  vm.mutable_spec()->mutable_first_boot()->set_user("me");
  EXPECT_THAT(make_seed(vm, "id", true), Not(HasSubstr("disable_root")));
  vm.mutable_spec()->mutable_first_boot()->set_user("root");
  EXPECT_THAT(make_seed(vm, "id", true), HasSubstr("\"disable_root\": false"));
}

}  // namespace
}  // namespace blixard::vm
