#include "runtime/cli/commands/vm/vm_flags.hpp"

#include <algorithm>
#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/levels.hpp"
#include "messages/domain/objects.hpp"
#include "messages/domain/vm_job.hpp"
#include "runtime/base/text/ipv4.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/commands/vm/vm_windows.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

using namespace build;
using model::backend_rule;
using model::effect;
using model::syntax;
using model::vm_setting;

// ---------------------------------------------------------------- the lists of flags

completes completion_of(syntax parser) {
  if (parser == syntax::choice) return completes::choice;
  if (parser == syntax::name || parser == syntax::device || parser == syntax::network)
    return completes::name;
  if (parser == syntax::number) return completes::number;
  if (parser == syntax::vm) return completes::vm;
  if (parser == syntax::image) return completes::listed;
  if (parser == syntax::node) return completes::node;
  const bool is_local_file =
      parser == syntax::ssh_keys || parser == syntax::user_data || parser == syntax::network_config;
  return is_local_file ? completes::file : completes::nothing;
}

/// A list of flags that owns the texts which they refer to.
class flag_list {
 public:
  void add(const flag_spec& flag) { flags_.push_back(flag); }

  void add(const vm_setting& setting, spec_kind what) {
    const bool is_change = what == spec_kind::change;
    std::string words;
    for (const auto& choice : split_choices(setting.choices))
      words += (words.empty() ? "" : "|") + choice.substr(0, choice.find('='));
    const bool is_delayed = is_change && setting.change != effect::immediately;
    add({.name = setting.flag,
         .value = setting.value,
         .help = is_change && !setting.set_help.empty() ? setting.set_help : setting.help,
         .kind = completion_of(setting.parser),
         .repeated = setting.is_repeated,
         .choices = texts_.emplace_back(setting.parser == syntax::image ? "image" : words),
         .by_default = texts_.emplace_back(is_change ? "" : setting.shown_default()),
         .effect = is_delayed ? model::effect_text(setting.change) : "",
         .group = setting.group,
         .level = is_change && setting.flag == "--disk" ? vm_set_disk_level : setting.level});
    if (setting.parser == syntax::password_hash)
      flags_.emplace_back(ask_password).group = setting.group;
  }

  void add(const model::undo_flag& undo, const vm_setting& setting) {
    if (undo.flag.empty()) return;
    add({.name = undo.flag,
         .value = undo.value,
         .help = undo.help,
         .repeated = !undo.value.empty(),
         .group = setting.group,
         .level = setting.level});
  }

  [[nodiscard]] std::span<const flag_spec> flags() const { return flags_; }

 private:
  std::deque<std::string> texts_;
  std::vector<flag_spec> flags_;
};

flag_list make_create_flags() {
  flag_list out;
  out.add(flag_spec{.name = "--like",
                    .value = "VM",
                    .help = "copy the settings of this VM, except its addresses, ports and data; "
                            "other flags override them",
                    .kind = completes::vm});
  out.add(flag_spec{.name = "--if-missing",
                    .help = "succeed if the VM already exists with matching settings"});
  for (const auto& setting : model::vm_settings()) {
    out.add(setting, spec_kind::new_vm);
    if (setting.clear.in_create) out.add(setting.clear, setting);
  }
  out.add(skip_cloud_init_check);
  out.add(flag_spec{.name = "--cold",
                    .help = "boot normally, even if --image is a snapshot with saved memory",
                    .group = model::groups::start});
  out.add(flag_spec{.name = "--stopped",
                    .help = "create the VM without starting it",
                    .group = model::groups::start});
  out.add(tenant);
  return out;
}

flag_list make_set_flags() {
  flag_list out;
  out.add(
      flag_spec{.name = "--select",
                .value = "K=V",
                .help = "select VMs by label instead of by name; also K (any value), !K and K!=V",
                .repeated = true});
  for (const auto& setting : model::vm_settings()) {
    if (setting.change == effect::never) continue;
    out.add(setting, spec_kind::change);
    out.add(setting.remove, setting);
    out.add(setting.clear, setting);
  }
  out.add(skip_cloud_init_check);
  out.add(flag_spec{
      .name = "--renew-keys",
      .help = "add Microsoft's 2023 secure boot keys; BitLocker then asks for its recovery key",
      .group = model::groups::hardware});
  out.add(flag_spec{.name = "--reset-variables",
                    .help = "reset the UEFI variables: boot entries, settings and added keys",
                    .group = model::groups::hardware});
  out.add(tenant);
  return out;
}

// ---------------------------------------------------------------- flags that depend on each other

tl::unexpected<error> flags_conflict(std::string_view one, std::string_view other) {
  return refuse(std::string{one} + " and " + std::string{other} + " cannot be combined",
                "use only one of them");
}

/// Returns the first given flag with this rule, or an empty string.
std::string given_flag_with(const invocation& i, backend_rule rule) {
  for (const auto& setting : model::vm_settings())
    if (setting.backend == rule && i.has(setting.flag)) return std::string{setting.flag};
  return {};
}

/// Sets the backend that --backend or the other flags select.
checked choose_backend(const invocation& i, pb::VmSpec& spec) {
  const auto named = i.value("--backend");
  auto process = given_flag_with(i, backend_rule::selects_process);
  auto qemu = given_flag_with(i, backend_rule::selects_qemu);
  if (named) (named == "process" ? process : qemu) = "--backend " + *named;
  if (!process.empty() && !qemu.empty())
    return refuse(process + " selects the process backend, but " + qemu + " selects qemu",
                  "a VM either runs a --command, or boots a guest in QEMU");
  const auto wanted = !process.empty() ? pb::BACKEND_PROCESS
                      : !qemu.empty()  ? pb::BACKEND_QEMU
                                       : spec.backend();
  if (spec.backend() != pb::BACKEND_AUTO && spec.backend() != wanted)
    return refuse_value("--like",
                        "VM " + i.value("--like").value_or("") + " runs " +
                            (wanted == pb::BACKEND_QEMU ? "as a process" : "in QEMU"),
                        "omit either --like or the flags for the other backend");
  spec.set_backend(wanted);
  const auto needs_guest = given_flag_with(i, backend_rule::not_process);
  if (wanted != pb::BACKEND_PROCESS || needs_guest.empty()) return {};
  return refuse_flag(needs_guest, "requires the qemu backend",
                     "a process has no virtual hardware, and uses its host's network");
}

checked check_flags_of(const invocation& i, const vm_setting& setting) {
  if (!i.has(setting.flag)) return {};
  if (!setting.requires_flag.empty() && !i.has(setting.requires_flag))
    return refuse_flag(setting.flag, "needs " + std::string{setting.requires_flag});
  const auto outer = setting.field.substr(0, setting.field.find('.'));
  for (const auto& other : model::vm_settings())
    for (const auto& undo : {other.clear, other.remove})
      if (other.field == outer && undo.is_exclusive && i.has(undo.flag))
        return flags_conflict(setting.flag, undo.flag);
  return {};
}

checked check_other_conflicts(const invocation& i) {
  if (i.has(ask_password.name))
    return i.has("--password-hash")
               ? flags_conflict("--password", "--password-hash")
               : refuse_flag(
                     "--password", "needs a terminal",
                     "in a script, use --password-hash with a hash from `openssl passwd -6`");
  if (i.has("--image") && i.has("--disk-image")) return flags_conflict("--image", "--disk-image");
  if (i.has("--new-tpm") && i.has("--no-tpm")) return flags_conflict("--new-tpm", "--no-tpm");
  return {};
}

checked check_restart_policy(const invocation& i, const pb::VmSpec& spec) {
  const bool restarts = i.has("--restarts") && spec.restart().max_restarts() != 0;
  if (i.value("--restart") != "never" || !(restarts || i.has("--backoff"))) return {};
  return refuse("--restarts and --backoff cannot be combined with --restart never",
                "omit those flags, or use --restart on-failure");
}

checked check_new_placement(const invocation& i, const pb::Placement& placement) {
  if (placement.strategy() == pb::STRATEGY_MANUAL && placement.node() == 0)
    return refuse_flag("--strategy", "manual needs --node", "choose the node with --node NODE");
  for (const char* flag : {"--max-per-node", "--soft", "--spread"})
    if (i.has(flag) && placement.anti_affinity_group().empty())
      return refuse_flag(flag, "needs --anti-affinity",
                         "name the group of VMs, such as --anti-affinity web");
  return {};
}

/// Applies the defaults that depend on other settings.
checked complete_new_vm(const invocation& i, pb::VmSpec& spec) {
  const bool has_restart_flag = i.has("--restart") || i.has("--restarts") || i.has("--backoff");
  if (is_deleted_on_exit(spec) && !has_restart_flag)
    spec.mutable_restart()->set_when(pb::RESTART_NEVER);
  // The next two may be inherited through --like.
  if (spec.copies() == 1 && !i.has("--replica-lag")) spec.clear_copy_lag_seconds();
  if (spec.os() != pb::OS_WINDOWS && !i.has("--hardware")) spec.clear_hardware();
  return check_new_placement(i, *spec.mutable_placement()).and_then([&] {
    return i.value("--os") == "windows" ? fill_windows_defaults(i, spec) : checked{};
  });
}

}  // namespace

std::span<const flag_spec> create_flags() {
  static const auto list = make_create_flags();
  return list.flags();
}

std::span<const flag_spec> set_flags() {
  static const auto list = make_set_flags();
  return list.flags();
}

checked build::fill_spec(const invocation& i, pb::VmSpec& spec, spec_kind what) {
  if (auto ok = check_other_conflicts(i).and_then([&] { return choose_backend(i, spec); }); !ok)
    return ok;
  // Without --network, add unnamed NICs; the state machine matches them to the VM's networks.
  if (what == spec_kind::change && !i.has("--network"))
    for (const char* flag : {"--ip", "--mac", "--nic-name"})
      while (std::cmp_less(spec.nics_size(), i.values(flag).size())) spec.add_nics();
  for (const auto& setting : model::vm_settings()) {
    if (auto ok = check_flags_of(i, setting); !ok) return ok;
    if (i.has(setting.clear.flag)) model::clear_field(spec, setting.path());
    if (!i.has(setting.flag)) continue;
    for (const auto& field : setting.reset_fields()) model::clear_field(spec, field);
    if (auto ok = parse_setting(i, setting, spec); !ok) {
      ok.error().details.flag = setting.flag;
      return ok;
    }
  }
  if (auto ok = check_restart_policy(i, spec); !ok) return ok;
  return what == spec_kind::new_vm ? complete_new_vm(i, spec) : checked{};
}

}  // namespace blixard::cli
