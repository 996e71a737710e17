// Encodes a lease request with its report as pb::LeaseRenewal.
#pragma once

#include <optional>

#include "messages/buffer.hpp"
#include "runtime/consensus/member/envelopes.hpp"

namespace blixard::consensus {

[[nodiscard]] slice encode_lease_request(const lease_request& what);
[[nodiscard]] std::optional<lease_request> decode_lease_request(const slice& bytes);

}  // namespace blixard::consensus
