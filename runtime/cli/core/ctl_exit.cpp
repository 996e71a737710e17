#include "runtime/cli/core/ctl_exit.hpp"

namespace blixard::cli {

int ctl_exit_code(errc code) noexcept {
  switch (code) {
    case errc::ok:
      return ctl_exit::ok;
    case errc::invalid_argument:
      return ctl_exit::usage;
    case errc::not_found:
      return ctl_exit::not_found;
    case errc::unauthenticated:
    case errc::permission_denied:
      return ctl_exit::not_allowed;
    case errc::no_leader:
    case errc::not_leader:
    case errc::unavailable:
      return ctl_exit::unreached;
    case errc::already_exists:
    case errc::conflict:
    case errc::invalid_state:
      return ctl_exit::conflict;
    case errc::timeout:
    case errc::internal:
    case errc::connection_lost:
    case errc::leadership_lost:
      return ctl_exit::unknown;
    case errc::unplaceable:
      return ctl_exit::unplaceable;
    case errc::quota_exceeded:
    case errc::overloaded:
    case errc::cancelled:
    case errc::too_large:
    case errc::unsupported:
    case errc::disk_full:
      return ctl_exit::failed;
  }
  return ctl_exit::unknown;
}

}  // namespace blixard::cli
