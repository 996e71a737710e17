#include "runtime/base/config/config.hpp"

#include <toml++/toml.h>
#include <unistd.h>
#include <algorithm>
#include <array>
#include <sstream>

#include "runtime/base/config/flags.hpp"
#include "runtime/base/config/settings.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/input_file.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/env_value.hpp"
#include "runtime/base/text/node_number.hpp"
#include "runtime/base/text/suggest.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"

namespace blixard {
namespace {

/// The variable in which systemd passes StateDirectory=. It is the default data directory.
constexpr std::string_view service_directory = "STATE_DIRECTORY";

/// One setting's values from one source, and that source's name for error messages.
struct setting_values {
  std::vector<std::string> values;
  std::string where;  // "--memory", "BLIXARD_MEMORY", "/etc/blixard.toml:3: memory"
  exit_code code = exit_code::configuration;
};
// by setting name; a later source replaces an earlier one
using settings_map = std::map<std::string_view, setting_values>;

tl::unexpected<config_error> config_failure(exit_code code, std::string message,
                                            std::string hint = {}) {
  return tl::unexpected(config_error{code, std::move(message), std::move(hint)});
}

// ---------------------------------------------------------------- flags

struct parsed_flags {
  settings_map values;
  std::string config_file;
  bool help = false;
};

tl::unexpected<config_error> unknown_flag(const std::string& argument) {
  if (!argument.starts_with("-"))
    return config_failure(exit_code::usage, "unexpected argument \"" + argument + "\"",
                          "see blixard node --help");
  std::vector<std::string> names{"--config", "--check", "--rejoin", "--help"};
  for (const auto& s : setting_table()) names.push_back("--" + std::string(s.name));
  const auto flag = argument.substr(0, argument.find('='));
  auto hint = hint_for_unknown(flag, names);
  if (hint.empty()) hint = "see blixard node --help";
  return config_failure(exit_code::usage, "unknown flag " + flag, std::move(hint));
}

void declare_flag(flag_parser& parser, const setting& s, settings_map& out) {
  const auto flag = "--" + std::string(s.name);
  const auto add = [&out, &s, flag](const std::string& value) {
    auto& g = out[s.name];
    g.where = flag;
    g.code = exit_code::usage;
    g.values.push_back(value);
  };
  using repeats = flag_parser::repeats;
  if (s.kind == setting_kind::toggle)
    parser.toggle(flag, [add] { add("true"); });
  else
    parser.option(flag, s.kind == setting_kind::single ? repeats::no : repeats::yes, add);
}

tl::expected<parsed_flags, config_error> parse_flags(std::span<const std::string> args) {
  parsed_flags out;
  flag_parser parser;
  parser.toggle("--help,-h", out.help);
  parser.option("--config", out.config_file);
  for (const auto& s : setting_table()) declare_flag(parser, s, out.values);
  const auto rest = parser.parse(args);
  if (!rest) return config_failure(exit_code::usage, rest.error(), "see blixard node --help");
  if (!out.help && !rest->empty()) return unknown_flag(rest->front());
  return out;
}

// ---------------------------------------------------------------- variables

/// Strips blanks and quotes from both sides of "KEY = VALUE".
std::string trim_pair(std::string_view text) {
  const auto equals = text.find('=');
  if (equals == std::string_view::npos) return std::string(text);
  return std::string(trim_and_unquote(text.substr(0, equals))) + "=" +
         std::string(trim_and_unquote(text.substr(equals + 1)));
}

/// Returns the warning for a variable that overrides a different value in the file, which would
/// surprise a user who has just edited the file.
std::string override_warning(const setting_values& by, const setting_values& in_file) {
  std::string value;
  for (const auto& v : by.values) value += (value.empty() ? "" : ",") + v;
  return "the variable " + by.where + " overrides " + in_file.where + " with \"" + value + "\"";
}

void read_variables(const config_sources& sources, settings_map& out,
                    std::map<std::string_view, std::string>& overrides) {
  for (const auto& s : setting_table()) {
    const auto at = sources.variables.find(variable_of(s.name));
    if (at == sources.variables.end()) continue;
    const auto& [name, value] = *at;
    setting_values g{{}, name, exit_code::configuration};
    if (s.kind == setting_kind::list || s.kind == setting_kind::table) {
      std::istringstream in{std::string(trim_and_unquote(value))};
      for (std::string one; std::getline(in, one, ',');)
        if (const auto item = trim_and_unquote(one); !item.empty())
          g.values.push_back(s.kind == setting_kind::table ? trim_pair(item) : std::string(item));
    } else {
      g.values.emplace_back(trim_and_unquote(value));
    }
    if (const auto in_file = out.find(s.name);
        in_file != out.end() && in_file->second.values != g.values)
      overrides[s.name] = override_warning(g, in_file->second);
    out[s.name] = std::move(g);
  }
}

/// Returns a warning for each unknown variable, which is probably a typo. It is not an error,
/// because other programs share the environment.
std::vector<std::string> unknown_variables(const config_sources& sources) {
  std::vector<std::string> known;
  for (const auto& s : setting_table()) known.push_back(variable_of(s.name));
  for (const char* other : {"ACCEL", "CONFIG", "CONFINE", "CONNECT", "FAULTS", "GUEST_DIR",
                            "HISTORY", "OVMF_DIR", "QEMU", "TOKEN", "RUN_DIR", "RUN_PROFILE",
                            "VIEWER", "VM"})  // variables that other components read
    known.push_back("BLIXARD_" + std::string(other));
  std::vector<std::string> out;
  for (const auto& [name, value] : sources.variables) {
    if (name == service_directory) continue;
    if (std::ranges::find(known, name) != known.end()) continue;
    const auto hint = did_you_mean(name, known);
    out.push_back("the variable " + name + " is unknown and was ignored" +
                  (hint.empty() ? "" : ": " + hint));
  }
  return out;
}

// ---------------------------------------------------------------- file

std::string position(const std::string& file, const toml::source_region& at) {
  return file + ":" + std::to_string(at.begin.line) + ": ";
}

/// Returns the text of a string, integer or boolean, or nullopt for other types.
std::optional<std::string> scalar_text(const toml::node& node) {
  if (const auto* s = node.as_string()) return s->get();
  if (const auto* i = node.as_integer()) return std::to_string(i->get());
  if (const auto* b = node.as_boolean()) return b->get() ? "true" : "false";
  return std::nullopt;
}

/// Returns the values of one key, or nullopt if its type does not fit the setting.
std::optional<std::vector<std::string>> file_values(const setting& s, const toml::node& node) {
  std::vector<std::string> out;
  if (auto one = scalar_text(node)) return std::vector{std::move(*one)};
  const bool many = s.kind == setting_kind::list || s.kind == setting_kind::table;
  if (const auto* array = node.as_array(); array != nullptr && many) {
    for (const auto& element : *array) {
      auto one = scalar_text(element);
      if (!one) return std::nullopt;
      out.push_back(std::move(*one));
    }
    return out;
  }
  if (const auto* members = node.as_table(); members != nullptr && s.kind == setting_kind::table) {
    for (const auto& [key, value] : *members) {
      auto one = scalar_text(value);
      if (!one) return std::nullopt;
      out.push_back(std::string(key.str()) + "=" + *one);
    }
    return out;
  }
  return std::nullopt;
}

tl::unexpected<config_error> unknown_key(const std::string& where, std::string_view key) {
  std::vector<std::string> names;
  for (const auto& s : setting_table()) names.push_back(key_of(s));
  return config_failure(exit_code::configuration, where + "unknown key " + std::string(key),
                        hint_for_unknown(key, names));
}

tl::expected<void, config_error> read_key(const std::string& file, const toml::key& key,
                                          const toml::node& node, settings_map& out) {
  const auto where = position(file, key.source());
  const auto* s = find_setting(key.str());
  if (s == nullptr) return unknown_key(where, key.str());
  auto values = file_values(*s, node);
  if (!values)
    return config_failure(
        exit_code::configuration, where + std::string(key.str()) + ": wrong type of value",
        "expected " + (s->value.empty() ? "true or false" : std::string(s->value)));
  setting_values g{std::move(*values), where + std::string(key.str()), exit_code::configuration};
  if (!out.emplace(s->name, std::move(g)).second)
    return config_failure(exit_code::configuration,
                          where + std::string(key.str()) + " is given twice");
  return {};
}

tl::expected<settings_map, config_error> read_settings_file(const std::string& path,
                                                            const config_sources& sources) {
  const auto text = sources.read_file(path);
  if (!text)
    return config_failure(exit_code::configuration, path + ": " + text.error().message,
                          "--config expects the path of a TOML file");
  settings_map out;
  try {
    const toml::table root = toml::parse(*text, path);
    for (const auto& [key, node] : root)
      if (auto ok = read_key(path, key, node, out); !ok) return tl::unexpected(ok.error());
  } catch (const toml::parse_error& e) {
    const auto where = position(path, e.source());
    if (!is_utf8(*text) || text->find('\0') != std::string::npos)
      return config_failure(exit_code::configuration, where + "the file is not UTF-8",
                            "save it as UTF-8");
    return config_failure(exit_code::configuration, where + std::string(e.description()));
  }
  return out;
}

// ---------------------------------------------------------------- combining the sources

tl::expected<void, config_error> apply_settings(const settings_map& all, const std::string& home,
                                                node_request& to) {
  for (const auto& s : setting_table()) {
    const auto at = all.find(s.name);
    if (at == all.end()) continue;
    const bool is_path = s.value == "DIR" || s.value == "FILE";
    for (const auto& value : at->second.values) {
      if (auto ok = s.apply(to.config, is_path ? expand_home(value, home) : value); !ok)
        return config_failure(at->second.code, at->second.where + ": " + ok.error().message,
                              ok.error().hint);
      if (auto warning = missing_unit_warning(s.name, s.value, value);
          !warning.empty() && !s.name.ends_with("-bytes"))
        to.warnings.push_back(std::move(warning));
    }
  }
  return {};
}

/// Uses the cluster's TLS files, unless the user supplied a certificate. A user-supplied CA is then
/// trusted for clients only.
void apply_cluster_tls(const config_sources& sources, node_config& config) {
  auto& tls = config.tls;
  if (!tls.cert.empty() || !tls.key.empty() || !has_own_tls(config.data_dir, sources)) return;
  const auto directory = config.data_dir + "/tls/";
  tls = {.ca = directory + "ca.pem",
         .cert = directory + "node.pem",
         .key = directory + "node.key",
         .of_cluster = true,
         .clients_ca = tls.ca};
}

/// Warns about each given setting that another setting leaves without effect. These are no errors,
/// because hosts often share a file.
void warn_of_unused_settings(const settings_map& all, node_request& to) {
  const auto& c = to.config;
  const bool lacks_qemu = !c.backends.empty() && std::ranges::count(c.backends, "qemu") == 0;
  const std::string_view network = c.network == "routed" || c.network == "nat" ? "network" : "";
  struct cause {
    bool holds;
    const char* text;
    std::vector<std::string_view> settings;
  };
  const std::array causes{
      cause{c.witness,
            "a witness runs no VMs",
            {"vcpus", "memory", "disk", "overcommit", "label", "device", "backend", "guest-kernel",
             "guest-initrd", network}},
      cause{lacks_qemu,
            "backend does not include qemu",
            {"device", "guest-kernel", "guest-initrd", network}},
      cause{c.guest_kernel.empty(), "guest-kernel is not set", {"guest-initrd"}},
      cause{!c.http.address, "http is off", {"http-name", "http-cert", "http-key", "page-dir"}},
      cause{!c.http.cert.empty() || !c.tls.of_cluster || c.witness,
            "the cluster does not sign this node's certificate for the API",
            {"http-name"}},
      cause{!c.lease_reads, "reads is not lease", {"clock-drift-percent"}}};
  for (const auto& [name, given] : all) {
    const auto why = std::ranges::find_if(causes, [&setting = name](const cause& one) {
      return one.holds && std::ranges::count(one.settings, setting) != 0;
    });
    if (why != causes.end()) to.warnings.push_back(given.where + " has no effect: " + why->text);
  }
}

}  // namespace

bool has_own_tls(const std::string& data_dir, const config_sources& sources) {
  const auto has_pem = [&](const char* name) {
    return sources.read_file(data_dir + "/tls/" + name).value_or("").starts_with("-----BEGIN ");
  };
  return sources.read_file && !data_dir.empty() &&
         (has_pem("authority.pem") || has_pem("newest-ca.pem"));
}

config_sources system_sources() {
  config_sources out;
  out.home = home_directory();
  for (char** at = environ; *at != nullptr; ++at) {
    const std::string_view entry = *at;
    const auto equals = entry.find('=');
    if (equals == std::string_view::npos) continue;
    const auto name = entry.substr(0, equals);
    if (name.starts_with("BLIXARD_") || name == service_directory)
      out.variables.emplace(name, entry.substr(equals + 1));
  }
  out.read_file = [](const std::string& path) { return read_named_file(path); };
  return out;
}

tl::expected<node_request, config_error> parse_node_config(std::span<const std::string> args,
                                                           const config_sources& sources) {
  auto flags = parse_flags(args);
  if (!flags) return tl::unexpected(flags.error());
  node_request out;
  out.help = flags->help;
  if (out.help) return out;
  if (sources.variables.contains("BLIXARD_COPIES_AFTER"))
    return config_failure(exit_code::configuration, "unknown variable BLIXARD_COPIES_AFTER",
                          "it is now called BLIXARD_REPLICAS_AFTER");

  if (flags->config_file.empty())
    if (const auto at = sources.variables.find("BLIXARD_CONFIG"); at != sources.variables.end())
      flags->config_file = trim_and_unquote(at->second);
  settings_map all;
  if (!flags->config_file.empty()) {
    auto file = read_settings_file(expand_home(flags->config_file, sources.home), sources);
    if (!file) return tl::unexpected(file.error());
    all = std::move(*file);
  }
  std::map<std::string_view, std::string>
      overrides;  // warnings for variables that override the file
  read_variables(sources, all, overrides);
  out.warnings = unknown_variables(sources);
  for (auto& [name, g] : flags->values) {
    overrides.erase(name);
    all[name] = std::move(g);
  }
  for (auto& [name, what] : overrides) out.warnings.push_back(std::move(what));

  if (auto ok = apply_settings(all, sources.home, out); !ok) return tl::unexpected(ok.error());
  if (const auto at = sources.variables.find(service_directory);
      out.config.data_dir.empty() && at != sources.variables.end())
    out.config.data_dir = at->second;
  apply_cluster_tls(sources, out.config);
  // Metrics port 0 suggests several nodes on this host, so let the API pick a free port too.
  if (auto& http = out.config.http;
      !http.is_explicit && http.address && out.config.metrics.port == 0)
    http.address->port = 0;
  if (auto ok = check_config(out.config); !ok) return tl::unexpected(ok.error());
  warn_of_unused_settings(all, out);
  // Only a warning, because Prometheus usually scrapes from another host.
  if (!is_loopback(out.config.metrics))
    out.warnings.push_back("metrics: " + to_string(out.config.metrics) +
                           " is not a loopback address: anyone who can reach it can read this "
                           "node's metrics and health, without TLS or a password");
  const auto number = to_string(out.config.id);
  auto& node_name = out.config.name;
  if (node_name.empty()) node_name = "node-" + number;
  if (reads_as_node_number(node_name) && node_name != number && node_name != "node-" + number)
    out.warnings.push_back("name: \"" + node_name +
                           "\" looks like the ID of another node, so commands and their output "
                           "refer to this node as node " +
                           number);
  return out;
}

std::string node_usage() {
  std::string out =
      "usage: blixard node --id N --data-dir DIR [--bootstrap | --join HOST:PORT[,HOST:PORT...]]\n"
      "                    [FLAG...]\n\n"
      "Runs one node until SIGTERM. Flags override environment variables, which override the "
      "file.\n\n";
  const auto row = [&out](const std::string& left, std::string_view right) {
    out += "  " + left + std::string(left.size() < 28 ? 28 - left.size() : 1, ' ') +
           std::string(right) + "\n";
  };
  row("--config FILE", "read settings from a TOML file (BLIXARD_CONFIG)");
  row("--check", "validate the settings without starting the node");
  row("--rejoin", "with --join, once: set the node's log aside, and keep its disks");
  for (const auto& s : setting_table()) {
    if (const auto heading = heading_before(s); !heading.empty())
      out += "\n" + std::string(heading) + "\n";
    const bool many = s.kind == setting_kind::list || s.kind == setting_kind::table;
    row("--" + std::string(s.name) + (s.value.empty() ? "" : " ") + std::string(s.value) +
            (many ? "..." : ""),
        s.help);
  }
  out +=
      "\nThe variable for --data-dir is BLIXARD_DATA_DIR, and its key in the file is data_dir. "
      "The\n"
      "others are named in the same way. Flags with ... accept several values: repeat the flag,\n"
      "separate the values with commas in a variable, or use an array in the file.\n";
  return out;
}

}  // namespace blixard
