// Declarations that `backup create`, `backup restore`, `backup test` and `backup attach` share
// (internal to the CLI).
#pragma once

#include <array>
#include <memory>

#include "messages/domain/levels.hpp"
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
    .help = "date or time of the backup, as shown by `backup list`",
    .by_default = "the newest",
    .offered = offered_in::calls};

inline constexpr flag_spec before_flag{
    .name = "--before",
    .value = "TIME",
    .help = "use the newest backups from before this time in UTC, such as '2026-12-24 18:00'",
    .offered = offered_in::calls};
inline constexpr flag_spec cluster_flag{.name = "--cluster",
                                        .value = "ID",
                                        .help =
                                            "use the backups of this cluster, or the copies that a "
                                            "policy keeps of them; the start of its id is enough",
                                        .by_default = "this cluster, if it has any",
                                        .offered = offered_in::calls};

inline constexpr std::array restore_flags{
    flag_spec{.name = "--vm",
              .value = "VM",
              .help = "restore this VM's backup from a backup target instead of from FILE",
              .kind = completes::vm},
    flag_spec{.name = "--all",
              .help = "restore every VM that has a backup on the target and does not exist, with "
                      "its networks and rules",
              .level = workflows_level,
              .offered = offered_in::calls},
    flag_spec{.name = "--label",
              .value = "K=V",
              .help = "like --all, for the VMs with this label; also K, !K and K!=V",
              .repeated = true,
              .level = workflows_level,
              .offered = offered_in::calls},
    flag_spec{
        .name = "--others-are-off",
        .help = "start the VMs of another cluster's backups, because they no longer run there"},
    taken_flag,
    before_flag,
    cluster_flag,
    from_flag,
    secrets_flag,
    flag_spec{
        .name = "--disk",
        .value = "NAME",
        .help =
            "with --vm: restore only this disk, as a detached one; the VM's own disk has its name",
        .offered = offered_in::calls},
    flag_spec{.name = "--pool",
              .value = "POOL",
              .help = "put all restored disks into this pool",
              .kind = completes::name,
              .by_default = "the pool that each disk had"},
    flag_spec{.name = "--restart",
              .help = "with --replace: shut the VM down first if it runs, and start it again",
              .level = workflows_level,
              .offered = offered_in::calls},
    flag_spec{.name = "--replace",
              .help = "give the existing, stopped VM the backup's disks, and keep its current ones "
                      "as a snapshot; with --all and --cluster, fail back: the VMs also get the "
                      "backups' settings",
              .offered = offered_in::calls},
    flag_spec{.name = "--start",
              .help = "with --all: also start the VMs that were stopped in their backups",
              .offered = offered_in::calls},
    accept_host_flag,
    flag_spec{.name = "--accept-loss",
              .help = "with --replace: take no snapshot, and restore only the disks whose hosts, "
                      "drives or files are lost; with --all, do that for all such VMs",
              .offered = offered_in::calls},
    flag_spec{
        .name = "--dry-run",
        .help =
            "change nothing, and show what would be restored, where, and with which differences",
        .offered = offered_in::calls},
    flag_spec{.name = "--as",
              .value = "NAME",
              .help = "name of the restored VM or disk",
              .kind = completes::name,
              .by_default = "the original name"},
    flag_spec{.name = "--stopped", .help = "restore the VM without starting it"},
    flag_spec{.name = "--no-publish",
              .help = "do not restore the VM's published ports",
              .group = advanced_group},
    flag_spec{.name = "--ip",
              .value = "ADDRESS",
              .help = "IPv4 address on one of the VM's networks",
              .repeated = true,
              .by_default = "the original address",
              .group = advanced_group},
    flag_spec{
        .name = "--port",
        .value = "HOST:GUEST",
        .help = "forward this host port to a guest port, instead of the original forwarded ports",
        .repeated = true,
        .group = advanced_group},
    flag_spec{.name = "--tenant",
              .value = "T",
              .help = "tenant of the VM; without FILE and --vm, like --all for this tenant",
              .kind = completes::name,
              .by_default = "default"},
    flag_spec{.name = yes.name, .help = yes.help, .group = advanced_group, .offered = yes.offered},
    time_limit};

inline constexpr std::array attach_flags{flag_spec{.name = "--of",
                                                   .value = "VM",
                                                   .help = "the VM whose backup to attach",
                                                   .kind = completes::vm,
                                                   .by_default = "the same VM"},
                                         taken_flag,
                                         flag_spec{.name = "--disk",
                                                   .value = "NAME",
                                                   .help = "the disk in the backup",
                                                   .by_default = "the VM's own disk"},
                                         from_flag,
                                         secrets_flag,
                                         tenant,
                                         time_limit};

inline constexpr std::array test_flags{
    taken_flag,
    cluster_flag,
    flag_spec{
        .name = "--expect",
        .value = "TEXT",
        .help = "the test passes when the console shows this text or the guest agent responds",
        .by_default = "login:"},
    flag_spec{.name = "--within",
              .value = "S",
              .help = "seconds to wait for the guest to boot",
              .by_default = "600"},
    from_flag,
    secrets_flag,
    tenant,
    time_limit};

/// Parses the flags of `backup restore` that change the restored VM.
[[nodiscard]] tl::expected<pb::RestoreWishes, error> restore_options_of(const invocation& i);

namespace build {
/// Builds the request that starts a node's job for `backup restore --vm`, `backup test` or `backup
/// attach`.
result fetch_backup(const invocation& i, const request_context& c);
/// Validates the command line of `backup restore`. A procedure does the actual work.
result backup_restore(const invocation& i, const request_context& c);
request show_vm_or_disk(const std::string& tenant, const std::string& name, bool is_disk,
                        const request_context& c);
/// Builds the first request of `backup detach`.
result find_attached_backup(const invocation& i, const request_context& c);
/// Validates the command line of `backup restore --all`, and builds its first request.
result restore_all(const invocation& i, const request_context& c);
}  // namespace build

/// Returns true for `backup restore` with --all, --label, or only --tenant.
[[nodiscard]] bool restores_all(const invocation& i);
[[nodiscard]] std::unique_ptr<procedure> make_restore_all(const procedure_plan& plan);
[[nodiscard]] std::unique_ptr<procedure> make_backup_detach(const procedure_plan& plan);
[[nodiscard]] std::unique_ptr<procedure> make_backup_restore(const procedure_plan& plan);
[[nodiscard]] std::unique_ptr<procedure> make_backup_fetch(const procedure_plan& plan);
/// Formats the result of a successful `backup test` or `backup attach`.
[[nodiscard]] view fetch_view();

}  // namespace blixard::cli
