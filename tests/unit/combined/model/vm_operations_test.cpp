// Brings a VM into every state, tries every operation, and compares the answer with the table.
#include "runtime/model/vm_operations.hpp"

#include <gmock/gmock.h>

#include <map>
#include <set>

#include "tests/unit/combined/model/typed_commands.hpp"

namespace blixard::model {
namespace {

using ::testing::Contains;
using ::testing::HasSubstr;

void report_saved(typed_commands& cluster) {
  auto one = cluster.f.vm_report_for("db", pb::PHASE_STOPPED);
  one.mutable_memory()->set_step(pb::MemoryReport::SAVED);
  cluster.f.report(cluster.f.vm("db").node(), one);
}

/// Creates the VM `db` with the disk `data` and a snapshot, and the detached disk `spare`.
void bring_into(typed_commands& c, vm_state state) {
  const auto ok = [&](const std::string& line) { ASSERT_EQ(c.type(line).message(), "") << line; };
  ASSERT_EQ(c.create_vm("db", GiB).message(), "");
  ok("disk create data --size 1G");
  ok("disk create spare --size 1G");
  ok("disk attach data db");
  if (state == vm_state::never_started) return;
  if (state == vm_state::starting) return ok("vm start db");
  c.run_in_sync("db");
  const auto node = c.f.vm("db").node();
  if (state == vm_state::is_protected) ok("vm set db --protection on");
  if (state == vm_state::has_protected_disk) ok("disk set data --protection on");
  if (state == vm_state::stopped || state == vm_state::is_protected ||
      state == vm_state::has_protected_disk)
    c.stop("db");
  if (state == vm_state::pending) c.f.node_down(node, node * 100 + 1);
  if (state == vm_state::paused) ok("vm pause db");
  if (state == vm_state::paused || state == vm_state::stalled) c.f.observe("db", pb::PHASE_PAUSED);
  if (state == vm_state::stopping) ok("vm stop db");
  if (state == vm_state::failed) c.f.observe("db", pb::PHASE_FAILED);
  if (state == vm_state::suspending || state == vm_state::suspended) ok("vm suspend db");
  if (state == vm_state::suspended) report_saved(c);
  if (state == vm_state::migrating) ok("vm migrate db");
  if (state == vm_state::locked) {
    const auto replace = from_text<pb::Command>("workflow_start { replace { vm: 'db' } }");
    ASSERT_EQ(c.f.run(replace).message(), "");
  }
  if (state == vm_state::deleting || state == vm_state::in_trash) ok("vm delete db");
  if (state == vm_state::in_trash) c.report_gone("db");
}

/// Returns a command line for the operation. Nodes carry out snapshots, so the random walk tests
/// those (tests/integration/walk).
std::optional<std::string> line_of(operation what) {
  static const std::map<operation, std::string> lines{
      {operation::undelete, "vm undelete db --force"},
      {operation::set, "vm set db --label a=b"},
      {operation::rename, "vm rename db renamed"},
      {operation::set_cd, "vm set db --cdrom installer"},
      {operation::set_hardware, "vm set db --device dongle"},
      {operation::set_firmware, "vm set db --firmware uefi"},
      {operation::attach_disk, "disk attach spare db"},
      {operation::detach_disk, "disk detach data"},
      {operation::detach_system_disk, "disk detach db"},
      {operation::grow_disk, "disk set db --size 2G"},
      {operation::move_disk, "disk move db --pool word"},
      {operation::new_tpm, "vm set db --tpm --new-tpm"},
      {operation::expire, "vm set db --ttl 1h"},
      {operation::restore_snapshot, "snapshot restore db base --discard"}};
  if (what == operation::snapshot || what == operation::snapshot_memory) return std::nullopt;
  if (lines.contains(what)) return lines.at(what);
  return std::string{vm_operations()[static_cast<std::size_t>(what)].commands} + " db";
}

TEST(vm_operations, both_tables_are_complete_and_in_the_order_of_their_enums) {
  ASSERT_EQ(vm_states().size(), static_cast<std::size_t>(vm_state::in_trash) + 1);
  ASSERT_EQ(vm_operations().size(), static_cast<std::size_t>(operation::run_backup) + 1);
  for (std::size_t i = 0; i < vm_states().size(); ++i)
    EXPECT_EQ(static_cast<std::size_t>(vm_states()[i].state), i);
  for (std::size_t i = 0; i < vm_operations().size(); ++i) {
    EXPECT_EQ(static_cast<std::size_t>(vm_operations()[i].what), i);
    EXPECT_EQ(vm_operations()[i].cells.size(), 2 * vm_states().size() - 1);
  }
}

TEST(vm_operations, every_command_that_changes_an_existing_vm_or_its_disks_has_a_row) {
  std::set<std::string> covered{
      // These do not change a VM, or only what is inside its guest.
      "vm list", "vm search", "vm show", "vm top", "vm stats", "vm logs", "vm console",
      "vm explain", "vm screen", "vm exec", "vm copy", "disk show", "disk list", "snapshot list",
      "snapshot delete", "backup list", "backup test", "backup delete", "backup protect",
      "backup unprotect", "backup attach", "backup detach", "backup files", "backup get",
      "trash list",
      // These create a VM, or affect only detached disks.
      "vm create", "vm import", "backup restore", "disk create", "disk delete", "disk recover",
      "disk undo"};
  for (const auto& row : vm_operations())
    for (const auto& command : cli::split_choices(row.commands))
      covered.insert(command.substr(0, command.find(' ', command.find(' ') + 1)));
  const std::set<std::string_view> groups{"vm", "disk", "snapshot", "backup", "trash"};
  for (const auto& command : cli::command_table()) {
    if (!groups.contains(command.group)) continue;
    EXPECT_THAT(covered, Contains(command.name()));
  }
}

/// Returns true if the fixture lacks something that the operation needs in any state.
bool is_refused_for_other_reasons(operation what, const pb::Answer& answer) {
  const auto has = [&](const char* text) {
    return answer.message().find(text) != std::string::npos;
  };
  return (what == operation::run_backup && has("no policy backs up")) ||
         (what == operation::remove && has("writes that are in its saved memory")) ||
         (what == operation::restore_snapshot && has("does not contain disk 'data'")) ||
         ((what == operation::set_hardware || what == operation::new_tpm) &&
          has("may still be paused on a node that is down"));
}

TEST(vm_operations, the_state_machine_allows_and_refuses_what_the_table_says) {
  for (const auto& state : vm_states())
    for (const auto& row : vm_operations()) {
      const auto line = line_of(row.what);
      if (!line) continue;
      SCOPED_TRACE(*line + " while " + std::string{state.name});
      typed_commands cluster;
      bring_into(cluster, state.state);
      const auto before = cluster.f.vm("db");
      const bool is_deleted = state.state == vm_state::in_trash;
      if (!is_deleted) {
        ASSERT_THAT(states_of(before), Contains(state.state));
      }
      const auto answer = cluster.type(*line);
      if (is_deleted ? row.allows(state.state) : !obstacle_to(row.what, before)) {
        if (!is_refused_for_other_reasons(row.what, answer)) {
          EXPECT_EQ(answer.message(), "");
        }
      } else if (row.refusal.empty() || (is_deleted && line->starts_with("disk "))) {
        // The attached disk of a deleted VM is detached, and its system disk is in the trash.
        EXPECT_EQ(code_of(answer) == errc::ok, *line == "disk detach data");
      } else {
        const auto obstacle = is_deleted ? state.state : *obstacle_to(row.what, before);
        EXPECT_EQ(code_of(answer), is_deleted ? errc::not_found : errc::invalid_state);
        EXPECT_THAT(answer.message(),
                    HasSubstr(vm_states()[static_cast<std::size_t>(obstacle)].predicate));
        EXPECT_EQ(cluster.f.vm("db").DebugString(), before.DebugString());
      }
    }
}

TEST(vm_operations, the_command_that_a_refusal_suggests_is_allowed) {
  for (const auto& state : vm_states())
    for (const auto& row : vm_operations()) {
      if (row.allows(state.state) || row.refusal.empty() || state.state >= vm_state::deleting ||
          state.state == vm_state::locked)  // its hint names the task, see tests/sim/workflows
        continue;
      const auto hint = refusal_of(row.what, state.state, from_text<pb::VmSpec>("name: 'db'")).hint;
      const auto begin = hint.find('`') + 1;
      const auto line = hint.substr(begin, hint.find('`', begin) - begin);
      SCOPED_TRACE(std::string{row.commands} + " while " + std::string{state.name} + ": " + hint);
      ASSERT_TRUE(cli::parse_command(*cli::split_words(line)));
      if (line.starts_with("wait ") || line.starts_with("vm show")) continue;
      typed_commands cluster;
      bring_into(cluster, state.state);
      EXPECT_EQ(cluster.type(line).message(), "");
      if (state.state == vm_state::suspending) continue;  // the node has yet to report
      EXPECT_THAT(states_of(cluster.f.vm("db")), ::testing::Not(Contains(state.state)));
    }
}

}  // namespace
}  // namespace blixard::model
