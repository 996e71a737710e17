#include "runtime/describe/memory.hpp"

namespace blixard::describe {

std::string memory_sentence(const text_context& v, const reason& why) {
  switch (why.code()) {
    case reason::TARGET_REFUSES:
      return v.node(number_of(why, 0)) + " cannot receive the VM's memory: " + why.said();
    case reason::MEMORY_NOT_SENT:
      return "its memory could not be sent to " + v.node(number_of(why, 0)) + ": " + why.said();
    case reason::RUN_IS_PROCESS:
      return "it runs as a process";
    case reason::RUN_IS_OLD:
      return "it was started by an earlier version of Blixard";
    case reason::RUN_NOT_COPIED:
      return "it was started with a single replica of its disk";
    case reason::RUN_HAS_FORWARDS:
      return "its ports are forwarded by QEMU, because its node has no network for VMs";
    default:
      return {};
  }
}

}  // namespace blixard::describe
