// Jobs: VMs that go by themselves (jobs.proto), and how the end of one is written as a reason.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>

#include "messages/schema/cluster.pb.h"

namespace blixard {

namespace job_limits {
inline constexpr std::uint32_t ttl_seconds = 366 * 24 * 3600;
/// Of the output that an event keeps, which has 2 KiB in all.
inline constexpr std::size_t output_lines = 20;
inline constexpr std::size_t output_bytes = 1536;
inline constexpr std::uint32_t exit_code = 255;
}  // namespace job_limits

[[nodiscard]] inline bool goes_on_exit(const pb::VmSpec& spec) noexcept {
  return spec.on_exit() == pb::ON_EXIT_DELETE;
}

[[nodiscard]] inline bool is_job(const pb::VmSpec& spec) noexcept {
  return spec.ttl_seconds() != 0 || goes_on_exit(spec);
}

/// The first number of pb::Why::JOB_ENDED. Stored: the values stay.
enum class job_end : std::uint8_t { by_itself = 0, with_command = 1, time_up = 2, deleted = 3 };

[[nodiscard]] inline job_end how_job_ended(const pb::Why& end) noexcept {
  const std::uint64_t how = end.n().empty() ? 0 : end.n(0);
  return static_cast<job_end>(std::min(how, static_cast<std::uint64_t>(job_end::deleted)));
}

/// Nothing: it has none, or that is another reason.
[[nodiscard]] inline std::optional<std::uint32_t> job_exit_code(const pb::Why& end) noexcept {
  if (end.code() != pb::Why::JOB_ENDED || end.n_size() < 2) return std::nullopt;
  return static_cast<std::uint32_t>(end.n(1));
}

}  // namespace blixard
