// Disks with copies on other nodes, as the VM's guard and its supervisor speak of them.
//
//   cluster ─► decision ── "decide {...}" ──► guard ─► relay (runtime/disks)
//   cluster ◄─ wish ── state.json ── guard ◄──┘
#pragma once

#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/disks/replication/decision.hpp"

namespace blixard::vm {

// JSON objects of one line. Errors: errc::internal with what is wrong.
[[nodiscard]] std::string encode(const replication::decision& d);
[[nodiscard]] std::string encode(const replication::wish& w);
[[nodiscard]] tl::expected<replication::decision, error> decode_decision(std::string_view text);
[[nodiscard]] tl::expected<replication::wish, error> decode_wish(std::string_view text);

}  // namespace blixard::vm
