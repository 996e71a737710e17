// Classifies restic's failures. Since version 0.17, restic has exit codes for three causes. For all
// others it exits with 1, so they are derived from the messages of the system, the server or
// restic. Unknown messages are passed through. Pure.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "messages/errc.hpp"
#include "runtime/base/text/backup_target.hpp"

namespace blixard::backups {

enum class problem : std::uint8_t {
  other,
  not_installed,
  stopped,  // by the caller
  stalled,
  unreachable,
  unknown_server,  // its host key or certificate is not trusted
  wrong_protocol,  // HTTP where HTTPS is expected, or the reverse
  keys_refused,
  full,
  read_only,
  denied,
  refused,  // the server or the drive answers with an error for one file, which may well be sound
  wrong_passphrase,
  locked,
  no_store,
  damaged,
};

/// An error message for the user, together with a cause that code can act on.
struct failure : error {
  problem cause = problem::other;
};

struct diagnosis {
  problem cause = problem::other;
  std::string_view line = {};  // the line that shows the cause, or else the last line
  bool is_lasting = false;     // the target has refused the same request for about a minute
};
/// Diagnoses restic's exit code, and the standard error output of restic and its `ssh`.
[[nodiscard]] diagnosis diagnose(std::string_view output, int exit_code = 1);

/// Diagnoses a restic that has exited with 0, although it could not delete a file, or has left a
/// snapshot out of a list for a reason other than damage.
[[nodiscard]] std::optional<diagnosis> diagnose_success(std::string_view output);
/// Returns true if retrying cannot help, although restic itself would retry for minutes.
[[nodiscard]] constexpr bool is_final(problem cause) noexcept {
  return cause == problem::full || cause == problem::read_only || cause == problem::denied;
}

/// Builds the failure. Its message contains none of the target's secrets and no control characters.
[[nodiscard]] failure failure_of(const diagnosis& found, const backup_target& target,
                                 const std::string& path);

/// Returns true if the passphrase has opened a key, but that key does not open the repository.
[[nodiscard]] bool is_config_unreadable(const failure& f);

/// Returns true if a failure to read a backup is the backup's fault: the target responded, but the
/// data was missing or wrong. Other failures, such as a killed restic, prove nothing about the
/// backup.
[[nodiscard]] bool blames_backup(const failure& f);

/// Returns true if restic's error output says that it has skipped a snapshot's file.
[[nodiscard]] bool omits_snapshot(std::string_view output);

}  // namespace blixard::backups
