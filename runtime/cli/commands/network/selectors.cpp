#include "runtime/cli/commands/network/selectors.hpp"

namespace blixard::cli {

build::checked parse_selector(const invocation& i, std::string_view flag, selector& to) {
  for (const auto& text : i.values(flag)) {
    const auto equals = text.find('=');
    if (equals == std::string::npos || equals == 0)
      return build::refuse_value(flag, build::quoted(text) + " is not KEY=VALUE",
                                 "such as tier=web");
    auto& label = *to.Add();
    label.set_key(text.substr(0, equals));
    label.set_value(text.substr(equals + 1));
  }
  return {};
}

std::string selector_text(const selector& labels) {
  std::string out;
  for (const auto& l : labels) out += (out.empty() ? "" : " ") + l.key() + "=" + l.value();
  return printable(out);
}

json selector_json(const selector& labels) {
  json out = json::object();
  for (const auto& l : labels) out[l.key()] = l.value();
  return out;
}

}  // namespace blixard::cli
