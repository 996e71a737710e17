// Sentences about restoring and testing backups.
#pragma once

#include <string>

#include "messages/schema/policies.pb.h"
#include "runtime/describe/reasons.hpp"

namespace blixard::describe {

/// Returns an empty string for a code of another topic. `cause` is the sentence for
/// `why.because()`.
[[nodiscard]] std::string restore_sentence(const reason& why, const std::string& cause);

/// Builds the reason for a test result, such as "the backup from 2026-12-26 02:00:07Z passed its
/// test: the guest agent responded".
[[nodiscard]] reason reason_of(const pb::BackupTest& test);

/// Returns why a standby cannot test this VM's copy, or an empty string if it can.
[[nodiscard]] std::string why_untestable(const pb::Cover& followed);

}  // namespace blixard::describe
