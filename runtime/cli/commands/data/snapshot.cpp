// The `snapshot` commands: definitions, requests and output. A snapshot is an image taken from a
// VM.
#include <algorithm>
#include <array>

#include "messages/domain/file_ids.hpp"
#include "messages/domain/image_holders.hpp"
#include "messages/domain/kept_states.hpp"
#include "messages/domain/levels.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/image.hpp"
#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/warm.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/task_follower.hpp"
#include "runtime/cli/core/tenant_names.hpp"
#include "runtime/describe/reasons.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::array vm_and_name{
    arg_spec{.name = "VM", .kind = completes::vm},
    arg_spec{.name = "SNAPSHOT", .kind = completes::name, .optional = true}};
constexpr std::array name_arg{
    arg_spec{.name = "SNAPSHOT", .kind = completes::listed, .choices = "snapshot"}};
constexpr std::array snapshot_flags{tenant};
constexpr std::array snapshot_create_flags{
    flag_spec{.name = "--memory",
              .help = "also save the running guest's memory, for warm starts; clones get any "
                      "secrets in that memory"},
    freeze_flag, tenant, time_limit};
constexpr std::array snapshot_restore_flags{
    flag_spec{.name = "--restart",
              .help = "shut the VM down first if it runs, and start it again; disks that are newer "
                      "than the snapshot stay as they are",
              .level = workflows_level},
    flag_spec{.name = "--save-as",
              .value = "NAME",
              .help = "keep the present state as the snapshot VM@NAME, which does not expire",
              .kind = completes::name},
    flag_spec{.name = "--discard",
              .help =
                  "do not keep the present state; by default it stays as a snapshot for as long "
                  "as the trash keeps VMs"},
    flag_spec{.name = "--cold", .help = "boot normally, even if the snapshot has saved memory"},
    flag_spec{
        .name = "--force",
        .help = "restore even if the snapshot is of an earlier VM or disk with the same name"},
    tenant,
    yes};
constexpr std::array snapshot_list_flags{of_tenant, limit, after, stale};

/// Returns the full name under which the cluster stores the snapshot.
tl::expected<std::string, error> full_snapshot_name(const invocation& i, std::string_view name) {
  if (is_dns_label(name)) return std::string{name};
  if (const auto with_vm = parse_snapshot_arg(i, name)) return with_vm->text();
  return refuse(build::quoted(name) + " is not a name", label_hint(name));
}

/// A snapshot's full name, and the VM that it belongs to.
struct snapshot_ref {
  std::string tenant;
  std::string vm;
  std::string name;
};

/// Parses "VM SNAPSHOT" or "VM@SNAPSHOT". In the second form the name is scoped to the VM, so
/// several VMs can use the same name.
tl::expected<snapshot_ref, error> snapshot_named_in(const invocation& i) {
  if (i.args.size() > 1) {
    const auto name = check_vm(i).and_then([&] { return full_snapshot_name(i, i.arg(1)); });
    if (!name) return tl::unexpected(name.error());
    // Saved memory belongs to one tenant, so such a snapshot never gets a plain name.
    if (i.has("--memory") && is_dns_label(*name))
      return snapshot_ref{tenant_of(i), i.args[0],
                          snapshot_name{tenant_of(i), i.args[0], *name}.text()};
    return snapshot_ref{tenant_of(i), i.args[0], *name};
  }
  const auto parsed_name = parse_snapshot_arg(i, i.arg(0));
  if (!parsed_name)
    return refuse(build::quoted(i.arg(0)) + " is not of the form VM@SNAPSHOT",
                  "include the VM's name, such as web@before-update");
  if (i.has("--tenant") && parsed_name->tenant != tenant_of(i))
    return refuse(build::quoted(i.arg(0)) + " is not a snapshot of tenant " + tenant_of(i),
                  "omit either --tenant or the tenant in the name");
  return snapshot_ref{parsed_name->tenant, parsed_name->vm, parsed_name->text()};
}

tl::expected<pb::SnapshotTake, error> snapshot_to_take(const invocation& i) {
  const auto wanted = snapshot_named_in(i);
  if (!wanted) return tl::unexpected(wanted.error());
  return freeze_seconds_of(i).map([&](std::uint32_t freeze_seconds) {
    pb::SnapshotTake out;
    out.set_tenant(wanted->tenant);
    out.set_vm(wanted->vm);
    out.set_name(wanted->name);
    out.set_memory(i.has("--memory"));
    out.set_freeze_seconds(freeze_seconds);
    return out;
  });
}

/// Validates the command line. The procedure below does the actual work.
result create_snapshot(const invocation& i, const request_context& c) {
  return snapshot_to_take(i).map([&](const pb::SnapshotTake& wanted) {
    pb::Query query;
    *query.mutable_job_start()->mutable_snapshot() = wanted;
    return make_request(frame_kind::local, query, c);
  });
}

class snapshot_create final : public procedure {
 public:
  explicit snapshot_create(const procedure_plan& plan)
      : timeout_ms_(plan.timeout_ms),
        snapshot_(snapshot_to_take(plan.inv)),
        job_("snapshot " + plan.inv.args.back(), timeout_ms_) {}

  task::step start(task_clock /*now*/) override {
    return snapshot_ ? check_name() : finish_with(snapshot_.error());
  }
  task::step on_reply(const reply& r, task_clock /*now*/, std::size_t which) override {
    if (which != 0) {
      auto next = job_.on_reply(r);
      return next ? std::move(*next) : on_job_end();
    }
    auto got = result_of(r);
    if (got.ok())
      return finish_with(result_of(
          make_error(errc::already_exists, "image '" + snapshot_->name() + "' already exists",
                     hint_for_taken_name(got.answer->images()), {.names = {snapshot_->name()}})));
    if (got.failure.code != errc::not_found) return finish_with(std::move(got));
    pb::JobStart what;
    what.set_lasts(true);
    *what.mutable_snapshot() = *snapshot_;
    return job_.start(std::move(what), {});
  }
  task::step on_timer(task_clock /*now*/) override { return job_.on_timer(); }
  std::vector<request> cleanup_requests() override { return job_.cleanup_requests(); }
  [[nodiscard]] std::uint64_t background_task() const override { return job_.task_id(); }
  [[nodiscard]] std::string background_hint() const override { return job_.background_hint(); }

 private:
  [[nodiscard]] std::string hint_for_taken_name(const pb::ImageItems& existing) const {
    const auto& name = snapshot_->name();
    if (is_dns_label(name))
      return "`snapshot create " + snapshot_->vm() + "@" + name +
             "` uses that name for this VM only";
    for (const auto& image : existing.items()) {
      const auto& source = image.source();
      if (source.vm_deleted()) return "it belongs to a deleted VM; choose another name";
      if (source.vm_id() != 0 && source.vm() != snapshot_->vm())
        return "it belongs to the VM that is now called " + source.vm() + "; choose another name";
    }
    return "choose another name, or delete the existing snapshot first";
  }

  [[nodiscard]] task::step on_job_end() const {
    const auto was_copied = [](const pb::ImageFile& file) {
      return file.own_bytes() != 0 && kind_of_file(file.hash()) == file_kind::hashed;
    };
    auto last = finish_with(job_.end());
    if (job_.end().ok() &&
        std::ranges::any_of(job_.end().answer->job().image().files(), was_copied))
      last.note = "the data was copied, because its file system has no reflinks (XFS has them)";
    return last;
  }

  [[nodiscard]] task::step check_name() const {
    pb::Query q;
    q.set_image_show(snapshot_->name());
    q.set_tenant(snapshot_->tenant());
    request_context c;
    c.timeout_ms = timeout_ms_;
    return send_one(make_request(frame_kind::query, q, c));
  }

  const std::uint32_t timeout_ms_;
  const tl::expected<pb::SnapshotTake, error> snapshot_;
  node_job job_;
};

std::unique_ptr<procedure> make_create(const procedure_plan& plan) {
  return within_time_limit(plan, std::make_unique<snapshot_create>(plan));
}

tl::expected<pb::SnapshotRestore, error> rollback_of(const invocation& i) {
  const auto wanted = snapshot_named_in(i);
  if (!wanted) return tl::unexpected(wanted.error());
  if (const auto saved = i.value("--save-as"); saved && !is_dns_label(*saved))
    return refuse_value("--save-as", build::quoted(*saved) + " is not a name", label_hint(*saved));
  if (i.has("--save-as") && i.has("--discard"))
    return refuse("--save-as and --discard cannot be combined");
  pb::SnapshotRestore out;
  out.set_tenant(wanted->tenant);
  out.set_vm(wanted->vm);
  out.set_image(wanted->name);
  out.set_cold(i.has("--cold"));
  out.set_force(i.has("--force"));
  out.set_discard(i.has("--discard"));
  return out;
}

bool is_single_entry(const invocation& i) { return i.has("--discard") && !i.has("--restart"); }

result restore(const invocation& i, const request_context& c) {
  return rollback_of(i).and_then([&](const pb::SnapshotRestore& wanted) -> result {
    pb::Command command;
    *command.mutable_snapshot_restore() = wanted;
    if (is_single_entry(i)) return propose(frame_kind::command, command, c);
    pb::WorkflowStart start;
    *start.mutable_rollback()->mutable_restore() = wanted;
    start.mutable_rollback()->set_restart(i.has("--restart"));
    start.mutable_rollback()->set_save_as(i.value("--save-as").value_or(""));
    return workflow_request(start, c);
  });
}

class rollback_procedure final : public workflow_procedure {
 public:
  using workflow_procedure::workflow_procedure;

 private:
  task::step on_success(task_clock /*now*/) override {
    const auto& task = follower_.seen();
    return send_one(show_vm_or_disk(task.tenant(), task.vm(), false, {.timeout_ms = timeout_ms_}));
  }
};

std::unique_ptr<procedure> make_snapshot_restore(const procedure_plan& plan) {
  return is_single_entry(plan.inv) ? nullptr : std::make_unique<rollback_procedure>(plan);
}

result delete_snapshot(const invocation& i, const request_context& c) {
  const std::string owner{tenant_in(i.arg(0))};
  const auto name = full_snapshot_name(i, i.arg(0).substr(owner.empty() ? 0 : owner.size() + 1));
  if (!name) return tl::unexpected(name.error());
  pb::Command command;
  command.set_image_delete(*name);
  if (is_dns_label(*name)) command.set_tenant(i.value("--tenant").value_or(owner));
  return propose(frame_kind::command, command, c);
}

result list_snapshots(const invocation& i, const request_context& c) {
  const auto most = limit_flag(i);
  if (!most) return tl::unexpected(most.error());
  pb::Query query;
  query.mutable_image_list()->set_limit(*most);
  query.mutable_image_list()->set_after(i.value("--after").value_or(""));
  return read_request(query, i, c);
}

// ---------------------------------------------------------------- output

std::vector<pb::Image> snapshots_in(const pb::ImageItems& images) {
  std::vector<pb::Image> out;
  std::ranges::copy_if(images.items(), std::back_inserter(out), &pb::Image::has_source);
  return out;
}

std::string snapshots_text(const pb::ImageItems& images, const node_names& names) {
  const auto snapshots = snapshots_in(images);
  if (snapshots.empty())
    return "no snapshots\n" + truncation_note(images.truncated(), images.next());
  const bool any_memory = std::ranges::any_of(snapshots, &pb::Image::has_memory);
  constexpr std::ptrdiff_t memory_column = 5;
  std::vector<std::string> titles{"SNAPSHOT", "VM", "TAKEN", ">DISK", ">SPACE", "FROZEN", "NODES"};
  if (any_memory) titles.insert(titles.begin() + memory_column, ">MEMORY");
  text_table table(std::move(titles));
  std::string warning;
  std::string expiries;
  for (const auto& one : snapshots) {
    if (const auto until_ms = expiry_ms_of(one); until_ms != 0)
      expiries += printable(one.name()) + " was kept by a rollback, " +
                  (one.source().kept().is_superseded() ? "and is deleted once no disk needs it"
                                                       : "until " + format_utc(until_ms)) +
                  "\n";
    if (is_suspect(one.source()))
      warning =
          "warning: " + suspect_warning("each marked snapshot", one.source().provenance()) + "\n";
    std::vector<std::string> cells{
        one.name(),
        shown_name(one.source().tenant(), one.source().vm()) +
            (one.source().is_of_earlier_vm() ? " (an earlier VM)"
             : one.source().vm_deleted()     ? " (deleted)"
                                             : ""),
        format_utc(one.created_ms()) + (is_damaged(one)            ? " (damaged)"
                                        : is_suspect(one.source()) ? " (suspect)"
                                                                   : ""),
        format_size(one.files(0).disk_bytes()),
        format_size(space_of(one)),
        dash_if(one.has_memory(), one.source().frozen() ? "yes" : "no"),
        dash_if(one.files(0).nodes().empty(), names.of(one.files(0).nodes()))};
    if (any_memory)
      cells.insert(cells.begin() + memory_column,
                   dash_if(!one.has_memory(), format_size(one.memory().memory_bytes())));
    table.add(std::move(cells));
  }
  return table.str() + expiries + warning + truncation_note(images.truncated(), images.next());
}

std::string rolled_back_text(const command_result& r, const invocation& inv,
                             std::size_t /*columns*/) {
  const auto& vm = r.answer->vm();
  std::string out = vm_line(vm, inv.names());
  for (const auto& event : vm.events()) {
    if (event.index() < (r.task_id != 0 ? r.task_id : r.index.value())) continue;
    if (event.why().code() == pb::Why::STATE_KEPT)
      out += printable(describe::sentence_for(event.why())) + "\n";
    if (event.why().code() != pb::Why::BACK_WITHOUT_DISK) continue;
    for (const auto& disk : event.why().names())
      out += printable("disk '" + disk +
                       "' of the snapshot is not attached and was not rolled back: if it still "
                       "exists, run `" +
                       command_about("disk attach " + disk, vm.spec().tenant(), vm.spec().name()) +
                       "` and restore again") +
             "\n";
  }
  return out;
}

}  // namespace

const resource& snapshot_resource() {
  static const resource all{
      .commands =
          {{"snapshot", "create", vm_and_name, snapshot_create_flags,
            "snapshot a VM's disks, for a rollback or as an image",
            "snapshot create web@before-update", contract::change(harmless, "Image").waits(),
            action::request, create_snapshot, make_create},
           {"snapshot", "list", no_args, snapshot_list_flags, "list all snapshots", "snapshot list",
            contract::read("SnapshotList"), action::request, list_snapshots},
           {"snapshot", "restore", vm_and_name, snapshot_restore_flags,
            "roll back a VM's disks to a snapshot", "snapshot restore web@before-update --restart",
            contract::log_entry(
                destroys("The VM's disks return to the snapshot. Their present content is first "
                         "kept as a snapshot, unless you discard it or the trash is off."),
                "Vm|StartedTask")
                .waits()
                .needs(workflows_level, "--discard"),
            action::request, restore, make_snapshot_restore},
           {"snapshot", "delete", name_arg, snapshot_flags, "delete a snapshot that no VM uses",
            "snapshot delete web@before-update",
            contract::log_entry(destroys("The snapshot is deleted permanently.")), action::request,
            delete_snapshot}},
      .views = {
          {pb::Answer::kImagesFieldNumber,
           [](const command_result& r, const invocation& inv, std::size_t) {
             const auto& images = r.answer->images();
             const bool is_new = inv.spec->verb == "create" && images.items_size() == 1;
             return snapshots_text(images, inv.names()) +
                    (is_new ? memory_snapshot_warning(images.items(0)) : "");
           },
           [](const command_result& r, const invocation* inv) {
             const auto snapshots = snapshots_in(r.answer->images());
             if (inv != nullptr && inv->spec->verb == "create" && snapshots.size() == 1)
               return image_json(snapshots[0]);
             return page_json("snapshots", snapshots, image_json, r.answer->images().truncated(),
                              r.answer->images().next());
           }},
          {pb::Answer::kVmFieldNumber, rolled_back_text,
           [](const command_result& r, const invocation*) { return vm_json(r.answer->vm()); }}}};
  return all;
}

}  // namespace blixard::cli
