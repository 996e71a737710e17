// See yaml.hpp.
#include "runtime/cli/commands/stacks/yaml.hpp"

#include <yaml.h>

#include <algorithm>
#include <array>
#include <map>
#include <unordered_map>
#include <utility>

#include "messages/check.hpp"
#include "messages/http.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {
namespace {

using yaml_shape = yaml_node::shape;
constexpr std::size_t yaml_node_bytes = 8;

tl::unexpected<error> at_line(std::size_t line, const std::string& message,
                              std::string_view hint = {}, errc code = errc::invalid_argument) {
  return build::refuse(std::to_string(line) + ": " + message, hint, code);
}

std::string yaml_string(const yaml_char_t* text) {
  return text == nullptr ? "" : reinterpret_cast<const char*>(text);
}

/// JSON writes a character beyond U+FFFF as two escapes, which YAML does not accept.
std::string without_surrogate_escapes(std::string_view text) {
  const auto unit_at = [&](std::size_t at) {
    const auto bytes = text.substr(at, 2) == "\\u" ? hex_decode(text.substr(at + 2, 4)) : "";
    return bytes.size() != 2
               ? 0U
               : static_cast<unsigned char>(bytes[0]) * 256U + static_cast<unsigned char>(bytes[1]);
  };
  constexpr std::size_t pair_size = 12;
  std::string out;
  for (std::size_t at = 0; at < text.size(); ++at) {
    if (at + pair_size <= text.size() && unit_at(at) >> 10U == 0x36) {
      out += json::parse("\"" + std::string{text.substr(at, pair_size)} + "\"").get<std::string>();
      at += pair_size - 1;
      continue;
    }
    out += text[at];
    if (text[at] == '\\') out += text[++at];
  }
  return out;
}

/// Builds the nodes from libyaml's events.
class yaml_builder {
 public:
  build::checked on_event(const yaml_event_t& event) {
    const auto line = event.start_mark.line + 1;
    if (event.type == YAML_SCALAR_EVENT) {
      const auto& scalar = event.data.scalar;
      yaml_node node{yaml_shape::text, line,
                     std::string{reinterpret_cast<const char*>(scalar.value), scalar.length}};
      if (scalar.plain_implicit != 0 &&
          (node.text.empty() || node.text == "~" || node.text == "null"))
        node.is = yaml_shape::null;
      return open(std::move(node), scalar.anchor, scalar.tag).and_then([&] { return close(); });
    }
    if (event.type == YAML_SEQUENCE_START_EVENT)
      return open({yaml_shape::list, line}, event.data.sequence_start.anchor,
                  event.data.sequence_start.tag);
    if (event.type == YAML_MAPPING_START_EVENT)
      return open({yaml_shape::map, line}, event.data.mapping_start.anchor,
                  event.data.mapping_start.tag);
    if (event.type == YAML_SEQUENCE_END_EVENT || event.type == YAML_MAPPING_END_EVENT)
      return close();
    if (event.type != YAML_ALIAS_EVENT) return {};
    const auto name = yaml_string(event.data.alias.anchor);
    const auto anchor = anchors_.find(name);
    if (anchor == anchors_.end())
      return at_line(line, "there is no anchor " + build::quoted(name) + " before this alias",
                     "put a text that begins with * in quotes");
    return count(anchor->second->bytes, line).and_then([&] { return add(anchor->second); });
  }

  [[nodiscard]] std::vector<yaml_ptr> documents() && { return std::move(documents_); }

 private:
  struct open_node {
    yaml_node node;
    std::string anchor;
    yaml_ptr key = {};  // of the member whose value comes next
    std::unordered_map<std::string_view, std::size_t> lines = {};  // of the keys so far
    std::vector<yaml_ptr> merged = {};
  };

  build::checked count(std::size_t bytes, std::size_t line) {
    if ((bytes_ += bytes) <= yaml_bytes_max) return {};
    return at_line(line, "with its aliases, the file has more than " + format_size(yaml_bytes_max),
                   "use profiles instead", errc::too_large);
  }

  build::checked open(yaml_node node, const yaml_char_t* anchor, const yaml_char_t* tag) {
    const auto line = node.line;
    if (const auto name = yaml_string(tag); !name.empty() && !name.starts_with("tag:yaml.org,"))
      return at_line(line, "the tag " + build::quoted(name) + " is not supported",
                     "put a text that begins with ! in quotes");
    if (open_.size() == yaml_depth_max)
      return at_line(
          line, "the file is nested more than " + std::to_string(yaml_depth_max) + " levels deep");
    node.bytes = yaml_node_bytes + node.text.size();
    open_.push_back({std::move(node), yaml_string(anchor)});
    return count(open_.back().node.bytes, line);
  }

  build::checked close() {
    auto done = std::move(open_.back());
    open_.pop_back();
    for (const auto& other : done.merged) {
      if (other->is != yaml_shape::map)
        return at_line(other->line, "<< needs a mapping", "such as <<: *base");
      for (const auto& member : other->members)
        if (done.lines.emplace(member.key->text, 0).second) done.node.members.push_back(member);
    }
    const auto node = std::make_shared<const yaml_node>(std::move(done.node));
    if (!done.anchor.empty()) anchors_[done.anchor] = node;
    return add(node);
  }

  build::checked add(const yaml_ptr& node) {
    if (open_.empty()) {
      documents_.push_back(node);
      return {};
    }
    auto& parent = open_.back();
    parent.node.bytes += node->bytes;
    if (parent.node.is == yaml_shape::list) {
      parent.node.items.push_back(node);
    } else if (parent.key && parent.key->text == "<<") {
      parent.key = nullptr;
      const auto& maps = node->is == yaml_shape::list ? node->items : std::vector{node};
      parent.merged.insert(parent.merged.end(), maps.begin(), maps.end());
    } else if (parent.key) {
      parent.node.members.push_back({std::exchange(parent.key, nullptr), node});
    } else if (node->is == yaml_shape::list || node->is == yaml_shape::map) {
      return at_line(node->line, "a key must be a text", "put a text with { or [ in quotes");
    } else if (node->text == "<<" || parent.lines.emplace(node->text, node->line).second) {
      parent.key = node;
    } else {
      return at_line(node->line,
                     build::quoted(node->text) + " is given twice, first in line " +
                         std::to_string(parent.lines[node->text]),
                     "remove or rename one of them");
    }
    return {};
  }

  std::vector<open_node> open_;
  std::map<std::string, yaml_ptr> anchors_;
  std::vector<yaml_ptr> documents_;
  std::size_t bytes_ = 0;
};

tl::unexpected<error> yaml_syntax_error(const yaml_parser_t& parser, std::string_view text) {
  const auto before = text.substr(0, parser.problem_offset);
  const auto index = parser.error == YAML_READER_ERROR
                         ? static_cast<std::size_t>(std::ranges::count(before, '\n'))
                         : parser.problem_mark.line;
  auto line = text;
  for (std::size_t i = 0; i < index; ++i) line.remove_prefix(line.find('\n') + 1);
  line = line.substr(0, line.find('\n'));
  const auto has = [&](std::string_view part) { return line.find(part) != std::string_view::npos; };
  if (has("\t")) return at_line(index + 1, "the line has a tab", "indent with spaces");
  return at_line(index + 1,
                 std::string{"this is not valid YAML: "} +
                     (parser.problem == nullptr ? "it cannot be read" : parser.problem),
                 has("${") ? "inside { } or [ ], put a value with ${...} in quotes"
                           : "check the indentation, and close all brackets and quotes");
}

// ---------------------------------------------------------------- writing

bool is_plain_yaml_text(const std::string& text) {
  constexpr std::array words{"y", "n", "yes", "no", "on", "off", "true", "false", "null"};
  const auto is_letter = [](char c) { return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z'); };
  if (text.empty()) return false;
  const bool has_unit = text.find_first_not_of("0123456789") == text.size() - 1;
  return (is_letter(text[0]) || text[0] == '/' || (has_unit && is_letter(text.back()))) &&
         std::ranges::none_of(words, [&](auto word) { return equal_ignoring_case(text, word); });
}

class yaml_writer {
 public:
  explicit yaml_writer(std::string& out) {
    CHECK(yaml_emitter_initialize(&emitter_) != 0);
    yaml_emitter_set_unicode(&emitter_, 1);
    yaml_emitter_set_width(&emitter_, -1);
    yaml_emitter_set_output(
        &emitter_,
        [](void* to, unsigned char* bytes, std::size_t size) {
          static_cast<std::string*>(to)->append(reinterpret_cast<const char*>(bytes), size);
          return 1;
        },
        &out);
  }
  ~yaml_writer() { yaml_emitter_delete(&emitter_); }
  yaml_writer(const yaml_writer&) = delete;
  yaml_writer& operator=(const yaml_writer&) = delete;

  void write_document(const json& document) {
    emit(yaml_stream_start_event_initialize(&event_, YAML_UTF8_ENCODING));
    emit(yaml_document_start_event_initialize(&event_, nullptr, nullptr, nullptr, 1));
    write(document);
    emit(yaml_document_end_event_initialize(&event_, 1));
    emit(yaml_stream_end_event_initialize(&event_));
  }

 private:
  void emit(int initialized) {
    CHECK(initialized != 0 && yaml_emitter_emit(&emitter_, &event_) != 0);
  }

  void write_scalar(const std::string& text, yaml_scalar_style_t style) {
    emit(yaml_scalar_event_initialize(&event_, nullptr, nullptr,
                                      reinterpret_cast<const yaml_char_t*>(text.data()),
                                      static_cast<int>(text.size()), 1, 1, style));
  }

  void write_text(const std::string& text) {
    // The round trip replaces bytes that are not UTF-8.
    write_scalar(is_utf8(text) ? text : json::parse(json_text_of(text)).get<std::string>(),
                 text.find('\n') != std::string::npos ? YAML_LITERAL_SCALAR_STYLE
                 : is_plain_yaml_text(text)           ? YAML_PLAIN_SCALAR_STYLE
                                                      : YAML_DOUBLE_QUOTED_SCALAR_STYLE);
  }

  void write(const json& value) {
    if (value.is_string()) return write_text(value.get_ref<const std::string&>());
    if (!value.is_structured()) return write_scalar(value.dump(), YAML_PLAIN_SCALAR_STYLE);
    if (value.is_array()) {
      constexpr std::size_t flow_bytes_max = 60;
      const auto style = json_text_of(value).size() <= flow_bytes_max ? YAML_FLOW_SEQUENCE_STYLE
                                                                      : YAML_BLOCK_SEQUENCE_STYLE;
      emit(yaml_sequence_start_event_initialize(&event_, nullptr, nullptr, 1, style));
      for (const auto& item : value) write(item);
      return emit(yaml_sequence_end_event_initialize(&event_));
    }
    emit(yaml_mapping_start_event_initialize(&event_, nullptr, nullptr, 1,
                                             YAML_BLOCK_MAPPING_STYLE));
    for (const auto& [key, member] : value.get_ref<const json::object_t&>()) {
      write_text(key);
      write(member);
    }
    emit(yaml_mapping_end_event_initialize(&event_));
  }

  yaml_emitter_t emitter_{};
  yaml_event_t event_{};
};

}  // namespace

tl::expected<std::vector<yaml_ptr>, error> parse_yaml(std::string_view text) {
  const bool is_json = text.find("\\u") != std::string_view::npos && json::accept(text);
  const auto converted = is_json ? without_surrogate_escapes(text) : std::string{};
  if (is_json) text = converted;
  yaml_parser_t parser;
  CHECK(yaml_parser_initialize(&parser) != 0);
  const std::unique_ptr<yaml_parser_t, decltype(&yaml_parser_delete)> owner{&parser,
                                                                            &yaml_parser_delete};
  yaml_parser_set_input_string(
      &parser, reinterpret_cast<const unsigned char*>(text.empty() ? "" : text.data()),
      text.size());
  yaml_builder builder;
  for (bool more = true; more;) {
    yaml_event_t event;
    if (yaml_parser_parse(&parser, &event) == 0) return yaml_syntax_error(parser, text);
    const auto ok = builder.on_event(event);
    more = event.type != YAML_STREAM_END_EVENT;
    yaml_event_delete(&event);
    if (!ok) return tl::unexpected(ok.error());
  }
  return std::move(builder).documents();
}

std::string yaml_text(const json& document) {
  std::string out;
  yaml_writer{out}.write_document(document);
  return out;
}

}  // namespace blixard::cli
