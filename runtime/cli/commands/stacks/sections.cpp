// See sections.hpp.
#include "runtime/cli/commands/stacks/sections.hpp"

#include <algorithm>
#include <array>

#include "messages/check.hpp"
#include "messages/domain/objects.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using object_ref = pb::ObjectRef;

/// Flags that say how to create an object, but not what it is.
constexpr auto action_flags = std::to_array<std::string_view>(
    {"--like", "--if-missing", "--cold", "--stopped", "--no-tpm", "--new-tpm", "--on-node",
     "--sums", "--init", "--merge-secrets", "--existing-user"});

struct section_row {
  object_kind kind;
  std::string_view name;
  std::string_view create;
  bool is_per_tenant = false;
  std::string_view defaults = {};  // "key=value|key=value"
  std::string_view chosen = {};    // "key|key"
  std::string_view secrets = {};
  std::string_view fixed = {};  // besides `tenant` if is_per_tenant
};

constexpr auto section_rows = std::to_array<section_row>({
    {object_ref::QUOTA, "quotas", "quota set", false, "vms=none|vcpus=none|memory=none|disk=none"},
    {object_ref::GRANT, "grants", "access grant", true},
    {object_ref::IMAGE,
     "images",
     "image add",
     false,
     "tenant=*|pool=default",
     {},
     {},
     "tenant|sha256|sha512"},
    {object_ref::NETWORK,
     "networks",
     "network create",
     false,
     "subnet=none|dns=none|nat=on|reserve=none|tenant=none|subnet6=none|gateway=none|gateway6=none|"
     "range=none|floating=none|firewall=off|inbound=tenant|outbound=allow",
     {},
     {},
     "bridge|vlan"},
    {object_ref::RULE, "rules", "rule create", true},
    {object_ref::VM, "vms", "vm create", true},  // the rest is in the table of VM settings
    {object_ref::DISK,
     "disks",
     "disk create",
     true,
     "pool=default|iops=0|bandwidth=0|protection=off|backup=on",
     "pool|replicas|protection",
     {},
     "replicas"},
    {object_ref::SERVICE, "services", "service create", true, {}, "ip", {}, "network|ip"},
    {object_ref::POLICY, "policies", "policy create", false,
     "tenant=default|every=day|on=daily|limit_upload=none|time_limit=12h|freeze_timeout=1m|"
     "local_target=off|check_share=1/"
     "30|cluster=this|pool=none|map_pool=none|map_network=none|late_after=26h",
     "zone", "secrets", "tenant|do|cluster"},
});

const command_spec& command_named(std::string_view name) {
  const auto table = command_table();
  const auto found = std::ranges::find(table, name, &command_spec::name);
  CHECK(found != table.end());
  return *found;
}

void add_keys_without_flags(section& to) {
  const auto add = [&](const char* name, std::string_view value, std::string_view help,
                       std::string_view choices = {}) {
    const auto kind = choices.empty() ? completes::nothing : completes::choice;
    to.keys.push_back({name, {.value = value, .help = help, .kind = kind, .choices = choices}});
  };
  if (to.kind == object_ref::VM)
    add("state", "STATE", "whether the VM runs; any leaves that to others [running]",
        "running|stopped|any");
  if (to.kind == object_ref::IMAGE) add("url", "URL", "where a node downloads the image from");
  if (to.kind == object_ref::GRANT)
    add("role", "ROLE", "the user's role", command_named(to.create).args.back().choices);
  if (to.kind != object_ref::DISK) return;
  add("vm", "VM", "the VM that the disk is attached to");
  for (const auto& flag : command_named("disk set").flags)
    if (flag.name != "--tenant" && to.key(key_of_flag(flag.name)) == nullptr)
      to.keys.push_back({key_of_flag(flag.name), flag});
}

bool is_fixed_key(const section_row& row, const key_spec& key) {
  if (key.of_vm != nullptr)  // `disk move` changes a VM's pool
    return key.of_vm->change >= model::effect::first_boot && key.name != "pool";
  return (row.is_per_tenant && key.name == "tenant") ||
         std::ranges::count(split_choices(row.fixed), key.name) != 0;
}

void take_from_row(const model::vm_setting& setting, key_spec& key) {
  using model::syntax;
  key.of_vm = &setting;
  key.is_chosen = setting.is_chosen;
  key.is_secret = setting.is_secret;
  // For these, `default_text` is the only word with which `vm set` can restore the default.
  const bool lacks_zero = setting.parser == syntax::number || setting.parser == syntax::rate ||
                          setting.parser == syntax::seconds || setting.parser == syntax::network;
  if (lacks_zero && setting.none.empty() && !setting.is_chosen)
    key.by_default = setting.default_text;
}

section make_section(const section_row& row) {
  section out{row.kind, row.name, row.create, row.is_per_tenant};
  for (const auto& flag : command_named(row.create).flags) {
    const bool is_skipped =
        std::ranges::count(action_flags, flag.name) != 0 || flag.offered == offered_in::terminals;
    if (!is_skipped) out.keys.push_back({key_of_flag(flag.name), flag});
  }
  add_keys_without_flags(out);
  const auto all_of_vms = model::vm_settings();
  for (auto& key : out.keys) {
    key.is_chosen = std::ranges::count(split_choices(row.chosen), key.name) != 0;
    key.is_secret = std::ranges::count(split_choices(row.secrets), key.name) != 0;
    for (const auto& pair : split_choices(row.defaults))
      if (pair.starts_with(key.name + "=")) key.by_default = pair.substr(key.name.size() + 1);
    const auto of_vm = std::ranges::find(all_of_vms, key.flag.name, &model::vm_setting::flag);
    if (row.kind == object_ref::VM && of_vm != all_of_vms.end()) take_from_row(*of_vm, key);
    key.is_fixed = is_fixed_key(row, key);
    key.only_grows = key.name == (row.kind == object_ref::VM ? "disk" : "size");
    key.has_conditions = key.name == (row.kind == object_ref::POLICY ? "label" : "require");
  }
  return out;
}

std::string flag_of_key(std::string key) {
  std::ranges::replace(key, '_', '-');
  return "--" + key;
}

// ---------------------------------------------------------------- the schema

json schema_of_key(const key_spec& key) {
  const json scalar{{"type", {"string", "number", "boolean", "null"}}};
  json one = scalar;
  if (key.is_switch()) {
    one = {{"enum", {true, false, "yes", "no", "on", "off", nullptr}}};
  } else if (key.flag.kind == completes::choice) {
    json choices = split_choices(key.flag.choices);
    if (key.flag.choices == "on|off") choices.insert(choices.end(), {true, false});
    choices.push_back(nullptr);
    one = {{"anyOf", {{{"enum", choices}}, {{"type", "string"}, {"pattern", "\\$\\{"}}}}};
  }
  auto forms = json::array({one});
  if (key.flag.repeated || key.name == "command")
    forms.push_back({{"type", "array"}, {"items", one}});
  if (key.has_pairs()) forms.push_back({{"type", "object"}, {"additionalProperties", scalar}});
  json out = forms.size() == 1 ? one : json{{"anyOf", forms}};
  out["description"] = description_of(key.flag);
  out["x-type"] = key.type();
  if (key.is_secret) out["x-secret"] = true;
  if (key.is_fixed) out["x-fixed"] = true;
  if (key.only_grows) out["x-only-grows"] = true;
  if (key.of_vm != nullptr && key.of_vm->refers) out["x-refers"] = true;
  return out;
}

json schema_of_map(json values) {
  return {{"type", {"object", "null"}}, {"additionalProperties", std::move(values)}};
}

json schema_of_object(const section& s) {
  if (s.kind == object_ref::GRANT) {
    const auto role = schema_of_key(*s.key("role"));
    // A grant is not a mapping of its keys, so they are listed apart.
    return {{"anyOf", {role, schema_of_map(role)}},
            {"x-keys", {{"role", role}, {"tenant", schema_of_key(*s.key("tenant"))}}}};
  }
  auto out = schema_of_map(false);
  for (const auto& key : s.keys) out["properties"][key.name] = schema_of_key(key);
  return out;
}

}  // namespace

std::string object_id::label() const {
  if (kind == object_ref::GRANT) return "grant " + name + " in " + tenant;
  return std::string{noun_of(kind)} + " " + (tenant.empty() ? name : shown_name(tenant, name));
}

std::string_view key_spec::type() const noexcept {
  if (is_switch()) return "boolean";
  if (!flag.repeated) return "string";
  return has_pairs() && !has_conditions ? "map" : "list";
}

std::string_view section::noun() const noexcept {
  return kind == object_ref::GRANT ? "grant" : noun_of(kind);
}

const key_spec* section::key(std::string_view key_name) const {
  const auto found = std::ranges::find(keys, key_name, &key_spec::name);
  return found == keys.end() ? nullptr : &*found;
}

std::span<const section> sections() {
  static const auto all = [] {
    std::vector<section> out(section_rows.size());
    std::ranges::transform(section_rows, out.begin(), make_section);
    return out;
  }();
  return all;
}

const section& section_of(object_kind kind) {
  return *std::ranges::find(sections(), kind, &section::kind);
}

json values_json(const key_spec& key, const setting_values& values) {
  if (key.flag.repeated) return values;
  const auto& value = values.front();
  if (key.is_switch()) return value == "true";
  const auto number = parse_unsigned(value);
  return number && key.flag.value == "N" ? json(*number) : json(value);
}

tl::expected<invocation, error> command_for(std::string_view command, const object_id& id,
                                            const settings& values) {
  const auto& of = section_of(id.kind);
  const auto space = command.find(' ');
  std::vector words{std::string{command.substr(0, space)}, std::string{command.substr(space + 1)}};
  std::vector<std::string> args{"--", id.name};
  std::map<std::string, std::string, std::less<>> texts;
  if (of.is_per_tenant) words.insert(words.end(), {"--tenant", id.tenant});
  for (const auto& [name, all] : values) {
    const auto* key = of.key(name);
    if (key == nullptr || key->is_switch()) {
      if (all.front() == "true") words.push_back(flag_of_key(name));
      if (all.front() != "true" && name == "tpm") words.emplace_back("--no-tpm");
    } else if (key->flag.name.empty()) {
      args.push_back(all.front());
    } else if (key->is_file()) {
      words.insert(words.end(), {std::string{key->flag.name}, "the text of " + name});
      for (auto& text = texts[words.back()]; const auto& one : all)
        text += one + (key->flag.repeated ? "\n" : "");
    } else {
      for (const auto& one : all) words.insert(words.end(), {std::string{key->flag.name}, one});
    }
  }
  words.insert(words.end(), args.begin(), args.end());
  auto out = parse_command(words);
  if (out) out->texts = std::move(texts);
  return out;
}

json stack_schema() {
  const auto text = [](const char* what) {
    return json{{"type", "string"}, {"description", what}};
  };
  auto out = schema_of_map(false);
  out["$schema"] = "http://json-schema.org/draft-07/schema#";
  out["title"] = "A Blixard stack";
  out["patternProperties"]["^x-"] = true;
  auto& all = out["properties"];
  all["$schema"] = text("the location of this schema");
  all["stack"] = text("the name of the stack, which owns what its files declare");
  all["tenant"] = text("the tenant of the objects that name none");
  for (const auto& s : sections()) {
    auto& one = all[std::string{s.name}] = schema_of_map(schema_of_object(s));
    one["x-kind"] = s.noun();
    one["x-per-tenant"] = s.is_per_tenant;
  }
  all["profiles"] = schema_of_map(schema_of_object(section_of(object_ref::VM)));
  all["vms"]["additionalProperties"]["properties"]["profile"] = {
      {"type", {"string", "array"}},
      {"items", {{"type", "string"}}},
      {"x-type", "list"},
      {"description", "the profiles whose settings the VM starts from, in order"}};
  return out;
}

}  // namespace blixard::cli
