#include "runtime/describe/maintenance.hpp"

#include <array>

#include "runtime/base/text/units.hpp"

namespace blixard::describe {
namespace {

std::string maintenance_step_text(std::uint64_t step) {
  constexpr std::array<const char*, pb::Maintenance::Step_ARRAYSIZE> texts{
      "is next in the maintenance",       "is being drained for maintenance",
      "runs its maintenance hook",        "reboots its host for maintenance",
      "catches up after its maintenance", "gets its VMs back after its maintenance"};
  return step < texts.size() ? texts.at(step) : "is in maintenance";
}

}  // namespace

void annotate(pb::Maintenance& maintenance, const namer& names) {
  for (const auto& why : maintenance.waits())
    maintenance.add_waiting(sentence_for(why, limits::level, names));
  maintenance.set_reason(sentence_for(maintenance.failure(), limits::level, names));
}

std::string maintenance_sentence(const text_context& v, const reason& why,
                                 const std::string& cause) {
  const auto node = [&] { return v.node(number_of(why, 0)); };
  const auto with_cause = [&](const std::string& text) {
    return cause.empty() ? text : text + ": " + cause;
  };
  switch (why.code()) {
    case reason::NEEDS_RESTART:
      return with_cause("cannot migrate live");
    case reason::MAINTENANCE_STEP:
      return maintenance_step_text(number_of(why, 0));
    case reason::NODE_NOT_READY:
      return node() + " is not ready";
    case reason::NO_MAJORITY_WITHOUT:
      return with_cause("the nodes in service have no majority without " + node());
    case reason::CUT_OFF_WITHOUT:
      return with_cause(v.node(number_of(why, 1)) + " would be cut off without " + node());
    case reason::PATH_IS_BROKEN:
      return "the path between " + node() + " and " + v.node(number_of(why, 1)) + " is broken";
    case reason::HAS_NO_HOOK:
      return "the host of " + node() + " has no executable /etc/blixard/maintenance-hook";
    case reason::HOOK_RUNS:
      return "the maintenance hook runs on " + node();
    case reason::HOOK_FAILED:
      return "the maintenance hook on " + node() + " exited with " +
             std::to_string(number_of(why, 1)) +
             "; `journalctl -u blixard-maintenance` on that host shows its output";
    case reason::HOOK_INTERRUPTED:
      return "the host of " + node() + " rebooted while its maintenance hook ran";
    case reason::HOOK_NOT_STARTED:
      return "the maintenance hook on " + node() + " did not start: " +
             (why.said().empty() ? "see `systemctl status blixard-maintenance.path` on that host"
                                 : why.said());
    case reason::HOST_REBOOTS:
      return "the host of " + node() + " is rebooting";
    case reason::DRAIN_WAS_ENDED:
      return "the drain of " + node() + " was ended or changed by a user";
    case reason::STEP_TIMED_OUT:
      return with_cause("a step took longer than " + format_duration_ms(number_of(why, 0) * 1000));
    case reason::VM_IS_FAILING:
      return with_cause("has failed or is unhealthy");
    case reason::ONLY_GOOD_REPLICA:
      return "has its only in-sync replica on " + node();
    case reason::VMS_RETURN:
      return "VMs are returning to " + node();
    case reason::RELEASES_ADDRESS:
      return node() + " is releasing a floating address";
    case reason::TOLD_TO_MOVE_REPLICA:
      return "told to move its replica from " + node() + " to " + v.node(number_of(why, 1));
    default:
      return {};
  }
}

}  // namespace blixard::describe
