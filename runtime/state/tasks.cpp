// Tasks: what takes its time.
#include "runtime/state/tables.hpp"

namespace blixard::state {

const noun& task_noun() {
  static const noun all{};
  return all;
}

}  // namespace blixard::state
