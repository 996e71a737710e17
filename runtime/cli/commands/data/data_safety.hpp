// The parts of the trash (trash.cpp) and of replica verification (verify.cpp) that the `vm` and
// `disk` commands use (internal to the CLI).
#pragma once

#include <array>
#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

inline constexpr std::array deleted_vm_arg{
    arg_spec{.name = "NAME", .kind = completes::listed, .choices = "trash"}};
inline constexpr flag_spec deleted_id{
    .name = "--id",
    .value = "ID",
    .help = "id from `trash list`, if several deleted VMs have this name",
    .by_default = "the most recently deleted"};
inline constexpr std::array undelete_flags{
    flag_spec{.name = "--as",
              .value = "NAME",
              .help = "restore the VM under this name",
              .kind = completes::name,
              .by_default = "its previous name"},
    deleted_id,
    flag_spec{
        .name = "--force",
        .help =
            "restore the VM even if its disk is unreachable or an attached disk is unavailable"},
    tenant};
inline constexpr std::array verify_flags{
    flag_spec{
        .name = "--repair",
        .help = "also rewrite the blocks that no checksum decides, from the replica that the other "
                "evidence favours"},
    flag_spec{.name = "--from",
              .value = "NODE",
              .help = "with --repair: keep this node's data where no checksum decides",
              .kind = completes::node},
    flag_spec{.name = "--no-wait",
              .help = "start the comparison and return; `disk show` reports the result"},
    flag_spec{.name = "--abort", .help = "cancel the comparison in progress"}, tenant};

namespace build {
result vm_undelete(const invocation& i, const request_context& c);
result disk_verify(const invocation& i, const request_context& c);
}  // namespace build

/// Returns a suffix such as "; 'vm undelete db' can restore it within 1 day". Empty unless the VM
/// is going to the trash with a disk.
[[nodiscard]] std::string undelete_hint_text(const pb::Vm& vm);
/// Formats the output of `vm undelete`, including anything that could not be restored.
[[nodiscard]] std::string undeleted_text(const command_result& r, const node_names& names);

/// Returns the procedure that waits for the result of `disk verify`, or null if the caller does not
/// wait.
[[nodiscard]] std::unique_ptr<procedure> make_verify(const procedure_plan& plan);
/// Describes the verification in progress and the result of the last one. Empty for a disk with one
/// replica that was never verified.
[[nodiscard]] std::string verify_text(const pb::NamedDisk& disk, const node_names& names);
/// Adds the JSON keys `verifying` and `verified`.
void add_verify_json(const pb::NamedDisk& disk, json& to);

[[nodiscard]] command_spec disk_undo_command();
/// Lists the sets of saved blocks, or says that `disk undo` is still creating the disk.
[[nodiscard]] std::string saved_blocks_text(const pb::NamedDisk& disk, const node_names& names);
/// Adds the JSON keys `saved` and `copying`.
void add_saved_blocks_json(const pb::NamedDisk& disk, json& to);

}  // namespace blixard::cli
