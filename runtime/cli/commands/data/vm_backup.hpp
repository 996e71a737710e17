// The two halves of the noun `backup` (INTERNAL to the command line).
#pragma once

#include <array>
#include <memory>

#include "runtime/cli/commands/data/target_request.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

inline constexpr flag_spec taken_flag{
    .name = "--taken", .value = "TIME", .help = "which backup, as `backup list` shows it [newest]"};

inline constexpr std::array restore_flags{
    flag_spec{.name = "--vm",
              .value = "VM",
              .help = "take a backup of this VM from its target, instead of a FILE",
              .kind = completes::vm},
    taken_flag,
    from_flag,
    secrets_flag,
    flag_spec{.name = "--as",
              .value = "NAME",
              .help = "the name of the new VM [as before]",
              .kind = completes::name},
    flag_spec{.name = "--stopped", .help = "create it without starting it"},
    flag_spec{.name = "--no-publish", .help = "publish none of its ports"},
    flag_spec{.name = "--ip",
              .value = "ADDRESS",
              .help = "its address on one of its networks [as before]",
              .repeated = true},
    flag_spec{.name = "--port",
              .value = "HOST:GUEST",
              .help = "forward this port of its node, and none of the former ones",
              .repeated = true},
    tenant,
    time_limit};

inline constexpr std::array test_flags{
    taken_flag,
    flag_spec{.name = "--expect",
              .value = "TEXT",
              .help = "it has passed when this is on its console, or its agent answers [login:]"},
    flag_spec{.name = "--within", .value = "S", .help = "seconds that it has for that [600]"},
    from_flag,
    secrets_flag,
    tenant,
    time_limit};

/// Of `backup restore`.
[[nodiscard]] tl::expected<pb::RestoreWishes, error> wishes_of(const invocation& i);

namespace build {
/// `backup restore --vm` and `backup test`: what starts the job of a node.
result fetch_backup(const invocation& i, const request_context& c);
/// The procedure does it; this checks what was typed.
result backup_restore(const invocation& i, const request_context& c);
}  // namespace build

[[nodiscard]] std::unique_ptr<procedure> make_backup_restore(const procedure_plan& plan);
[[nodiscard]] std::unique_ptr<procedure> make_backup_fetch(const procedure_plan& plan);
/// Of a test that has passed.
[[nodiscard]] view test_view();

}  // namespace blixard::cli
