#include "runtime/guard/shared/tap.hpp"

#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <cstring>

#include "runtime/base/os/system.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/base/text/hex.hpp"

namespace blixard::vm {
namespace {

constexpr int tries = 50;
constexpr int between_ms = 10;

tl::expected<unique_fd, error> open(const std::string& name, int most) {
  unique_fd fd{::open("/dev/net/tun", O_RDWR | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("/dev/net/tun"));
  ifreq request{};
  std::strncpy(request.ifr_name, name.c_str(), IFNAMSIZ - 1);
  request.ifr_flags = IFF_TAP | IFF_NO_PI | IFF_VNET_HDR;
  for (int i = 1; ::ioctl(fd.get(), TUNSETIFF, &request) != 0; ++i) {
    if (errno != EBUSY || i == most) return tl::unexpected(system_error("tap device " + name));
    ::poll(nullptr, 0, between_ms);
  }
  // Without an owner, any user could open the tap while no VM has it open.
  if (::ioctl(fd.get(), TUNSETOWNER, static_cast<unsigned long>(::geteuid())) != 0 ||
      ::ioctl(fd.get(), TUNSETPERSIST, 1) != 0)
    return tl::unexpected(system_error("tap device " + name));
  return fd;
}

}  // namespace

std::string tap_name(std::string_view mac) { return "bxt" + hex_encode(mac.substr(2)); }

tl::expected<unique_fd, error> open_tap(const std::string& name) { return open(name, tries); }

tl::expected<unique_fd, error> open_vhost_net() {
  unique_fd fd{::open("/dev/vhost-net", O_RDWR | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("/dev/vhost-net"));
  return fd;
}

bool remove_idle_tap(const std::string& name) {
  const auto fd = open(name, 1);
  return fd && ::ioctl(fd->get(), TUNSETPERSIST, 0) == 0;
}

tl::expected<unique_fd, error> open_tap(const std::string& name, const std::string& space) {
  tl::expected<unique_fd, error> out;
  return run_in_namespace(space, [&] { out = open_tap(name); }).and_then([&] {
    return std::move(out);
  });
}

tl::expected<void, error> run_in_namespace(const std::string& space,
                                           const std::function<void()>& work) {
  if (space.empty()) {
    work();
    return {};
  }
  const auto enter = [&]() -> tl::expected<void, error> {
    const unique_fd there{::open(space.c_str(), O_RDONLY | O_CLOEXEC)};
    if (!there || ::setns(there.get(), CLONE_NEWNET) != 0)
      return tl::unexpected(system_error("cannot enter the VM network namespace " + space));
    work();
    return {};
  };
  return worker{"blixard-netns"}.ask(enter).get();
}

}  // namespace blixard::vm
