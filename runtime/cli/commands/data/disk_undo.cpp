// `disk undo`, and the sets of saved blocks in `disk show`.
#include <array>
#include <string>

#include "messages/domain/saved_blocks.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/data_safety.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

constexpr std::array undo_args{arg_spec{.name = "NAME", .kind = completes::name},
                               arg_spec{.name = "NEW_NAME", .kind = completes::name}};
constexpr std::array undo_flags{flag_spec{.name = "--set",
                                          .value = "N",
                                          .help = "the number of the set in `disk show NAME`",
                                          .by_default = "1, the newest"},
                                tenant};

build::result disk_undo(const invocation& i, const request_context& c) {
  if (auto ok = build::check_vm(i); !ok) return tl::unexpected(ok.error());
  const auto set = parse_unsigned(i.value("--set").value_or("1")).value_or(0);
  if (set == 0 || set > UINT32_MAX)
    return build::refuse_flag("--set", "takes a number from 1 on",
                              "`disk show NAME` lists the sets");
  pb::Command command;
  auto& undo = *command.mutable_disk_undo();
  undo.set_tenant(build::tenant_of(i));
  undo.set_name(i.args[0]);
  undo.set_new_name(i.args[1]);
  undo.set_set(static_cast<std::uint32_t>(set));
  return build::propose(frame_kind::command, command, c);
}

}  // namespace

command_spec disk_undo_command() {
  return {"disk",
          "undo",
          undo_args,
          undo_flags,
          "copy a disk, and put the blocks that a repair overwrote back into the copy",
          "disk undo db db-before",
          contract::log_entry(harmless, "Disk"),
          action::request,
          disk_undo};
}

std::string saved_blocks_text(const pb::NamedDisk& disk, const node_names& names) {
  if (!disk.disk().undone_from().empty())
    return "it is being copied; until then, the disk that it comes from must exist and be idle\n";
  std::string out;
  for (int number = 0; const auto* set : saved_sets_of(disk.disk()))
    out += "  " + std::to_string(++number) + ": " + std::to_string(set->blocks()) + " on node " +
           names.of(set->node()) + ", " + format_utc(set->time_ms()) + "\n";
  if (out.empty()) return out;
  return "overwritten blocks, for `" +
         command_about("disk undo", tenant_of_disk(disk), disk.disk().name()) + " NEW_NAME`:\n" +
         out;
}

void add_saved_blocks_json(const pb::NamedDisk& disk, json& to) {
  to["copying"] = !disk.disk().undone_from().empty();
  auto& sets = to["saved"] = json::array();
  for (const auto* set : saved_sets_of(disk.disk()))
    sets.push_back({{"node", set->node()}, {"blocks", set->blocks()}, {"time_ms", set->time_ms()}});
}

}  // namespace blixard::cli
