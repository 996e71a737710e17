// Declarations that `backup create`, `backup restore` and `backup test` share (internal to the
// CLI).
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
    .name = "--taken",
    .value = "DATE",
    .help = "date or time of the backup, as shown by `backup list` [the newest]"};

inline constexpr std::array restore_flags{
    flag_spec{.name = "--vm",
              .value = "VM",
              .help = "restore this VM's backup from a backup target instead of from FILE",
              .kind = completes::vm},
    taken_flag,
    from_flag,
    secrets_flag,
    flag_spec{.name = "--as",
              .value = "NAME",
              .help = "name of the restored VM [the original name]",
              .kind = completes::name},
    flag_spec{.name = "--stopped", .help = "restore the VM without starting it"},
    flag_spec{.name = "--no-publish", .help = "do not restore the VM's published ports"},
    flag_spec{.name = "--ip",
              .value = "ADDRESS",
              .help = "IPv4 address on one of the VM's networks [the original address]",
              .repeated = true},
    flag_spec{
        .name = "--port",
        .value = "HOST:GUEST",
        .help = "forward this host port to a guest port, instead of the original forwarded ports",
        .repeated = true},
    tenant,
    time_limit};

inline constexpr std::array test_flags{
    taken_flag,
    flag_spec{.name = "--expect",
              .value = "TEXT",
              .help = "the test passes when the console shows this text or the guest agent "
                      "responds [login:]"},
    flag_spec{
        .name = "--within", .value = "S", .help = "seconds to wait for the guest to boot [600]"},
    from_flag,
    secrets_flag,
    tenant,
    time_limit};

/// Parses the flags of `backup restore` that change the restored VM.
[[nodiscard]] tl::expected<pb::RestoreWishes, error> restore_options_of(const invocation& i);

namespace build {
/// Builds the request that starts a node's job for `backup restore --vm` or `backup test`.
result fetch_backup(const invocation& i, const request_context& c);
/// Validates the command line of `backup restore`. A procedure does the actual work.
result backup_restore(const invocation& i, const request_context& c);
}  // namespace build

[[nodiscard]] std::unique_ptr<procedure> make_backup_restore(const procedure_plan& plan);
[[nodiscard]] std::unique_ptr<procedure> make_backup_fetch(const procedure_plan& plan);
/// Formats the result of a successful `backup test`.
[[nodiscard]] view test_view();

}  // namespace blixard::cli
