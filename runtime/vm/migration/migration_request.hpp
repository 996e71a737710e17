// The requests that the source node of a live migration sends to the target node
// (memory_channel.hpp), and their authorization. Pure.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/ids.hpp"

namespace blixard::pb {
class Vm;
}

namespace blixard::vm {

inline constexpr std::size_t digest_max_bytes = 4096;

struct migration_request {
  enum class kind : std::uint8_t {
    offer,   // answered once a QEMU is waiting for the memory, which follows
    digest,  // asks for the digest of the received memory (runtime/guard/shared/memory_digest.hpp)
  };
  kind what = kind::offer;
  std::uint64_t vm = 0;
  std::uint64_t generation = 0;  // identifies the attempt
  std::string shape;             // for an offer: the encoded machine_shape
  friend bool operator==(const migration_request&, const migration_request&) = default;
};

[[nodiscard]] std::string encode(const migration_request& request);
/// Errors: errc::invalid_argument.
[[nodiscard]] tl::expected<migration_request, error> decode_migration_request(
    std::string_view text);

/// Checks that node `from` may send this request. `expected` is this node's record of the VM if the
/// VM is to migrate here, and null otherwise. Errors: errc::unavailable (this node may be behind:
/// retry), errc::conflict (the attempt is over), errc::permission_denied (another node runs the
/// VM).
[[nodiscard]] tl::expected<void, error> authorize_migration_request(
    node_id from, const migration_request& request, const pb::Vm* expected);

}  // namespace blixard::vm
