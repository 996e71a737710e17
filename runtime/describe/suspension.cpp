#include "runtime/describe/suspension.hpp"

#include "runtime/base/text/units.hpp"
#include "runtime/describe/text.hpp"

namespace blixard::describe {

std::string suspension_sentence(const text_context& v, const reason& why,
                                const std::string& cause) {
  const auto first = number_of(why, 0);
  const auto with_cause = [&](const std::string& text) {
    return cause.empty() ? text : text + ": " + cause;
  };
  switch (why.code()) {
    case reason::TOLD_TO_SUSPEND:
      return "told to suspend";
    case reason::SAVES_MEMORY:
      return "its memory is being saved" +
             (first == 0 ? "" : ": " + format_size(first) + " so far");
    case reason::SUSPENDED:
      return "suspended: its saved memory uses " + format_size(number_of(why, 1)) + " on " +
             v.node(first);
    case reason::NOT_SUSPENDED:
      return with_cause("its memory could not be saved");
    case reason::WAITS_WITH_MEMORY:
      return "its saved memory is on " + v.node(first) + ", which is down" +
             (number_of(why, 1) == 0 ? "" : ": it resumes when that node is back");
    case reason::LOADS_MEMORY:
      return "its memory is being loaded: " + std::to_string(first) + " %";
    case reason::RESUMED_FROM_MEMORY:
      return "resumed with its saved memory";
    case reason::NOT_RESUMED:
      return with_cause("it could not be resumed, and stays suspended");
    case reason::MEMORY_DISCARDED:
      return "its saved memory was discarded";
    case reason::MEMORY_LOST:
      return with_cause("its saved memory is lost, so its guest boots as after a power cut");
    case reason::MEMORY_NOT_THERE:
      return v.node(first) + " does not have the memory file";
    default:
      return {};
  }
}

}  // namespace blixard::describe
