#include "runtime/cli/core/quantities.hpp"

#include <utility>

#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/model/vm_settings.hpp"

namespace blixard::cli {

std::vector<std::string> unit_warnings(const invocation& inv) {
  std::vector<std::string> out;
  if (inv.flags.empty()) return out;
  for (const auto& flag : inv.spec->flags)
    if (const auto values = inv.values(flag.name); !values.empty())
      if (auto text = missing_unit_warning(flag.name, flag.value, values.back()); !text.empty())
        out.push_back(std::move(text));
  return out;
}

std::string given_flags_text(const invocation& inv) {
  constexpr std::size_t value_max_columns = 40;
  std::string out;
  for (const auto& flag : inv.spec->flags) {
    const bool selects = flag.name == selector_flag(inv);
    if (!inv.has(flag.name) || flag.offered != offered_in::all || selects) continue;
    if (flag.name == "--tenant" && inv.spec->group == "vm") continue;  // part of the VM's name
    const bool may_be_secret = flag.kind != completes::file &&
                               std::ranges::any_of(model::vm_settings(), [&](const auto& setting) {
                                 return setting.is_secret && setting.flag == flag.name;
                               });
    for (const auto& value : inv.values(flag.name)) {
      out += " " + std::string{flag.name};
      if (flag.value.empty() || may_be_secret) continue;
      const auto ms = parse_duration_ms(value);
      const auto node = parse_unsigned(value);
      out += " " + (flag.value == "TIME" && ms ? format_duration_ms(*ms)
                    : flag.kind == completes::node && node
                        ? inv.names().of(*node)
                        : printable(abridged(quote_word(value), value_max_columns)));
    }
  }
  return out;
}

}  // namespace blixard::cli
