#include "runtime/guard/process/confinement.hpp"

#include <fcntl.h>
#include <linux/capability.h>
#include <linux/landlock.h>
#include <linux/seccomp.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <filesystem>

#include "runtime/base/os/system.hpp"
#include "runtime/guard/process/syscall_filter.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t all_rights = (LANDLOCK_ACCESS_FS_MAKE_SYM << 1U) - 1;
constexpr std::uint64_t file_rights =
    LANDLOCK_ACCESS_FS_EXECUTE | LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_WRITE_FILE;
constexpr std::uint64_t read_rights =
    LANDLOCK_ACCESS_FS_EXECUTE | LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_READ_DIR;
/// Allows only regular files, because the guard and the node would follow a symbolic link.
constexpr std::uint64_t write_rights = LANDLOCK_ACCESS_FS_READ_FILE | LANDLOCK_ACCESS_FS_READ_DIR |
                                       LANDLOCK_ACCESS_FS_WRITE_FILE | LANDLOCK_ACCESS_FS_MAKE_REG |
                                       LANDLOCK_ACCESS_FS_REMOVE_FILE;

/// The files that QEMU, swtpm and their libraries read, besides the installed software.
constexpr std::array host_files{"/etc/ld.so.cache",     "/etc/localtime",      "/etc/gnutls/config",
                                "/etc/ssl/openssl.cnf", "/dev/random",         "/dev/urandom",
                                "/proc/cpuinfo",        "/proc/meminfo",       "/proc/sys/crypto",
                                "/proc/sys/vm",         "/sys/devices/system", "/sys/kernel/mm",
                                "/sys/module"};

std::filesystem::path without_links(const std::string& path) {
  std::error_code failed;
  return std::filesystem::weakly_canonical(std::filesystem::absolute(path, failed), failed);
}

/// Skips a path that cannot be opened. If the program needs that path, it reports the error.
bool add_landlock_rule(int ruleset, const std::string& path, std::uint64_t rights) {
  const unique_fd fd{::open(path.c_str(), O_PATH | O_CLOEXEC)};
  struct stat info {};
  if (!fd || ::fstat(fd.get(), &info) != 0) return true;
  const landlock_path_beneath_attr rule{S_ISDIR(info.st_mode) ? rights : rights & file_rights,
                                        fd.get()};
  return ::syscall(SYS_landlock_add_rule, ruleset, LANDLOCK_RULE_PATH_BENEATH, &rule, 0) == 0;
}

/// Matters only if the node runs as root. QEMU can then still open a user's disk image, forward a
/// low port, and lock memory for a PCI device.
bool limit_capabilities() noexcept {
  constexpr std::uint32_t kept =
      CAP_TO_MASK(CAP_DAC_OVERRIDE) | CAP_TO_MASK(CAP_NET_BIND_SERVICE) | CAP_TO_MASK(CAP_IPC_LOCK);
  __user_cap_header_struct self{_LINUX_CAPABILITY_VERSION_3, 0};
  std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3> has{};
  if (::syscall(SYS_capget, &self, has.data()) != 0) return false;
  has = {{{has[0].effective & kept, has[0].permitted & kept, 0}}};
  return ::syscall(SYS_capset, &self, has.data()) == 0;
}

}  // namespace

std::string why_host_cannot_confine() {
  if (!has_syscall_filter) return "only x86-64 hosts are supported";
  if (::syscall(SYS_landlock_create_ruleset, nullptr, 0, LANDLOCK_CREATE_RULESET_VERSION) < 0) {
    if (errno == ENOSYS) return "the host's kernel has no Landlock, which requires Linux 5.13";
    if (errno == EOPNOTSUPP) return "Landlock is disabled: add it to the kernel parameter lsm=";
    return system_error("the node's service or container forbids Landlock").message;
  }
  const std::uint32_t action = SECCOMP_RET_ERRNO;
  if (::syscall(SYS_seccomp, SECCOMP_GET_ACTION_AVAIL, 0, &action) != 0)
    return system_error("seccomp filters are unavailable").message;
  return {};
}

bool contains_path(const std::string& directory, const std::string& path) {
  const auto relative = without_links(path).lexically_relative(without_links(directory));
  return !relative.empty() && *relative.begin() != "..";
}

std::vector<std::string> readable_paths(const confinement_plan& plan, const std::string& program) {
  auto out = plan.readable;
  out.push_back(program);
  out.insert(out.end(), host_files.begin(), host_files.end());
  std::vector<std::filesystem::path> prefixes{"/", "/usr", "/usr/local"};
  if (const auto home = without_links(program).parent_path(); home.filename() == "bin")
    prefixes.push_back(home.parent_path());
  for (const auto& prefix : prefixes)
    for (const char* directory : {"bin", "lib", "lib64", "libexec", "share"})
      out.push_back(prefix / directory);
  for (const auto& secret : plan.secrets)
    std::erase_if(out, [&secret](const std::string& path) { return contains_path(path, secret); });
  return out;
}

tl::expected<confinement, error> confinement::prepare(const confinement_plan& plan,
                                                      const std::string& program) {
  confinement out;
  if (!plan.is_enabled) return out;
  out.has_network_ = plan.has_network;
  out.has_usb_ = plan.has_usb;
  landlock_ruleset_attr handled{};
  handled.handled_access_fs = all_rights;
  out.ruleset_ = unique_fd{
      static_cast<int>(::syscall(SYS_landlock_create_ruleset, &handled, sizeof handled, 0))};
  const auto allow = [&out](const std::vector<std::string>& paths, std::uint64_t rights) {
    return std::ranges::all_of(paths, [&](const std::string& path) {
      return add_landlock_rule(out.ruleset_.get(), path, rights);
    });
  };
  if (out.ruleset_ && allow(readable_paths(plan, program), read_rights) &&
      allow(plan.writable, write_rights) && allow({"/dev/null"}, write_rights))
    return out;
  return tl::unexpected(system_error("cannot confine " + program));
}

bool confinement::enter() const noexcept {
  if (!ruleset_) return true;
  // With no_new_privs, root does not regain its capabilities at exec.
  return ::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && limit_capabilities() &&
         ::syscall(SYS_landlock_restrict_self, ruleset_.get(), 0) == 0 &&
         install_syscall_filter({.has_network = has_network_, .has_usb = has_usb_});
}

}  // namespace blixard::vm
