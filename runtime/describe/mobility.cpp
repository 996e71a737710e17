#include "runtime/describe/mobility.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::describe {
namespace {

/// Each of these sentences must be able to follow "it migrates cold: ".
std::string cold_text(const text_context& v, const reason& why) {
  const auto node = [&](int i) { return v.node(number_of(why, i)); };
  const auto differ = [&](const std::string& has) {
    return node(0) + has + name_of(why, 0) + ", and " + node(1) + has + name_of(why, 1);
  };
  switch (why.code()) {
    case reason::COLD_BY_LEVEL:
      return "a node of the cluster runs an older version";
    case reason::COLD_PROCESS:
      return "it is a process, not a virtual machine";
    case reason::COLD_NOT_RUNNING:
      return "it is not running";
    case reason::COLD_ONE_COPY:
      return "its disk has only one replica, and it runs without --track-changes";
    case reason::COLD_RESTRICTED:
      return "its ports are forwarded by QEMU, because " + node(0) + " has no network for VMs";
    case reason::COLD_NO_NETWORK:
      return node(0) + " has no network for VMs, and " + node(1) + " has one";
    case reason::COLD_ACCELERATOR:
      return differ(" runs guests with ");
    case reason::COLD_VENDOR:
      return differ(" has a CPU from ");
    case reason::COLD_HOST_CPU:
      if (number_of(why, 0) == 2)
        return "it uses the host's CPU model, because its node supports no named model";
      return number_of(why, 0) == 0 ? "it uses the host's CPU model"
                                    : "it uses the host's CPU model until its next start";
    case reason::COLD_NO_CPU:
      return node(0) + " does not support its CPU model " + name_of(why, 0);
    case reason::COLD_NO_CPU_FLAG:
      return node(0) + " does not support its CPU flag " + name_of(why, 0);
    case reason::COLD_ADDRESS_BITS:
      return "the CPU of " + node(0) + " has " + std::to_string(number_of(why, 1)) +
             " address bits, but the guest needs " + std::to_string(number_of(why, 2));
    case reason::COLD_NO_TYPE:
      return "QEMU " + name_of(why, 1) + " on " + node(0) + " does not support its machine type " +
             name_of(why, 0);
    case reason::COLD_OTHER_QEMU:
      return "its machine type needs the same QEMU version on both nodes: " + differ(" has ");
    case reason::COLD_NO_QEMU:
      return node(0) + " does not offer QEMU";
    default:
      return {};
  }
}

std::string cannot_return_text(const text_context& v, const reason& why) {
  const auto node = v.node(number_of(why, 0));
  if (number_of(why, 1) == 0) return "does not fit on " + node;
  if (number_of(why, 1) == 1) return "cannot leave its current node";
  if (number_of(why, 1) == 3) return "cannot migrate live to " + node;
  return "is stopped, and " + node + " has no replica of its disk";
}

std::string gets_machine_text(const text_context& v, const reason& why) {
  const auto& cpu = name_of(why, 0);
  const auto& type = name_of(why, 1);
  return "gets " + (cpu.empty() ? "the host's CPU model" : "CPU model " + cpu) +
         (type.empty() ? "" : " and machine type " + type) + ": " + v.node(number_of(why, 0)) +
         " does not support its previous CPU model or machine type";
}

std::string awaited_replica_text(const text_context& v, const reason& why) {
  if (number_of(why, 0) == 0) return "waiting for the repair of its replicas: see `problem list`";
  const auto out = "waiting for the replica on " + v.node(number_of(why, 0)) + ": ";
  if (number_of(why, 1) == pb::Disk::DAMAGED) return out + "it is damaged";
  if (number_of(why, 1) == pb::Disk::POOL_UNAVAILABLE) return out + "its pool is unavailable";
  if (number_of(why, 1) == pb::Disk::NODE_UNAVAILABLE) return out + "the node is down";
  return out + (why.said().empty() ? "it is out of date" : why.said());
}

}  // namespace

std::string live_move_sentence(const text_context& v, const reason& why, const std::string& cause) {
  const auto node = [&] { return v.node(number_of(why, 0)); };
  switch (why.code()) {
    case reason::POOL_MOVE_COPIES:
      return "copying to " + node() + ", " + std::to_string(number_of(why, 1)) + " %";
    case reason::POOL_MOVE_VERIFIES:
      return "comparing the replicas before an old one is deleted";
    case reason::POOL_MOVE_MIGRATES:
      return "migrating the VM to " + node();
    case reason::POOL_MOVE_IS_QUEUED:
      return "waiting for its turn";
    case reason::POOL_MOVE_AWAITS_DRAIN:
      return "waiting for the drain or maintenance of " + node();
    case reason::POOL_MOVE_AWAITS_REPLICA:
      return awaited_replica_text(v, why);
    case reason::POOL_MOVE_AWAITS_REMOVAL:
      return "waiting for " + node() + " to delete its old replica";
    case reason::POOL_MOVE_AWAITS_GUEST:
      return "waiting for the VM to run";
    case reason::POOL_MOVE_LACKS_NODE:
      if (number_of(why, 0) != 0)
        return "needs a spare node, or else " + node() +
               " to be ready and uncordoned, with a working path, and room in its pools";
      return "needs a spare node: one without a replica that could run it, with a working path to "
             "its node, and room in all its pools; it needs one more for each replica on a node "
             "that could not run it";
    case reason::POOL_MOVE_STOPPED:
      return "the live move to another pool has stopped, because the VM did not migrate" +
             (cause.empty() ? "" : ": " + cause);
    case reason::POOL_MOVE_REBUILDS:
      return "its replica on " + node() + " is deleted, and will be rebuilt there in the new pool";
    case reason::POOL_MOVE_DONE:
      return "its disk has moved to pool '" + name_of(why, 0) + "'";
    default:
      return {};
  }
}

std::string mobility_sentence(const text_context& v, const reason& why) {
  const auto node = [&] { return v.node(number_of(why, 0)); };
  switch (why.code()) {
    case reason::LACKS_CPU:
      return "does not support CPU model " + name_of(why, 0) +
             (name_of(why, 1).empty() ? "" : " (its best is " + name_of(why, 1) + ")");
    case reason::GETS_MACHINE:
      return gets_machine_text(v, why);
    case reason::GETS_HOST_CPU:
      return "gets the host's CPU model and cannot migrate live: " + node() +
             " supports no named model";
    case reason::HAS_LEFT:
      if (number_of(why, 0) == 0) return "has left the node, and is waiting for another one";
      return (number_of(why, 1) == 0 ? "is not yet running on " : "has failed on ") + node();
    case reason::CANNOT_RETURN:
      return cannot_return_text(v, why);
    case reason::NODE_EVACUATES:
      return "its host is shutting down: VMs are migrated live first where possible";
    case reason::NO_REPLICA_NODE:
      return number_of(why, 0) == 1
                 ? "has no replica on another node"
                 : "fits on no other node that has an in-sync replica of its disk";
    case reason::NO_ROOM_BY_COPY:
      return "is stopped, and no node with a replica of its disk can take it";
    default:
      return cold_text(v, why);
  }
}

}  // namespace blixard::describe
