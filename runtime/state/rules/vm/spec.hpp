// Rules for names and sizes of what users create. Internal to the state machine.
#pragma once

#include <cstdint>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/state/core/level.hpp"

namespace blixard::pb {
class VmSpec;
}

namespace blixard::state {

/// Nodes that are to have its disks, where nobody says how many.
[[nodiscard]] std::uint32_t usual_copies(const pb::VmSpec& spec) noexcept;

/// Whether cloud-init and a guest can take what it is to find at its first boot (first_boot.cpp).
[[nodiscard]] tl::expected<void, error> check_first_boot(const pb::VmSpec& spec);

/// How an error message goes on after a name for which is_dns_label (runtime/base/text/names.hpp)
/// is false.
inline constexpr const char* name_rule =
    " is not a DNS label (a-z, 0-9 and '-', 1 to 63, not first or last '-')";

namespace spec_limits {
inline constexpr std::uint32_t vcpus = 1024;
inline constexpr std::uint64_t memory_min = 1ULL << 20;  // bytes, as are the next two
inline constexpr std::uint64_t memory_max = 1ULL << 46;
inline constexpr std::uint64_t disk_max = 1ULL << 50;
inline constexpr std::uint32_t priority = 1000;
inline constexpr int labels = 64;
inline constexpr int ports = 64;
inline constexpr std::size_t label_bytes = 1024;
/// Linux starts no program with a longer argument or variable (MAX_ARG_STRLEN, with its end), nor
/// with more of them together than this and a reserve.
inline constexpr std::size_t argument_bytes = 128 * 1024 - 1;
inline constexpr std::size_t arguments_bytes = 960 * 1024;
inline constexpr int backing_images = 16;
inline constexpr std::size_t user_data_bytes = 64 * 1024;  // each VM in the state has its own
}  // namespace spec_limits

}  // namespace blixard::state
