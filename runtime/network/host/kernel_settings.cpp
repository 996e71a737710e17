#include "runtime/network/host/kernel_settings.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>

#include "messages/unique_fd.hpp"

namespace blixard::network {

bool write_sysctl(std::string_view where, std::string_view value) {
  const unique_fd file{
      ::open(("/proc/sys/net/" + std::string{where}).c_str(), O_WRONLY | O_CLOEXEC)};
  return file &&
         ::write(file.get(), value.data(), value.size()) == static_cast<ssize_t>(value.size());
}

std::string read_sysctl(std::string_view where) {
  std::string out;
  std::ifstream{"/proc/sys/net/" + std::string{where}} >> out;
  return out;
}

void allow_ipv6(const std::string& link, bool has_it) {
  const auto conf = "ipv6/conf/" + link + "/";
  write_sysctl(conf + "addr_gen_mode", "1");
  write_sysctl(conf + "accept_ra", "0");
  write_sysctl(conf + "disable_ipv6", has_it ? "0" : "1");
}

void keep_accepting_ra() {
  std::error_code failed;
  for (const auto& link : std::filesystem::directory_iterator{"/proc/sys/net/ipv6/conf", failed}) {
    const auto setting = "ipv6/conf/" + link.path().filename().string() + "/accept_ra";
    if (read_sysctl(setting) == "1") write_sysctl(setting, "2");
  }
}

}  // namespace blixard::network
