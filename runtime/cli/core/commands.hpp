// The command grammar: one table that feeds the parser, help, completion and suggestions. What it
// says is all that there is to know: no document repeats it.
//
//     line ──words()──► words ──parse()──► invocation ──build()──► request (encoded once)
//                                                     └──format── answer ──► table text | JSON
//
// Pure: no I/O, no clock. The proposer's time that commands carry comes in as an argument.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/client/port.hpp"

namespace blixard::cli {

using client::call_id;
using client::port;
using client::reply;
using client::reply_fn;
using client::request;

/// What completes a word; live names are asked from the node. `listed`: what `GROUP list` shows,
/// where `choices` names the group. `name`: nothing, it is a new one. Names of VMs, of what is
/// listed and new ones are taken in capitals, too: is_label().
enum class completes : std::uint8_t { nothing, vm, node, key, command, file, choice, listed, name };
[[nodiscard]] constexpr bool is_label(completes kind) noexcept {
  return kind == completes::vm || kind == completes::listed || kind == completes::name;
}

struct arg_spec {
  std::string_view name;  // "NAME", shown in help
  completes kind = completes::nothing;
  bool optional = false;
  bool rest = false;              // takes all words that are left
  bool several = false;           // takes every word that is no flag, with braces (braces.hpp)
  std::string_view choices = {};  // "on|off" with completes::choice, "image" with listed
};

struct flag_spec {
  std::string_view name;   // "--memory" or "-n"
  std::string_view value;  // "SIZE"; empty: a switch
  std::string_view help;
  completes kind = completes::nothing;
  bool repeated = false;
  std::string_view choices = {};  // as in arg_spec
  bool bytes = false;             // a key, which need not be text
};

/// What runs a command: most are one request, a few need several or none.
enum class action : std::uint8_t {
  request,  // build() makes it
  several,  // the same, for one VM or for several
  wait_vm,  // polls `vm show` until the phase is reached
  follow,   // `vm logs`: one request, with --follow one after the other
  console,  // `vm console`: until somebody leaves it (console.hpp)
  help,
  watch,
  timing,
  source,
  quit,
};

struct command_spec;
class file_stream;
class node_names;

/// A parsed command line: flags and arguments are checked against the table, values not yet.
struct invocation {
  const command_spec* spec = nullptr;
  std::vector<std::string> args;
  std::map<std::string, std::vector<std::string>, std::less<>> flags;  // by name with dashes
  std::shared_ptr<const node_names> nodes;  // for who reads the answer; null: by their numbers
  /// What files of this side contain, by the names that flags give them: these are not opened.
  std::map<std::string, std::string, std::less<>> texts;
  /// In the place of the file of this side that an argument names (file_stream.hpp). Null: none.
  file_stream* stream = nullptr;

  [[nodiscard]] bool has(std::string_view flag) const;
  /// The last value of a flag, or nothing.
  [[nodiscard]] std::optional<std::string> value(std::string_view flag) const;
  [[nodiscard]] std::span<const std::string> values(std::string_view flag) const;
  [[nodiscard]] const node_names& names() const;
  /// The i-th argument, or an empty text where an optional one is missing.
  [[nodiscard]] std::string_view arg(std::size_t i) const;
};

/// What a request carries besides the invocation.
struct request_context {
  std::int64_t now_ms = 0;  // the proposer's clock, unix milliseconds
  std::string client;       // operation id (empty: none), see task.hpp
  std::uint64_t seq = 0;
  std::uint32_t timeout_ms = 10000;
};

class procedure;
struct procedure_plan;

using build_fn = tl::expected<request, error> (*)(const invocation&, const request_context&);

struct command_spec {
  std::string_view group;  // "vm"; empty for tools of one word
  std::string_view verb;
  std::span<const arg_spec> args;
  std::span<const flag_spec> flags;
  std::string_view summary;  // one line
  std::string_view example;  // a command line that parses
  action act = action::request;
  build_fn build = nullptr;
  /// What takes more than that request (procedure.hpp). Null, or null from it: nothing does.
  std::unique_ptr<procedure> (*steps)(const procedure_plan&) = nullptr;

  /// "vm create", "help".
  [[nodiscard]] std::string name() const;
};

/// Returns true if help lists the command under "tools" instead of under its resource.
[[nodiscard]] inline bool is_tool(const command_spec& c) noexcept {
  return c.group.empty() || c.group == "wait" || c.group == "cache";
}

/// All commands, in the order of the documentation.
[[nodiscard]] std::span<const command_spec> command_table();

/// Flags that every command takes besides its own: -o table|json, --timeout S.
[[nodiscard]] std::span<const flag_spec> common_flags();

/// Splits a line like a shell: blanks separate, '…' and "…" quote, \ escapes (inside "…" only " and
/// \), # at the start of a word begins a comment. Errors: errc::invalid_argument (a quote that is
/// not closed, a trailing backslash).
[[nodiscard]] tl::expected<std::vector<std::string>, error> split_words(std::string_view line);
/// `word` such that split_words() gives it back as one word.
[[nodiscard]] std::string quote_word(std::string_view word);
/// The same by backslashes alone: what may be appended to the beginning of a word.
[[nodiscard]] std::string escape_word(std::string_view word);

/// Finds the command and checks flags and the number of arguments. Errors: errc::invalid_argument,
/// with the nearest right spelling as hint. `words` must not be empty.
[[nodiscard]] tl::expected<invocation, error> parse_command(std::span<const std::string> words);

/// Help for one command ("vm create"), one group ("vm"), or all (empty). Errors: unknown topic.
[[nodiscard]] tl::expected<std::string, error> help_text(std::span<const std::string> topic);

/// The words of `choices` ("on|off").
[[nodiscard]] std::vector<std::string> split_choices(std::string_view choices);

/// Returns the description of a flag, with its alias and whether it may be repeated.
[[nodiscard]] std::string help_of(const flag_spec& f);

/// "vm stop NAME [--force] [--tenant T]".
[[nodiscard]] std::string usage_of(const command_spec& c);

/// Whether it is `event follow`, which has no end of its own.
[[nodiscard]] bool follows_events(const invocation& inv);

}  // namespace blixard::cli
