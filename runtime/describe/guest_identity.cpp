#include "runtime/describe/guest_identity.hpp"

namespace blixard::describe {

std::string of_guest_identity(const pb::Why& why) {
  const auto with = [&](const std::string& what) {
    return why.said().empty() ? what : what + ": " + why.said();
  };
  switch (why.code()) {
    case pb::Why::COPIES_NEED_AGENT:
      return "no agent (qemu-guest-agent) ran in the guest, so its copies would share keys, random "
             "numbers and addresses (the default guest gets one by `blixard guest --agent`)";
    case pb::Why::AGENT_FORBIDS:
      return with("the guest's agent forbids a command that gives a copy its own identity");
    case pb::Why::COPIES_NEED_LINUX:
      return with("only a copy of Linux on x86-64 gets its own identity, and the guest is none");
    case pb::Why::GUEST_NOT_HELD:
      return with("the guest's programs could not be held still");
    case pb::Why::GUEST_NOT_RELEASED:
      return with("the guest's programs go on only within a minute");
    case pb::Why::GUEST_NOT_RENEWED:
      return with("the copy did not get its own identity");
    default:
      return {};
  }
}

}  // namespace blixard::describe
