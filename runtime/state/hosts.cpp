// The cluster's own authority, and the hosts that it lets in.
#include "runtime/state/tables.hpp"

namespace blixard::state {

const noun& host_noun() {
  static const noun hosts{};
  return hosts;
}

}  // namespace blixard::state
