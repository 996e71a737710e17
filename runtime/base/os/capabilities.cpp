#include "runtime/base/os/capabilities.hpp"

#include <linux/capability.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>

namespace blixard {
namespace {

using capabilities = std::array<__user_cap_data_struct, _LINUX_CAPABILITY_U32S_3>;
__user_cap_header_struct own_thread() { return {_LINUX_CAPABILITY_VERSION_3, 0}; }

}  // namespace

bool may_manage_network() {
  auto self = own_thread();
  capabilities has{};
  return ::syscall(SYS_capget, &self, has.data()) == 0 &&
         (has[CAP_TO_INDEX(CAP_NET_ADMIN)].effective & CAP_TO_MASK(CAP_NET_ADMIN)) != 0;
}

bool pass_on_network_capabilities() {
  auto self = own_thread();
  capabilities has{};
  if (::syscall(SYS_capget, &self, has.data()) != 0) return false;
  for (auto& part : has) part.inheritable = part.permitted;
  if (::syscall(SYS_capset, &self, has.data()) != 0) return false;
  bool all = true;
  // CAP_SYS_ADMIN is needed to enter the namespace.
  for (const unsigned long one : {CAP_NET_ADMIN, CAP_NET_RAW, CAP_NET_BIND_SERVICE, CAP_SYS_ADMIN})
    all = ::prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, one, 0, 0) == 0 && all;
  return all;
}

void drop_capabilities() {
  if (::geteuid() == 0) return;
  ::prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_CLEAR_ALL, 0, 0, 0);
  auto self = own_thread();
  const capabilities none{};
  ::syscall(SYS_capset, &self, none.data());
}

}  // namespace blixard
