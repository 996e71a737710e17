// Tests VM screens: which VMs get one, when a change takes effect, and who may view a screen or
// send input.
#include <gmock/gmock.h>

#include <string>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_screen.hpp"
#include "runtime/state/rules/vm/screens.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "tests/unit/state/named_disks.hpp"

namespace blixard::state {
namespace {

struct screens : testing::named_disks {
  static constexpr const char* from_disk = "qemu { disk_image: '/a.raw' } ";

  /// Runs a command given in text format. Returns its error message, or "" on success.
  std::string error_of(const std::string& text) {
    return f.run(testing::from_text<pb::Command>(text)).message();
  }
  std::string create(const std::string& name, const std::string& spec) {
    return error_of("vm_create { spec { name: '" + name + "' " + spec + " } }");
  }
  [[nodiscard]] bool vm_has_screen(const std::string& name) const {
    return has_screen(f.vm(name).spec());
  }
  static bool are_supported() { return testing::tested_level() >= screens_level; }
};

TEST_F(screens, are_the_default_for_new_vms_that_boot_from_a_disk) {
  ASSERT_EQ(create("pc", from_disk), "");
  EXPECT_EQ(vm_has_screen("pc"), are_supported());
  ASSERT_EQ(create("blind", "qemu { disk_image: '/b.raw' } screen: false"), "");
  ASSERT_EQ(create("usual", ""), "");
  ASSERT_EQ(create("linux", "qemu { kernel: '/k' disk_image: '/c.raw' }"), "");
  for (const char* name : {"blind", "usual", "linux"}) EXPECT_FALSE(f.vm(name).spec().screen());
  ASSERT_EQ(
      error_of("vm_create { spec { name: 'old' qemu { disk_image: '/d.raw' } } restored {} }"), "");
  EXPECT_FALSE(vm_has_screen("old")) << "the VM had no screen when its backup was taken";
}

TEST_F(screens, are_rejected_for_direct_kernel_boot_and_for_processes) {
  if (!are_supported()) GTEST_SKIP() << "screens require a higher feature level";
  EXPECT_EQ(create("p", "process { argv: 'true' } screen: true"),
            "VM 'p' cannot have a screen: it is a process");
  ASSERT_EQ(create("usual", ""), "");
  EXPECT_EQ(error_of("vm_set { name: 'usual' spec { screen: true } }"),
            "VM 'usual' cannot have a screen: it boots a kernel from its host");
  ASSERT_EQ(create("pc", std::string{from_disk} + "desired: DESIRED_STOPPED"), "");
  EXPECT_EQ(error_of("vm_set { name: 'pc' spec { qemu { kernel: '/k' } } }"), "");
  EXPECT_FALSE(vm_has_screen("pc"));
}

TEST_F(screens, a_change_takes_effect_at_the_next_start) {
  if (!are_supported()) GTEST_SKIP() << "screens require a higher feature level";
  ASSERT_EQ(create("pc", std::string{from_disk} + "screen: false"), "");
  ASSERT_NE(f.vm("pc").node(), 0U);
  ASSERT_EQ(error_of("vm_set { name: 'pc' spec { screen: true } }"), "");
  EXPECT_FALSE(vm_has_screen("pc"));
  EXPECT_TRUE(f.vm("pc").next().screen());
  ASSERT_EQ(error_of("vm_set { name: 'pc' spec { screen: false } }"), "");
  EXPECT_FALSE(f.vm("pc").has_next()) << "the change was reverted";
}

TEST_F(screens, viewers_can_take_screenshots_and_operators_have_full_access) {
  if (!are_supported()) GTEST_SKIP() << "screens require a higher feature level";
  for (const char* grant : {"name: 'olga' tenant: 'default' role: ROLE_OPERATOR",
                            "name: 'vic' tenant: 'default' role: ROLE_VIEWER",
                            "name: 'sam' tenant: 'shop' role: ROLE_ADMIN", "name: '*'"})
    ASSERT_EQ(error_of(std::string{"access_set { "} + grant + " } who { node: 1 }"), "");
  for (int step = 0; step <= pb::ScreenCall::Step_MAX + 1; ++step) {
    const auto code_for = [&](const char* name) {
      pb::Query q;
      q.mutable_screen()->set_name("pc");
      q.mutable_screen()->set_step(static_cast<pb::ScreenCall::Step>(step));
      q.mutable_who()->set_name(name);
      return f.sm.refusal_of(q, needs::console_write).value_or(make_error(errc::ok, {})).code;
    };
    EXPECT_EQ(code_for("olga"), errc::ok);
    EXPECT_EQ(code_for("vic"),
              step == pb::ScreenCall::PICTURE ? errc::ok : errc::permission_denied);
    EXPECT_EQ(code_for("sam"), errc::not_found);
  }
}

}  // namespace
}  // namespace blixard::state
