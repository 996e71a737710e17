#include "runtime/describe/warm.hpp"

namespace blixard::describe {

std::string warm_start_sentence(const text_context& v, const reason& why,
                                const std::string& cause) {
  const auto name = [&](int place) { return name_of(why, place); };
  const auto and_then = [](const std::string& text, const std::string& more) {
    return more.empty() ? text : text + ": " + more;
  };
  switch (why.code()) {
    case reason::BEGAN_WARM:
      return (number_of(why, 0) == 0 ? "started warm, from the memory of snapshot "
                                     : "continued from the memory of snapshot ") +
             name(0);
    case reason::BEGINS_COLD:
      return and_then("starts cold, without the memory of snapshot " + name(0), cause);
    case reason::WARM_NOT_WANTED:
      return "--cold was given";
    case reason::WARM_SPEC_DIFFERS: {
      std::string what;
      for (const auto& one : why.names()) what += (what.empty() ? "" : ", ") + one;
      return "the VM differs from the saved one in " + what;
    }
    case reason::WARM_HOST_DIFFERS:
      return "the memory was saved with " + name(0) + " " + name(1) + ", and " +
             v.node(number_of(why, 0)) + " has " + (name(2).empty() ? "a different one" : name(2));
    case reason::WARM_FILE_DAMAGED:
      return "the memory file was damaged on " + v.node(number_of(why, 0)) +
             ", and no node that is up has an intact copy";
    case reason::WARM_FILE_AWAY:
      return and_then("the memory file could not be fetched", why.said());
    case reason::WARM_DISK_USED:
      return "its disks may have changed since the snapshot";
    case reason::WARM_NOT_TRIED:
      return "its node did not attempt a warm start";
    case reason::WARM_SAID:
      return why.said().empty() ? "the memory could not be loaded" : why.said();
    case reason::WARM_OF_OTHER_TENANT:
      return "saved memory contains the guest's secrets, so only VMs of the same tenant may use it";
    case reason::WARM_IS_GONE:
      return "the snapshot has been deleted";
    case reason::WARM_NOT_COPIED:
      return and_then("that memory can be resumed, but not cloned",
                      cause.empty() ? "its guest had no agent" : cause);
    default:
      return {};
  }
}

}  // namespace blixard::describe
