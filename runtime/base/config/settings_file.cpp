#include "runtime/base/config/settings_file.hpp"

#include <toml++/toml.h>

#include <algorithm>

#include "runtime/base/config/settings.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard {
namespace {

/// Returns the offset of a line; lines are numbered from 1.
std::size_t begin_of_line(const std::string& text, std::size_t line) {
  std::size_t at = 0;
  for (; line > 1 && at < text.size(); --line) at = text.find('\n', at) + 1;
  return at;
}

std::size_t last_line_of(const toml::node& node) {
  std::size_t last = node.source().begin.line;
  const auto* members = node.as_table();
  if (members == nullptr || members->is_inline()) return node.source().end.line;
  for (const auto& member : *members) last = std::max(last, last_line_of(member.second));
  return last;
}

/// Removes the lines of the setting's first definition. Returns an offset at which a plain key can
/// replace it, or nullopt if the setting was absent.
std::optional<std::size_t> remove_setting(std::string& text, std::string_view name) {
  const toml::table root = toml::parse(text);
  for (const auto& [key, node] : root) {
    if (find_setting(key.str()) != find_setting(name)) continue;
    const auto begin = begin_of_line(text, key.source().begin.line);
    text.erase(begin, begin_of_line(text, last_line_of(node) + 1) - begin);
    return node.is_table() ? 0 : begin;
  }
  return std::nullopt;
}

/// Returns the offset after the last plain key. Any further down, a new key would belong to a
/// table.
std::size_t insert_position(const std::string& text) {
  const toml::table root = toml::parse(text);
  std::size_t last = 0;
  for (const auto& member : root)
    if (!member.second.is_table()) last = std::max(last, last_line_of(member.second));
  return begin_of_line(text, last + 1);
}

std::string as_toml(const setting& s, const std::string& value) {
  if (s.kind == setting_kind::toggle && value == "true") return value;
  if (const auto n = parse_unsigned(value, INT64_MAX); n && s.value == "N")
    return std::to_string(*n);
  std::string out = "\"";
  for (const char c : value) {
    const bool is_control = static_cast<unsigned char>(c) < ' ' || c == '\x7f';
    if (c == '"' || c == '\\') out += '\\';
    out += is_control ? "\\u00" + hex_encode({&c, 1}) : std::string(1, c);
  }
  return out + "\"";
}

}  // namespace

tl::expected<settings_file, error> settings_file::parse(std::string text, const std::string& path) {
  // a byte-order mark is valid only at the start
  if (text.starts_with("\xef\xbb\xbf")) text.erase(0, 3);
  if (!text.empty() && text.back() != '\n') text += '\n';
  try {
    (void)toml::parse(text);
  } catch (const toml::parse_error& e) {
    return tl::unexpected(make_error(
        errc::invalid_argument,
        path + ":" + std::to_string(e.source().begin.line) + ": " + std::string(e.description())));
  }
  return settings_file{std::move(text)};
}

std::optional<std::string> settings_file::get(std::string_view name) const {
  const toml::table root = toml::parse(text_);
  for (const auto& [key, node] : root) {
    if (find_setting(key.str()) != find_setting(name)) continue;
    if (const auto* s = node.as_string()) return s->get();
    if (const auto* i = node.as_integer()) return std::to_string(i->get());
  }
  return std::nullopt;
}

void settings_file::set(std::string_view name, const std::vector<std::string>& values) {
  const auto& s = *find_setting(name);
  std::string value = as_toml(s, values.back());
  if (s.kind == setting_kind::list || s.kind == setting_kind::table) {
    value.clear();
    for (const auto& one : values) value += (value.empty() ? "[" : ", ") + as_toml(s, one);
    value += "]";
  }
  const auto was_at = remove_setting(text_, name);
  text_.insert(was_at ? *was_at : insert_position(text_), key_of(s) + " = " + value + "\n");
}

void settings_file::erase(std::string_view name) { (void)remove_setting(text_, name); }

}  // namespace blixard
