// Jobs: `--ttl` and `--on-exit`, what is shown of them, and the wait for the end of one (INTERNAL).
#pragma once

#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/commands/vm/vm_flags.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

inline constexpr flag_spec ttl_flag{
    .name = "--ttl", .value = "TIME", .help = "delete it with its disk after 10m, 2h, 7d [never]"};
inline constexpr flag_spec other_ttl_flag{
    .name = "--ttl", .value = "TIME", .help = "delete it after this time from now on; or never"};
inline constexpr flag_spec on_exit_flag{
    .name = "--on-exit",
    .value = "WHAT",
    .help = "delete: it goes with its disk when it has ended by itself [keep]",
    .kind = completes::choice,
    .choices = "keep|delete"};

namespace build {

/// Behind the restart policy: a new VM that goes when it ends is not restarted unasked.
[[nodiscard]] checked fill_job(const invocation& i, pb::VmSpec& spec, spec_of what);

}  // namespace build

// Of a VM that is no job: empty, or null.
/// "at 2026-12-22 14:12:11Z, or when it has ended; for good"
[[nodiscard]] std::string job_text(const pb::Vm& vm);
/// For a list: "on exit, 12-22 14:12Z".
[[nodiscard]] std::string job_cell(const pb::Vm& vm);
[[nodiscard]] json job_json(const pb::Vm& vm);

/// `wait job`
[[nodiscard]] std::unique_ptr<procedure> make_job_wait(const procedure_plan& plan);

}  // namespace blixard::cli
