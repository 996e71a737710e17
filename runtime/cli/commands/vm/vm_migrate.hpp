// `vm migrate`, and the formatting of migrations in `vm show`.
#pragma once

#include <array>
#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

inline constexpr std::array migrate_flags{
    flag_spec{.name = "--to",
              .value = "NODE",
              .help = "target node",
              .kind = completes::node,
              .by_default = "the best other node"},
    flag_spec{
        .name = "--cold",
        .help = "shut down the VM and start it on the target, even if live migration is possible"},
    flag_spec{.name = "--live", .help = "fail if live migration is not possible"},
    flag_spec{
        .name = "--verify",
        .help = "migrate live, and compare the memory on both nodes before the guest resumes"},
    flag_spec{.name = "--max-downtime",
              .value = "DURATION",
              .help = "migrate live, and fail if a guest under KVM needs a longer pause",
              .by_default = "1s"},
    flag_spec{.name = "--abort",
              .help = "cancel the migration, if the VM is still on the source node"},
    flag_spec{.name = "--until-done", .help = "wait for the migration to finish, like --wait"},
    flag_spec{.name = "--no-wait",
              .help = "start the migration and return; `vm show` reports its progress"},
    flag_spec{
        .name = "--dry-run",
        .help = "change nothing; show whether the migration would be live, and which nodes suit",
        .offered = offered_in::terminals},
    yes,
    tenant};

namespace build {
[[nodiscard]] result vm_migrate(const invocation& i, const request_context& c);
}

/// Says how the VM of a dry run could migrate live, for the question.
[[nodiscard]] std::string migration_advice(const command_result& tried);
[[nodiscard]] std::unique_ptr<procedure> make_migration(const procedure_plan& plan);

/// These render the result of a dry run.
[[nodiscard]] std::string migration_preview_text(const pb::MigrationPreview& preview,
                                                 const invocation& inv);
[[nodiscard]] json migration_preview_json(const pb::MigrationPreview& preview);

// These functions return an empty string or null if there is no such migration.
/// Describes the migration in progress, such as "live to node 2: sent 120M of memory, 72M left".
[[nodiscard]] std::string migration_text(const pb::Vm& vm, const node_names& names);
/// Describes the last live migration.
[[nodiscard]] std::string last_migration_text(const pb::Vm& vm, const node_names& names);

[[nodiscard]] json migration_json(const pb::Vm& vm);
[[nodiscard]] json last_migration_json(const pb::Vm& vm);

}  // namespace blixard::cli
