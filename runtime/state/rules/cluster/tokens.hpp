// What the names' roles have to know of tokens (tokens.cpp).
#pragma once

#include <cstdint>
#include <optional>

#include "messages/errc.hpp"
#include "messages/schema/access.pb.h"
#include "runtime/state/tables/machine.hpp"

namespace blixard::state {

/// Who has made a token may have kept it. So a name gets no role while it has a token that somebody
/// else has made who lacks that role. Nothing: it has none.
[[nodiscard]] std::optional<error> why_not_with_its_tokens(const machine::tables& t,
                                                           const pb::AccessSet& grant,
                                                           std::int64_t now_ms);

}  // namespace blixard::state
