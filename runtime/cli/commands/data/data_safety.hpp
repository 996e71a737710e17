// What the nouns `vm` and `disk` need of the trash (trash.cpp) and of comparisons of copies
// (verify.cpp). (INTERNAL to the command line)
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
    .name = "--id", .value = "ID", .help = "which VM of that name, from `trash list` [the last]"};
inline constexpr std::array undelete_flags{
    flag_spec{.name = "--as",
              .value = "NAME",
              .help = "its new name [the one that it had]",
              .kind = completes::name},
    deleted_id,
    flag_spec{.name = "--force",
              .help = "also if its disk cannot be found now, or an attached disk is gone"},
    tenant};
inline constexpr std::array verify_flags{
    flag_spec{.name = "--repair",
              .help = "overwrite what differs with the data of the node that runs the VM"},
    flag_spec{.name = "--no-wait", .help = "only begin it: `disk show` has the result"},
    flag_spec{.name = "--abort", .help = "end the comparison that is under way"}, tenant};

namespace build {
result vm_undelete(const invocation& i, const request_context& c);
result disk_verify(const invocation& i, const request_context& c);
}  // namespace build

/// "; 'vm undelete db' takes it back for 1 day", of a VM that is being deleted with a disk.
[[nodiscard]] std::string way_back_text(const pb::Vm& vm);
/// The answer to `vm undelete`, with what the VM is back without.
[[nodiscard]] std::string undeleted_text(const command_result& r, const node_names& names);

/// Waits for the result; null: nobody wants to.
[[nodiscard]] std::unique_ptr<procedure> make_verify(const procedure_plan& plan);
/// Lines about the comparison that is under way and the last one; empty: it has one copy.
[[nodiscard]] std::string verify_text(const pb::NamedDisk& disk, const node_names& names);
/// Adds `verifying` and `verified`.
void add_verify_json(const pb::NamedDisk& disk, json& to);

}  // namespace blixard::cli
