// The table of node settings. Each row defines a setting's flag, variable, file key and help text.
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
  toggle,  // a switch; true or false in a variable or the file
  list,    // several values; comma-separated in a variable
  table,   // several KEY=VALUE pairs; may be a table in the file
};

struct setting {
  std::string_view name;   // "data-dir": --data-dir, BLIXARD_DATA_DIR, data_dir
  std::string_view value;  // placeholder in the help; "DIR" and "FILE" mark paths
  setting_kind kind = setting_kind::single;
  std::string_view help;
  /// Stores one value. For lists and tables, it is called once per value, starting from an empty
  /// list.
  tl::expected<void, error> (*apply)(node_config&, const std::string& value) = nullptr;
};

/// Returns all settings, in the order of the help text.
[[nodiscard]] std::span<const setting> setting_table();
/// Returns the setting with this name, treating '_' as '-', or nullptr.
[[nodiscard]] const setting* find_setting(std::string_view key);
/// Returns the section heading that precedes this setting in the help and the manual, or an empty
/// string.
[[nodiscard]] std::string_view heading_before(const setting& s);
/// Returns the environment variable for a setting's name: "BLIXARD_DATA_DIR".
[[nodiscard]] std::string variable_of(std::string_view name);
/// Returns the new name of a flag or key that was renamed, or suggests one of `known`. May be
/// empty.
[[nodiscard]] std::string hint_for_unknown(std::string_view name,
                                           std::span<const std::string> known);
/// Returns the setting's key in the file, such as "data_dir".
[[nodiscard]] std::string key_of(const setting& s);

/// Returns true if the data directory contains the cluster's own TLS files, even an incomplete set
/// (runtime/net/tls/tls_directory.hpp).
[[nodiscard]] bool has_own_tls(const std::string& data_dir, const config_sources& sources);

/// Checks limits and the relations between settings. Call after all settings are applied.
[[nodiscard]] tl::expected<void, config_error> check_config(const node_config& c);

}  // namespace blixard
