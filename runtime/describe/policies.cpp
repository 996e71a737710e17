#include "runtime/describe/policies.hpp"

#include <algorithm>

#include "messages/domain/run_limit.hpp"
#include "messages/errc.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/fixes.hpp"
#include "runtime/describe/text.hpp"

namespace blixard::describe {
namespace {

std::string count_text(std::uint64_t n, const std::string& what) {
  return std::to_string(n) + " " + what + (n == 1 ? "" : "s");
}

std::string by_policy(const reason& why) { return " by policy " + name_of(why, 0); }

std::string backed_up_text(const reason& why) {
  const auto seconds = std::max<std::uint64_t>(number_of(why, 2) / 1000, 1);
  return "backed up" + by_policy(why) + " in " +
         (seconds < 120 ? std::to_string(seconds) + " s" : std::to_string(seconds / 60) + " min") +
         ": " + format_size(number_of(why, 0)) + "; the backup store grew by " +
         format_size(number_of(why, 1)) +
         (name_of(why, 1).empty() ? "" : "; all data was read, because " + name_of(why, 1)) +
         (why.said().empty() ? "" : "; " + why.said());
}

std::string run_failed_text(const char* what, const reason& why, const std::string& cause) {
  const auto attempt = number_of(why, 0);
  const auto minutes = number_of(why, 1) / 60'000;
  std::string out = std::string{"its "} + what + by_policy(why) + " failed";
  if (!cause.empty()) out += ": " + cause;
  if (attempt == 0) return out;
  out += " (attempt " + std::to_string(attempt) + "; ";
  if (number_of(why, 1) == 0) return out + "the last one for this date)";
  return out +
         (minutes == 0 ? "retrying shortly)" : "retrying in " + std::to_string(minutes) + " min)");
}

std::string late_text(const char* what, const reason& why) {
  const auto good_ms = static_cast<std::int64_t>(number_of(why, 0));
  return std::string{"its "} + what + by_policy(why) + " is late: " +
         (good_ms == 0 ? "none has succeeded yet"
                       : "the last successful one is from " + format_utc(good_ms));
}

std::string deleted_text(const reason& why) {
  const auto taken = format_utc(static_cast<std::int64_t>(number_of(why, 0)));
  const auto count = number_of(why, 1);
  const auto from = why.names_size() > 1
                        ? " deleted by the retention rules of policy " + name_of(why, 1)
                        : " deleted from " + name_of(why, 0);
  return count <= 1 ? "its backup from " + taken + " was" + from
                    : std::to_string(count) + " of its backups were" + from +
                          ", the newest of them from " + taken;
}

std::string switch_skipped_text(const reason& why) {
  const bool fits_nowhere = number_of(why, 1) == static_cast<std::uint64_t>(errc::unplaceable);
  return std::string{number_of(why, 0) == pb::Policy::START ? "not started" : "not stopped"} +
         by_policy(why) +
         (fits_nowhere ? ": no node can take it" : ": its state does not allow that");
}

}  // namespace

std::string date_text(std::uint64_t date) {
  auto out = std::to_string(date);
  return out.size() == 8 ? out.insert(6, "-").insert(4, "-") : out;
}

std::string policy_sentence(const reason& why, const std::string& cause) {
  const auto first = number_of(why, 0);
  const auto second = number_of(why, 1);
  switch (why.code()) {
    case reason::POLICY_DUE:
      return "is due for " + date_text(first) +
             (second == 0 ? "" : ", after missing " + count_text(second, "scheduled date"));
    case reason::POLICY_ACTED:
      return "told " + count_text(second, "VM") +
             (first == pb::Policy::START ? " to start" : " to stop") +
             (number_of(why, 2) == 0 ? "" : "; skipped " + count_text(number_of(why, 2), "VM"));
    case reason::POLICY_SKIPPED:
      return switch_skipped_text(why);
    case reason::CLOCK_PUT_BACK:
      return "its schedule was reset, because the time was set back to before its last run";
    case reason::BACKED_UP:
      return backed_up_text(why);
    case reason::BACKUP_FAILED:
      return run_failed_text("backup", why, cause);
    case reason::SNAPSHOT_FAILED:
      return run_failed_text("snapshot", why, cause);
    case reason::SNAPSHOT_EXPIRED:
      return "its snapshot " + name_of(why, 1) + " was deleted" + by_policy(why);
    case reason::BACKUP_LATE:
      return late_text("backup", why);
    case reason::BACKUP_WAS_DELETED:
      return deleted_text(why);
    case reason::SNAPSHOT_LATE:
      return late_text("snapshot", why);
    case reason::RUN_CANCELLED:
      return "it was cancelled";
    case reason::RUN_OVERDUE:
      return "it was aborted at its time limit of " + run_limit::text_of(first) +
             "; see `help policy set` for --time-limit";
    case reason::LACKS_SECRETS:
      return "the cluster does not have the secrets of its target: `policy set " + name_of(why, 0) +
             " --secrets FILE`";
    case reason::POLICY_PAUSED:
      return "policy " + name_of(why, 0) + " is paused";
    case reason::DISK_UNREACHED:
      return "no node with an in-sync replica of its disk is up";
    case reason::RUN_IN_LINE:
      return "it is queued behind other runs";
    default:
      return {};
  }
}

}  // namespace blixard::describe
