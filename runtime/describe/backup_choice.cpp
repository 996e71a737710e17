#include "runtime/describe/backup_choice.hpp"

#include <algorithm>
#include <string>

#include "runtime/base/text/units.hpp"

namespace blixard::describe {
namespace {

constexpr std::string_view sample_second = "2026-12-26T02:00:07";

/// A backup that is suspect only for its release is probably sound.
bool is_known_to_be_bad(const pb::StoredBackup& backup) {
  return backup.damaged() || backup.provenance().replicas_differed();
}

std::string taken_flag_for(const pb::StoredBackup& backup) {
  auto time = format_utc(backup.taken_ms());
  std::ranges::replace(time, ' ', 'T');
  return "--taken " + time;
}

error refusal_of_bad_backup(const pb::StoredBackup& chosen, std::span<const pb::StoredBackup> all) {
  const pb::StoredBackup* sound = nullptr;
  for (const auto& one : all)
    if (one.good() && !is_known_to_be_bad(one) &&
        one.store().cluster() == chosen.store().cluster() &&
        (sound == nullptr || one.taken_ms() > sound->taken_ms()))
      sound = &one;
  return make_error(errc::invalid_state,
                    "the backup of " + format_utc(chosen.taken_ms()) +
                        (chosen.damaged() ? " is marked as damaged"
                                          : " is suspect: it was taken from damaged replicas"),
                    (sound != nullptr ? taken_flag_for(*sound) + " selects the newest sound backup"
                                      : "no other backup is known to be sound") +
                        "; " + taken_flag_for(chosen) + " uses this one all the same");
}

}  // namespace

bool was_taken(const pb::StoredBackup& backup, std::string_view time) {
  std::string begin{time};
  std::ranges::replace(begin, 'T', ' ');
  return format_utc(backup.taken_ms()).starts_with(begin);
}

tl::expected<void, error> check_choice(const pb::StoredBackup& chosen,
                                       std::span<const pb::StoredBackup> all, std::string_view time,
                                       const std::optional<error>& unread) {
  if (time.size() >= sample_second.size()) return {};
  const auto matches = std::ranges::count_if(
      all, [time](const pb::StoredBackup& one) { return one.good() && was_taken(one, time); });
  if (is_known_to_be_bad(chosen) && (time.empty() || matches > 1))
    return tl::unexpected(refusal_of_bad_backup(chosen, all));
  if (!unread) return {};
  return tl::unexpected(make_error(
      errc::invalid_state,
      "there may be a newer backup than that of " + format_utc(chosen.taken_ms()) + ": " +
          unread->message,
      "run the command again when that can be read, or accept this backup with " +
          taken_flag_for(chosen) + "; --from " + chosen.store().url() + " asks no other target"));
}

}  // namespace blixard::describe
