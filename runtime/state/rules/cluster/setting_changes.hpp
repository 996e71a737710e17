// Finds the old and new values of the settings that a command changes, for its event.
//
// The command's object is flattened before and after the command, by Protobuf reflection, so a new
// setting needs no code here. The results are stored, so their format must not change within a
// feature level.
//
// **A new secret must be a `bytes` field, or be listed in is_secret_field().** Of a secret, only
// the fact that it changed is recorded.
#pragma once

#include <cstddef>
#include <memory>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

inline constexpr int changes_per_event_max = 32;
inline constexpr std::size_t changed_value_max_bytes = 200;

/// Returns a copy of the settings that the command may change, or null if it changes none.
[[nodiscard]] std::unique_ptr<google::protobuf::Message> settings_changed_by(
    const machine::tables& t, const pb::Command& c);

/// Adds the differences to `out.changes`. Precondition: both messages have the same type.
void add_changes(const google::protobuf::Message& before, const google::protobuf::Message& after,
                 pb::Event& out);

}  // namespace blixard::state
