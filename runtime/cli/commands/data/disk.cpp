// The `disk` commands: definitions, requests and output. They cover the disks of VMs, detached
// disks, and leftover files on nodes.
#include <algorithm>

#include "messages/domain/levels.hpp"
#include "messages/domain/objects.hpp"
#include "messages/domain/pools.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/data_safety.hpp"
#include "runtime/cli/commands/data/disk_recover.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/vm_devices.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/waiting.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array disk_arg{arg_spec{.name = "DISK", .kind = completes::name}};
constexpr std::array attach_args{arg_spec{.name = "DISK", .kind = completes::name},
                                 arg_spec{.name = "VM", .kind = completes::vm}};
constexpr flag_spec size{.name = "--size", .value = "SIZE", .help = "disk size, such as 50G"};
constexpr flag_spec disk_protection{
    .name = "--protection",
    .value = "on|off",
    .help =
        "refuse commands that would delete or replace the disk's data; only an admin can undo it",
    .kind = completes::choice,
    .choices = "on|off"};
constexpr flag_spec disk_backup{
    .name = "--backup",
    .value = "on|off",
    .help = "whether policies back up the disk; only an admin can turn that off",
    .kind = completes::choice,
    .choices = "on|off",
    .level = safe_backups_level};
constexpr flag_spec new_disk_size{.name = "--size",
                                  .value = "SIZE",
                                  .help = "new size, such as 50G, or +10G to add that much",
                                  .level = relative_growth_level,
                                  .level_prefix = "+"};
constexpr std::array set_disk_flags{new_disk_size,
                                    disk_protection,
                                    disk_backup,
                                    without_default(device_flag::iops),
                                    without_default(device_flag::bandwidth),
                                    tenant};
constexpr flag_spec pool_flag(std::string_view help, std::string_view by_default = {}) {
  return {.name = "--pool",
          .value = "POOL",
          .help = help,
          .kind = completes::listed,
          .choices = "pool",
          .by_default = by_default};
}
constexpr std::array move_disk_flags{
    pool_flag("the pool to move the disk to"),
    flag_spec{
        .name = "--live",
        .help = "keep the VM running: copy all its disks to a spare node, and migrate it live"},
    flag_spec{.name = "--in-place",
              .help = "with --live and no spare node: rebuild each of three replicas on its own "
                      "node, so that only two are in sync meanwhile"},
    tenant};
constexpr std::array create_disk_flags{
    size, pool_flag("storage pool for the disk", "default"),
    flag_spec{.name = "--replicas",
              .value = "N",
              .help = "number of replicas, 1 to 3",
              .kind = completes::number,
              .by_default = "same as the VM that the disk is attached to"},
    disk_protection, tenant};
constexpr std::array tenant_flags{tenant};
constexpr std::array show_flags{tenant, stale, wide};
constexpr std::array disk_list_flags{
    of_tenant,
    flag_spec{.name = "--node",
              .value = "NODE",
              .help = "list only disks on this node",
              .kind = completes::node},
    flag_spec{.name = "--detached", .help = "list only disks that belong to no VM"},
    flag_spec{.name = "--limit",
              .value = "N",
              .help = "list at most N disks",
              .kind = completes::number,
              .by_default = "100000"},
    after,
    wide};
constexpr std::array disk_delete_flags{flag_spec{.name = "--node",
                                                 .value = "NODE",
                                                 .help = "delete leftover files only on this node",
                                                 .kind = completes::node,
                                                 .by_default = "all nodes"},
                                       tenant, yes};

template <class Message>
checked fill_disk_name(const invocation& i, Message& message) {
  if (!is_dns_label(i.arg(0)))
    return refuse(quoted(i.arg(0)) + " is not the name of a disk", label_hint(i.arg(0)));
  if (!is_dns_label(tenant_of(i)))
    return refuse_value("--tenant", build::quoted(tenant_of(i)) + " is not a name",
                        label_hint(tenant_of(i)));
  message.set_tenant(tenant_of(i));
  message.set_name(i.args[0]);
  return {};
}

template <class Message>
checked fill_pool(const invocation& i, Message& message) {
  const auto pool = i.value("--pool");
  if (pool && !is_dns_label(*pool))
    return refuse_value("--pool", build::quoted(*pool) + " is not a name", label_hint(*pool));
  message.set_pool(pool.value_or(""));
  return {};
}

tl::unexpected<error> size_is_missing() {
  return refuse_flag("--size", "is missing", "such as --size 50G");
}

result disk_create(const invocation& i, const request_context& c) {
  pb::Command command;
  auto& create = *command.mutable_disk_create();
  if (auto ok = fill_disk_name(i, create); !ok) return tl::unexpected(ok.error());
  const auto bytes = size_flag(i, "--size");
  if (!bytes) return tl::unexpected(bytes.error());
  if (*bytes == 0) return size_is_missing();
  create.set_bytes(*bytes);
  const auto replicas = number_flag(i, "--replicas", {1, 3}, 0);
  if (!replicas) return tl::unexpected(replicas.error());
  create.set_copies(static_cast<std::uint32_t>(*replicas));
  create.set_is_protected(i.value(disk_protection.name) == "on");
  if (auto ok = fill_pool(i, create); !ok) return tl::unexpected(ok.error());
  return propose(frame_kind::command, command, c);
}

result disk_set(const invocation& i, const request_context& c) {
  pb::Command command;
  auto& set = *command.mutable_disk_set();
  if (auto ok = fill_disk_name(i, set); !ok) return tl::unexpected(ok.error());
  auto plain = i;
  const bool is_relative = i.value("--size").value_or("").starts_with('+');
  if (is_relative) plain.flags["--size"] = {i.value("--size")->substr(1)};
  const auto bytes = size_flag(plain, "--size");
  if (!bytes) return tl::unexpected(bytes.error());
  const bool has_limits = i.has("--iops") || i.has("--bandwidth");
  if (*bytes == 0 && !has_limits && !i.has(disk_protection.name) && !i.has(disk_backup.name))
    return size_is_missing();
  is_relative ? set.set_more_bytes(*bytes) : set.set_bytes(*bytes);
  if (const auto protection = i.value(disk_protection.name))
    set.set_is_protected(protection == "on");
  if (const auto backup = i.value(disk_backup.name)) set.set_skips_backup(backup == "off");
  if (auto ok = has_limits ? fill_limits(i, *set.mutable_io()) : checked{}; !ok)
    return tl::unexpected(ok.error());
  return propose(frame_kind::command, command, c);
}

tl::expected<std::string, error> progress_of_disk_move(const pb::Answer& shown,
                                                       log_index /*begun*/) {
  for (const auto& named : shown.disks().items()) {
    const auto& live = named.disk().live_move();
    if (live.has_failure())
      return refuse(printable(live.status()),
                    "repeat the command to try again, or finish the move with `vm restart " +
                        named.vm() + "`",
                    errc::conflict);
    if (named.disk().has_live_move()) return printable(live.status());
    for (const auto& replica : named.disk().copies()) {
      if (!replica.has_move()) continue;
      const auto subject = "the replica on node " + std::to_string(replica.node());
      if (!replica.move().problem().empty())
        return refuse(subject + " was not moved: " + replica.move().problem(),
                      "the node tries again; see `disk list`", errc::invalid_state);
      if (replica.move().awaits_restart())
        return "waiting for " + named.vm() + " to stop or restart";
      return subject + " has moved " + std::to_string(replica.move().percent()) + " %";
    }
  }
  return {};
}

std::unique_ptr<procedure> follow_disk_move(const procedure_plan& plan,
                                            const command_result& applied) {
  return follow_object(plan, applied, progress_of_disk_move);
}

result disk_move(const invocation& i, const request_context& c) {
  if (!i.has("--pool")) return refuse_flag("--pool", "is missing", "see `pool list`");
  pb::Command command;
  auto& move = *command.mutable_disk_move();
  move.set_live(i.has("--live"));
  move.set_in_place(i.has("--in-place"));
  if (move.in_place() && !move.live()) return refuse_flag("--in-place", "needs --live");
  const auto ok = fill_disk_name(i, move).and_then([&] { return fill_pool(i, move); });
  if (!ok) return tl::unexpected(ok.error());
  return propose(frame_kind::command, command, c);
}

/// Says what the move costs, before --wait begins to follow it.
class live_disk_move final : public procedure {
 public:
  explicit live_disk_move(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), op_(plan.op) {}

  task::step start(task_clock now) override {
    return send_one(disk_move(inv_, {now.wall_ms, op_.client, op_.seq, timeout_ms_}));
  }

  task::step on_reply(const reply& r, task_clock /*now*/, std::size_t /*which*/) override {
    auto step = finish_with(result_of(r));
    if (!step.result->ok()) return step;
    for (const auto& named : step.result->answer->disks().items())
      if (named.disk().has_live_move())
        step.note = named.vm() +
                    " migrates live to another node, which closes its connections through NAT. All "
                    "its disks (" +
                    format_size(named.disk().live_move().vm_bytes()) +
                    ") cross the network once for each replica. Snapshots stay in the old pool." +
                    (named.disk().live_move().in_place()
                         ? " Without a spare node, only two replicas are in sync at times."
                         : "");
    return step;
  }

 private:
  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;
};

std::unique_ptr<procedure> make_live_disk_move(const procedure_plan& plan) {
  return plan.inv.has("--live") ? std::make_unique<live_disk_move>(plan) : nullptr;
}

result disk_attach(const invocation& i, const request_context& c) {
  pb::Command command;
  auto& attach = *command.mutable_disk_attach();
  if (auto ok = fill_disk_name(i, attach); !ok) return tl::unexpected(ok.error());
  if (!is_dns_label(i.arg(1)))
    return refuse(quoted(i.arg(1)) + " is not a name", label_hint(i.arg(1)));
  attach.set_vm(i.args[1]);
  return propose(frame_kind::command, command, c);
}

result disk_detach(const invocation& i, const request_context& c) {
  pb::Command command;
  if (auto ok = fill_disk_name(i, *command.mutable_disk_detach()); !ok)
    return tl::unexpected(ok.error());
  return propose(frame_kind::command, command, c);
}

result disk_show(const invocation& i, const request_context& c) {
  pb::Query query;
  if (auto ok = fill_disk_name(i, *query.mutable_disk_show()); !ok)
    return tl::unexpected(ok.error());
  return read_request(query, i, c);
}

/// Deletes a disk by its name, or leftover files by their id.
result disk_delete(const invocation& i, const request_context& c) {
  const auto id = parse_disk_id(i.arg(0));
  pb::Command command;
  if (id.empty()) {
    if (i.has("--node"))
      return refuse_flag("--node", "applies only to leftover files, specified by their id");
    if (auto ok = fill_disk_name(i, *command.mutable_disk_delete()); !ok)
      return tl::unexpected(ok.error());
    return propose(frame_kind::command, command, c);
  }
  auto& remove = *command.mutable_disk_remove();
  remove.set_id(id);
  if (const auto text = i.value("--node")) {
    const auto node = node_number(*text);
    if (!node) return at_flag("--node", node.error());
    remove.set_node(*node);
  }
  return propose(frame_kind::command, command, c);
}

// ---------------------------------------------------------------- output

json disk_row_json(const disk_row& row) {
  json replicas = json::array();
  for (const auto& c : row.replicas) replicas.push_back(replica_json(c));
  return with_meta({{"id", row.id},
                    {"name", row.name},
                    {"what", row.disk ? "disk" : "work folder"},  // released name
                    {"vm", row.vm},
                    {"tenant", row.tenant},
                    {"bytes", row.bytes},
                    {"pool", row.pool},
                    {"format", row.format},
                    {"image", row.image},
                    {"copies", std::move(replicas)},
                    {"waits_for", row.waits_for},
                    {"leaving", row.leaving},
                    {"live_move", row.live_move ? live_move_json(*row.live_move) : json{}},
                    {"protected", row.is_protected},
                    {"backup", !row.skips_backup},
                    {"guest_bytes", row.guest_bytes == 0 ? json{} : json(row.guest_bytes)}},
                   row.meta);
}

/// A verification also reads the disks of stopped and suspended VMs, so "in use" would mislead
/// there.
std::string disk_state_text(const disk_row& row, const invocation& inv) {
  if (row.is_leftover) return row.disk ? "leftover disk" : "leftover work directory";
  if (!row.waits_for.empty()) return "attaching to " + row.waits_for;
  if (row.leaving) return "detaching from " + row.vm;
  if (row.vm.empty()) return row.is_surveyed ? "detached, seeking its newest replica" : "detached";
  if (inv.spec != nullptr && inv.spec->verb == "verify") return "attached";
  if (row.live_move)
    return row.live_move->has_failure() ? "in use, live move stopped" : "in use, moving live";
  if (row.guest_bytes != 0)
    return "in use, " + format_size(row.guest_bytes) + " until the next start";
  return std::ranges::all_of(row.replicas, &disk_row::replica::set_aside) ? "not used yet"
                                                                          : "in use";
}

/// Tells the user how to make a pending growth take effect. Empty if the guest has the full size.
std::string pending_growth_text(const pb::NamedDisk& disk) {
  if (disk.disk().guest_bytes() == 0) return {};
  return "the new size waits for a restart: '" +
         command_about("vm restart", shown_disk(disk).tenant, disk.vm()) + "' applies it\n";
}

/// Says what a move to another pool waits for, or why it has failed.
std::string pending_move_text(const pb::NamedDisk& disk, const node_names& names) {
  const auto& live = disk.disk().live_move();
  if (disk.disk().has_live_move() && !live.has_failure())
    return "moving live: " + printable(live.status()) + "\n";
  std::string out = live.has_failure() ? printable(live.status()) + "\n" : "";
  bool awaits_restart = false;
  for (const auto& c : disk.disk().copies()) {
    awaits_restart = awaits_restart || c.move().awaits_restart();
    if (!c.move().problem().empty())
      out += "the move failed on node " + names.of(c.node()) + ": " +
             printable(c.move().problem()) + "\n";
  }
  if (!has_unmoved_replica(disk.disk()) || disk.vm().empty()) return out;
  return out + "the disk moves while its VM is stopped, or during '" +
         command_about("vm restart", shown_disk(disk).tenant, disk.vm()) +
         (awaits_restart ? "'; --live needs neither\n" : "'\n");
}

std::vector<found_row> foreign_rows(const disk_items& disks) {
  auto out = disks.found;
  std::erase_if(out, [](const found_row& row) { return !row.is_foreign; });
  return out;
}

}  // namespace

std::string parse_disk_id(std::string_view text) {
  std::string digits{text};
  std::erase(digits, '-');
  for (const std::size_t at : {8U, 13U, 18U, 23U})
    if (digits.size() > at) digits.insert(at, "-");
  return uuid_of(digits);
}

std::string disks_text(const disk_items& disks, const invocation& inv, std::size_t columns) {
  if (disks.has_only_found) return found_text(disks.found, inv.names());
  const auto foreign = foreign_rows(disks);
  const auto found = foreign.empty() ? "" : found_text(foreign, inv.names());
  if (disks.rows.empty()) return found.empty() ? "no disks\n" : found;
  const bool with_ids = shows_all_columns(inv, columns);
  std::vector<std::string> titles{"DISK", "VM", ">SIZE", "NODES", "STATE"};
  const bool with_pools = std::ranges::any_of(disks.rows, [](const disk_row& row) {
    return (!row.pool.empty() && row.pool != default_pool) ||
           std::ranges::any_of(row.replicas, [](const auto& c) { return c.move.has_value(); });
  });
  if (with_pools) titles.insert(titles.begin() + 3, "POOL");
  if (with_ids) titles.insert(titles.begin(), "ID");
  text_table table(std::move(titles));
  bool is_leftover = false;
  for (const auto& row : disks.rows) {
    if (row.is_leftover && !row.disk && !inv.has("--wide"))
      continue;  // only a small work directory
    std::string nodes;
    for (const auto& c : row.replicas) {
      nodes += (nodes.empty() ? "" : ", ") +
               (c.set_aside() ? inv.names().of(c.node) : replica_text(c, inv.names()));
    }
    is_leftover = is_leftover || row.is_leftover;
    const std::string unnamed = with_ids ? "-" : row.id;
    std::vector<std::string> cells{
        row.name.empty() ? unnamed : shown_name(row.tenant, row.name),
        dash_if(row.vm.empty(), shown_name(row.tenant, row.vm)),
        dash_if(row.bytes == 0, format_size(row.bytes)), dash_if(nodes.empty(), nodes),
        disk_state_text(row, inv) + (row.is_protected ? ", protected" : "") +
            (row.skips_backup ? ", backup off" : "")};
    if (with_pools) cells.insert(cells.begin() + 3, dash_if(row.pool.empty(), row.pool));
    if (with_ids) cells.insert(cells.begin(), row.id);
    table.add(std::move(cells));
  }
  const std::string column = with_ids ? "ID" : "DISK";  // the column that shows the leftovers' ids
  return table.str() +
         (is_leftover
              ? "'disk recover' shows which leftovers an admin can use again\n'disk delete " +
                    column + "' deletes only the leftover files, not the replicas in use\n"
              : "") +
         truncation_note(disks.truncated, disks.next) + (found.empty() ? "" : "\n" + found);
}

json disks_json(const disk_items& disks) {
  if (disks.has_only_found) return {{"found", found_json(disks.found)}};
  auto out = page_json("disks", disks.rows, disk_row_json, disks.truncated, disks.next);
  if (const auto foreign = foreign_rows(disks); !foreign.empty())
    out["found"] = found_json(foreign);
  return out;
}

namespace {

disk_items disk_items_of(const pb::DiskItems& disks) {
  disk_items out;
  for (const auto& d : disks.items()) out.rows.push_back(shown_disk(d));
  return out;
}

}  // namespace

result build::list_detached_disks(const invocation& list, std::string_view from,
                                  const request_context& c) {
  pb::Query query;
  query.mutable_disk_list()->set_after(std::string{from});
  return read_request(query, list, c);
}

static json disk_answer_json(const command_result& r, const invocation* /*inv*/) {
  const auto disks = disk_items_of(r.answer->disks());
  if (disks.rows.size() != 1) return disks_json(disks);
  auto out = disk_row_json(disks.rows[0]);
  out["io"] = limits_json(r.answer->disks().items(0).disk().io());
  add_verify_json(r.answer->disks().items(0), out);
  add_saved_blocks_json(r.answer->disks().items(0), out);
  return out;
}

const resource& disk_resource() {
  static const resource all{
      .commands =
          {command_spec{"disk", "create", disk_arg, create_disk_flags,
                        "create an empty, detached disk", "disk create data --size 50G",
                        contract::log_entry(harmless, "Disk"), action::request, disk_create},
           command_spec{"disk", "attach", attach_args, tenant_flags,
                        "attach a disk to a VM, even while the VM runs", "disk attach data db",
                        contract::log_entry(harmless, "Vm"), action::request, disk_attach},
           command_spec{"disk", "detach", disk_arg, tenant_flags,
                        "detach a disk; the VM must be stopped only for its system disk",
                        "disk detach data", contract::log_entry(harmless, "Disk"), action::request,
                        disk_detach},
           command_spec{"disk", "set", disk_arg, set_disk_flags,
                        "enlarge a disk, or set its I/O limits, its protection or its backups",
                        "disk set data --size 100G", contract::log_entry(harmless, "Disk"),
                        action::request, disk_set},
           command_spec{"disk", "move", disk_arg, move_disk_flags,
                        "move a disk to another pool, live or when no guest uses it",
                        "disk move data --pool ssd",
                        contract::log_entry(harmless, "Disk").followed_by(follow_disk_move),
                        action::request, disk_move, make_live_disk_move},
           command_spec{"disk", "show", disk_arg, show_flags, "show a disk and its replicas",
                        "disk show data", contract::read("Disk"), action::request, disk_show},
           command_spec{
               "disk", "verify", disk_arg, verify_flags,
               "compare the replicas of a disk, and repair damage that a checksum proves",
               "disk verify db",
               contract::log_entry(destroys("With --repair, blocks that differ are overwritten "
                                            "with those of the favoured replica.")
                                       .with("--repair"),
                                   "Disk")
                   .waits("compared", "respond when the replicas have been compared"),
               action::request, disk_verify, make_verify},
           disk_undo_command(),
           command_spec{"disk", "list", no_args, disk_list_flags,
                        "list disks, and leftover files on nodes", "disk list",
                        contract::read("DiskList"), action::request, vm_list, make_disk_list},
           disk_recover_command(),
           command_spec{
               "disk", "delete", disk_arg, disk_delete_flags,
               "delete a detached disk by name, or leftover files by id", "disk delete data",
               contract::log_entry(destroys(
                   "The disk or the leftover files are deleted permanently, without the trash.")),
               action::request, disk_delete}},
      .views = {{pb::Answer::kDisksFieldNumber,
                 [](const command_result& r, const invocation& inv, std::size_t columns) {
                   const auto& disks = r.answer->disks();
                   const bool in_full = inv.spec->verb == "show" || inv.spec->verb == "verify" ||
                                        inv.spec->verb == "undo";
                   const auto limited =
                       disks.items_size() == 1 ? limits_text(disks.items(0).disk().io()) : "";
                   return disks_text(disk_items_of(disks), inv, columns) +
                          (disks.items_size() == 1
                               ? pending_growth_text(disks.items(0)) +
                                     pending_move_text(disks.items(0), inv.names())
                               : "") +
                          (limited.empty() ? "" : "limited to " + limited + "\n") +
                          (in_full && disks.items_size() == 1
                               ? verify_text(disks.items(0), inv.names()) +
                                     saved_blocks_text(disks.items(0), inv.names())
                               : "");
                 },
                 disk_answer_json}}};
  return all;
}

}  // namespace blixard::cli
