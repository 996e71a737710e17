// Limits and validation helpers for the names and sizes of VMs and other objects that users create.
// Internal to the state machine.
#pragma once

#include <cstdint>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/state/core/level.hpp"

namespace blixard::pb {
class VmSpec;
}

namespace blixard::state {

/// Like command_context::worded(), for code that has only the feature level: returns `released` at
/// the levels that replicate error messages, and `today` above them.
[[nodiscard]] std::string spec_wording(std::uint32_t level, const char* today,
                                       const char* released);

/// Returns the default number of replicas for the VM's disks.
[[nodiscard]] std::uint32_t default_replica_count(const pb::VmSpec& spec) noexcept;

/// Checks that cloud-init and the guest can accept the first-boot settings (first_boot.cpp).
[[nodiscard]] tl::expected<void, error> check_first_boot(const pb::VmSpec& spec,
                                                         std::uint32_t level);

/// The text that follows an invalid name in an error message, when is_dns_label()
/// (runtime/base/text/names.hpp) rejects the name.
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
/// Linux refuses to start a program with a longer argument or environment variable (MAX_ARG_STRLEN,
/// less the terminating zero). The limit for their total size leaves a margin below that of Linux.
inline constexpr std::size_t argument_bytes = 128 * 1024 - 1;
inline constexpr std::size_t arguments_bytes = 960 * 1024;
inline constexpr int backing_images = 16;
inline constexpr std::size_t user_data_bytes = 64 * 1024;  // stored in the state for every VM
}  // namespace spec_limits

}  // namespace blixard::state
