#include "runtime/describe/memory.hpp"

namespace blixard::describe {

std::string of_memory(const voice& v, const reason& why) {
  switch (why.code()) {
    case reason::TARGET_REFUSES:
      return v.node(number_of(why, 0)) + " cannot take its memory: " + why.said();
    case reason::MEMORY_NOT_SENT:
      return "its memory has not reached " + v.node(number_of(why, 0)) + ": " + why.said();
    case reason::RUN_IS_PROCESS:
      return "it is a process";
    case reason::RUN_IS_OLD:
      return "an earlier version of Blixard has started it";
    case reason::RUN_NOT_COPIED:
      return "it was started with a single copy of its disk";
    case reason::RUN_HAS_FORWARDS:
      return "its QEMU forwards its ports, because its node has no network for VMs";
    default:
      return {};
  }
}

}  // namespace blixard::describe
