// Fuzzes command lines. Any word must survive quoting, and every rejected command must have an
// error message.
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/commands.hpp"
#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {

void one(input in) {
  const std::string line{in.rest()};
  // The terminal and the line reader never pass on a newline or NUL.
  if (line.find_first_of(std::string_view{"\0\n", 2}) == std::string::npos) {
    for (const std::string& quoted : {cli::quote_word(line), cli::escape_word(line)}) {
      const auto back = cli::split_words(quoted);
      CHECK(back.has_value());
      if (!line.empty()) CHECK(back->size() == 1 && back->front() == line);
    }
  }
  const auto words = cli::split_words(line);
  if (!words || words->empty()) return;
  const auto parsed = cli::parse_command(*words);
  if (!parsed) {
    CHECK(!parsed.error().message.empty());
    return;
  }
  if (parsed->spec->build == nullptr) return;
  const cli::request_context context{1000, "c", 7, 1000};
  const auto built = parsed->spec->build(*parsed, context);
  if (!built) CHECK(!built.error().message.empty());
  (void)cli::help_text(*words);
}

std::vector<std::string> examples() {
  std::vector<std::string> out;
  for (const cli::command_spec& c : cli::command_table()) out.emplace_back(c.example);
  out.emplace_back(R"(kv put "a b\"" 'c d' \e # comment)");
  return out;
}

}  // namespace blixard::fuzz
