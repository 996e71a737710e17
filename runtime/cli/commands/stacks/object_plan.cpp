// See object_plan.hpp.
#include "runtime/cli/commands/stacks/object_plan.hpp"

#include <algorithm>

#include "messages/check.hpp"
#include "messages/domain/networks.hpp"
#include "messages/limits.hpp"
#include "messages/proto.hpp"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/core/quantities.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

/// Returns the settings of the object that the command would create.
settings settings_created_by(const pb::Command& c) {
  if (c.has_network_create()) return settings_of(c.network_create());
  if (c.has_rule_create()) return settings_of(c.rule_create());
  if (c.has_service_create()) return settings_of(c.service_create());
  if (c.has_policy_create()) return settings_of(c.policy_create().policy());
  if (c.has_quota_set()) return settings_of(c.quota_set().quota());
  if (c.has_vm_create()) {
    pb::Vm vm;
    *vm.mutable_spec() = c.vm_create().spec();
    return settings_of(vm);
  }
  pb::Disk disk;
  disk.set_bytes(c.has_disk_set() ? c.disk_set().bytes() : c.disk_create().bytes());
  disk.set_pool(c.disk_create().pool());
  disk.set_is_protected(c.disk_create().is_protected());
  disk.set_skips_backup(c.disk_set().skips_backup());
  *disk.mutable_io() = c.disk_set().io();
  return settings_of(disk);
}

/// Returns the image that the download will add, as far as it is known before.
pb::Image image_added_by(const request& r) {
  constexpr std::size_t file_id_bytes = 32;
  pb::Query query;
  CHECK(parse(query, r.body));
  const auto& wanted = query.job_start().image();
  pb::Image out;
  out.set_name(wanted.name());
  out.set_tenant(wanted.tenant());
  out.set_checksum(wanted.hash());
  // A plan must not show the credentials that a URL may have.
  const bool is_plain = wanted.url().find_first_of("?@") == std::string::npos;
  out.set_url(is_plain ? wanted.url() : "(not shown)");
  auto& file = *out.add_files();
  file.set_hash(wanted.hash().substr(0, file_id_bytes));
  file.set_format("raw");
  file.set_pool(wanted.pool());
  file.set_disk_bytes(limits::MiB);
  return out;
}

bool is_used_as_cd(const stack_definition& stack, const std::string& image) {
  return std::ranges::any_of(stack.objects, [&](const declared_object& one) {
    const auto drives = one.is->values.find("cdrom");
    return drives != one.is->values.end() && std::ranges::count(drives->second, image) != 0;
  });
}

/// Addresses are matched to networks in any order, and one that is omitted stays.
bool has_all_addresses(setting_values has, setting_values wanted) {
  std::ranges::sort(has);
  std::ranges::sort(wanted);
  return std::ranges::includes(has, wanted);
}

/// Removes each `auto` whose NIC has an address, because --ip auto would keep that one. The values
/// other than IPv6 addresses follow the order of the NICs.
setting_values without_satisfied_auto(const pb::Vm& vm, const setting_values& addresses) {
  const auto& nics = vm.next().nics().empty() ? vm.nics() : vm.next().nics();
  setting_values out;
  for (int at = 0; const auto& text : addresses) {
    const bool is_satisfied = text == from_range && at < nics.size() && is_on_lan(nics[at]) &&
                              !(nics[at].address().empty() && nics[at].address6().empty());
    if (!is_satisfied) out.push_back(text);
    if (const auto address = parse_ip(text); !address || !address->is_6) ++at;
  }
  return out;
}

}  // namespace

const setting_values& values_in(const settings& all, std::string_view key) {
  static const setting_values none;
  const auto found = all.find(key);
  return found == all.end() ? none : found->second;
}

std::string value_in(const settings& all, std::string_view key) {
  const auto& values = values_in(all, key);
  return values.empty() ? std::string{} : values.front();
}

std::uint64_t bytes_in(const settings& all, std::string_view key) {
  return parse_size(value_in(all, key)).value_or(0);
}

object_plan::object_plan(plan_context& shared, const object_id& which, const declaration* is)
    : context(shared), id(which), declared(is), existing(shared.cluster.find(which)) {
  change.mutable_object()->set_kind(id.kind);
  change.mutable_object()->set_tenant(id.tenant);
  change.mutable_object()->set_name(id.name);
  if (existing && id.kind == pb::ObjectRef::VM && existing->vm->desired() == pb::DESIRED_DELETED)
    existing = nullptr;
  if (shared.options.assumes_new) existing = nullptr;
  // Creating a quota or a grant would not fail if one had appeared since.
  if (existing || id.kind == pb::ObjectRef::QUOTA || id.kind == pb::ObjectRef::GRANT)
    revision_ = existing ? existing->meta.revision() : 0;
}

tl::unexpected<error> object_plan::refusal(const std::string& message, std::string hint,
                                           errc code) const {
  const auto place = declared != nullptr ? declared->place + ": " : "";
  return tl::unexpected(
      make_error(code, place + printable(id.label()) + ": " + message, std::move(hint)));
}

tl::expected<invocation, error> object_plan::resolved(object_id target, std::string_view command,
                                                      const settings& values) const {
  if (command.starts_with("disk ")) target.kind = pb::ObjectRef::DISK;  // also a VM's own
  auto out = command_for(command, target, values);
  if (!out) return out;
  if (existing != nullptr && !existing->owner.empty() && command != section_of(id.kind).create)
    out->flags["--tenant"] = {existing->owner};
  return resolve_node_names(context.cluster.nodes(), *out).map([&] { return std::move(*out); });
}

settings object_plan::creation_values() const {
  auto out = declared->values;
  if (id.kind == pb::ObjectRef::VM) {
    out.erase("state");
    for (const auto& key : section_of(id.kind).keys)  // an empty secret says that there is none
      if (key.is_secret && values_in(out, key.name) == setting_values{""}) out.erase(key.name);
  }
  if (id.kind == pb::ObjectRef::DISK)
    for (const char* key : {"vm", "iops", "bandwidth", "backup"}) out.erase(key);
  if (id.kind == pb::ObjectRef::QUOTA) out.try_emplace("vms", setting_values{"none"});
  return out;
}

/// Builds the command that would create the object, which checks the values, and reads them back.
tl::expected<settings, error> object_plan::canonical_values() const {
  const auto created_by = [&](std::string_view command, const settings& values) {
    return resolved(id, command, values).and_then([&](invocation inv) {
      // Like a copy, an existing Windows VM needs no installer.
      if (existing != nullptr && id.kind == pb::ObjectRef::VM) inv.flags["--like"] = {id.name};
      return inv.spec->build(inv, {}).map([&](const request& r) {
        if (id.kind == pb::ObjectRef::IMAGE) return settings_of(image_added_by(r));
        if (id.kind == pb::ObjectRef::GRANT) return values;
        pb::Command built;
        CHECK(parse(built, r.body));
        return settings_created_by(built);
      });
    });
  };
  const auto& all = declared->values;
  if (id.kind == pb::ObjectRef::IMAGE && !value_in(all, "url").starts_with("http://") &&
      !value_in(all, "url").starts_with("https://"))
    return build::refuse("an image needs a url that begins with https:// or http://",
                         "add a local file by hand, and do not declare it; see `help image add`");
  auto out = created_by(section_of(id.kind).create, creation_values());
  if (!out || id.kind != pb::ObjectRef::DISK) return out;
  if (const auto vm = value_in(all, "vm"); !vm.empty() && !is_dns_label(vm))
    return build::refuse("vm: " + build::quoted(vm) +
                         " is not the name of a VM of the disk's tenant");
  settings limits{{"iops", {"0"}}};
  for (const auto& [name, values] : all) {
    if (name == "iops" || name == "bandwidth" || name == "backup") limits[name] = values;
    if (name == "vm" || name == "replicas") (*out)[name] = values;
  }
  return created_by("disk set", limits).map([&](settings more) {
    more.erase("size");
    out->merge(more);
    return *out;
  });
}

tl::expected<settings, error> object_plan::cached_canonical_values() const {
  if (id.kind != pb::ObjectRef::VM) return canonical_values();
  auto& previous = context.previous_vm;
  if (previous.declared != nullptr && previous.tenant == id.tenant &&
      previous.exists == (existing != nullptr) && previous.declared->values == declared->values)
    return previous.canonical;
  auto out = canonical_values();
  if (out) previous = {id.tenant, existing != nullptr, declared, *out};
  return out;
}

/// A tenant's export also has what only the cluster's admins manage, such as its quota.
bool object_plan::may_adopt() const {
  const auto role = context.cluster.role_in("*");
  if (id.kind == pb::ObjectRef::QUOTA || id.kind == pb::ObjectRef::NETWORK)
    return role == pb::ROLE_ADMIN;
  if (id.kind == pb::ObjectRef::GRANT) return context.cluster.role_in(id.tenant) == pb::ROLE_ADMIN;
  if (id.kind == pb::ObjectRef::POLICY && (current.contains("to") || current.contains("from")))
    return context.cluster.role_in(tenant_or_default(value_in(current, "tenant"))) ==
           pb::ROLE_ADMIN;
  return id.kind != pb::ObjectRef::IMAGE || current.contains("tenant") || role >= pb::ROLE_OPERATOR;
}

build::checked object_plan::check_owner() {
  const auto& owner = existing->meta.stack();
  const auto& stack = context.stack.stack;
  if (context.stack.owns(existing->meta) || stack.empty() || !may_adopt()) return {};
  if (owner.empty() && !context.options.adopt)
    return refusal("it exists, but belongs to no stack", "--adopt makes it part of stack " + stack,
                   errc::already_exists);
  if (!owner.empty() && owner != context.options.adopt_from)
    return refusal("it belongs to stack " + printable(owner),
                   "choose another name; --adopt-from " + printable(owner) + " takes it over",
                   errc::already_exists);
  change.set_adopts(true);
  pb::Command command;
  command.set_stack(stack);
  command.set_if_revision(*revision_);
  *command.mutable_stack_adopt()->mutable_object() = change.object();
  if (!existing->owner.empty())
    command.mutable_stack_adopt()->mutable_object()->set_tenant(existing->owner);
  command.mutable_stack_adopt()->set_from(owner);
  context.plan.stages[{plan_phase::adopt}].push_back(
      {.about = id,
       .change = context.plan.summary.changes_size(),
       .send = build::make_request(frame_kind::command, command, {}),
       .trial = command.SerializeAsString()});
  return {};
}

bool object_plan::has_wanted_addresses(std::string_view key) const {
  if (id.kind != pb::ObjectRef::VM || existing == nullptr ||
      values_in(wanted, "network") != values_in(current, "network"))
    return has_all_addresses(values_in(current, key), values_in(wanted, key));
  const auto rest = without_satisfied_auto(*existing->vm, values_in(wanted, key));
  return std::ranges::count(rest, from_range) == 0 &&
         (has_all_addresses(values_in(current, key), rest) ||
          has_all_addresses(values_in(assigned_addresses_of(*existing->vm), key), rest));
}

/// Refuses the new and changed files that a VM's guest would drop.
build::checked object_plan::check_changed_files() const {
  settings given;
  for (const char* key : {"user_data", "network_config"})
    if (changes(key) && wanted.contains(key)) given[key] = values_in(wanted, key);
  if (given.empty() || value_in(declared->values, "skip_cloud_init_check") == "true") return {};
  pb::VmSpec spec;
  spec.set_image(value_in(wanted, "image"));
  if (value_in(wanted, "os") == "windows") spec.set_os(pb::OS_WINDOWS);
  spec.mutable_first_boot()->set_user_data(value_in(given, "user_data"));
  spec.mutable_first_boot()->set_network_config(value_in(given, "network_config"));
  return command_for("vm create", id, given).and_then([&](const invocation& inv) {
    return check_cloud_init_files(inv, spec);
  });
}

build::checked object_plan::compare() {
  auto canonical = cached_canonical_values();
  if (!canonical) return tl::unexpected(declared->locate(id, canonical.error()));
  wanted = std::move(*canonical);
  if (existing != nullptr) current = existing->values();
  for (const auto& key : section_of(id.kind).keys) {
    const bool is_omitted = !declared->values.contains(key.name);
    const bool is_address = key.name == "ip" || key.name == "mac";
    const bool stays = (is_omitted && (key.is_chosen || key.is_secret)) ||
                       (is_address && has_wanted_addresses(key.name));
    if (!stays) continue;
    wanted.erase(key.name);
    if (current.contains(key.name)) wanted[key.name] = current[key.name];
  }
  change.set_action(existing == nullptr ? pb::Plan::CREATE : pb::Plan::CHANGE);
  list_settings();
  if (auto ok = check_changed_files(); !ok) return tl::unexpected(declared->locate(id, ok.error()));
  return existing == nullptr || context.options.compares ? build::checked{} : check_owner();
}

void object_plan::list_settings() {
  change.clear_settings();
  for (const auto& key : section_of(id.kind).keys) {
    const auto& before = values_in(current, key.name);
    const auto& after = values_in(wanted, key.name);
    // A number has a default, so it is missing only where it does not apply.
    const bool has_default = key.of_vm != nullptr && key.of_vm->default_value != 0;
    if (before == after || (has_default && after.empty()) ||
        (existing == nullptr && !declared->values.contains(key.name)))
      continue;
    auto& setting = *change.add_settings();
    setting.set_key(key.name);
    setting.set_is_secret(key.is_secret);
    setting.set_is_omitted(!before.empty() && !declared->values.contains(key.name));
    if (key.is_secret) continue;
    setting.mutable_before()->Add(before.begin(), before.end());
    setting.mutable_after()->Add(after.begin(), after.end());
  }
}

bool object_plan::changes(std::string_view key) const {
  return std::ranges::count(change.settings(), key, &pb::Plan::Setting::key) != 0;
}

settings object_plan::changed_values() const {
  settings out;
  for (const auto& setting : change.settings()) {
    const auto& values = values_in(wanted, setting.key());
    out[setting.key()] = values.empty()
                             ? setting_values{section_of(id.kind).key(setting.key())->by_default}
                             : values;
  }
  return out;
}

build::checked object_plan::run_on(const object_id& target, plan_stage stage,
                                   std::string_view command, const settings& values) {
  if (existing != nullptr && context.stack.stack.empty() && !existing->meta.stack().empty())
    return refusal("it belongs to stack " + printable(existing->meta.stack()),
                   "change it in the files of that stack", errc::already_exists);
  auto inv = resolved(target, command, values);
  // An object keeps the former name of its stack, unless it is created again.
  const bool has_former_name =
      existing != nullptr && target == id && !context.stack.former_name.empty() &&
      existing->meta.stack() == context.stack.former_name && change.action() != pb::Plan::REPLACE;
  if (inv)
    inv->conditions = {has_former_name ? context.stack.former_name : context.stack.stack,
                       target == id ? revision_ : std::nullopt};
  const auto built = inv.and_then([](const invocation& i) { return i.spec->build(i, {}); });
  if (!built) return tl::unexpected(declared ? declared->locate(id, built.error()) : built.error());
  for (const auto& warning : unit_warnings(*inv))
    add_plan_warning(context.plan.summary, id, warning);
  plan_step step{.about = id, .change = context.plan.summary.changes_size()};
  step.send = build::with_conditions(*built, inv->conditions);
  step.trial = step.send->body.text();
  if (command == "image add") {
    pb::Command added;
    auto& image = *added.mutable_image_add()->mutable_image() = image_added_by(*built);
    if (is_used_as_cd(context.stack, id.name)) {
      image.mutable_cd()->set_bios(true);
      image.mutable_cd()->set_uefi(true);
    }
    step.trial = added.SerializeAsString();
  }
  // A node first downloads an image, and tests the target of backups.
  if (command == "image add" ||
      (id.kind == pb::ObjectRef::POLICY && (inv->has("--to") || inv->has("--from")))) {
    step.send.reset();
    step.command = std::move(*inv);
  }
  if (!can_be_tried) step.trial.clear();
  const auto verb = command.substr(command.find(' ') + 1);
  step.creates = existing == nullptr && command == section_of(id.kind).create;
  step.starts_vm = verb == "start" || verb == "resume" || verb == "restart" ||
                   (command == "vm create" && !values.contains("stopped"));
  step.stops_guest = verb == "stop" || verb == "restart";
  step.deletes = verb == "delete" || verb == "revoke";
  last_ = &context.plan.stages[stage].emplace_back(std::move(step));
  has_commands_ = true;
  if (target == id && verb != "start" && verb != "stop" && verb != "resume" && verb != "restart")
    revision_.reset();
  return {};
}

void object_plan::await(plan_stage stage, const object_id& vm, vm_goal goal) {
  context.plan.stages[stage].push_back({.about = vm, .goal = goal, .disk = id.name});
}

void object_plan::note_live_move() {
  if (!changes("pool")) return;
  context.plan.summary.add_notes("`" + command_about("disk move", id.tenant, id.name) + " --pool " +
                                 value_in(wanted, "pool") +
                                 " --live` changes the pool without a restart");
}

void object_plan::finish() {
  auto& summary = context.plan.summary;
  const bool differs = existing == nullptr || !change.settings().empty();
  if (has_commands_ || change.adopts() || (context.options.compares && differs))
    *summary.add_changes() = std::move(change);
  else if (declared != nullptr)
    summary.set_unchanged(summary.unchanged() + 1);
}

}  // namespace blixard::cli
