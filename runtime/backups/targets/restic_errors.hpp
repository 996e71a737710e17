// Why restic has failed. Its exit code is 1 for nearly everything, so the cause is read from its
// words; what is not known here is passed on as it was said. Pure.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "messages/errc.hpp"
#include "runtime/base/text/backup_target.hpp"

namespace blixard::backups {

enum class problem : std::uint8_t {
  other,
  not_installed,
  stopped,  // by who ran it
  stalled,
  unreachable,
  unknown_server,  // its key or certificate
  keys_refused,
  full,
  read_only,
  denied,
  wrong_passphrase,
  locked,
  no_store,
  damaged,
};

/// An error for people, and its cause for code.
struct failure : error {
  problem cause = problem::other;
};

struct diagnosis {
  problem cause = problem::other;
  std::string_view line = {};  // that shows it; else the last one
};
/// Of what restic and its `ssh` wrote to standard error.
[[nodiscard]] diagnosis diagnose(std::string_view said);

/// Trying again does not help, though restic does that for minutes.
[[nodiscard]] constexpr bool is_final(problem cause) noexcept {
  return cause == problem::full || cause == problem::read_only || cause == problem::denied;
}

/// It has none of the target's secrets, nor a character that commands a terminal.
[[nodiscard]] failure failure_of(const diagnosis& found, const backup_target& target,
                                 const std::string& path);

/// Of a failure to read a backup: the target has answered, and has not given what it should have.
/// What is not known to be that, such as a restic that was killed, says nothing about the backup.
[[nodiscard]] bool blames_backup(const failure& f);

}  // namespace blixard::backups
