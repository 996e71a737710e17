// The table of a node's settings (INTERNAL to config): one row feeds flag, variable, file key and
// help.
#pragma once

#include <span>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/base/config/config.hpp"

namespace blixard {

enum class setting_kind : std::uint8_t {
  single,  // one value
  toggle,  // a switch: true | false where a value is written
  list,    // several values; in a variable separated by commas
  table,   // several KEY=VALUE; in the file a table, too
};

struct setting {
  std::string_view name;   // "data-dir": --data-dir, BLIXARD_DATA_DIR, data_dir
  std::string_view value;  // "DIR", for help; that and "FILE" are paths
  setting_kind kind = setting_kind::single;
  std::string_view help;
  /// Stores one value. For lists and tables it is called once per value, on an empty list.
  tl::expected<void, error> (*apply)(node_config&, const std::string& value) = nullptr;
  /// An earlier name that keeps working as a flag, a variable and a key; empty if there is none.
  std::string_view alias = {};
};

/// All settings, in the order of the help text.
[[nodiscard]] std::span<const setting> setting_table();
/// The setting of that name with '_' read as '-', or nullptr.
[[nodiscard]] const setting* find_setting(std::string_view key);
/// Help and the page of settings have a heading in front of some: "TLS", or nothing.
[[nodiscard]] std::string_view heading_before(const setting& s);
/// Returns the environment variable for a setting's name or alias: "BLIXARD_DATA_DIR".
[[nodiscard]] std::string variable_of(std::string_view name);
/// Returns the description of a setting, with its alias.
[[nodiscard]] std::string help_of(const setting& s);
/// "data_dir".
[[nodiscard]] std::string key_of(const setting& s);

/// Whether that data directory has certificates of a cluster's own
/// (runtime/net/tls/tls_directory.hpp), or what is left of them.
[[nodiscard]] bool has_own_tls(const std::string& data_dir, const config_sources& sources);

/// Limits and relations between settings; called when all are applied.
[[nodiscard]] tl::expected<void, config_error> check_config(const node_config& c);

}  // namespace blixard
