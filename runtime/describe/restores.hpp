// Sentences about backups that come back, and about their tests.
#pragma once

#include <string>

#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Empty: it is about something else.
[[nodiscard]] std::string of_restores(const reason& why, const std::string& cause);

/// "the backup of 2026-12-26 02:00:07Z has passed its test: its agent answered"
[[nodiscard]] reason reason_of(const pb::BackupTest& test);

}  // namespace blixard::describe
