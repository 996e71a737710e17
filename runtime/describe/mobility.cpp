#include "runtime/describe/mobility.hpp"

namespace blixard::describe {
namespace {

/// Each can follow "it moves cold: ".
std::string cold_text(const voice& v, const reason& why) {
  const auto node = [&](int i) { return v.node(number_of(why, i)); };
  const auto differ = [&](const std::string& has) {
    return node(0) + has + name_of(why, 0) + ", and " + node(1) + has + name_of(why, 1);
  };
  switch (why.code()) {
    case reason::COLD_BY_LEVEL:
      return "a member of the cluster has an older program";
    case reason::COLD_PROCESS:
      return "it is a process, not a virtual machine";
    case reason::COLD_NOT_RUNNING:
      return "it does not run";
    case reason::COLD_ONE_COPY:
      return "its disk has only one copy";
    case reason::COLD_RESTRICTED:
      return "its ports are forwarded by QEMU, because " + node(0) + " has no network for VMs";
    case reason::COLD_NO_NETWORK:
      return node(0) + " has no network for VMs, and " + node(1) + " has one";
    case reason::COLD_ACCELERATOR:
      return differ(" runs guests with ");
    case reason::COLD_VENDOR:
      return differ(" has a processor by ");
    case reason::COLD_HOST_CPU:
      return number_of(why, 0) == 0 ? "it has the CPU of its host"
                                    : "it has the CPU of its host until its next start";
    case reason::COLD_NO_CPU:
      return node(0) + " lacks its CPU model " + name_of(why, 0);
    case reason::COLD_ADDRESS_BITS:
      return "the processor of " + node(0) + " has " + std::to_string(number_of(why, 1)) +
             " address bits, and the guest has " + std::to_string(number_of(why, 2));
    case reason::COLD_NO_TYPE:
      return "QEMU " + name_of(why, 1) + " on " + node(0) + " lacks its machine type " +
             name_of(why, 0);
    case reason::COLD_OTHER_QEMU:
      return "its machine type needs the same QEMU on both nodes: " + differ(" has ");
    case reason::COLD_NO_QEMU:
      return node(0) + " does not offer QEMU";
    default:
      return {};
  }
}

std::string cannot_return_text(const voice& v, const reason& why) {
  const auto node = v.node(number_of(why, 0));
  if (number_of(why, 1) == 0) return "does not fit on " + node;
  if (number_of(why, 1) == 1) return "cannot leave the node that it is on";
  return "is stopped, and " + node + " has no copy of its disk";
}

std::string gets_machine_text(const voice& v, const reason& why) {
  const auto& cpu = name_of(why, 0);
  const auto& type = name_of(why, 1);
  return "gets " + (cpu.empty() ? "the CPU of its host" : "CPU model " + cpu) +
         (type.empty() ? "" : " and machine type " + type) + ": " + v.node(number_of(why, 0)) +
         " lacks what it had";
}

}  // namespace

std::string of_mobility(const voice& v, const reason& why) {
  const auto node = [&] { return v.node(number_of(why, 0)); };
  switch (why.code()) {
    case reason::LACKS_CPU:
      return "lacks CPU model " + name_of(why, 0) +
             (name_of(why, 1).empty() ? "" : " (its best is " + name_of(why, 1) + ")");
    case reason::GETS_MACHINE:
      return gets_machine_text(v, why);
    case reason::HAS_LEFT:
      if (number_of(why, 0) == 0) return "has left, and waits for a node";
      return (number_of(why, 1) == 0 ? "does not run yet on " : "has failed on ") + node();
    case reason::CANNOT_RETURN:
      return cannot_return_text(v, why);
    case reason::NODE_EVACUATES:
      return "its host shuts down: VMs that can move live leave first";
    case reason::NO_ROOM_BY_COPY:
      return "is stopped, and no node with a copy of its disk can take it";
    default:
      return cold_text(v, why);
  }
}

}  // namespace blixard::describe
