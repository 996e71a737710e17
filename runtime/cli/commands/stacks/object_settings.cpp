// See object_settings.hpp.
#include "runtime/cli/commands/stacks/object_settings.hpp"

#include <algorithm>
#include <functional>
#include <sstream>

#include "messages/domain/firmware.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/pci_layout.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_job.hpp"
#include "messages/domain/vm_pending.hpp"
#include "messages/limits.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/commands/access/access.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/vm_health.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/model/spec_fields.hpp"

namespace blixard::cli {
namespace {

template <class Items, class Text = std::identity>
setting_values in_order(const Items& items, Text text_of_item = {}) {
  setting_values out;
  for (const auto& item : items) out.push_back(text_of_item(item));
  return out;
}

/// For lists whose order has no meaning.
template <class Items, class Text = std::identity>
setting_values in_any_order(const Items& items, Text text_of_item = {}) {
  auto out = in_order(items, text_of_item);
  std::ranges::sort(out, natural_less);
  return out;
}

constexpr auto pair_setting = [](const auto& pair) { return pair.key() + "=" + pair.value(); };
constexpr auto forward_setting = [](const auto& port) {
  return std::to_string(port.host()) + ":" + std::to_string(port.guest());
};

std::string published_setting(const pb::PublishedPort& port) {
  return forward_setting(port) + (port.udp() ? "/udp" : "");
}

std::string address_setting(const std::string& text) {
  const auto address = parse_ip(text.substr(0, text.find('/')));
  return address ? to_text(*address) : text;
}

std::string prefix_setting(const std::string& text) {
  const auto prefix = parse_prefix(text);
  return prefix ? prefix_text(*prefix) : text;
}

std::string range_setting(const std::string& text) {
  const auto range = parse_ip_range(text);
  return range ? range_text(*range) : text;
}

// ---------------------------------------------------------------- VMs

setting_values nic_values(const pb::VmSpec& spec, model::syntax what) {
  setting_values out;
  for (const auto& nic : spec.nics()) {
    if (what == model::syntax::network)
      out.push_back(nic.network().empty() ? "default" : nic.network());
    if (what == model::syntax::mac && !nic.mac().empty()) out.push_back(hex_encode(nic.mac(), ":"));
    if (what == model::syntax::nic_name)
      out.emplace_back(nic.name().empty() ? automatic_nic_name : nic.name());
    for (const auto* address : {&nic.address(), &nic.address6()})
      if (what == model::syntax::address && !address->empty())
        out.push_back(address_setting(*address));
  }
  while (what == model::syntax::nic_name && !out.empty() && out.back() == automatic_nic_name)
    out.pop_back();
  return out;
}

/// Returns the word that stores the number, or else the number.
std::string choice_setting(const model::vm_setting& setting, std::uint64_t number) {
  auto digits = std::to_string(number);
  for (const auto& choice : split_choices(setting.choices))
    if (choice.ends_with("=" + digits)) return choice.substr(0, choice.find('='));
  return digits;
}

setting_values number_values(const model::vm_setting& setting, std::uint64_t number) {
  using model::syntax;
  if (number == 0 && setting.default_value == 0) return {};
  if (setting.parser == syntax::toggle) return {"true"};
  if (setting.parser == syntax::size || setting.parser == syntax::rate)
    return {size_setting(number)};
  if (setting.parser == syntax::seconds) return {seconds_setting(number)};
  return {choice_setting(setting, number)};
}

setting_values vm_values(const model::vm_setting& setting, const pb::VmSpec& spec) {
  using model::syntax;
  const auto& path = setting.path();
  switch (setting.parser) {
    case syntax::toggle:
    case syntax::number:
    case syntax::size:
    case syntax::rate:
    case syntax::seconds:
    case syntax::choice:
    case syntax::node:
      return number_values(setting, model::number_at(spec, path));
    case syntax::pair:
      return in_any_order(path.is_nested() ? spec.process().env() : spec.labels(), pair_setting);
    case syntax::constraint:
      return in_any_order(spec.placement().constraints(), constraint_text);
    case syntax::port:
      return in_any_order(spec.ports(), forward_setting);
    case syntax::published_port:
      return in_any_order(spec.publish(), published_setting);
    case syntax::network:
    case syntax::address:
    case syntax::mac:
    case syntax::nic_name:
      return nic_values(spec, setting.parser);
    case syntax::uuid:
      return in_order(model::texts_at(spec, path), uuid_text);
    case syntax::health_check:
      return {has_health_check(spec) ? health_flag_value(spec.health()) : ""};
    case syntax::command: {
      std::string line;
      for (const auto& word : spec.process().argv())
        line += (line.empty() ? "" : " ") + quote_word(word);
      return {line};
    }
    case syntax::vm:
    case syntax::ssh_keys:
      return in_any_order(model::texts_at(spec, path));
    case syntax::user_data:
    case syntax::network_config:  // a line break tells a text from the name of a file
      return in_order(model::texts_at(spec, path), [](const std::string& text) {
        return text.ends_with('\n') || !is_utf8(text) ? text : text + "\n";
      });
    default:
      return in_order(model::texts_at(spec, path), [&](const std::string& text) {
        return text.empty() ? std::string{setting.none} : text;
      });
  }
}

/// Adds the settings whose default depends on others, and removes those that do not apply.
void adjust_vm_settings(const pb::Vm& vm, settings& out) {
  const auto& spec = vm.spec();
  const auto backend = spec.backend() != pb::BACKEND_AUTO ? spec.backend() : vm.backend();
  out.erase("new_tpm");
  if (backend != pb::BACKEND_AUTO) out["backend"] = {backend_name(backend)};
  if (backend != pb::BACKEND_PROCESS) {
    out["firmware"] = {std::string{firmware_name(spec)}};
    out["screen"] = {spec.screen() ? "on" : "off"};
    out["pool"] = {shown_pool(spec.pool())};
  }
  if (!vm.disks().empty() && spec.copies() == 0) out["replicas"] = {"1"};
  if (spec.os() == pb::OS_WINDOWS && !spec.tpm()) out["tpm"] = {"false"};
  if (is_deleted_on_exit(spec)) out["restart"] = {restart_name(spec.restart().when())};
  if (is_temporary_image(spec.image())) out.erase("image");
  if (spec.restart().when() == pb::RESTART_NEVER)
    for (const char* key : {"restarts", "backoff"}) out.erase(key);
  if (!has_health_check(spec))
    std::erase_if(out, [](const auto& one) { return one.first.starts_with("health"); });
  if (spec.placement().anti_affinity_group().empty())
    for (const char* key : {"max_per_node", "soft", "spread"}) out.erase(key);
}

json changeable_json(object_kind kind, std::string_view command, const settings& all) {
  const auto flags = std::ranges::find(command_table(), command, &command_spec::name)->flags;
  json out{{"settings", json::object()}, {"secret_settings", json::object()}};
  for (const auto& key : section_of(kind).keys) {
    const auto values = all.find(key.name);
    // Sending `ttl` back would begin the countdown again.
    if (values == all.end() || key.name == "ttl" ||
        std::ranges::count(flags, key.flag.name, &flag_spec::name) == 0)
      continue;
    const auto key_of = [](const std::string& pair) { return pair.substr(0, pair.find('=')); };
    if (key.is_secret)
      out["secret_settings"][key.name] =
          key.has_pairs() ? in_order(values->second, key_of) : setting_values{};
    else
      out["settings"][key.name] = values_json(key, values->second);
  }
  return out;
}

}  // namespace

std::string size_setting(std::uint64_t bytes) {
  constexpr std::string_view units = "BKMGT";
  std::size_t unit = 0;
  for (; bytes != 0 && bytes % 1024 == 0 && unit + 1 < units.size(); ++unit) bytes /= 1024;
  return bytes == 0 ? "0" : std::to_string(bytes) + units[unit];
}

std::string seconds_setting(std::uint64_t seconds) { return format_duration_ms(seconds * 1000); }

settings without_defaults(object_kind kind, settings all) {
  const auto& of = section_of(kind);
  std::erase_if(all, [&](const auto& one) {
    const auto& [name, values] = one;
    return values.empty() ||
           (values.size() == 1 && (values[0].empty() || values[0] == of.key(name)->by_default));
  });
  return all;
}

settings settings_of(const pb::Vm& vm) {
  if (vm.has_next()) {
    auto next = vm;
    apply_pending_settings(next);
    return settings_of(next);
  }
  auto spec = vm.spec();
  if (spec.os() == pb::OS_WINDOWS && spec.stop_timeout_seconds() == 0)
    spec.set_stop_timeout_seconds(windows_stop_seconds);
  model::fill_setting_defaults(spec, limits::level);
  settings out;
  for (const auto& key : section_of(pb::ObjectRef::VM).keys) {
    if (key.of_vm == nullptr) continue;
    if (auto values = vm_values(*key.of_vm, spec); !values.empty())
      out.emplace(key.name, std::move(values));
  }
  adjust_vm_settings(vm, out);
  return without_defaults(pb::ObjectRef::VM, std::move(out));
}

std::string setting_text(const model::vm_setting& setting, const pb::VmSpec& spec) {
  if (!model::is_set(spec, setting.path())) return {};
  if (setting.parser == model::syntax::toggle) return "on";
  std::string out;
  const bool keeps_order = setting.parser == model::syntax::vm;  // vm_values() would sort them
  for (const auto& value :
       keeps_order ? model::texts_at(spec, setting.path()) : vm_values(setting, spec))
    out += (out.empty() ? "" : ", ") + value;
  return out == setting.shown_default() ? "" : printable(out);
}

json setting_json(const model::vm_setting& setting, const pb::VmSpec& spec) {
  const auto& path = setting.path();
  if (path.field->type() == model::field_descriptor::TYPE_STRING) {
    const auto texts = model::texts_at(spec, path);
    if (path.field->is_repeated()) return texts;
    return texts.empty() ? "" : texts.front();
  }
  const auto number = model::number_at(spec, path);
  if (setting.parser == model::syntax::toggle) return number != 0;
  if (setting.parser != model::syntax::choice) return number;
  const auto word = choice_setting(setting, number);
  return word == "on" || word == "off" ? json(word == "on") : json(word);
}

settings assigned_addresses_of(const pb::Vm& vm) {
  settings out;
  const auto& nics = vm.next().nics().empty() ? vm.nics() : vm.next().nics();
  // On other networks, the MAC and the IPv6 address follow from the IPv4 address.
  const bool has_own_macs = std::ranges::any_of(
      nics, [](const pb::Nic& nic) { return is_on_lan(nic) || !nic.made_mac().empty(); });
  for (const auto& nic : nics) {
    if (!nic.address().empty()) out["ip"].push_back(address_setting(nic.address()));
    if (!nic.address6().empty() && is_on_lan(nic))
      out["ip"].push_back(address_setting(nic.address6()));
    if (has_own_macs) out["mac"].push_back(hex_encode(nic.mac(), ":"));
  }
  return out;
}

settings settings_of(const pb::Disk& disk) {
  return without_defaults(pb::ObjectRef::DISK,
                          {{"size", {size_setting(disk.bytes())}},
                           {"pool", {shown_pool(disk.pool())}},
                           {"protection", {disk.is_protected() ? "on" : "off"}},
                           {"backup", {disk.skips_backup() ? "off" : "on"}},
                           {"iops", {std::to_string(disk.io().iops())}},
                           {"bandwidth", {size_setting(disk.io().bandwidth())}}});
}

settings settings_of(const pb::Image& image) {
  constexpr std::size_t sha512_bytes = 64;
  return without_defaults(pb::ObjectRef::IMAGE,
                          {{"tenant", {image.tenant()}},
                           {"url", {image.url()}},
                           {"pool", {image.files().empty() ? "" : image.files(0).pool()}},
                           {image.checksum().size() == sha512_bytes ? "sha512" : "sha256",
                            {hex_encode(image.checksum())}}});
}

settings settings_of(const pb::Network& n) {
  // In a command, the VLAN is still part of the bridge's name.
  const auto slash = std::min(n.bridge().find('/'), n.bridge().size());
  const auto number =
      n.vlan() != 0
          ? n.vlan()
          : parse_unsigned(n.bridge().substr(std::min(slash + 1, n.bridge().size()))).value_or(0);
  const auto vlan = number == 0 ? "" : std::to_string(number);
  settings out{{"subnet", {prefix_setting(n.subnet())}},
               {"dns", in_order(n.dns(), address_setting)},
               {"reserve", in_any_order(n.reserved(), range_setting)},
               {"tenant", in_any_order(n.tenants())},
               {"bridge", {n.bridge().substr(0, slash)}},
               {"vlan", {vlan}},
               {"gateway", {address_setting(n.gateway())}},
               {"gateway6", {address_setting(n.gateway6())}},
               {"range", in_any_order(n.ranges(), range_setting)},
               {"floating", in_any_order(n.floating(), range_setting)},
               {"inbound", {policy_name(policy_of(n, false))}},
               {"outbound", {policy_name(policy_of(n, true))}}};
  if (is_lan(n)) out["subnet6"] = {prefix_setting(n.subnet6())};
  if (n.firewall()) out["firewall"] = {"on"};
  if (!is_lan(n) && !has_nat(n)) out["nat"] = {"off"};
  return without_defaults(pb::ObjectRef::NETWORK, std::move(out));
}

settings settings_of(const pb::Rule& r) {
  const std::string own = r.outbound() ? "from" : "to";
  const std::string peer = r.outbound() ? "to" : "from";
  const auto port_setting = [](const pb::PortRange& p) {
    return std::to_string(p.first()) +
           (p.last() == p.first() ? "" : "-" + std::to_string(p.last()));
  };
  settings out{{own, in_any_order(r.to(), pair_setting)},
               {peer, in_any_order(r.from(), pair_setting)},
               {"port", in_any_order(r.ports(), port_setting)},
               {"network", {r.network()}}};
  if (!r.from_addresses().empty()) out[peer + "_address"] = {r.from_addresses()};
  // Without any peer, an outbound rule would be for all addresses.
  else if ((!r.from_tenant().empty() && r.from_tenant() != r.to_tenant()) ||
           (r.outbound() && r.from().empty()))
    out[peer + "_tenant"] = {r.from_tenant()};
  if (r.protocol() != (r.ports().empty() ? "any" : "tcp")) out["protocol"] = {r.protocol()};
  if (r.outbound()) out["outbound"] = {"true"};
  if (r.host_access()) out["host_access"] = {"true"};
  if (r.deny()) out["deny"] = {"true"};
  return without_defaults(pb::ObjectRef::RULE, std::move(out));
}

settings settings_of(const pb::Service& s) {
  return without_defaults(pb::ObjectRef::SERVICE,
                          {{"select", in_any_order(s.selector(), pair_setting)},
                           {"publish", in_any_order(s.ports(), published_setting)},
                           {"network", {s.network()}},
                           {"ip", {address_setting(s.address())}}});
}

settings settings_of(const pb::Quota& q) {
  settings out{{"pool", in_any_order(q.pools(), [](const pb::PoolBytes& pool) {
                  return shown_pool(pool.name()) + "=" + size_setting(pool.bytes());
                })}};
  if (q.has_vms()) out["vms"] = {std::to_string(q.vms())};
  if (q.has_vcpus()) out["vcpus"] = {std::to_string(q.vcpus())};
  if (q.has_memory_bytes()) out["memory"] = {size_setting(q.memory_bytes())};
  if (q.has_disk_bytes()) out["disk"] = {size_setting(q.disk_bytes())};
  return without_defaults(pb::ObjectRef::QUOTA, std::move(out));
}

settings settings_of(const pb::Access::Grant& grant) { return {{"role", {role_name(grant)}}}; }

std::string warning_of(const pb::Rule& rule) {
  if (rule.warning().empty()) return {};
  return "rule " + rule.name() + ": " + rule.warning();
}

std::vector<std::string> object_warnings(const pb::Answer& answer) {
  std::vector<std::string> out;
  for (const auto& rule : answer.rules().items())
    if (!rule.warning().empty()) out.push_back(warning_of(rule));
  for (const auto& policy : answer.policies().items()) {
    std::istringstream lines{warnings_of(policy)};
    for (std::string line; std::getline(lines, line);) out.push_back(line);
  }
  return out;
}

json changeable_settings_json(const pb::Answer& a) {
  using ref = pb::ObjectRef;
  if (a.has_vm()) return changeable_json(ref::VM, "vm set", settings_of(a.vm()));
  if (a.disks().items_size() == 1)
    return changeable_json(ref::DISK, "disk set", settings_of(a.disks().items(0).disk()));
  if (a.networks().items_size() == 1)
    return changeable_json(ref::NETWORK, "network set", settings_of(a.networks().items(0)));
  if (a.services().items_size() == 1)
    return changeable_json(ref::SERVICE, "service set", settings_of(a.services().items(0)));
  if (a.policies().items_size() == 1) {
    const auto& policy = a.policies().items(0);
    auto all = settings_of(policy);
    if (!policy.url().empty() && !policy.lacks_secrets()) all["secrets"] = {};
    return changeable_json(ref::POLICY, "policy set", all);
  }
  if (a.quotas().items_size() == 1)
    return changeable_json(ref::QUOTA, "quota set", settings_of(a.quotas().items(0)));
  return nullptr;
}

}  // namespace blixard::cli
