// See guest_yaml.hpp.
#include "runtime/cli/commands/vm/guest_yaml.hpp"

#include <yaml.h>

#include <algorithm>
#include <array>
#include <map>
#include <memory>
#include <utility>

#include "runtime/base/text/units.hpp"

namespace blixard::cli {
namespace {

constexpr std::size_t guest_yaml_depth_max = 500;  // Python's recursion ends before that
constexpr const char* quoting_hint = "if it is meant as text, put the value in quotes";

std::string_view yaml_chars(const yaml_char_t* text) {
  return text == nullptr ? "" : reinterpret_cast<const char*>(text);
}

bool is_loadable_tag(std::string_view tag, yaml_loader loader) {
  constexpr std::string_view prefix = "tag:yaml.org,2002:";
  constexpr auto names = std::to_array<std::string_view>(
      {"null", "bool", "int", "float", "binary", "timestamp", "omap", "pairs", "set", "str", "seq",
       "map", "merge", "python/unicode"});
  if (!tag.starts_with(prefix)) return tag.empty() || tag == "!";
  tag.remove_prefix(prefix.size());
  return std::ranges::contains(names, tag) ||
         (loader == yaml_loader::full && tag.starts_with("python/"));
}

/// Returns true for a text that has the form YYYY-MM-DD, but is not in the calendar.
bool is_impossible_date(std::string_view text) {
  if (text.size() != 10 || text[4] != '-' || text[7] != '-') return false;
  const auto year = parse_unsigned(text.substr(0, 4));
  const auto month = parse_unsigned(text.substr(5, 2));
  const auto day = parse_unsigned(text.substr(8));
  if (!year || !month || !day) return false;
  if (*year == 0 || *month == 0 || *month > 12 || *day == 0) return true;
  const bool is_leap = *year % 4 == 0 && (*year % 100 != 0 || *year % 400 == 0);
  constexpr auto days = std::to_array<unsigned>({31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31});
  return *day > days.at(*month - 1) || (*month == 2 && *day == 29 && !is_leap);
}

class guest_yaml_reader {
 public:
  guest_yaml_reader(std::string_view text, yaml_loader loader) : text_(text), loader_(loader) {}

  tl::expected<guest_yaml, error> read() {
    yaml_parser_t parser;
    if (yaml_parser_initialize(&parser) == 0) return out_;
    const std::unique_ptr<yaml_parser_t, decltype(&yaml_parser_delete)> owner{&parser,
                                                                              &yaml_parser_delete};
    yaml_parser_set_input_string(&parser, reinterpret_cast<const unsigned char*>(text_.data()),
                                 text_.size());
    for (bool more = true; more;) {
      yaml_event_t event;
      if (yaml_parser_parse(&parser, &event) == 0) {
        if (is_block_that_begins_with_tab(parser)) return guest_yaml{};
        line_ = parser.error == YAML_READER_ERROR ? line_at(parser.problem_offset)
                                                  : parser.problem_mark.line;
        return problem(parser.problem == nullptr ? "it cannot be read" : parser.problem,
                       "indent with spaces, not tabs; close all brackets and quotes");
      }
      const auto ok = check_tabs(event).and_then([&] { return take(event); });
      more = event.type != YAML_STREAM_END_EVENT;
      yaml_event_delete(&event);
      if (!ok) return tl::unexpected(ok.error());
    }
    return std::move(out_);
  }

 private:
  using shape = guest_yaml::shape;

  struct collection {
    shape is;
    bool is_merged = false;  // it is the value of the key <<
    std::size_t nodes = 0;
    std::string key = {};  // the last one
  };

  struct node {
    shape is;
    std::string_view anchor = {};
    std::string_view tag = {};
    std::string_view text = {};
    bool is_plain = false;  // it has neither quotes nor a tag, so its text decides its type
  };

  [[nodiscard]] tl::unexpected<error> problem(const std::string& cause, std::string hint) const {
    return build::refuse("line " + std::to_string(line_ + 1) + ": " + cause, std::move(hint));
  }

  [[nodiscard]] std::size_t line_at(std::size_t byte) const {
    return static_cast<std::size_t>(std::ranges::count(text_.substr(0, byte), '\n'));
  }

  /// Moves to a position of libyaml, which counts characters, and returns the bytes in between.
  std::string_view advance_to(const yaml_mark_t& mark) {
    const auto begin = byte_;
    for (; character_ < mark.index && byte_ < text_.size(); ++character_)
      for (++byte_; byte_ < text_.size() && (text_[byte_] & 0xC0) == 0x80;) ++byte_;
    return text_.substr(begin, byte_ - begin);
  }

  /// Only libyaml refuses that, so the rest of the text cannot be judged.
  bool is_block_that_begins_with_tab(const yaml_parser_t& parser) {
    if (loader_ != yaml_loader::safe || parser.error != YAML_SCANNER_ERROR) return false;
    advance_to(parser.context_mark);
    const auto block = advance_to(parser.problem_mark);
    return (block.starts_with('|') || block.starts_with('>')) && block.ends_with(' ') &&
           block.find_first_not_of(" \n", block.find('\n')) == std::string_view::npos &&
           text_.substr(byte_).starts_with('\t');
  }

  /// The safe loader takes tabs only in comments, and in scalars with quotes, | or >.
  build::checked check_tabs(const yaml_event_t& event) {
    if (loader_ != yaml_loader::safe) return {};
    const auto style =
        event.type == YAML_SCALAR_EVENT ? event.data.scalar.style : YAML_PLAIN_SCALAR_STYLE;
    const bool is_block = style == YAML_LITERAL_SCALAR_STYLE || style == YAML_FOLDED_SCALAR_STYLE;
    for (const bool is_inside : {false, true}) {
      const auto begin = byte_;
      auto passed = advance_to(is_inside ? event.end_mark : event.start_mark);
      if (is_inside && style != YAML_PLAIN_SCALAR_STYLE)
        passed = passed.substr(0, is_block ? passed.find('\n') : 0);
      bool is_comment = false;
      for (std::size_t at = 0; at < passed.size(); ++at) {
        is_comment = passed[at] != '\n' && (is_comment || passed[at] == '#');
        if (passed[at] != '\t' || is_comment) continue;
        line_ = line_at(begin + at);
        return problem("it has a tab outside of quotes", "replace the tab with spaces");
      }
    }
    return {};
  }

  build::checked take(const yaml_event_t& event) {
    line_ = event.start_mark.line;
    const auto& data = event.data;
    if (event.type == YAML_DOCUMENT_START_EVENT && std::exchange(has_document_, true))
      return problem("a second document begins", "remove the ---, and merge the two documents");
    if (event.type == YAML_SEQUENCE_END_EVENT || event.type == YAML_MAPPING_END_EVENT)
      open_.pop_back();
    if (event.type == YAML_SEQUENCE_START_EVENT)
      return open({shape::list, yaml_chars(data.sequence_start.anchor),
                   yaml_chars(data.sequence_start.tag)});
    if (event.type == YAML_MAPPING_START_EVENT)
      return open({shape::mapping, yaml_chars(data.mapping_start.anchor),
                   yaml_chars(data.mapping_start.tag)});
    if (event.type == YAML_SCALAR_EVENT)
      return add({shape::scalar,
                  yaml_chars(data.scalar.anchor),
                  yaml_chars(data.scalar.tag),
                  {reinterpret_cast<const char*>(data.scalar.value), data.scalar.length},
                  data.scalar.plain_implicit != 0});
    if (event.type != YAML_ALIAS_EVENT) return {};
    const auto found = anchors_.find(yaml_chars(data.alias.anchor));
    if (found != anchors_.end()) return add({found->second});
    return problem("a value that begins with * is an alias, but it has no anchor", quoting_hint);
  }

  [[nodiscard]] bool expects_key() const {
    return !open_.empty() && open_.back().is == shape::mapping && open_.back().nodes % 2 == 0;
  }

  [[nodiscard]] bool expects_merged() const {
    if (open_.empty() || expects_key()) return false;
    return open_.back().is == shape::list ? open_.back().is_merged : open_.back().key == "<<";
  }

  build::checked open(const node& n) {
    if (open_.size() == guest_yaml_depth_max)
      return problem("it is nested too deeply", "close the brackets");
    const bool is_merged = expects_merged();
    return add(n).map([&] { open_.push_back({n.is, is_merged}); });
  }

  [[nodiscard]] build::checked check(const node& n) const {
    if (!is_loadable_tag(n.tag, loader_))
      return problem("a value that begins with ! is a tag, and this one is unknown", quoting_hint);
    if (expects_key() && n.is != shape::scalar)
      return problem("a key is a list or a mapping, as in a placeholder {{ NAME }}",
                     "fill the placeholder in, or put the value in quotes; a template for the "
                     "guest begins with the line `## template: jinja`");
    if (expects_merged() && n.is == shape::scalar)
      return problem("<< can merge only mappings", "write <<: *ANCHOR");
    if (n.is_plain && !expects_key() && (n.text == "=" || n.text == "<<"))
      return problem("= and << are not values", quoting_hint);
    if (n.is_plain && is_impossible_date(n.text))
      return problem("this date does not exist", quoting_hint);
    return {};
  }

  build::checked add(const node& n) {
    if (auto ok = check(n); !ok) return ok;
    if (!n.anchor.empty() && !anchors_.emplace(n.anchor, n.is).second)
      return problem("an anchor is defined twice", "give each anchor its own name");
    if (open_.empty()) {
      if (!n.is_plain || !(n.text.empty() || n.text == "~" || n.text == "null")) out_.root = n.is;
      return {};
    }
    if (expects_key())
      open_.back().key = n.is_plain || n.text != "<<" ? n.text : "";
    else if (out_.root == shape::list)
      add_to_parts(n.text);
    ++open_.back().nodes;
    return {};
  }

  void add_to_parts(std::string_view text) {
    if (open_.size() == 1) out_.parts.push_back({.content = std::string{text}});
    if (open_.size() == 2 && open_.back().key == "type") out_.parts.back().type = text;
    if (open_.size() == 2 && open_.back().key == "content") out_.parts.back().content = text;
  }

  std::string_view text_;
  yaml_loader loader_;
  guest_yaml out_;
  std::vector<collection> open_;
  std::map<std::string, shape, std::less<>> anchors_;
  bool has_document_ = false;
  std::size_t line_ = 0;  // from 0
  std::size_t byte_ = 0;
  std::size_t character_ = 0;  // the same position as byte_
};

}  // namespace

tl::expected<guest_yaml, error> load_guest_yaml(std::string_view text, yaml_loader loader) {
  if (text.starts_with("\xEF\xBB\xBF")) text.remove_prefix(3);
  return guest_yaml_reader{text, loader}.read();
}

}  // namespace blixard::cli
