// Checks that every command mentioned in a message or document is valid.
//
// The tests extract all string literals from the sources and parse each quoted command (`vm list`
// or 'vm list') with the real grammar. A value inserted at run time ("`vm show " + name + "`")
// counts as one word. Commands in the documents are checked in the same way. In addition, the
// messages quoted in apps/manual/how-to/troubleshooting.md must exist in the program.
#include <algorithm>
#include <cctype>
#include <filesystem>
#include <fstream>
#include <regex>
#include <sstream>

#include "runtime/cli/core/commands.hpp"

namespace blixard::cli {
namespace {

using strings = std::vector<std::string>;

struct source_text {
  std::string text;
  std::ptrdiff_t line = 0;
};

/// Extracts the string literals of a source file. Literals that are adjacent, or concatenated with
/// an expression between them, are joined into one text.
class literals {
 public:
  explicit literals(std::string_view code) : code_(code) {}

  std::vector<source_text> all() {
    std::vector<source_text> out;
    while (skip_to_literal()) {
      const auto line = std::count(code_.begin(), code_.begin() + at(), '\n') + 1;
      auto text = literal();
      while (const auto between = should_continue()) text += *between + literal();
      out.push_back({std::move(text), line});
    }
    return out;
  }

 private:
  [[nodiscard]] std::ptrdiff_t at() const { return static_cast<std::ptrdiff_t>(at_); }
  [[nodiscard]] bool begins(std::string_view text) const {
    return code_.substr(at_).starts_with(text);
  }

  bool skip_to_literal() {
    for (; at_ < code_.size(); ++at_) {
      if (begins("//")) at_ = std::min(code_.find('\n', at_), code_.size() - 1);
      if (begins("'\"'") || begins("'\\''"))
        at_ += begins("'\"'") ? 2 : 3;  // a character literal
      else if (code_[at_] == '"')
        return true;
    }
    return false;
  }
  std::string literal() {
    std::string out;
    for (++at_; at_ < code_.size() && code_[at_] != '"'; ++at_)
      out += code_[at_] == '\\' ? code_[++at_] : code_[at_];
    ++at_;
    return out;
  }
  /// If the text continues in another literal, moves at_ there and returns a placeholder for the
  /// code in between. Returns nullopt if the text ends here.
  std::optional<std::string> should_continue() {
    const auto next = code_.find('"', at_);
    if (next == std::string_view::npos) return std::nullopt;
    std::string between;
    for (const char c : code_.substr(at_, next - at_))
      if (std::isspace(static_cast<unsigned char>(c)) == 0) between += c;
    const bool added = between.size() > 2 && between.front() == '+' && between.back() == '+';
    if (!between.empty() && (!added || between.find(';') != std::string::npos)) return std::nullopt;
    at_ = next;
    return between.empty() ? "" : "x";
  }

  std::string_view code_;
  std::size_t at_ = 0;
};

bool is_resource(const std::string& word) {
  return std::ranges::any_of(command_table(), [&](const auto& c) { return c.group == word; });
}

/// Returns the parse error of a quoted command. The result is empty if the command is valid or the
/// text is not a command.
std::string parse_error_of(const std::string& quoted) {
  const auto words = split_words(quoted);
  if (!words || words->size() < 2 || !is_resource((*words)[0])) return {};
  const auto parsed = parse_command(*words);
  return parsed ? std::string{} : parsed.error().message;
}

/// Returns the substrings of `text` that are enclosed in `quote`. An apostrophe inside a word is
/// not a quote.
strings quoted_in(const std::string& text, char quote) {
  const auto in_word = [&](std::size_t at) {
    return at < text.size() && std::isalnum(static_cast<unsigned char>(text[at])) != 0;
  };
  strings out;
  for (std::size_t at = 0; at < text.size(); ++at) {
    if (text[at] != quote || (at != 0 && in_word(at - 1))) continue;
    auto end = text.find(quote, at + 1);
    while (end != std::string::npos && in_word(end + 1)) end = text.find(quote, end + 1);
    if (end == std::string::npos) break;
    out.push_back(text.substr(at + 1, end - at - 1));
    at = end;
  }
  return out;
}

/// This hint is exempt. The state machine stores its answers for retried commands, and they must be
/// identical on all nodes, so the first release's wording cannot change.
constexpr std::string_view frozen_hint = "choose another name, or see `vm show`";

/// Returns true for permission errors such as "`vm delete` requires the operator role". They name a
/// command without suggesting it, so the command must exist but may lack its arguments.
bool is_permission_error(const std::filesystem::path& file, const std::string& text) {
  const strings permission_files{"required_permissions.cpp", "access.cpp", "policies.cpp",
                                 "restores.cpp", "tokens.cpp"};
  return file.string().starts_with(BLIXARD_SOURCES "/runtime/state/rules/") &&
         text.starts_with('`') &&
         std::ranges::find(permission_files, file.filename().string()) != permission_files.end();
}

TEST(hints, mention_only_valid_commands) {
  namespace fs = std::filesystem;
  int seen = 0;
  for (const std::string directory : {"runtime", "actors", "apps"})
    for (const auto& file : fs::recursive_directory_iterator(BLIXARD_SOURCES "/" + directory)) {
      if (file.path().extension() != ".cpp") continue;
      std::ifstream in(file.path());
      const std::string code{std::istreambuf_iterator<char>(in), {}};
      for (const auto& [text, line] : literals(code).all())
        for (const char quote : {'`', '\''})
          for (const auto& command : quoted_in(text == frozen_hint ? "" : text, quote)) {
            const auto problem = parse_error_of(command);
            const bool only_names_it = is_permission_error(file.path(), text) ||
                                       file.path().filename() == "reference.cpp";  // manual pages
            if (only_names_it && problem.find(" needs ") != problem.npos) continue;
            EXPECT_EQ(problem, "") << file.path() << ":" << line << ": " << text;
            seen += command.find(' ') != std::string::npos ? 1 : 0;
          }
    }
  EXPECT_GT(seen, 15) << "too few commands found; are the sources missing?";
}

TEST(hints, an_invalid_command_is_detected) {
  const auto texts = literals(
                         "// \"no\n"
                         R"(
      x('"', "see `vm fly " +
             name(of) + "` now" " or \"then\"", "b");)")
                         .all();
  ASSERT_EQ(texts.size(), 2u);
  EXPECT_EQ(texts[0].text, R"(see `vm fly x` now or "then")");
  EXPECT_EQ(texts[0].line, 3);
  EXPECT_EQ(quoted_in(texts[0].text, '`'), strings{"vm fly x"});
  EXPECT_EQ(quoted_in("the node's disk; 'vm list' isn't", '\''), strings{"vm list"});
  EXPECT_EQ(parse_error_of("vm fly"), "unknown command vm fly");
  EXPECT_EQ(parse_error_of("vm stop web --hard"), "unknown flag --hard for vm stop");
  EXPECT_EQ(parse_error_of("node show"), "node show needs NODE");
  EXPECT_EQ(parse_error_of("vm stop web --force"), "");
  EXPECT_EQ(parse_error_of("anything else"), "");
}

// ---------------------------------------------------------------- documents

std::string text_of_file(const std::filesystem::path& path) {
  std::ifstream in(path);
  return {std::istreambuf_iterator<char>(in), {}};
}

/// Returns the inline code spans of a document and the blixard commands in its code blocks.
strings code_in(const std::string& page) {
  strings out;
  std::string text;
  std::istringstream in(page);
  bool is_block = false;
  for (std::string line; std::getline(in, line);) {
    if (line.starts_with("```"))
      is_block = !is_block;
    else if (!is_block)
      text += line + " ";
    else if (line.starts_with("blixard "))
      out.push_back(line);
  }
  for (auto& code : quoted_in(text, '`')) out.push_back(std::move(code));
  return out;
}

/// Like parse_error_of, but also accepts a leading program name. A document may omit arguments, as
/// in `vm create`.
std::string parse_error_in_document(std::string code) {
  for (const std::string program : {"blixard ", "ctl "})
    if (code.starts_with(program)) code.erase(0, program.size());
  if (code.starts_with("node --") || code.find("...") != std::string::npos) return {};
  const auto problem = parse_error_of(code);
  return problem.find(" needs ") == std::string::npos ? problem : "";
}

TEST(documents, mention_only_valid_commands) {
  namespace fs = std::filesystem;
  const fs::path root{BLIXARD_SOURCES};
  std::vector<fs::path> pages{root / "README.md", root / "metrics/alerts/rules.yml"};
  for (const std::string directory : {"actors", "apps", "metrics", "runtime", "scripts", "tests"})
    for (const auto& file : fs::recursive_directory_iterator(root / directory))
      if (file.path().extension() == ".md" && file.path().filename() != "commands.md")
        pages.push_back(file.path());
  int commands = 0;
  for (const auto& page : pages)
    for (const auto& code : code_in(text_of_file(page))) {
      EXPECT_EQ(parse_error_in_document(code), "") << page << ": " << code;
      commands +=
          code.find(' ') != std::string::npos && is_resource(code.substr(0, code.find(' ')));
    }
  EXPECT_GT(commands, 200);
  EXPECT_EQ(parse_error_in_document("blixard ctl vm fly"), "unknown command vm fly");
  EXPECT_EQ(parse_error_in_document("vm create"), "");
}

/// Returns all string literals of the program, one per line.
std::string program_texts() {
  namespace fs = std::filesystem;
  std::string out;
  for (const std::string directory : {"messages", "runtime", "actors", "apps"})
    for (const auto& file : fs::recursive_directory_iterator(BLIXARD_SOURCES "/" + directory))
      if (file.path().extension() == ".cpp" || file.path().extension() == ".hpp")
        for (const auto& [text, line] : literals(text_of_file(file.path())).all())
          out += text + "\n";
  return out;
}

/// The page quotes each symptom as **`message`**. N, NAME and FILE are placeholders for run-time
/// values.
TEST(documents, troubleshooting_quotes_real_messages) {
  const auto page = text_of_file(BLIXARD_SOURCES "/apps/manual/how-to/troubleshooting.md");
  const auto messages = program_texts();
  const std::regex symptom{R"(\*\*`([^`]+)`\*\*)"};
  const std::regex filled_in{R"((node )?\bN\b( s\b| ms\b| MiB\b)?|\bNAME\b|\bFILE\b|\.\.\.)"};
  int seen = 0;
  for (std::sregex_iterator it{page.begin(), page.end(), symptom}, end; it != end; ++it, ++seen) {
    const auto words = (*it)[1].str();
    for (std::sregex_token_iterator part{words.begin(), words.end(), filled_in, -1}, last;
         part != last; ++part)
      EXPECT_NE(messages.find(part->str()), std::string::npos)
          << "no message of the program contains \"" << *part << "\": " << words;
  }
  EXPECT_GT(seen, 40);
}

TEST(documents, troubleshooting_covers_every_alert) {
  const auto page = text_of_file(BLIXARD_SOURCES "/apps/manual/how-to/troubleshooting.md");
  const auto rules = text_of_file(BLIXARD_SOURCES "/metrics/alerts/rules.yml");
  const std::regex alert{R"(- alert: (\w+))"};
  for (std::sregex_iterator it{rules.begin(), rules.end(), alert}, end; it != end; ++it)
    EXPECT_NE(page.find("`" + (*it)[1].str() + "`"), std::string::npos) << (*it)[1];
}

}  // namespace
}  // namespace blixard::cli
