#include "runtime/imports/xml.hpp"

#include <algorithm>
#include <string>

#include "runtime/imports/text.hpp"

namespace blixard::imports {
namespace {

std::string_view without_prefix(std::string_view name) { return name.substr(name.rfind(':') + 1); }

}  // namespace

std::string_view name_of(pugi::xml_node node) { return without_prefix(node.name()); }

std::string_view attribute(pugi::xml_node node, std::string_view name) {
  for (const auto one : node.attributes())
    if (without_prefix(one.name()) == name) return trimmed(one.value());
  return {};
}

pugi::xml_node child(pugi::xml_node node, std::string_view name) {
  return node.find_child([&](pugi::xml_node one) { return name_of(one) == name; });
}

std::string_view text_in(pugi::xml_node node, std::string_view name) {
  return trimmed(child(node, name).child_value());
}

std::vector<pugi::xml_node> all_below(pugi::xml_node node, std::string_view names) {
  const auto wanted = split(names, ' ');
  std::vector<pugi::xml_node> out;
  (void)node.find_node([&](pugi::xml_node one) {  // iterative, so deep nesting is safe
    if (std::ranges::count(wanted, name_of(one)) != 0) out.push_back(one);
    return false;
  });
  return out;
}

tl::expected<description, error> read_xml(const std::string& text, std::string_view vm) {
  const auto fail = [](std::string why, std::string hint = {}) {
    return tl::unexpected(make_error(errc::invalid_argument, std::move(why), std::move(hint)));
  };
  pugi::xml_document document;
  const auto parsed = document.load_buffer(
      text.data(), text.size(), pugi::parse_default | pugi::parse_doctype, pugi::encoding_utf8);
  if (!parsed) {
    const auto before = std::string_view{text}.substr(0, static_cast<std::size_t>(parsed.offset));
    return fail("has a syntax error in line " +
                std::to_string(std::ranges::count(before, '\n') + 1) + ": " +
                lower(parsed.description()));
  }
  if (document.find_child([](pugi::xml_node one) { return one.type() == pugi::node_doctype; }))
    return fail("has a DOCTYPE, which is not allowed because it can refer to other files",
                "hypervisors do not write a DOCTYPE: remove it and the entities that it declares");
  const auto root = document.document_element();
  if (name_of(root) == "Envelope") return read_ovf(root, vm);
  if (name_of(root) == "domain") return read_libvirt(root);
  return fail("is XML, but neither an OVF descriptor nor a libvirt domain");
}

}  // namespace blixard::imports
