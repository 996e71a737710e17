// XML by local names: exporters choose their prefixes as they like (INTERNAL).
//
// pugixml fetches nothing and expands no entities of a document's own. One that declares any would
// be misread, and is refused.
#pragma once

#include <pugixml.hpp>
#include <string_view>
#include <vector>

#include "runtime/imports/description.hpp"

namespace blixard::imports {

[[nodiscard]] std::string_view name_of(pugi::xml_node node);
/// Empty where there is none.
[[nodiscard]] std::string_view attribute(pugi::xml_node node, std::string_view name);
/// The first of that name; a null node where there is none.
[[nodiscard]] pugi::xml_node child(pugi::xml_node node, std::string_view name);
/// Of that child, trimmed.
[[nodiscard]] std::string_view text_in(pugi::xml_node node, std::string_view name);
/// Elements at any depth, in order. `names` has blanks between them.
[[nodiscard]] std::vector<pugi::xml_node> all_below(pugi::xml_node node, std::string_view names);

[[nodiscard]] tl::expected<description, error> read_ovf(pugi::xml_node envelope);
[[nodiscard]] description read_libvirt(pugi::xml_node domain);

}  // namespace blixard::imports
