#include "runtime/cli/core/quantities.hpp"

#include <utility>

#include "runtime/base/text/units.hpp"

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

std::string durations_text(const invocation& inv) {
  std::string out;
  for (const auto& flag : inv.spec->flags) {
    if (flag.value != "TIME" || !inv.has(flag.name)) continue;
    if (const auto ms = parse_duration_ms(inv.values(flag.name).back()))
      out += (out.empty() ? "" : " ") + std::string{flag.name} + " " + format_duration_ms(*ms);
  }
  return out;
}

}  // namespace blixard::cli
