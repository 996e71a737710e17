// The settings of a VM: one row for each flag of `vm create` and `vm set` that is stored in the
// VM's spec (vm_setting_table.cpp). See README.md for what is derived from a row.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/model/spec_fields.hpp"

namespace blixard::model {

/// Selects the parser of a setting's value (runtime/cli/commands/vm/vm_values.cpp).
enum class syntax : std::uint8_t {
  toggle,  // the flag has no value
  number,
  size,     // in bytes
  rate,     // in bytes per second
  seconds,  // rounded up
  choice,
  text,
  name,
  vm,
  image,
  device,
  label_key,
  node,
  host_file,  // an absolute path on the node's host
  pair,       // KEY=VALUE
  constraint,
  command,
  port,
  published_port,
  network,
  address,
  mac,
  nic_name,
  uuid,
  health_check,
  password_hash,
  ssh_keys,
  user_data,
  network_config,
};

/// When a change by `vm set` takes effect.
enum class effect : std::uint8_t {
  immediately,
  when_possible,  // in the running guest if the node can do that, otherwise at the next start
  next_start,
  when_stopped,  // the change is refused unless the VM is stopped
  first_boot,    // the change is refused once the guest has booted
  never,         // only `vm create` has the flag
};

enum class backend_rule : std::uint8_t {
  any,
  not_process,
  selects_qemu,
  selects_process,
};

/// Whether `vm create --like` copies the setting.
enum class copying : std::uint8_t {
  copied,
  omitted,
  unique,  // omitted, and no two VMs can have the same value
};

/// How a setting limits warm starts (runtime/state/rules/vm/warm.cpp). Settings of placement, of
/// processes and with effect::immediately never do, so their rows leave this out.
enum class warm_rule : std::uint8_t {
  own_check,   // warm.cpp has a check for it, or else a test fails
  saved,       // a clone inherits and must keep it; pb::SavedMemory has a field of the same name
  may_differ,  // a clone with another value can start warm
};

/// The role in all tenants that a setting requires. Every setting also requires the operator role
/// in the VM's tenant.
struct required_role {
  pb::Role role = pb::ROLE_NONE;
  std::string_view condition = {};  // the values that require it; empty means all
  bool (*applies)(const pb::VmSpec&) = nullptr;
  /// The setting only competes with other VMs, so a VM from another cluster may start with it.
  bool only_competes = false;
};

/// A flag of `vm set` that undoes a setting.
struct undo_flag {
  std::string_view flag = {};
  std::string_view help = {};
  std::string_view value = {};  // names the list item to remove
  bool is_exclusive = false;    // it cannot be combined with the setting's own flag
  bool in_create = false;       // `vm create` has it too
};

/// The headings of settings in help and in forms.
namespace groups {
inline constexpr std::string_view disks = "Disks";
inline constexpr std::string_view host = "Programs and files of the host";
inline constexpr std::string_view hardware = "Hardware";
inline constexpr std::string_view placement = "Placement";
inline constexpr std::string_view start = "Start and stop";
inline constexpr std::string_view health = "Health check";
inline constexpr std::string_view networking = "Networking";
inline constexpr std::string_view login = "Login";
}  // namespace groups

/// A setting with a lower `set_level` is taken from a pb::VmSet whenever it is set there.
inline constexpr std::uint32_t usual_set_level = 2;

struct vm_setting {
  std::string_view flag;
  std::string_view group = {};
  std::string_view field;  // a path, see spec_fields.hpp
  syntax parser;
  std::string_view value = {};  // the placeholder in the help
  std::string_view help;
  std::string_view set_help = {};  // for `vm set`, if it differs
  /// If set, `vm show` has a line with this label, unless the setting has its default.
  std::string_view label = {};
  /// Follows "changed" in an event. The default is the label, or else the words of the flag.
  std::string_view noun = {};
  /// If set, a VM's JSON has the stored value under this key, such as "placement.soft".
  std::string_view json_key = {};

  bool is_repeated = false;
  std::uint64_t min = 0;
  std::uint64_t max = UINT64_MAX;
  /// For syntax::choice: the words with their stored values, as in "on=1|off=0".
  std::string_view choices = {};
  /// A word that stores zero or an empty string, such as "never".
  std::string_view none = {};
  std::string_view hint = {};  // for an invalid value

  /// The state machine stores this value if the flag is omitted.
  std::uint64_t default_value = 0;
  /// Describes the default if there is no `default_value`.
  std::string_view default_text = {};
  /// The cluster or an admin may choose the value, so a stack that omits it leaves it alone.
  bool is_chosen = false;
  bool is_secret = false;  // its value is never shown

  effect change = effect::immediately;
  required_role needs = {};
  /// The feature level that the client checks first, if the previous release lacks the setting.
  std::optional<std::uint32_t> level = {};
  /// The feature levels from which the state machine stores `default_value`, and from which a
  /// pb::VmSet may list the field. Old logs replay by them, so they never change.
  std::uint32_t default_level = 0;
  std::uint32_t set_level = usual_set_level;

  backend_rule backend = backend_rule::any;
  copying like = copying::copied;
  warm_rule warm = warm_rule::own_check;
  /// The files of `vm export` carry the setting. Otherwise, the command reports it as lost.
  bool is_exported = false;
  /// The value names another object, or is valid only with the object that another setting names.
  bool refers = false;
  std::string_view requires_flag = {};
  /// Fields that the flag resets before it is parsed, separated by spaces.
  std::string_view resets = {};
  undo_flag clear = {};   // resets the field
  undo_flag remove = {};  // removes items from the list

  /// Returns the resolved path of `field`. Call it on a row of `vm_settings()`, not on a copy.
  [[nodiscard]] const field_path& path() const;
  /// Returns the parameter's name in the HTTP API.
  [[nodiscard]] std::string api_name() const;
  /// Returns the default as a user would type it, or its description. Empty if there is none.
  [[nodiscard]] std::string shown_default() const;
  [[nodiscard]] std::vector<field_path> reset_fields() const;
  /// Returns true if `vm set` with this flag requires or resets the other setting, which must
  /// therefore be given again.
  [[nodiscard]] bool takes_along(const vm_setting& other) const;
  /// Returns true if `vm set` adds to this list, instead of replacing it.
  [[nodiscard]] bool is_merged() const noexcept;
  /// Returns true if a pb::VmSet lists the field's number to replace it. Any other field is taken
  /// from the request if it is set there.
  [[nodiscard]] bool is_replaced_by_number() const;
};

[[nodiscard]] std::span<const vm_setting> vm_settings();

/// Stores the `default_value` of every setting that is not set and that `level` supports.
void fill_setting_defaults(pb::VmSpec& spec, std::uint32_t level);

/// Returns true if pb::VmSet.fields may list this field number at this feature level.
[[nodiscard]] bool may_be_replaced(std::uint32_t field, std::uint32_t level);

/// Describes an effect, such as "at the next start".
[[nodiscard]] std::string_view effect_text(effect when) noexcept;

}  // namespace blixard::model
