// `backup restore` from a file or stream: recreates the VM that a backup's manifest describes
// (manifest.hpp), using the steps of vm_from_files.hpp. A cancelled restore leaves nothing on the
// nodes.
#include <algorithm>
#include <optional>

#include "messages/domain/provenance.hpp"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/backups/archive/restore_plan.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/cli/commands/data/backup_archive.hpp"
#include "runtime/cli/commands/data/upload.hpp"
#include "runtime/cli/commands/data/vm_backup.hpp"
#include "runtime/cli/commands/data/vm_from_files.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/core/node_job.hpp"

namespace blixard::cli {
namespace {

using namespace build;

class restore_from_file final : public vm_from_files {
 public:
  /// Uploads from an archive are never kept, because a later attempt cannot resume them.
  explicit restore_from_file(const procedure_plan& plan)
      : vm_from_files(plan, plan.inv.stream != nullptr ? keep_uploads::never
                                                       : keep_uploads::unless_cancelled) {
    if (inv().stream != nullptr) archive_.emplace(*inv().stream);
  }

  task::step start(task_clock /*now*/) override {
    if (const auto validated = inv().spec->build(inv(), {}); !validated)
      return finish_with(validated.error());
    auto found = archive_ ? archive_->begin()
                          : archive_reader::read<archive::manifest>{archive::read_manifest(
                                expand_home(inv().args[0], home_directory()))};
    if (!found) return finish_with(found.error());
    if (!*found) return wait_for_stream();
    manifest_ = std::move(**found);
    if (inv().has("--tenant")) manifest_.spec.set_tenant(tenant_of(inv()));
    return manifest_.cluster == 0 ? plan_vm() : send_one(local_status(context().timeout_ms));
  }

 private:
  task::step on_status(const command_result& got) {
    if (!got.ok()) return finish_with(got);
    if (manifest_.cluster == got.answer->status().cluster_id()) manifest_.cluster = 0;
    return plan_vm();
  }

  task::step plan_vm() {
    auto vm =
        restore_options_of(inv()).and_then([&](const auto& as) { return vm_of(manifest_, as); });
    if (!vm) return finish_with(vm.error());
    create_ = std::move(*vm);
    if (const auto opened = open_files(); !opened) return finish_with(opened.error());
    const auto& spec = create_.spec();
    return send_one(show_vm_or_disk(spec.tenant(), spec.name(), false, context()));
  }

  /// Validates and opens all files up front, so that each upload reads the validated file even if
  /// its path is replaced later.
  tl::expected<void, error> open_files() {
    if (auto ok = archive_ ? checked{} : archive::check_files(manifest_); !ok) return ok;
    std::string all;
    for (const auto& f : manifest_.files) {
      const auto what = f.disk.empty() ? create_.spec().name() : f.disk;
      auto& file = add_file({"disk " + what, f.path, context().timeout_ms}, f.path);
      if (archive_)
        file.open([this](std::size_t bytes) { return archive_->next(bytes); }, f.bytes);
      else if (auto ok = file.open(); !ok)
        return ok;
      all += std::to_string(file.id()) + "/";
    }
    // The names of temporary images are cluster-wide, so include the tenant.
    if (const auto owner = tenant_or_default(create_.spec().tenant()); owner != default_tenant)
      all += owner;
    // The same files give the same image name, so the result of an earlier attempt is reused.
    image_ = image_of(manifest_, "backup-" + hex_digits(hash_text(all)), create_.spec().name());
    create_.mutable_spec()->set_image(image_.name());
    return {};
  }

  /// Checks that the VM's name is free. The cluster's status may come before that answer.
  task::step on_first_answer(command_result got, task_clock now) override {
    if (!create_.has_spec()) return on_status(got);
    if (got.ok())
      return finish_with(make_error(errc::already_exists,
                                    "VM '" + create_.spec().name() + "' already exists",
                                    "restore under another name with `backup restore FILE NAME`",
                                    {.names = {create_.spec().name()}}));
    if (got.failure.code != errc::not_found) return finish_with(std::move(got));
    pb::VmCheck wanted;
    *wanted.mutable_create() = create_;
    *wanted.mutable_image() = image_;
    return check(std::move(wanted), now);
  }

  task::step on_check(command_result got) override {
    if (!got.ok()) return finish_with(std::move(got));
    image_.set_tenant(std::string{tenant_or_default(create_.spec().tenant())});
    auto next = transfer("backup " + inv().args[0]);
    pb::BackupReturn planned;
    *planned.mutable_create() = create_;
    *planned.mutable_image() = image_;
    next.note = archive::describe_restore(manifest_, planned, *got.answer);
    if (got.answer->vm().why().code() == pb::Why::RESTORE_HELD)
      why_stopped_ = std::exchange(next.note, {});
    return next;
  }

  [[nodiscard]] std::string warning() const override {
    if (!is_suspect(manifest_.provenance, manifest_.stopped)) return why_stopped_;
    return suspect_warning("the backup", manifest_.provenance) +
           (why_stopped_.empty() ? "" : "; " + why_stopped_);
  }

  [[nodiscard]] pb::ImageImport image_to_add() const override {
    const auto& files =
        (archive_ ? archive_->current_manifest() : manifest_).files;  // with their hashes
    pb::ImageImport out;
    out.set_name(image_.name());
    out.set_passing(true);
    out.set_tenant(image_.tenant());
    out.set_vm(create_.spec().name());
    out.set_upload(id_of_file(0));
    out.set_hash(files.front().sha256);
    for (std::size_t i = 1; i < files.size(); ++i) {
      auto& more = *out.add_more();
      more.set_disk(image_.files(static_cast<int>(i)).disk());
      more.set_upload(id_of_file(i));
      more.set_hash(files[i].sha256);
    }
    return out;
  }

  [[nodiscard]] pb::VmCreate vm_to_create(const pb::Image& /*image*/) const override {
    return create_;
  }

  [[nodiscard]] pb::VmCreate vm_to_adopt() const override {
    auto out = create_;
    out.mutable_spec()->set_image(manifest_.spec.image());
    return out;
  }

  std::optional<archive_reader> archive_;  // if set, replaces the local files
  archive::manifest manifest_;
  pb::VmCreate create_;
  pb::Image image_;
  std::string why_stopped_;
};

}  // namespace

tl::expected<pb::RestoreWishes, error> restore_options_of(const invocation& i) {
  if (i.has("--as") && !i.arg(1).empty()) return refuse("the new name is given twice", "omit --as");
  pb::RestoreWishes out;
  out.set_name(i.value("--as").value_or(std::string{i.arg(1)}));
  if (const auto& name = out.name(); (i.has("--as") || !name.empty()) && !is_dns_label(name))
    return refuse(build::quoted(name) + " is not a name", label_hint(name));
  if (i.has("--accept-loss") && !i.has("--replace"))
    return refuse_flag("--accept-loss", "needs --replace");
  if (i.has("--restart") && !i.has("--replace")) return refuse_flag("--restart", "needs --replace");
  for (const std::string_view flag : {"--stopped", "--accept-loss"})
    if (i.has(flag) && i.has("--restart"))
      return refuse_flag(flag, "cannot be combined with --restart");
  for (const std::string_view flag : {"--replace", "--no-publish", "--ip", "--port"})
    if (i.has(flag) && i.has("--disk"))
      return refuse_flag(flag, "cannot be combined with --disk, which restores a detached disk");
  out.set_disk(i.value("--disk").value_or(""));
  out.set_pool(i.value("--pool").value_or(""));
  if (i.has("--pool") && !is_dns_label(out.pool()))
    return refuse_value("--pool", build::quoted(out.pool()) + " is not a name", "see `pool list`");
  if (i.has("--dry-run") && i.has("--no-wait"))
    return refuse_flag("--dry-run", "cannot be combined with --no-wait");
  for (const std::string_view flag : {"--no-publish", "--ip", "--port"})
    if (i.has(flag) && i.has("--replace"))
      return refuse(
          std::string{flag} + " cannot be combined with --replace, which keeps the VM's settings",
          "see `help vm set`");
  out.set_replace(i.has("--replace"));
  out.set_accept_loss(i.has("--accept-loss"));
  out.set_stopped(i.has("--stopped"));
  out.set_is_single(true);
  out.set_others_are_off(i.has("--others-are-off"));
  out.set_accepts_host(i.has(accept_host_flag.name));
  out.set_no_publish(i.has("--no-publish"));
  for (auto address : i.values("--ip")) {
    if (address.ends_with("/32")) address.resize(address.size() - 3);
    if (!parse_ipv4(address))
      return refuse_value("--ip", build::quoted(address) + " is not an IPv4 address",
                          "such as 10.77.0.50");
    out.add_addresses(address);
  }
  pb::VmSpec spec;
  if (auto ok = add_ports(i, spec); !ok) return tl::unexpected(ok.error());
  for (const auto& given : spec.ports()) {
    auto& port = *out.add_ports();
    port.set_host(given.host());
    port.set_guest(given.guest());
  }
  return out;
}

result build::backup_restore(const invocation& i, const request_context& c) {
  if (restores_all(i)) return restore_all(i, c);
  if (i.has("--start"))
    return refuse_flag("--start", "is only for --all",
                       "a single VM starts unless --stopped is given");
  if (i.has("--vm") && !i.args.empty())
    return refuse("FILE and --vm cannot be combined", "to rename the restored VM, use --as NAME");
  if (i.has("--vm"))
    return backup_choice_of(i).and_then([&](const auto&) { return fetch_backup(i, c); });
  if (i.args.empty())
    return refuse("no backup is specified",
                  "specify a backup FILE, or --vm VM or --all for backups on a target");
  for (const std::string_view flag : {"--taken", "--before", "--cluster", "--from", "--secrets",
                                      "--replace", "--disk", "--dry-run"})
    if (i.has(flag))
      return refuse_flag(flag, "is for a backup on a target, not for a FILE",
                         "use --vm VM instead of FILE");
  const auto options = restore_options_of(i);
  if (!options) return tl::unexpected(options.error());
  pb::Command command;
  auto& spec = *command.mutable_vm_create()->mutable_spec();
  spec.set_name(options->name());
  if (auto ok = add_ports(i, spec); !ok) return tl::unexpected(ok.error());
  return propose(frame_kind::planned, command, c);
}

std::unique_ptr<procedure> make_backup_restore(const procedure_plan& plan) {
  if (restores_all(plan.inv)) return make_restore_all(plan);
  if (plan.inv.has("--vm") && plan.inv.args.empty()) return make_backup_fetch(plan);
  return within_time_limit(plan, std::make_unique<restore_from_file>(plan));
}

}  // namespace blixard::cli
