#include "runtime/model/vm_settings.hpp"

#include <algorithm>
#include <array>
#include <utility>

#include "runtime/base/text/units.hpp"

namespace blixard::model {
namespace {

/// Returns true for the fields that pb::VmSet.fields never lists: the request has separate lists
/// for their parts, or takes them whenever they are set.
bool is_never_listed(const field_descriptor* field) {
  using spec = pb::VmSpec;
  constexpr std::array numbers{spec::kPlacementFieldNumber, spec::kFirstBootFieldNumber,
                               spec::kProcessFieldNumber,   spec::kIoFieldNumber,
                               spec::kScreenFieldNumber,    spec::kNewTpmFieldNumber,
                               spec::kDiskBytesFieldNumber};
  return std::ranges::find(numbers, field->number()) != numbers.end();
}

}  // namespace

const field_path& vm_setting::path() const {
  static const auto paths = [] {
    std::vector<field_path> out;
    for (const auto& setting : vm_settings()) out.emplace_back(setting.field);
    return out;
  }();
  return paths.at(static_cast<std::size_t>(this - vm_settings().data()));
}

std::string vm_setting::api_name() const {
  std::string out{flag.substr(2)};
  std::ranges::replace(out, '-', '_');
  return out;
}

std::string vm_setting::shown_default() const {
  if (default_value == 0) return std::string{default_text};
  if (parser == syntax::size) return format_size(default_value);
  return std::to_string(default_value) + (parser == syntax::seconds ? "s" : "");
}

std::vector<field_path> vm_setting::reset_fields() const {
  std::vector<field_path> out;
  for (auto rest = resets; !rest.empty();) {
    const auto end = std::min(rest.find(' '), rest.size());
    out.emplace_back(rest.substr(0, end));
    rest.remove_prefix(std::min(end + 1, rest.size()));
  }
  return out;
}

bool vm_setting::takes_along(const vm_setting& other) const {
  return other.flag == requires_flag ||
         (other.path().is_nested() && other.path().outer == path().field && is_repeated) ||
         std::ranges::contains(reset_fields(), other.path().field, &field_path::field);
}

bool vm_setting::is_merged() const noexcept { return !remove.value.empty(); }

bool vm_setting::is_replaced_by_number() const {
  if (change == effect::never || is_merged() || parser == syntax::health_check) return false;
  const auto* outer = path().outer;
  if (!path().is_nested()) return set_level >= usual_set_level && !is_never_listed(outer);
  return outer->number() == pb::VmSpec::kPlacementFieldNumber ||
         outer->number() == pb::VmSpec::kFirstBootFieldNumber;
}

void fill_setting_defaults(pb::VmSpec& spec, std::uint32_t level) {
  static const auto with_defaults = [] {
    std::vector<std::pair<const vm_setting*, field_path>> out;
    for (const auto& setting : vm_settings())
      if (setting.default_value != 0) out.emplace_back(&setting, setting.path());
    return out;
  }();
  for (const auto& [setting, path] : with_defaults) {
    const bool is_unused =
        level < setting->default_level ||
        (path.outer->number() == pb::VmSpec::kHealthFieldNumber && !spec.has_health());
    if (!is_unused && !is_set(spec, path)) set_number(spec, path, setting->default_value);
  }
}

bool may_be_replaced(std::uint32_t field, std::uint32_t level) {
  return std::ranges::any_of(vm_settings(), [&](const vm_setting& setting) {
    if (setting.change == effect::never || level < setting.set_level) return false;
    const auto* outer = setting.path().outer;
    return static_cast<std::uint32_t>(outer->number()) == field && !is_never_listed(outer);
  });
}

std::string_view effect_text(effect when) noexcept {
  switch (when) {
    case effect::immediately:
      return "immediately";
    case effect::when_possible:
      return "immediately if possible, else at the next start";
    case effect::next_start:
      return "at the next start";
    case effect::when_stopped:
      return "only while stopped";
    case effect::first_boot:
      return "only before the first boot";
    case effect::never:
      break;
  }
  return "cannot be changed";
}

}  // namespace blixard::model
