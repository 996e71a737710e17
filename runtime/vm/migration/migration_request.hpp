// What the node that runs a VM asks the node that it moves to (memory_channel.hpp), and who may.
// Pure.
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
    offer,   // answered once a QEMU waits for the memory, which follows
    digest,  // of the memory that has come (runtime/guard/shared/memory_digest.hpp)
  };
  kind what = kind::offer;
  std::uint64_t vm = 0;
  std::uint64_t generation = 0;  // names the try
  std::string shape;             // of an offer: machine_shape, in text
  friend bool operator==(const migration_request&, const migration_request&) = default;
};

[[nodiscard]] std::string encode(const migration_request& question);
/// Errors: errc::invalid_argument.
[[nodiscard]] tl::expected<migration_request, error> decode_question(std::string_view text);

/// `expected`: the VM as this node knows it, where it is to come here; else null.
/// Errors: errc::unavailable (this node may not have heard yet: ask again), errc::conflict (that
/// try is over), errc::permission_denied (another node runs the VM).
[[nodiscard]] tl::expected<void, error> may_ask(node_id from, const migration_request& question,
                                                const pb::Vm* expected);

}  // namespace blixard::vm
