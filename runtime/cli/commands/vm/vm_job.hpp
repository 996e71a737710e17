// Jobs, which are VMs that delete themselves: the flags --ttl and --on-exit, the formatting of a
// job's settings, and `wait job` (internal to the CLI).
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
    .name = "--ttl",
    .value = "TIME",
    .help = "delete the VM and its disk after this time, such as 10m, 2h or 7d [never]"};
inline constexpr flag_spec set_ttl_flag{
    .name = "--ttl",
    .value = "TIME",
    .help = "delete the VM after this time, counted from now; `never` removes the limit"};
inline constexpr flag_spec on_exit_flag{
    .name = "--on-exit",
    .value = "WHAT",
    .help = "keep or delete the VM and its disk when the guest exits [keep]",
    .kind = completes::choice,
    .choices = "keep|delete"};

namespace build {

/// Parses --ttl and --on-exit. Call this after the restart policy is parsed: a new VM with
/// `--on-exit delete` defaults to `--restart never`.
[[nodiscard]] checked fill_job(const invocation& i, pb::VmSpec& spec, spec_kind what);

}  // namespace build

// For a VM that is not a job, the next three functions return an empty string or null.
/// Returns text such as "at 2026-12-22 14:12:11Z or on exit, permanently".
[[nodiscard]] std::string job_text(const pb::Vm& vm);
/// Returns the short form for a table, such as "on exit, 12-22 14:12Z".
[[nodiscard]] std::string job_cell(const pb::Vm& vm);
[[nodiscard]] json job_json(const pb::Vm& vm);

/// Returns the procedure for `wait job`.
[[nodiscard]] std::unique_ptr<procedure> make_job_wait(const procedure_plan& plan);

}  // namespace blixard::cli
