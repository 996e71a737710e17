// See edit_rules.hpp.
#include "runtime/api/edit_rules.hpp"

#include <algorithm>
#include <array>
#include <optional>

#include "runtime/cli/commands/stacks/sections.hpp"

namespace blixard::api {
namespace {

using json = nlohmann::ordered_json;

/// What does not follow from the declaration of a flag. Lists are "a|b".
struct exception_row {
  std::string_view group;
  std::string_view flag;
  std::optional<std::string_view> reset = {};  // the value that resets it
  std::string_view with = {};
  std::string_view excludes = {};
  std::string_view removal_suffix = {};  // follows the key of an item that is to be removed
};

constexpr auto exception_rows = std::to_array<exception_row>({
    {.group = "policy", .flag = "--label", .with = "vm", .excludes = "all"},
    {.group = "policy", .flag = "--vm", .with = "label", .excludes = "all"},
    {.group = "policy", .flag = "--all", .excludes = "label|vm"},
    {.group = "policy", .flag = "--every", .with = "keep"},
    {.group = "policy", .flag = "--to", .with = "secrets|local_target"},
    {.group = "policy", .flag = "--from", .with = "secrets"},
    {.group = "policy", .flag = "--expect", .reset = ""},
    {.group = "quota", .flag = "--pool", .removal_suffix = "=none"},
    {.group = "notify", .flag = "--webhook", .with = "secret_file"},
    {.group = "notify", .flag = "--smtp", .with = "secret_file"},
    {.group = "sso",
     .flag = "--issuer",
     .with = "client_id|secret_file|cli_client_id|cli_secret_file|ca_file|groups_claim|scope|"
             "session|allow_tokens"},
    {.group = "sso", .flag = "--cli-client-id", .with = "cli_secret_file"},
    {.group = "sso", .flag = "--cli-secret-file", .with = "cli_client_id"},
    {.group = "sso", .flag = "--scope", .reset = "openid profile email"},
});

const cli::flag_spec* flag_of(const std::string& command, std::string_view name) {
  for (const auto& c : cli::command_table())
    if (const auto found = std::ranges::find(c.flags, name, &cli::flag_spec::name);
        found != c.flags.end() && c.name() == command)
      return &*found;
  return nullptr;
}

/// Returns the value that a new object has, if a user could type it.
std::optional<std::string> default_of(const cli::command_spec& c, const cli::flag_spec& flag) {
  for (const auto& section : cli::sections())
    if (const auto* key = section.key(cli::key_of_flag(flag.name));
        section.noun() == c.group && key != nullptr && !key->by_default.empty())
      return key->by_default;
  const auto* of_new = flag_of(std::string{c.group} + " create", flag.name);
  const auto text = (of_new != nullptr ? *of_new : flag).by_default;
  if (text.empty() || text.contains(' ')) return std::nullopt;
  return std::string{text};
}

bool is_nic_setting(const model::vm_setting& s) { return s.field.starts_with("nics"); }

void add_vm_rule(const model::vm_setting& setting, json& rule) {
  for (const auto& other : model::vm_settings())
    if (setting.takes_along(other) ||
        (&other != &setting && is_nic_setting(setting) && is_nic_setting(other)))
      rule["with"].push_back(other.api_name());
  if (setting.change == model::effect::next_start) rule["restart"] = "always";
  if (setting.change == model::effect::when_possible) rule["restart"] = "sometimes";
  if (setting.is_merged()) rule["remove"] = {{"parameter", cli::key_of_flag(setting.remove.flag)}};
  if (setting.parser == model::syntax::mac) rule["required"] = true;  // a NIC keeps its MAC
  const bool is_text = setting.parser == model::syntax::text ||
                       setting.parser == model::syntax::name ||
                       setting.parser == model::syntax::node;
  if (!setting.clear.flag.empty())
    rule["reset"] = {{cli::key_of_flag(setting.clear.flag), true}};
  else if (!setting.requires_flag.empty() || setting.parser == model::syntax::mac)
    rule.erase("reset");
  else if (is_text)
    rule["reset"] = {{setting.api_name(), setting.none}};
}

}  // namespace

json edit_rule_of(const cli::command_spec& command, std::string_view name) {
  const auto* flag = command.verb == "set" ? flag_of(command.name(), name) : nullptr;
  // A single tenant is part of the object's name.
  if (flag == nullptr || (name == "--tenant" && !flag->repeated)) return nullptr;
  const auto key = cli::key_of_flag(name);
  auto rule = json::object();
  if (flag_of(command.name(), "--no-" + std::string{name.substr(2)}) != nullptr)
    rule["reset"] = {{"no_" + key, true}};
  else if (const auto value = default_of(command, *flag))
    rule["reset"] = {{key, *value}};
  for (const auto& setting : model::vm_settings())
    if (command.group == "vm" && setting.flag == name) add_vm_rule(setting, rule);
  for (const auto& row : exception_rows) {
    if (row.group != command.group || row.flag != name) continue;
    if (row.reset) rule["reset"] = {{key, *row.reset}};
    if (!row.with.empty()) rule["with"] = cli::split_choices(row.with);
    if (!row.excludes.empty()) rule["excludes"] = cli::split_choices(row.excludes);
    if (!row.removal_suffix.empty())
      rule["remove"] = {{"parameter", key}, {"suffix", row.removal_suffix}};
  }
  return rule.empty() ? json(nullptr) : rule;
}

}  // namespace blixard::api
