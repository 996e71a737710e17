// VMs that were deleted, and can be taken back.
#include "runtime/state/tables.hpp"

namespace blixard::state {

const noun& trash_noun() {
  static const noun trash{};
  return trash;
}

}  // namespace blixard::state
