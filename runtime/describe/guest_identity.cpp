#include "runtime/describe/guest_identity.hpp"

namespace blixard::describe {

std::string guest_identity_sentence(const pb::Why& why) {
  const auto with = [&](const std::string& what) {
    return why.said().empty() ? what : what + ": " + why.said();
  };
  switch (why.code()) {
    case pb::Why::COPIES_NEED_AGENT:
      return "no guest agent (qemu-guest-agent) was running, so clones would share keys, random "
             "numbers and addresses (`blixard guest --agent` adds the agent to the default guest)";
    case pb::Why::AGENT_FORBIDS:
      return with(
          "the guest agent blocks a command that is needed to give a clone its own identity");
    case pb::Why::COPIES_NEED_LINUX:
      return with("a clone can get its own identity only if the guest is Linux on x86-64");
    case pb::Why::GUEST_NOT_HELD:
      return with("the guest's processes could not be frozen");
    case pb::Why::GUEST_NOT_RELEASED:
      return with("the guest's processes could not be unfrozen, and will resume within a minute");
    case pb::Why::GUEST_NOT_RENEWED:
      return with("the clone did not get its own identity");
    default:
      return {};
  }
}

}  // namespace blixard::describe
