// Jobs, which are VMs that are deleted automatically (jobs.proto), and how the end of a job is
// encoded in a pb::Why.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <optional>

#include "messages/schema/cluster.pb.h"

namespace blixard {

namespace job_limits {
inline constexpr std::uint32_t ttl_seconds = 366 * 24 * 3600;
/// Limits for the output stored in an event, which is itself limited to 2 KiB.
inline constexpr std::size_t output_lines = 20;
inline constexpr std::size_t output_bytes = 1536;
inline constexpr std::uint32_t exit_code = 255;
}  // namespace job_limits

[[nodiscard]] inline bool is_deleted_on_exit(const pb::VmSpec& spec) noexcept {
  return spec.on_exit() == pb::ON_EXIT_DELETE;
}

[[nodiscard]] inline bool is_job(const pb::VmSpec& spec) noexcept {
  return spec.ttl_seconds() != 0 || is_deleted_on_exit(spec);
}

/// The first number of pb::Why::JOB_ENDED. These values are stored and must not change.
enum class job_end : std::uint8_t { by_itself = 0, with_command = 1, time_up = 2, deleted = 3 };

[[nodiscard]] inline job_end how_job_ended(const pb::Why& end) noexcept {
  const std::uint64_t how = end.n().empty() ? 0 : end.n(0);
  return static_cast<job_end>(std::min(how, static_cast<std::uint64_t>(job_end::deleted)));
}

/// Returns nothing if the job has no exit code or the reason is not JOB_ENDED.
[[nodiscard]] inline std::optional<std::uint32_t> job_exit_code(const pb::Why& end) noexcept {
  if (end.code() != pb::Why::JOB_ENDED || end.n_size() < 2) return std::nullopt;
  return static_cast<std::uint32_t>(end.n(1));
}

}  // namespace blixard
