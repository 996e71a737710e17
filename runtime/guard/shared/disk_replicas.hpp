// The JSON encoding of replication decisions and proposals between a supervisor and its guard.
//
//   cluster ─► decision ── "decide {...}" ──► guard ─► relay (runtime/disks)
//   cluster ◄─ proposal ── state.json ─────── guard ◄──┘
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/disks/replication/decision.hpp"

namespace blixard::vm {

// Each is a JSON object on one line. Decoding fails with errc::internal and a description.
[[nodiscard]] std::string encode(const replication::decision& d);
[[nodiscard]] std::string encode(const replication::proposal& w);
[[nodiscard]] tl::expected<replication::decision, error> decode_decision(std::string_view text);
[[nodiscard]] tl::expected<replication::proposal, error> decode_proposal(std::string_view text);

}  // namespace blixard::vm
