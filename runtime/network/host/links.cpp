#include "runtime/network/host/links.hpp"

#include <linux/ethtool.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <cstring>
#include <string_view>

#include "messages/unique_fd.hpp"

namespace blixard::network {
namespace {

unique_fd any_socket() { return unique_fd{::socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0)}; }

ifreq request_for(const std::string& link) {
  ifreq request{};
  std::strncpy(request.ifr_name, link.c_str(), IFNAMSIZ - 1);
  return request;
}

}  // namespace

std::optional<std::uint32_t> mtu_of_bridge(const std::string& name) {
  const auto fd = any_socket();
  // Do not use /sys, which may show the interfaces of another network namespace.
  ethtool_drvinfo driver{};
  driver.cmd = ETHTOOL_GDRVINFO;
  auto request = request_for(name);
  request.ifr_data = reinterpret_cast<char*>(&driver);
  if (::ioctl(fd.get(), SIOCETHTOOL, &request) != 0 || std::string_view{driver.driver} != "bridge")
    return std::nullopt;
  request = request_for(name);
  if (::ioctl(fd.get(), SIOCGIFMTU, &request) != 0) return std::nullopt;
  return static_cast<std::uint32_t>(request.ifr_mtu);
}

void set_checksum_offload(const std::string& link, bool enabled) {
  ethtool_value value{.cmd = ETHTOOL_STXCSUM, .data = enabled ? 1U : 0U};
  auto request = request_for(link);
  request.ifr_data = reinterpret_cast<char*>(&value);
  (void)::ioctl(any_socket().get(), SIOCETHTOOL, &request);
}

}  // namespace blixard::network
