#include "runtime/describe/restores.hpp"

#include <cstdint>

#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/describe/fixes.hpp"
#include "runtime/describe/text.hpp"

namespace blixard::describe {
namespace {

std::string hold_text(std::uint64_t cluster, const std::string& rules) {
  std::string out = "restored but not started, because ";
  if (cluster != 0)
    out += "it may still run in cluster " + hex_digits(cluster) + " (see --others-are-off)" +
           (rules.empty() ? "" : ", and ");
  return rules.empty() ? out : out + "this cluster lacks its deny rules: " + rules;
}

}  // namespace

std::string restore_sentence(const reason& why, const std::string& cause) {
  const auto first = number_of(why, 0);
  const auto backup = [&] {
    return first == 0 ? std::string{"its backup"}
                      : "the backup from " + format_utc(static_cast<std::int64_t>(first));
  };
  const auto cause_suffix = cause.empty() ? "" : ": " + cause;
  switch (why.code()) {
    case reason::BACKUP_TEST_PASSED:
      return backup() + " passed its test" + cause_suffix;
    case reason::BACKUP_TEST_FAILED:
      return backup() + " failed its test" + cause_suffix;
    case reason::BACKUP_NOT_TESTED:
      return backup() + " could not be tested" + cause_suffix;
    case reason::AGENT_ANSWERED:
      return "the guest agent responded";
    case reason::TEXT_APPEARED:
      return quote(name_of(why, 0)) + " appeared on the console";
    case reason::NO_SIGN_OF_LIFE:
      return "no guest agent responded and " + quote(name_of(why, 0)) +
             " did not appear on the console within " + std::to_string(first) + " s";
    case reason::ENDED_IN_TEST:
      return "the VM did not come up" + cause_suffix;
    case reason::RESTORE_HELD:
      return hold_text(first, std::string{name_of(why, 0)});
    case reason::CAME_FROM_BACKUP:
      return "restored from a backup of VM " + quote(name_of(why, 0)) +
             (first == 0 ? "" : ", taken at " + format_utc(static_cast<std::int64_t>(first)));
    default:
      return {};
  }
}

reason reason_of(const pb::BackupTest& test) {
  const auto code = test.verdict() == pb::BackupTest::PASSED   ? reason::BACKUP_TEST_PASSED
                    : test.verdict() == pb::BackupTest::FAILED ? reason::BACKUP_TEST_FAILED
                                                               : reason::BACKUP_NOT_TESTED;
  return because(make_reason(code, {static_cast<std::uint64_t>(test.taken_ms())}), test.why());
}

std::string why_untestable(const pb::Cover& followed) {
  if (followed.followed().is_disk()) return "a detached disk cannot boot";
  if (followed.followed().is_outdated())
    return "its backups ended long ago, so it was probably deleted";
  return followed.good_id() == 0 ? "it has no copy yet" : "";
}

}  // namespace blixard::describe
