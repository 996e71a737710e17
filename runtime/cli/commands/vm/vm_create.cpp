// `vm create`. Usually this is a single request, but some flags need more steps:
//
//   --like VM      vm show VM ─► merge its spec with the flags ─► image show ─► vm create
//   NAME...        validate all names and flags ─► one command per name (batch.cpp)
//   --if-missing   vm create ─► rejected ─► vm show NAME ─► compare the VM with the flags
#include <algorithm>
#include <array>
#include <optional>
#include <utility>

#include "messages/domain/labels.hpp"
#include "messages/domain/vm_job.hpp"
#include "messages/domain/vm_pending.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/commands/vm/same_vm.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/vm_flags.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/model/known_images.hpp"

namespace blixard::cli {
namespace {

using namespace build;

/// Returns the VM's spec as a template for --like. Omits everything that only one VM can have:
/// names, addresses, host ports and disk contents.
pb::VmSpec template_of(pb::Vm vm) {
  apply_pending_settings(vm);
  pb::VmSpec out = vm.spec();
  out.clear_attached_bytes();
  out.clear_boots_own_disk();
  if (out.screen()) out.clear_screen();  // the new VM gets a screen by default where possible
  if (is_temporary_image(out.image())) out.clear_image();
  // This restart policy was implied by --on-exit.
  if (is_deleted_on_exit(out)) out.mutable_restart()->clear_when();
  for (const auto& setting : model::vm_settings())
    if (setting.like != model::copying::copied) model::clear_field(out, setting.path());
  for (auto& nic : *out.mutable_nics()) nic.clear_address6();
  if (needs_no_backup(out))  // that says nothing about the new VM's data
    out.mutable_labels()->erase(std::ranges::find(out.labels(), "backup", &pb::Label::key));
  return out;
}

tl::expected<pb::VmSpec, error> spec_from_flags(const invocation& i, pb::VmSpec spec) {
  spec.set_name(i.args[0]);
  spec.set_tenant(tenant_of(i));
  spec.set_desired(i.has("--stopped") ? pb::DESIRED_STOPPED : pb::DESIRED_RUNNING);
  const auto ok = check_vm(i).and_then([&] { return fill_spec(i, spec, spec_kind::new_vm); });
  if (!ok) return tl::unexpected(ok.error());
  return spec;
}

/// Validates the names and flags for several VMs, so that no VM is created if any of the input is
/// invalid.
checked validate_batch(const invocation& i) {
  for (const auto& setting : model::vm_settings())
    if (setting.like == model::copying::unique && i.has(setting.flag))
      return refuse_flag(
          setting.flag,
          "applies to a single VM, but " + std::to_string(i.args.size()) + " VMs are named",
          "omit the flag, or create each VM with a separate command");
  invocation one = i;
  for (const auto& name : i.args) {
    one.args = {name};
    if (auto ok = check_vm(one); !ok) return ok;
  }
  return spec_from_flags(one, {}).and_then([&](const pb::VmSpec& spec) {
    return i.has("--if-missing") ? checked{} : check_cloud_init_files(i, spec);
  });
}

result create_request(const pb::VmSpec& spec, const invocation& i, const request_context& c) {
  pb::Command command;
  command.mutable_vm_create()->set_cold(i.has("--cold"));
  *command.mutable_vm_create()->mutable_spec() = spec;
  if (const auto* known = model::find_known_image(spec.image()); known && spec.memory_bytes() == 0)
    command.mutable_vm_create()->mutable_spec()->set_memory_bytes(known->memory_min_bytes);
  return propose(frame_kind::planned, command, c);
}

class vm_creation final : public procedure {
 public:
  explicit vm_creation(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), op_(plan.op) {}

  task::step start(task_clock now) override {
    if (is_vm_batch(inv_))  // Several names reach this procedure only if invalid.
      if (const auto ok = validate_batch(inv_); !ok) return finish_with(ok.error());
    const auto from_flags = spec_from_flags(inv_, {});  // validate before sending any request
    if (!from_flags) return finish_with(from_flags.error());
    spec_ = *from_flags;
    const auto like = inv_.value("--like");
    if (!like) return send_create(pb::VmSpec{spec_}, now);
    stage_ = stage::fetch_template;
    return send_one(vm_show_request(*like));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    switch (stage_) {
      case stage::fetch_template:
        return got.ok() ? on_template(got.answer->vm(), now) : finish_with(std::move(got));
      case stage::fetch_image:
        return on_image(got, now);
      case stage::create:
        if (got.failure.code == errc::not_found && template_image_deleted_)
          got.failure.hint = "VM " + *inv_.value("--like") +
                             " was created from that image: choose another with --image IMAGE";
        // Whatever the error is, the VM may already exist, so --if-missing looks it up. The
        // exception is a caller without permission to create the VM, who may not see enough of it
        // to compare.
        if (got.ok() || is_transient_failure(got) || got.failure.code == errc::permission_denied ||
            !inv_.has("--if-missing"))
          return finish_with(std::move(got));
        return fetch_existing(std::move(got));
      case stage::fetch_existing:
        return finish_with(compare_with_existing(std::move(got)));
    }
    return finish_with(std::move(got));
  }

 private:
  enum class stage : std::uint8_t { create, fetch_template, fetch_image, fetch_existing };

  [[nodiscard]] request vm_show_request(const std::string& name) const {
    pb::Query query;
    query.mutable_vm_show()->set_tenant(tenant_of(inv_));
    query.mutable_vm_show()->set_name(name);
    return request_for(query);
  }
  [[nodiscard]] request request_for(const pb::Query& query) const {
    request_context c;
    c.timeout_ms = timeout_ms_;
    return make_request(frame_kind::query, query, c);
  }

  task::step on_template(const pb::Vm& other, task_clock now) {
    const auto& file = other.spec().qemu().disk_image();
    const bool has_boot_source =
        inv_.has("--disk-image") || inv_.has("--image") || inv_.has("--kernel");
    if (!file.empty() && !has_boot_source)
      return finish_with(make_error(
          errc::invalid_argument,
          "--like: the disk of VM " + other.spec().name() + " is a host file that cannot be shared",
          "specify another file with --disk-image FILE, or an image with --image IMAGE"));
    if (is_temporary_image(other.spec().image()) && !has_boot_source)
      return finish_with(make_error(
          errc::invalid_argument,
          "--like: VM " + other.spec().name() +
              (other.spec().image().starts_with("import-") ? " was imported"
                                                           : " was restored from a backup") +
              ", so it has no image that other VMs can use",
          "choose an image for this VM with --image IMAGE"));
    const auto spec = spec_from_flags(inv_, template_of(other));
    if (!spec) return finish_with(spec.error());
    if (spec->image().empty()) return send_create(*spec, now);
    stage_ = stage::fetch_image;
    spec_ = *spec;
    pb::Query query;
    query.set_image_show(spec_.image());
    query.set_tenant(std::string{tenant_or_default(spec_.tenant())});
    return send_one(request_for(query));
  }

  /// Enlarges the disk size inherited through --like if the image needs more, then creates the VM.
  task::step on_image(const command_result& got, task_clock now) {
    // The image may be another tenant's.
    if (got.failure.code == errc::not_found && !std::exchange(has_asked_all_tenants_, true)) {
      pb::Query query;
      query.set_image_show(spec_.image());
      return send_one(request_for(query));
    }
    // Without the image's size, the disk could be too small.
    if (!got.ok() && got.failure.code != errc::not_found) return finish_with(got);
    template_image_deleted_ = got.failure.code == errc::not_found && !inv_.has("--image");
    auto spec = spec_;
    if (got.ok() && !inv_.has("--disk"))
      for (const auto& image : got.answer->images().items())
        if (!image.files().empty())
          spec.set_disk_bytes(std::max(spec.disk_bytes(), image.files(0).disk_bytes()));
    return send_create(spec, now);
  }

  task::step fetch_existing(command_result rejection) {
    rejection_ = std::move(rejection);
    stage_ = stage::fetch_existing;
    return send_one(vm_show_request(inv_.args[0]));
  }

  task::step send_create(const pb::VmSpec& spec, task_clock now) {
    stage_ = stage::create;
    spec_ = spec;
    if (const auto ok = check_cloud_init_files(inv_, spec); !ok)
      return inv_.has("--if-missing") ? fetch_existing(result_of(ok.error()))
                                      : finish_with(ok.error());
    request_context c;
    c.now_ms = now.wall_ms;
    c.client = op_.client;
    c.seq = op_.seq;
    c.timeout_ms = timeout_ms_;
    return send_one(create_request(spec, inv_, c));
  }

  /// Returns the existing VM if it matches the request. Otherwise returns the error of the create
  /// request, listing the differing flags if the VM exists.
  command_result compare_with_existing(command_result got) {
    if (!got.ok()) return std::move(rejection_);
    const auto& vm = got.answer->vm();
    if (vm.desired() == pb::DESIRED_DELETED) return std::move(rejection_);
    const auto differing_flags = flags_that_differ(inv_, spec_, vm);
    if (differing_flags.empty()) return got;
    std::string names;
    for (const auto flag : differing_flags)
      names += (names.empty() ? "" : ", ") + std::string{flag};
    rejection_.failure.code = errc::already_exists;
    rejection_.failure.message =
        "VM " + shown_name(vm.spec()) + " already exists and differs in " + names;
    rejection_.failure.hint = matching_hint(vm.spec(), differing_flags);
    return std::move(rejection_);
  }

  /// Returns a hint with the `vm set` command that would make the VM match, if there is such a
  /// command.
  [[nodiscard]] std::string matching_hint(const pb::VmSpec& vm,
                                          std::vector<std::string_view> flags) const {
    const auto is_listed = [&](std::string_view flag) {
      return std::ranges::find(flags, flag) != flags.end();
    };
    for (const auto& one : model::vm_settings())
      for (const auto& other : model::vm_settings())
        if (is_listed(one.flag) && !is_listed(other.flag) && inv_.has(other.flag) &&
            one.takes_along(other))
          flags.push_back(other.flag);
    std::string command = command_about("vm set", vm.tenant(), vm.name());
    for (const auto flag : flags) {
      const bool can_be_set =
          std::ranges::find(set_flags(), flag, &flag_spec::name) != set_flags().end();
      if (!can_be_set || !inv_.has(flag))
        return "choose another name; `" + command_about("vm show", vm.tenant(), vm.name()) +
               "` shows the existing VM";
      for (const auto& value : inv_.values(flag))
        command += " " + std::string{flag} + (value.empty() ? "" : " " + quote_word(value));
    }
    return "`" + command + "` changes the VM to match";
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const operation_id op_;
  stage stage_ = stage::create;
  pb::VmSpec spec_;
  bool has_asked_all_tenants_ = false;
  bool template_image_deleted_ = false;  // the image of the --like VM has been deleted
  command_result rejection_;
};

}  // namespace

bool is_temporary_image(std::string_view image) {
  const std::string_view begin = image.starts_with("import-") ? "import-" : "backup-";
  return image.starts_with(begin) && image.size() == begin.size() + hex_digits(0).size() &&
         image.find_first_not_of("0123456789abcdef", begin.size()) == std::string_view::npos;
}

result build::vm_create(const invocation& i, const request_context& c) {
  const auto spec = spec_from_flags(i, {});
  return spec ? create_request(*spec, i, c) : tl::unexpected(spec.error());
}

std::unique_ptr<procedure> make_vm_creation(const procedure_plan& plan) {
  if (is_vm_batch(plan.inv))
    return validate_batch(plan.inv) ? make_several(plan) : std::make_unique<vm_creation>(plan);
  if (!plan.inv.has("--like") && !plan.inv.has("--if-missing") && !has_cloud_init_file(plan.inv))
    return nullptr;
  return std::make_unique<vm_creation>(plan);
}

}  // namespace blixard::cli
