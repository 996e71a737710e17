// Tests the rules of the confinement that tests/integration/vm/confinement_test.py does not reach.
#include "runtime/guard/process/confinement.hpp"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <linux/filter.h>
#include <linux/netlink.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <array>
#include <filesystem>
#include <functional>

#include "tests/unit/guard/lone_guard.hpp"

namespace blixard::vm {
namespace {

using ::testing::Contains;
using ::testing::HasSubstr;
using ::testing::IsSupersetOf;
using ::testing::Not;

/// Returns true if `claim` holds in a child process.
bool holds_in_child(const std::function<bool()>& claim) {
  const pid_t pid = ::fork();
  if (pid == 0) ::syscall(SYS_exit_group, claim() ? 0 : 1);
  int status = -1;
  return ::waitpid(pid, &status, 0) == pid && status == 0;
}

/// Makes the kernel appear to lack Landlock.
bool hide_landlock(std::uint32_t code) {
  std::array<sock_filter, 4> rules{{{BPF_LD | BPF_W | BPF_ABS, 0, 0, offsetof(seccomp_data, nr)},
                                    {BPF_JMP | BPF_JEQ | BPF_K, 0, 1, SYS_landlock_create_ruleset},
                                    {BPF_RET | BPF_K, 0, 0, SECCOMP_RET_ERRNO | code},
                                    {BPF_RET | BPF_K, 0, 0, SECCOMP_RET_ALLOW}}};
  const sock_fprog filter{rules.size(), rules.data()};
  return ::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 &&
         ::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) == 0;
}

TEST(confinement, a_host_without_landlock_gives_the_reason_and_starts_no_confined_program) {
  for (const auto& row :
       {std::pair{ENOSYS, "Linux 5.13"}, {EOPNOTSUPP, "lsm="}, {EPERM, "forbids"}})
    EXPECT_TRUE(holds_in_child([&row] {
      return hide_landlock(static_cast<std::uint32_t>(row.first)) &&
             why_host_cannot_confine().find(row.second) != std::string::npos &&
             !confinement::prepare({.is_enabled = true}, "/bin/true") &&
             confinement::prepare({}, "/bin/true");
    })) << row.second;
}

TEST(confinement, the_software_next_to_a_program_is_readable_unless_it_contains_a_secret) {
  test::temp_dir dir;
  const std::string prefix = std::filesystem::canonical(dir.path());
  const auto program = prefix + "/bin/qemu";
  EXPECT_THAT(readable_paths({}, program),
              IsSupersetOf({program, prefix + "/lib", prefix + "/share"}));
  std::filesystem::create_directories(prefix + "/share/blixard");
  std::filesystem::create_directory_symlink(prefix + "/share/blixard", prefix + "/data");
  const auto paths = readable_paths(
      {.readable = {prefix + "/data/seed", prefix}, .secrets = {prefix + "/data"}}, program);
  EXPECT_THAT(paths, IsSupersetOf({prefix + "/lib", prefix + "/data/seed"}));
  EXPECT_THAT(paths, Not(Contains(prefix + "/share")));
  EXPECT_THAT(paths, Not(Contains(prefix)));
}

TEST(confinement, a_program_gets_only_the_kinds_of_sockets_in_its_plan) {
  for (const bool has_network : {false, true})
    for (const bool has_usb : {false, true}) {
      const auto rules = confinement::prepare(
          {.is_enabled = true, .has_network = has_network, .has_usb = has_usb}, "/bin/true");
      ASSERT_TRUE(rules) << rules.error().message;
      EXPECT_TRUE(holds_in_child([&] {
        return rules->enter() && (::socket(AF_INET, SOCK_STREAM, 0) >= 0) == has_network &&
               (::socket(AF_NETLINK, SOCK_RAW, NETLINK_KOBJECT_UEVENT) >= 0) == has_usb &&
               ::socket(AF_NETLINK, SOCK_RAW, NETLINK_ROUTE) < 0 &&
               ::socket(AF_INET, SOCK_RAW, 1) < 0 && ::socket(AF_UNIX, SOCK_STREAM, 0) < 0;
      })) << has_network
          << has_usb;
    }
}

TEST(confinement, a_vm_with_more_files_than_descriptors_for_them_is_not_started) {
  const auto end_with = [](int files) {
    test::temp_dir dir;
    auto plan = test::shell_plan("exit 0");
    plan.passed.resize(static_cast<std::size_t>(files), {passed_file::kind::readable, "/dev/null"});
    return test::lone_guard{dir.path(), plan}.end();
  };
  EXPECT_TRUE(end_with(tpm_fd - first_passed_fd).finished);
  EXPECT_THAT(end_with(tpm_fd - first_passed_fd + 1).reason, HasSubstr("too many disks"));
}

}  // namespace
}  // namespace blixard::vm
