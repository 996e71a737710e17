// The parsers for the values of VM settings, one for each model::syntax. Each takes time that is
// linear in the number of values.
#include <algorithm>
#include <string>
#include <unordered_map>
#include <unordered_set>

#include "messages/domain/identity.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/pci_layout.hpp"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/base/text/machine_ids.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/image.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/vm_devices.hpp"
#include "runtime/cli/commands/vm/vm_flags.hpp"
#include "runtime/cli/commands/vm/vm_network.hpp"

namespace blixard::cli {
namespace {

using namespace build;
using model::syntax;
using model::vm_setting;
using label_pairs = google::protobuf::RepeatedPtrField<pb::Label>;
using parsed_number = tl::expected<std::uint64_t, error>;

tl::unexpected<error> invalid_value(std::string_view flag, std::string_view text,
                                    std::string_view expected, std::string_view hint) {
  return refuse_value(flag, build::quoted(text) + " is not " + std::string{expected}, hint);
}

// ---------------------------------------------------------------- numbers

parsed_number seconds_of(const vm_setting& setting, std::string_view text) {
  const auto ms = parse_duration_ms(text);
  if (!ms) return at_flag(setting.flag, ms.error());
  const auto seconds = (*ms + 999) / 1000;
  if (seconds >= setting.min && seconds <= setting.max) return seconds;
  return refuse(
      std::string{setting.flag} +
          (seconds < setting.min ? " must be at least " + format_duration_ms(setting.min * 1000)
                                 : " must be at most " + format_duration_ms(setting.max * 1000)),
      setting.hint);
}

/// The parser has already checked that `word` is one of the choices.
std::uint64_t value_of_choice(const vm_setting& setting, const std::string& word) {
  for (const auto& choice : split_choices(setting.choices))
    if (choice.starts_with(word + "=")) return std::stoull(choice.substr(word.size() + 1));
  return 0;
}

parsed_number number_of(const invocation& i, const vm_setting& setting) {
  const auto text = *i.value(setting.flag);
  if (setting.parser == syntax::toggle) return 1;
  if (!setting.none.empty() && text == setting.none) return 0;
  if (setting.parser == syntax::size) return size_flag(i, setting.flag);
  if (setting.parser == syntax::seconds) return seconds_of(setting, text);
  if (setting.parser == syntax::choice) return value_of_choice(setting, text);
  if (setting.parser == syntax::number)
    return number_flag(i, setting.flag, {setting.min, setting.max}, 0);
  const auto node = node_number(text);
  return node ? node : at_flag(setting.flag, node.error());
}

// ---------------------------------------------------------------- texts and names

/// Returns the text to store for one value.
tl::expected<std::string, error> text_of_value(const invocation& i, const vm_setting& setting,
                                               const std::string& text) {
  const auto invalid = [&](std::string_view expected) {
    return invalid_value(setting.flag, text, expected, setting.hint);
  };
  if (!setting.none.empty() && text == setting.none) return std::string{};
  switch (setting.parser) {
    case syntax::image:
      if (const auto snapshot = parse_snapshot_arg(i, text); snapshot && !setting.is_repeated)
        return snapshot->text();
      if (!is_dns_label(text)) return invalid("the name of an image");
      return text;
    case syntax::vm:
      if (!is_dns_label(text)) return invalid("the name of a VM");
      return text;
    case syntax::device:
      if (!is_dns_label(text)) return invalid("the name of a device");
      return text;
    case syntax::label_key:
      if (text.empty() || text.find('=') != std::string::npos)
        return invalid("the key of a node label");
      return text;
    case syntax::host_file:
      if (text.starts_with('/')) return text;
      return invalid_value(setting.flag, text, "an absolute path",
                           "the file is on the node's host, so its path must start with /");
    case syntax::uuid:
      if (const auto uuid = parse_uuid_bytes(text); is_machine_uuid(uuid)) return uuid;
      return invalid("a valid machine UUID");
    case syntax::password_hash:  // the error must not repeat the text, which may be a password
      if (text.starts_with('$') && std::ranges::count(text, '$') >= 3) return text;
      return refuse_flag(setting.flag, "is not a password hash", setting.hint);
    default:
      return text;
  }
}

checked put_texts(const invocation& i, const vm_setting& setting, pb::VmSpec& spec) {
  const auto& path = setting.path();
  model::clear_field(spec, path);
  std::unordered_set<std::string_view> vms;
  for (const auto& value : i.values(setting.flag)) {
    auto text = text_of_value(i, setting, value);
    if (!text) return tl::unexpected(text.error());
    if (setting.parser != syntax::vm || vms.insert(value).second)
      model::put_text(spec, path, std::move(*text));
  }
  return {};
}

checked put_command(const std::string& text, pb::ProcessImage& process) {
  const auto words = split_words(text);
  if (!words) return at_flag("--command", words.error());
  if (words->empty()) return refuse_flag("--command", "is empty", "such as --command \"sleep 60\"");
  *process.mutable_argv() = {words->begin(), words->end()};
  return {};
}

checked put_health_check(std::string_view text, pb::HealthCheck& check) {
  const auto colon = text.find(':');
  const auto kind = text.substr(0, colon);
  const auto rest = colon == std::string_view::npos ? std::string_view{} : text.substr(colon + 1);
  const auto slash = kind == "http" ? rest.find('/') : std::string_view::npos;
  const auto port = parse_unsigned(rest.substr(0, slash), UINT16_MAX).value_or(0);
  check.clear_port();
  check.clear_path();
  check.clear_command();
  if (text == "agent") {
    check.set_kind(pb::HealthCheck::AGENT);
  } else if (kind == "exec" && !rest.empty()) {
    check.set_kind(pb::HealthCheck::EXEC);
    check.set_command(std::string{rest});
  } else if ((kind == "http" || kind == "tcp") && port != 0) {
    check.set_kind(kind == "tcp" ? pb::HealthCheck::TCP : pb::HealthCheck::HTTP);
    check.set_port(static_cast<std::uint32_t>(port));
    if (kind == "http")
      check.set_path(slash == std::string_view::npos ? "/" : std::string{rest.substr(slash)});
  } else {
    return invalid_value("--health", text, "a valid health check",
                         "such as http:80/path, tcp:5432, agent or 'exec:pg_isready -q'");
  }
  return {};
}

// ---------------------------------------------------------------- labels

label_pairs& pairs_of(const vm_setting& setting, pb::VmSpec& spec) {
  return setting.path().is_nested() ? *spec.mutable_process()->mutable_env()
                                    : *spec.mutable_labels();
}

/// Parses KEY=VALUE values into `to`, overwriting entries that have the same key.
checked put_pairs(const invocation& i, std::string_view flag, label_pairs& to) {
  std::unordered_map<std::string, int> inherited;
  for (int n = 0; n < to.size(); ++n) inherited.emplace(to[n].key(), n);
  std::unordered_set<std::string_view> seen;
  for (const auto& text : i.values(flag)) {
    const auto equals = text.find('=');
    if (equals == std::string::npos || equals == 0)
      return invalid_value(flag, equals == 0 && flag == "--env" ? "=..." : text, "KEY=VALUE",
                           "such as tier=web");
    const auto key = std::string_view(text).substr(0, equals);
    if (!seen.insert(key).second)
      return refuse_value(flag, excerpt(key) + " is given twice", "a key can have only one value");
    const auto existing = inherited.find(std::string{key});
    auto& label = existing == inherited.end() ? *to.Add() : to[existing->second];
    label.set_key(std::string{key});
    label.set_value(text.substr(equals + 1));
  }
  return {};
}

/// New constraints replace the existing constraints on the same label.
checked put_constraints(const invocation& i, std::string_view flag, constraints& to) {
  constraints wanted;
  if (auto ok = add_constraints(i, flag, wanted); !ok) return ok;
  std::unordered_set<std::string_view> keys;
  for (const auto& constraint : wanted) keys.insert(constraint.key());
  const auto is_replaced = [&](const pb::Constraint& old) { return keys.contains(old.key()); };
  to.erase(std::remove_if(to.begin(), to.end(), is_replaced), to.end());
  to.MergeFrom(wanted);
  return {};
}

// ---------------------------------------------------------------- ports and addresses

/// Removes a "/udp" or "/tcp" suffix from `text`, and returns true for UDP. The default is TCP.
bool take_protocol(std::string_view& text) {
  const bool udp = text.ends_with("/udp");
  if (udp || text.ends_with("/tcp")) text = text.substr(0, text.find('/'));
  return udp;
}

/// Returns 0 if the text is not a port number.
std::uint32_t port_number(std::string_view text) {
  return static_cast<std::uint32_t>(parse_unsigned(text, UINT16_MAX).value_or(0));
}

/// Parses HOST:GUEST, and returns false if the text has another form.
template <class Port>
bool put_port_pair(std::string_view text, Port& port) {
  const auto colon = text.find(':');
  if (colon == std::string_view::npos) return false;
  port.set_host(port_number(text.substr(0, colon)));
  port.set_guest(port_number(text.substr(colon + 1)));
  return port.host() != 0 && port.guest() != 0;
}

tl::unexpected<error> too_many_nic_values(std::string_view flag) {
  return refuse_flag(flag, "is given more often than --network",
                     "a VM has one NIC on each network");
}

/// Parses --ip. Its IPv4 values follow the order of the networks, and so do its IPv6 values. The
/// cluster checks a prefix length.
checked put_addresses(const invocation& i, pb::VmSpec& spec) {
  if (spec.nics().empty()) spec.add_nics();
  int next4 = 0, next6 = 0;
  for (std::string_view text : i.values("--ip")) {
    const auto slash = std::min(text.find('/'), text.size());
    const auto address = parse_ip(text.substr(0, slash));
    const bool is_6 = address && address->is_6;
    const auto bits =
        slash == text.size() ? 0 : parse_unsigned(text.substr(slash + 1), 128).value_or(0);
    if (text != by_dhcp && text != from_range && (!address || (slash != text.size() && bits == 0)))
      return invalid_value("--ip", text, "an IP address", "such as 10.77.0.50");
    if (bits == (is_6 ? 128 : 32)) text = text.substr(0, slash);
    const int place = is_6 ? next6++ : next4++;
    if (place >= spec.nics_size()) return too_many_nic_values("--ip");
    auto& nic = *spec.mutable_nics(place);
    *(is_6 ? nic.mutable_address6() : nic.mutable_address()) = text;
  }
  return {};
}

/// Parses --mac, whose values follow the order of the networks.
checked put_macs(const invocation& i, pb::VmSpec& spec) {
  const auto values = i.values("--mac");
  if (spec.nics().empty()) spec.add_nics();
  if (values.size() > static_cast<std::size_t>(spec.nics_size()))
    return too_many_nic_values("--mac");
  for (std::size_t n = 0; n < values.size(); ++n) {
    auto& nic = *spec.mutable_nics(static_cast<int>(n));
    nic.set_mac(parse_mac_bytes(values[n]));
    if (const auto why = mac_problem(nic.mac()); !why.empty())
      return refuse_value("--mac", build::quoted(values[n]) + " " + std::string{why},
                          "such as 52:54:00:12:34:56");
  }
  return {};
}

checked put_nic_names(const invocation& i, pb::VmSpec& spec) {
  if (spec.nics().empty()) spec.add_nics();
  for (int place = 0; const auto& name : i.values("--nic-name")) {
    if (name != automatic_nic_name && !is_nic_name(name))
      return invalid_value("--nic-name", name, "a name that a NIC can be given", nic_name_hint);
    if (place == spec.nics_size()) return too_many_nic_values("--nic-name");
    spec.mutable_nics(place++)->set_name(name);
  }
  return {};
}

}  // namespace

checked build::parse_published_ports(const invocation& i, published_ports& to) {
  for (const std::string_view text : i.values("--publish")) {
    auto ports = text;
    auto& port = *to.Add();
    port.set_udp(take_protocol(ports));
    if (!put_port_pair(ports, port))
      return invalid_value("--publish", text, "HOST:GUEST", "such as 8080:80 or 53:53/udp");
  }
  return {};
}

checked build::add_ports(const invocation& i, pb::VmSpec& spec) {
  std::unordered_set<std::uint32_t> seen;
  for (const auto& text : i.values("--port")) {
    auto& port = *spec.add_ports();
    if (!put_port_pair(text, port))
      return invalid_value("--port", text, "HOST:GUEST", "such as 8080:80");
    if (!seen.insert(port.host()).second)
      return refuse_value("--port", "host port " + std::to_string(port.host()) + " is given twice");
  }
  return {};
}

checked build::parse_setting(const invocation& i, const vm_setting& setting, pb::VmSpec& spec) {
  switch (setting.parser) {
    case syntax::toggle:
    case syntax::number:
    case syntax::size:
    case syntax::seconds:
    case syntax::choice:
    case syntax::node:
      return number_of(i, setting).map([&](std::uint64_t n) {
        model::set_number(spec, setting.path(), n);
      });
    case syntax::text:
    case syntax::name:
    case syntax::vm:
    case syntax::image:
    case syntax::device:
    case syntax::label_key:
    case syntax::host_file:
    case syntax::uuid:
    case syntax::password_hash:
      return put_texts(i, setting, spec);
    case syntax::rate:
      return fill_limits(i, *spec.mutable_io());
    case syntax::pair:
      return put_pairs(i, setting.flag, pairs_of(setting, spec));
    case syntax::constraint:
      return put_constraints(i, setting.flag, *spec.mutable_placement()->mutable_constraints());
    case syntax::command:
      return put_command(*i.value(setting.flag), *spec.mutable_process());
    case syntax::health_check:
      return put_health_check(*i.value(setting.flag), *spec.mutable_health());
    case syntax::port:
      return add_ports(i, spec);
    case syntax::published_port:
      return parse_published_ports(i, *spec.mutable_publish());
    case syntax::network:
      spec.clear_nics();
      for (const auto& name : i.values(setting.flag)) spec.add_nics()->set_network(name);
      return {};
    case syntax::address:
      return put_addresses(i, spec);
    case syntax::mac:
      return put_macs(i, spec);
    case syntax::nic_name:
      return put_nic_names(i, spec);
    case syntax::network_config:
      return put_network_config(i, *spec.mutable_first_boot());
    case syntax::ssh_keys:
      return put_ssh_keys(i, *spec.mutable_first_boot());
    case syntax::user_data:
      break;
  }
  return put_user_data(i, *spec.mutable_first_boot());
}

checked build::parse_removals(const invocation& i, const vm_setting& setting, pb::VmSpec& removed) {
  const auto flag = setting.remove.flag;
  for (const auto& text : i.values(flag)) {
    std::string_view port = text;
    if (setting.parser == syntax::pair) {
      pairs_of(setting, removed).Add()->set_key(text);
    } else if (setting.parser == syntax::constraint) {
      removed.mutable_placement()->add_constraints()->set_key(text);
    } else if (setting.parser == syntax::image) {
      removed.add_cdroms("any");
    } else if (setting.parser == syntax::port) {
      removed.add_ports()->set_host(port_number(port));
      if (port_number(port) == 0)
        return invalid_value(flag, text, "a port", "such as 8080: the HOST part of --port");
    } else {
      auto& published = *removed.add_publish();
      published.set_udp(take_protocol(port));
      published.set_host(port_number(port));
      if (published.host() == 0)
        return invalid_value(flag, text, "a port",
                             "such as 8080 or 53/udp: the HOST part of --publish");
    }
  }
  return {};
}

}  // namespace blixard::cli
