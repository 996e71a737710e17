#include "runtime/describe/devices.hpp"

#include "runtime/base/text/units.hpp"
#include "runtime/describe/fixes.hpp"
#include "runtime/describe/text.hpp"

namespace blixard::describe {
namespace {

std::string disk_limits_text(const reason& why) {
  const auto iops = number_of(why, 0);
  const auto bandwidth = number_of(why, 1);
  const auto disk = "disk " + quote(name_of(why, 0));
  if (iops == 0 && bandwidth == 0) return disk + " no longer has its own I/O limits";
  return disk + " is limited to " + (iops == 0 ? "" : std::to_string(iops) + " operations") +
         (iops == 0 || bandwidth == 0 ? "" : " and ") +
         (bandwidth == 0 ? "" : format_size(bandwidth)) + " per second";
}

}  // namespace

std::string device_sentence(const reason& why) {
  switch (why.code()) {
    case reason::LACKS_DEVICE:
      return "has no device " + quote(name_of(why, 0));
    case reason::DEVICE_TAKEN:
      return "another VM uses its device " + quote(name_of(why, 0));
    case reason::COLD_DEVICE:
      return "it uses host device " + quote(name_of(why, 0));
    case reason::WATCHDOG_FIRED:
      return "reset by its watchdog: the guest had stopped responding";
    case reason::DISK_LIMITED:
      return disk_limits_text(why);
    default:
      return {};
  }
}

}  // namespace blixard::describe
