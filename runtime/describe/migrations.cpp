#include "runtime/describe/migrations.hpp"

#include <cstdint>
#include <string>

#include "messages/domain/levels.hpp"

namespace blixard::describe {
namespace {

std::string attempts_text(std::uint64_t n) {
  return std::to_string(n) + (n == 1 ? " attempt" : " attempts");
}

std::string downtime_too_long_text(const reason& why) {
  const auto limit = "the downtime limit of " + std::to_string(number_of(why, 0)) + " ms";
  const auto needed_ms = number_of(why, 1);
  if (needed_ms == 0) return "the last of its memory was not sent within " + limit;
  return "even when throttled, its guest writes to memory too fast for " + limit +
         "; it needs about " + std::to_string((needed_ms - 1) / 1000 + 1) + " s";
}

}  // namespace

std::string migration_sentence(const text_context& v, const reason& why, const std::string& cause) {
  const auto node = [&](int i) { return v.node(number_of(why, i)); };
  const auto with = [&](const std::string& text) {
    return cause.empty() ? text : text + ": " + cause;
  };
  switch (why.code()) {
    case reason::COLD_AS_ASKED:
      return "--cold was given";
    case reason::COLD_AFTER_FAILURES:
      return with("live migration failed after " + attempts_text(number_of(why, 0)));
    case reason::MOVE_STALLED:
      return "no progress for " + std::to_string(number_of(why, 0) / 1000) + " s";
    case reason::MEMORY_DIFFERS:
      return "its memory differed between the two nodes" +
             (why.said().empty() ? "" : ": " + why.said());
    case reason::DOWNTIME_TOO_LONG:
      return downtime_too_long_text(why);
    case reason::TARGET_IS_AWAY:
      return node(0) + " is down";
    case reason::TARGET_COPY_OUT:
      return (v.level < codes_level ? "the copy of its disk on " : "the replica on ") + node(0) +
             " went out of sync";
    case reason::MOVED_LIVE:
      return "migrated live from " + node(0) + " to " + node(1) +
             "; downtime: " + std::to_string(number_of(why, 2)) + " ms" +
             (number_of(why, 4) == 0
                  ? ""
                  : ", over the limit of " + std::to_string(number_of(why, 4)) + " ms") +
             (number_of(why, 3) == 0 ? "" : "; its memory was verified");
    case reason::MOVED_WITHOUT:
      return "migrated from " + node(0) + " to " + node(1) +
             ", but its memory was lost there, so it restarts";
    case reason::TRY_FAILED:
      return with("an attempt to migrate it live to " + node(0) + " failed");
    case reason::MOVE_FAILED:
      return with("stays on " + node(2) + " after " + attempts_text(number_of(why, 1)) +
                  " to migrate it live to " + node(0));
    case reason::MOVES_COLD:
      return with("migrates cold to " + node(0));
    case reason::TOLD_TO_MOVE_LIVE:
      return "told to migrate live to " + node(0);
    case reason::SENDS_MEMORY:
      return "its memory is being sent to " + node(0);
    default:
      return {};
  }
}

}  // namespace blixard::describe
