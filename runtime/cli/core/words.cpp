// Splits a line into words and quotes words, using Unix shell rules without expansion.
#include <algorithm>

#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {
namespace {

constexpr std::string_view special = " \t\r\n'\"\\#";

bool is_blank(char c) { return c == ' ' || c == '\t' || c == '\r' || c == '\n'; }

tl::unexpected<error> syntax_error(std::string message, std::string hint) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

/// Splits one line in a single pass.
class splitter {
 public:
  explicit splitter(std::string_view line) : line_(line) {}

  tl::expected<std::vector<std::string>, error> run() {
    while (position_ < line_.size()) {
      const char c = line_[position_];
      if (is_blank(c)) {
        finish_word();
        ++position_;
      } else if (c == '#' && !in_word_) {
        // In a file with CR-only line endings, the rest of the file would become one comment.
        const auto end = line_.find('\r', position_);
        if (end != std::string_view::npos && !std::ranges::all_of(line_.substr(end), is_blank))
          return syntax_error("a comment contains a carriage return",
                              "save the text with Unix or Windows line endings");
        break;
      } else if (c == '\'' || c == '"') {
        if (!read_quoted(c))
          return syntax_error(std::string("a ") + c + " is not closed", "quotes come in pairs");
      } else if (c == '\\') {
        if (position_ + 1 == line_.size())
          return syntax_error("the line ends with a backslash",
                              "write \\\\ for a backslash itself");
        append_to_word(line_[position_ + 1]);
        position_ += 2;
      } else {
        append_to_word(c);
        ++position_;
      }
    }
    finish_word();
    return std::move(words_);
  }

 private:
  void append_to_word(char c) {
    in_word_ = true;
    word_ += c;
  }
  void finish_word() {
    if (in_word_) words_.push_back(std::move(word_));
    word_.clear();
    in_word_ = false;
  }
  /// Reads up to the closing quote. Returns false if there is none.
  bool read_quoted(char quote) {
    in_word_ = true;
    for (++position_; position_ < line_.size(); ++position_) {
      char c = line_[position_];
      if (c == quote) {
        ++position_;
        return true;
      }
      const bool escapes = quote == '"' && c == '\\' && position_ + 1 < line_.size() &&
                           (line_[position_ + 1] == '"' || line_[position_ + 1] == '\\');
      if (escapes) c = line_[++position_];
      word_ += c;
    }
    return false;
  }

  std::string_view line_;
  std::size_t position_ = 0;
  bool in_word_ = false;
  std::string word_;
  std::vector<std::string> words_;
};

}  // namespace

tl::expected<std::vector<std::string>, error> split_words(std::string_view line) {
  return splitter(line).run();
}

std::string escape_word(std::string_view word) {
  std::string out;
  for (const char c : word) {
    if (special.find(c) != std::string_view::npos) out += '\\';
    out += c;
  }
  return out;
}

std::string quote_word(std::string_view word) {
  if (!word.empty() && word.find_first_of(special) == std::string_view::npos)
    return std::string(word);
  if (word.find('\'') == std::string_view::npos) return "'" + std::string(word) + "'";
  std::string out = "\"";
  for (const char c : word) {
    if (c == '"' || c == '\\') out += '\\';
    out += c;
  }
  return out + "\"";
}

}  // namespace blixard::cli
