// The command grammar. One table drives the parser, help, completion, suggestions and the generated
// command reference.
//
//    line ─split_words()─► words ─parse_command()─► invocation ─build()─► request (encoded once)
//                                                       └─► answer ─► table text | JSON
//
// Pure: no I/O and no clock. The proposer's time, which commands carry, is passed in as an
// argument.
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

/// The type of a word, which also decides how it is completed. Existing names are fetched from a
/// node. `listed` offers the items of `GROUP list`, where `choices` names the group. `name` is a
/// new name, so only its `choices` are offered. The kinds for which is_label() is true are
/// converted to lower case by the parser.
enum class completes : std::uint8_t {
  nothing,
  vm,
  node,
  key,
  command,
  file,
  choice,
  listed,
  name,
  number
};
[[nodiscard]] constexpr bool is_label(completes kind) noexcept {
  return kind == completes::vm || kind == completes::listed || kind == completes::name;
}

struct arg_spec {
  std::string_view name;  // "NAME", shown in help
  completes kind = completes::nothing;
  bool optional = false;
  bool rest = false;              // takes all remaining words
  bool several = false;           // takes every non-flag word and expands braces (braces.hpp)
  std::string_view choices = {};  // "on|off" for completes::choice, "image" for listed
};

/// Which routes of the HTTP API have a flag. The command line has all flags.
enum class offered_in : std::uint8_t {
  all,
  calls,  // not in routes that stream or transfer a file
  terminals,
};

/// The group of flags that affect how a command runs, and not what it does.
inline constexpr std::string_view advanced_group = "Advanced";

struct flag_spec {
  std::string_view name;   // "--memory" or "-n"
  std::string_view value;  // "SIZE"; empty for a switch
  std::string_view help;
  completes kind = completes::nothing;
  bool repeated = false;
  std::string_view choices = {};            // as in arg_spec
  bool bytes = false;                       // the value is a key, which may be any bytes
  std::string_view by_default = {};         // a value, or a description such as "the newest"
  std::string_view effect = {};             // when a change takes effect; empty means at once
  std::string_view group = {};              // its heading in help and in forms
  std::optional<std::uint32_t> level = {};  // see contract::level
  offered_in offered = offered_in::all;
  bool was_number = false;             // the API keeps the released type, although names work too
  std::string_view level_prefix = {};  // `level` applies only to values that begin with this
};

/// How a command is run. Most commands are a single request; a few need several requests or none.
enum class action : std::uint8_t {
  request,   // build() creates the request
  several,   // like `request`, but for one or more VMs
  wait_vm,   // polls `vm show` until the phase is reached
  follow,    // `vm logs`: one request, or repeated requests with --follow
  console,   // `vm console`: runs until the user detaches (console.hpp)
  selftest,  // `cluster selftest`: the driver runs many other commands (selftest.hpp)
  help,
  watch,
  timing,
  source,
  quit,
};

struct command_spec;
class file_stream;
class node_names;

/// What a command that changes an object may carry besides its flags (pb::Command).
struct command_conditions {
  std::string stack = {};
  std::optional<std::uint64_t> revision = {};
};

/// A parsed command line. Its flags and arguments match the table, but their values are not
/// validated yet.
struct invocation {
  const command_spec* spec = nullptr;
  std::vector<std::string> args;
  std::map<std::string, std::vector<std::string>, std::less<>> flags;  // by name, with dashes
  std::shared_ptr<const node_names> nodes;  // for text output; null shows node IDs
  /// Contents of client-side files, keyed by the file name given in a flag. A file listed here is
  /// not opened.
  std::map<std::string, std::string, std::less<>> texts;
  /// Replaces the client-side file that an argument names (file_stream.hpp). Null if there is no
  /// stream.
  file_stream* stream = nullptr;
  /// The caller adds these to the request (build::with_conditions).
  command_conditions conditions = {};
  /// If not empty, the JSON of a long list need only have these keys.
  std::vector<std::string> fields = {};
  /// Set if the result is only rendered as JSON, so that a long list need not be decoded at once.
  bool is_only_for_json = false;
  /// Set for the parts of a command whose feature level has been checked as a whole.
  bool is_level_checked = false;
  /// Set if nobody is to be asked: for a program, without a terminal, and for the parts of a
  /// command that has been confirmed as a whole.
  bool is_confirmed = false;

  [[nodiscard]] bool has(std::string_view flag) const;
  /// Returns the last value of a flag, or nullopt if the flag is not given.
  [[nodiscard]] std::optional<std::string> value(std::string_view flag) const;
  [[nodiscard]] std::span<const std::string> values(std::string_view flag) const;
  [[nodiscard]] const node_names& names() const;
  /// Returns the i-th argument, or an empty string if an optional argument is missing.
  [[nodiscard]] std::string_view arg(std::size_t i) const;
};

/// The data that a request needs besides the invocation.
struct request_context {
  std::int64_t now_ms = 0;  // the proposer's clock, in Unix milliseconds
  std::string client;       // operation ID (task.hpp); empty if there is none
  std::uint64_t seq = 0;
  std::uint32_t timeout_ms = 10000;
};

class procedure;
struct procedure_plan;
struct command_result;

using build_fn = tl::expected<request, error> (*)(const invocation&, const request_context&);

enum class impact : std::uint8_t {
  local,      // it runs in the client, and has no route
  read,       // GET
  change,     // POST
  log_entry,  // POST of one log entry for each object: it takes an operation ID and If-Match
};

/// What a command does by default about work that it starts and that continues in the cluster.
/// Unless this is `none`, the command has the flags --wait and --no-wait.
enum class long_work : std::uint8_t { none, returns, waits, waits_on_terminals };

struct wait_spec {
  long_work work = long_work::none;
  std::string_view states = {};  // the values of the API's parameter `wait`, as "a|b"
  std::string_view help = {};    // of that parameter
  std::string_view phase = {};   // the phase of a VM that --wait waits for
  /// Creates the procedure that waits after the command has succeeded (waiting.hpp). If this is
  /// null or returns null, the command has done its own waiting.
  std::unique_ptr<procedure> (*follow)(const procedure_plan&, const command_result&) = nullptr;
};

enum class harm : std::uint8_t {
  none,
  stops,     // it interrupts guests
  destroys,  // it deletes or overwrites data, an object or somebody's access
};
/// Returns "harmless", "stops" or "destroys".
[[nodiscard]] constexpr std::string_view name_of(harm kind) noexcept {
  return kind == harm::none ? "harmless" : kind == harm::stops ? "stops" : "destroys";
}

/// How a command with the flag --yes asks a person.
enum class asking : std::uint8_t {
  always,
  if_found,   // not if the dry run for its one VM finds no harm of the declared kind
  by_name,    // always, and the web UI has the user type a name
  with_plan,  // its procedure asks, after it has found out what would happen
};

/// The worst that a command can do. Every interface shows `sentence`, and what a dry run adds to it
/// (confirmation.hpp).
struct consequence {
  harm kind = harm::none;
  std::string_view sentence = {};
  std::string_view only_with = {};  // "--a|ID": without these flags and arguments, it is harmless
  std::string_view not_with = {};   // with one of these flags, it is harmless
  asking asks = asking::always;
  std::string_view question_end = {};  // follows the command in a terminal's question
  /// Renders the result of the dry run, for the question.
  std::string (*details)(const command_result&) = nullptr;

  consequence with(std::string_view flags) { return set(only_with, flags); }
  consequence unless(std::string_view flags) { return set(not_with, flags); }
  consequence asked(asking how) { return set(asks, how); }
  consequence ending(std::string_view words) { return set(question_end, words); }
  consequence showing(decltype(details) render) { return set(details, render); }

 private:
  template <class Member>
  consequence set(Member& member, const Member& value) {
    member = value;
    return *this;
  }
};
inline constexpr consequence harmless{};
[[nodiscard]] constexpr consequence stops(std::string_view sentence) {
  return {harm::stops, sentence};
}
[[nodiscard]] constexpr consequence destroys(std::string_view sentence) {
  return {harm::destroys, sentence};
}

/// What a command declares for programs. The HTTP routes and the OpenAPI document depend on this
/// and on the command's arguments and flags, and never on how its help is worded.
struct contract {
  impact kind;
  consequence causes;
  std::string_view result = {};  // the name of its schema (runtime/api/result_schemas.cpp)
  bool has_dry_run = false;      // the API can try its log entry
  /// The feature level that `task` checks first, if the previous release lacks it. Its nodes would
  /// apply the command and ignore what they do not know. The level never decreases, so the check is
  /// safe.
  std::optional<std::uint32_t> level = {};
  std::string_view works_below_with = {};  // a flag with which `level` does not apply
  wait_spec wait = {};
  /// "--a|!--b": the result "StartedTask" is a task with steps only with --a or without --b.
  std::string_view has_steps_with = {};
  /// The index of the file argument that is the body of a request, or of a response.
  std::optional<std::size_t> upload = {};
  std::optional<std::size_t> download = {};

  // The rows of the command table write a contract as `contract::read("Vm").waits()`.
  static contract local() { return {impact::local, harmless}; }
  static contract read(std::string_view schema = {}) { return {impact::read, harmless, schema}; }
  static contract change(const consequence& worst, std::string_view schema = {}) {
    return {impact::change, worst, schema};
  }
  static contract log_entry(const consequence& worst, std::string_view schema = {}) {
    return {impact::log_entry, worst, schema, true};
  }
  contract with_dry_run() { return set(has_dry_run, true); }
  contract without_dry_run() { return set(has_dry_run, false); }
  contract needs(std::uint32_t at_least, std::string_view except_with = {}) {
    works_below_with = except_with;
    return set(level, at_least);
  }
  contract with(const wait_spec& how) { return set(wait, how); }
  contract waits(std::string_view states = {}, std::string_view help = {}) {
    return with({long_work::waits, states, help});
  }
  contract followed_by(decltype(wait_spec::follow) follow) {
    return with({.work = long_work::returns, .follow = follow});
  }
  contract in_steps_with(std::string_view flags) { return set(has_steps_with, flags); }
  contract uploads(std::size_t argument) { return set(upload, argument); }
  contract downloads(std::size_t argument) { return set(download, argument); }

 private:
  template <class Member, class Value>
  contract set(Member& member, const Value& value) {
    member = value;
    return *this;
  }
};

struct command_spec {
  std::string_view group;  // "vm"; empty for single-word commands
  std::string_view verb;
  std::span<const arg_spec> args;
  std::span<const flag_spec> flags;
  std::string_view summary;  // one line
  std::string_view example;  // must be a valid command line
  contract declares;
  action act = action::request;
  build_fn build = nullptr;
  /// Creates the procedure for a command that needs more than one request (procedure.hpp). If this
  /// is null or returns null, the request from build() is the whole command.
  std::unique_ptr<procedure> (*steps)(const procedure_plan&) = nullptr;

  /// Returns the full name, such as "vm create" or "help".
  [[nodiscard]] std::string name() const;
  /// Returns true if --no-wait can answer with a task, which a program then follows.
  [[nodiscard]] bool starts_task() const { return declares.result.ends_with("|StartedTask"); }
};

/// Returns true if help lists the command under "tools" instead of under its resource.
[[nodiscard]] inline bool is_tool(const command_spec& c) noexcept {
  return c.group.empty() || c.group == "wait" || c.group == "cache";
}

/// Returns all commands, in the order in which help lists them.
[[nodiscard]] std::span<const command_spec> command_table();

/// Returns the flags that every command accepts: -o table|json and --timeout S.
[[nodiscard]] std::span<const flag_spec> common_flags();

/// Splits a line like a Unix shell. Whitespace separates words, '…' and "…" quote, \ escapes the
/// next character (inside "…" only " and \), and # at the start of a word begins a comment. Errors:
/// errc::invalid_argument (an unclosed quote or a trailing backslash).
[[nodiscard]] tl::expected<std::vector<std::string>, error> split_words(std::string_view line);
/// Quotes `word` so that split_words() returns it as a single word.
[[nodiscard]] std::string quote_word(std::string_view word);
/// Like quote_word(), but uses only backslashes, so the result can be appended to a partly typed
/// word.
[[nodiscard]] std::string escape_word(std::string_view word);

/// Finds the command and checks its flags and the number of arguments. Errors:
/// errc::invalid_argument, with the closest valid spelling as the hint. `words` must not be empty.
[[nodiscard]] tl::expected<invocation, error> parse_command(std::span<const std::string> words);

/// Returns the help for one command ("vm create"), one resource ("vm"), or the overview if `topic`
/// is empty. Fails for an unknown topic.
[[nodiscard]] tl::expected<std::string, error> help_text(std::span<const std::string> topic);

/// Splits `choices` ("on|off") into its words.
[[nodiscard]] std::vector<std::string> split_choices(std::string_view choices);

/// Returns a flag's help with its default, and with the time at which it takes effect.
[[nodiscard]] std::string description_of(const flag_spec& f);
/// Like description_of(), and says whether the flag may be repeated.
[[nodiscard]] std::string help_of(const flag_spec& f);

/// Returns the usage line, such as "vm stop NAME [--force] [--tenant T]".
[[nodiscard]] std::string usage_of(const command_spec& c);

/// Returns the feature level that the command and its given flags declare, if any.
[[nodiscard]] std::optional<std::uint32_t> required_level(const invocation& inv);

/// Returns the given flag that selects the command's VMs by their labels, or an empty string.
[[nodiscard]] std::string_view selector_flag(const invocation& inv);
[[nodiscard]] inline bool selects_by_label(const invocation& inv) {
  return !selector_flag(inv).empty();
}

/// Returns the name that the API and stack files use for a flag or an argument: "stop_timeout" for
/// "--stop-timeout", and "host_port" for "HOST:PORT".
[[nodiscard]] std::string key_of_flag(std::string_view word);

/// Returns true for `event follow`, which runs until it is interrupted.
[[nodiscard]] bool follows_events(const invocation& inv);

}  // namespace blixard::cli
