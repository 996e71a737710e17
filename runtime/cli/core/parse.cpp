// Parses words into an invocation: finds the command, reads its flags and checks the number of
// arguments.
#include <algorithm>
#include <iterator>

#include "runtime/base/text/names.hpp"
#include "runtime/base/text/suggest.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/cli/core/aliases.hpp"
#include "runtime/cli/core/braces.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/tenant_names.hpp"

namespace blixard::cli {
namespace {

constexpr std::array common{
    flag_spec{.name = "-o",
              .value = "FORM",
              .help = "output format: table or json",
              .kind = completes::choice,
              .choices = "table|json",
              .offered = offered_in::terminals},
    flag_spec{.name = "--timeout",
              .value = "S",
              .help = "seconds to wait for the answer",
              .by_default = "10",
              .group = advanced_group,
              .offered = offered_in::calls},
};

constexpr std::size_t flag_values_max = 100'000;
constexpr std::size_t word_max = 60;  // longest mistyped word that an error quotes in full

tl::unexpected<error> parse_error(std::string message, std::string hint) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

/// Returns the valid first words of a command, or the verbs of `group` if it is not empty.
std::vector<std::string> words_after(std::string_view group) {
  std::vector<std::string> out;
  for (const auto& c : command_table()) {
    std::string word;
    if (group.empty())
      word = c.group.empty() ? c.verb : c.group;
    else if (c.group == group)
      word = c.verb;
    if (!word.empty() && std::ranges::find(out, word) == out.end()) out.push_back(word);
  }
  return out;
}

std::string join(std::span<const std::string> words, std::string_view between) {
  std::string out;
  for (const auto& w : words) out += (out.empty() ? "" : std::string(between)) + w;
  return out;
}

std::string lower_case(std::string word) {
  for (char& c : word)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  return word;
}

/// Shortens a word so that it fits in an error message.
std::string shortened(const std::string& word) { return abridged(word, word_max); }

constexpr std::string_view failover_hint =
    "VMs fail over by themselves when their node dies; `cluster plan --fail NODE` shows where to, "
    "and the README's demo shows it with a writing guest";

/// Commands that users know from other tools, with what to use instead.
constexpr auto guessed_commands = std::to_array<std::pair<std::string_view, std::string_view>>({
    {"vm destroy",
     "`vm stop NAME --force` powers a VM off; `vm delete NAME` deletes a VM and its disk"},
    {"vm clone",
     "`snapshot create VM base` and `vm create NAME --image VM@base` clone a VM with its disks; "
     "`vm create NAME --like VM` copies only its settings"},
    {"vm move", "`vm migrate NAME` moves a VM to another node"},
    {"vm snapshot", "`snapshot create VM NAME` takes a snapshot"},
    {"vm edit", "`vm set NAME` changes settings; see `help vm set`"},
    {"vm ssh", "`vm show NAME` shows the address for ssh; `vm console NAME` needs no network"},
    {"disk resize", "`disk set NAME --size SIZE` enlarges a disk to that size"},
    {"node remove", "`cluster remove NODE` drains a node and removes it"},
    {"node delete", "`cluster remove NODE` drains a node and removes it"},
    {"node stop",
     "`node drain NODE` moves its VMs away; `systemctl stop blixard` on its host stops the node"},
    {"failover", failover_hint},
    {"demo", failover_hint},
    {"version",
     "`node list --wide` shows the nodes' versions, and `blixard --version` this program's"},
});

tl::unexpected<error> unknown_command(std::span<const std::string> words) {
  const auto both = words.size() > 1 ? words[0] + " " + words[1] : words[0];
  for (const auto& [name, hint] : guessed_commands) {
    if (name == both) return parse_error("unknown command " + both, std::string{hint});
    if (name == words[0] || (name == "vm " + words[0] && words_after(words[0]).empty()))
      return parse_error("unknown command " + words[0], std::string{hint});
  }
  const auto first = words_after({});
  if (std::ranges::find(first, words[0]) == first.end()) {
    // If the user typed only the verb ("create web"), suggest the full command.
    for (const auto& c : command_table())
      if (!c.group.empty() && c.name() == current_name(std::string(c.group) + " " + words[0]))
        return parse_error("unknown command " + words[0], "did you mean " + c.name() + "?");
    if (words[0] == "bye" || words[0] == "q")
      return parse_error("unknown command " + words[0], "did you mean quit?");
    if (words[0].size() > word_max)
      return parse_error("unknown command " + shortened(words[0]), "try help");
    if (words[0].starts_with('-'))
      return parse_error("unknown command " + words[0], "flags come after the command; try help");
    auto hint = did_you_mean(lower_case(words[0]), first);
    return parse_error("unknown command " + words[0], hint.empty() ? "try help" : std::move(hint));
  }
  const auto verbs = words_after(words[0]);
  if (words.size() == 1)
    return parse_error(words[0] + " needs a verb", words[0] + " " + join(verbs, " | "));
  const auto near =
      words[1].size() > word_max ? std::string{} : nearest(lower_case(words[1]), verbs);
  return parse_error("unknown command " + words[0] + " " + shortened(words[1]),
                     near.empty() ? words[0] + " " + join(verbs, " | ")
                                  : "did you mean " + words[0] + " " + near + "?");
}

/// Returns a hint if a word contains a typographic quote, dash or space, as pasted from a word
/// processor or chat. Otherwise returns an empty string.
std::string typographic_hint(std::span<const std::string> words) {
  for (const std::string_view word : words) {
    for (const std::string_view quote : {"“", "”", "„", "‘", "’"})
      if (word.starts_with(quote) || word.ends_with(quote))
        return std::string{quote} + " is a typographic quote: type \" or '";
    for (const std::string_view dash : {"–", "—"})
      if (word.starts_with(dash)) return std::string{dash} + " is a typographic dash: type --";
    if (word.find("\u00a0") != std::string_view::npos)
      return "the command contains a no-break space: type a normal space";
  }
  return {};
}

const command_spec* find_command(std::span<const std::string> words) {
  std::string_view first = words[0];
  if (first == "exit") first = "quit";  // commonly typed out of habit
  const auto typed = words.size() > 1 ? words[0] + " " + words[1] : std::string{};
  const auto name = current_name(typed);
  for (const auto& c : command_table())
    if (c.group.empty() ? c.verb == first : c.group == words[0] && c.name() == name) return &c;
  return nullptr;
}

/// Looks up a flag among the command's own flags, then the common ones. Returns null if there is
/// none.
const flag_spec* find_flag(const command_spec& c, std::string_view name) {
  for (const auto flags : {c.flags, common_flags()})
    for (const auto& f : flags)
      if (f.name == name) return &f;
  return nullptr;
}

tl::unexpected<error> unknown_flag(const command_spec& c, const std::string& flag) {
  std::vector<std::string> names;
  for (const auto flags : {c.flags, common_flags()})
    for (const auto& f : flags) names.emplace_back(f.name);
  auto hint = flag.size() > word_max ? std::string{} : did_you_mean(flag, names);
  if (flag == "--pool" && c.verb == "set") hint = "see help disk move";
  if (hint.empty()) hint = "see help " + c.name() + "; -- ends the flags";
  return parse_error("unknown flag " + shortened(flag) + " for " + c.name(), std::move(hint));
}

bool looks_like_flag(std::string_view word) {
  if (word.size() < 2 || word[0] != '-') return false;
  const char second = word[1];
  return second == '-' || (second >= 'a' && second <= 'z') || (second >= 'A' && second <= 'Z');
}

/// Reads the words after a command's name into an invocation.
class invocation_parser {
 public:
  invocation_parser(const command_spec& spec, std::span<const std::string> words) : words_(words) {
    out_.spec = &spec;
  }

  tl::expected<invocation, error> run() {
    const bool takes_rest = !spec().args.empty() && spec().args.back().rest;
    bool flags_end = false;
    for (; position_ < words_.size(); ++position_) {
      const auto& word = words_[position_];
      if (!flags_end && word == "--") {
        flags_end = true;
      } else if (!flags_end && looks_like_flag(word)) {
        if (auto ok = read_flag(word); !ok) return tl::unexpected(ok.error());
      } else if (!spec().args.empty() && spec().args.back().several) {
        if (auto ok = read_list_name(word); !ok) return tl::unexpected(ok.error());
      } else {
        out_.args.push_back(word);
        // The remaining words are another command with its own flags.
        flags_end = flags_end || (takes_rest && out_.args.size() >= spec().args.size());
      }
    }
    if (auto ok = check_arguments(); !ok) return tl::unexpected(ok.error());
    if (out_.has("--wait") && out_.has("--no-wait"))
      return parse_error("--wait and --no-wait cannot be combined", "use only one of them");
    normalise_names();
    if (auto ok = resolve_tenant_names(out_); !ok) return tl::unexpected(ok.error());
    if (out_.has(time_limit.name) &&
        (spec().declares.wait.work == long_work::waits ||
         std::ranges::contains(spec().flags, time_limit.name, &flag_spec::name)))
      out_.flags[std::string{has_time_limit}] = {""};
    return std::move(out_);
  }

 private:
  [[nodiscard]] const command_spec& spec() const { return *out_.spec; }

  tl::expected<void, error> read_flag(const std::string& word) {
    const auto equals = word.starts_with("--") ? word.find('=') : std::string::npos;
    const auto name = word.substr(0, equals);
    const auto* flag = find_flag(spec(), name);
    if (flag == nullptr) return unknown_flag(spec(), name);
    auto& values = out_.flags[std::string(flag->name)];
    if (!values.empty() && !flag->repeated)
      return parse_error(name + " is given twice", "see help " + spec().name());
    if (values.size() == flag_values_max)
      return parse_error(name + " is given more than " + std::to_string(flag_values_max) + " times",
                         "see help " + spec().name());
    if (flag->value.empty()) {
      // Otherwise a password after the flag could become the name of a VM.
      const bool has_word =
          position_ + 1 < words_.size() && !looks_like_flag(words_[position_ + 1]);
      if (name == ask_password.name && (has_word || equals != std::string::npos))
        return parse_error("--password takes no value, because other users could see it",
                           "put --password last, and type the password when you are asked");
      if (equals != std::string::npos)
        return parse_error(name + " takes no value", "see help " + spec().name());
      values.emplace_back();
      return {};
    }
    std::string value;
    if (equals != std::string::npos)
      value = word.substr(equals + 1);
    else if (++position_ < words_.size())
      value = words_[position_];
    else
      return parse_error(name + " needs a value", name + " " + std::string(flag->value));
    if (flag->value == "DATE" && position_ + 1 < words_.size() &&
        parse_utc(value + " " + words_[position_ + 1]))
      value += " " + words_[++position_];  // a printed time was pasted without quotes
    if (auto ok = check_text(*flag, value); !ok) return ok;
    if (auto ok = check_choice(*flag, value); !ok) return ok;
    if (value.find_first_not_of(" \t,") == std::string::npos && !may_be_empty(*flag))
      return parse_error(name + " is empty",
                         "give it a value, or omit it; see help " + spec().name());
    values.push_back(std::move(value));
    return {};
  }

  /// An empty value usually comes from an unset variable, and must not select everything. The
  /// settings of a VM have parsers of their own, and an empty cursor begins a list.
  [[nodiscard]] bool may_be_empty(const flag_spec& flag) const {
    const bool has_settings =
        spec().group == "vm" &&
        (spec().verb == "create" || spec().verb == "set" || spec().verb == "import");
    return flag.bytes || flag.name == "--after" || flag.name == "--expect" ||
           flag.name == "--input" ||
           (has_settings && flag.name != "--tenant" && flag.name != "--like" &&
            flag.name != "--select");
  }

  /// Adds a word to a list of names. New names must be adjacent, so `vm create web --stopped yes`
  /// is an error instead of creating a VM named "yes".
  tl::expected<void, error> read_list_name(const std::string& word) {
    const bool is_separated = !out_.args.empty() && position_ != after_names_;
    const bool is_invalid = !out_.args.empty() && word.find('{') == std::string::npos &&
                            !is_dns_label(lower_case(word)) && tenant_in(lower_case(word)).empty();
    if ((is_separated || is_invalid) && spec().args.back().kind == completes::name)
      return unexpected_word(word);
    after_names_ = position_ + 1;
    auto names =
        spec().args.back().kind == completes::file ? std::vector{word} : expand_braces(word);
    if (!names) return tl::unexpected(names.error());
    if (names->size() > 1 && out_.args.size() + names->size() > braces_names_max)
      return parse_error(
          "the braces expand to more than " + std::to_string(braces_names_max) + " names",
          "split the names over several commands");
    std::ranges::move(*names, std::back_inserter(out_.args));
    return {};
  }

  [[nodiscard]] tl::unexpected<error> unexpected_word(const std::string& word) const {
    return parse_error("unexpected argument \"" + shortened(word) + "\"",
                       short_usage() + "; quote arguments that contain spaces");
  }

  /// Checks that a flag's value is text. Arguments may be any bytes, because keys and values are.
  static tl::expected<void, error> check_text(const flag_spec& flag, const std::string& value) {
    const std::string name(flag.name);
    if (flag.bytes) return {};
    if (!is_utf8(value)) return parse_error(name + " is not UTF-8", "write it in UTF-8");
    if (value.find('\0') != std::string::npos)  // a program would see a truncated value
      return parse_error(name + " contains a NUL character", "remove it: text cannot contain one");
    return {};
  }

  static tl::expected<void, error> check_choice(const flag_spec& flag, const std::string& value) {
    if (flag.kind != completes::choice) return {};
    const auto choices = split_choices(flag.choices);
    if (std::ranges::find(choices, value) != choices.end()) return {};
    auto hint = value.size() > word_max ? std::string{} : did_you_mean(value, choices);
    if (hint.empty()) hint = "one of " + join(choices, ", ");
    return build::refuse_value(flag.name, "\"" + shortened(value) + "\" is not a valid choice",
                               hint);
  }

  /// Converts a name to lower case, since DNS labels are case-insensitive. "bridge:LINK" is not a
  /// DNS label and is left unchanged.
  static void normalise_name(std::string& word) {
    if (word.find(':') == std::string::npos) word = lower_case(std::move(word));
  }
  void normalise_names() {
    const auto& args = spec().args;
    for (std::size_t i = 0; i < out_.args.size() && !args.empty(); ++i)
      if (is_label(args[std::min(i, args.size() - 1)].kind)) normalise_name(out_.args[i]);
    for (auto& [name, values] : out_.flags)
      if (const auto* flag = find_flag(spec(), name); flag != nullptr && is_label(flag->kind))
        std::ranges::for_each(values, normalise_name);
  }

  /// Returns the usage line, shortened to fit in a hint.
  [[nodiscard]] std::string short_usage() const {
    constexpr std::size_t readable = 150;
    auto usage = usage_of(spec());
    if (usage.size() <= readable) return "usage: " + usage;
    usage.erase(std::min(usage.find(" [--"), readable));
    return "usage: " + usage + " [FLAG...]; help " + spec().name() + " lists the flags";
  }

  tl::expected<void, error> check_arguments() {
    const auto& args = spec().args;
    std::size_t required = 0;
    for (const auto& a : args) required += a.optional ? 0 : 1;
    const bool several = !args.empty() && args.back().several;
    if (selector_flag(out_) == "--select" && !out_.args.empty())
      return parse_error("specify either VM names or --select, not both", short_usage());
    if (selects_by_label(out_)) return {};
    if (out_.args.size() < required)
      return parse_error(spec().name() + " needs " + std::string(args[out_.args.size()].name),
                         short_usage());
    const bool takes_rest = !args.empty() && args.back().rest;
    if (out_.args.size() > args.size() && !takes_rest && !several)
      return unexpected_word(out_.args[args.size()]);
    for (std::size_t i = 0; i < std::min(args.size(), out_.args.size()); ++i) {
      if (args[i].optional && out_.args[i].empty() &&
          (is_label(args[i].kind) || args[i].kind == completes::node))
        return parse_error(std::string{args[i].name} + " is empty", short_usage());
      if (args[i].kind != completes::choice) continue;
      const flag_spec as_flag{
          .name = spec().verb, .kind = args[i].kind, .choices = args[i].choices};
      if (auto ok = check_choice(as_flag, out_.args[i]); !ok) return ok;
    }
    return {};
  }

  std::span<const std::string> words_;
  std::size_t position_ = 0;
  std::size_t after_names_ = 0;
  invocation out_;
};

}  // namespace

std::span<const flag_spec> common_flags() { return common; }

bool invocation::has(std::string_view flag) const { return flags.contains(flag); }

std::optional<std::string> invocation::value(std::string_view flag) const {
  const auto at = flags.find(flag);
  return at == flags.end() ? std::nullopt : std::optional(at->second.back());
}

std::span<const std::string> invocation::values(std::string_view flag) const {
  const auto at = flags.find(flag);
  return at == flags.end() ? std::span<const std::string>{} : at->second;
}

std::string_view invocation::arg(std::size_t i) const {
  return i < args.size() ? std::string_view(args[i]) : std::string_view{};
}

std::string command_spec::name() const {
  return group.empty() ? std::string(verb) : std::string(group) + " " + std::string(verb);
}

std::vector<std::string> split_choices(std::string_view choices) {
  std::vector<std::string> out;
  while (!choices.empty()) {
    const auto bar = choices.find('|');
    out.emplace_back(choices.substr(0, bar));
    choices.remove_prefix(bar == std::string_view::npos ? choices.size() : bar + 1);
  }
  return out;
}

tl::expected<invocation, error> parse_command(std::span<const std::string> words) {
  if (words.empty()) return parse_error("no command given", "try help");
  const auto* spec = find_command(words);
  auto out = spec == nullptr
                 ? unknown_command(words)
                 : invocation_parser(*spec, words.subspan(spec->group.empty() ? 1 : 2)).run();
  if (out) return out;
  if (auto hint = typographic_hint(words); !hint.empty()) out.error().hint = std::move(hint);
  return out;
}

std::optional<std::uint32_t> required_level(const invocation& inv) {
  const auto& declares = inv.spec->declares;
  auto level = inv.has(declares.works_below_with) ? std::nullopt : declares.level;
  for (const auto& flag : inv.spec->flags)
    if (flag.level > level && inv.has(flag.name) &&
        inv.value(flag.name).value_or("").starts_with(flag.level_prefix))
      level = flag.level;
  return level;
}

std::string_view selector_flag(const invocation& inv) {
  const bool is_vm_set = inv.spec->group == "vm" && inv.spec->verb == "set";
  if (is_vm_set && inv.has("--select")) return "--select";
  // Without names, `vm set --label` selects too, as it did before there was --select.
  const bool selects = inv.spec->act == action::several || (is_vm_set && inv.args.empty());
  return selects && inv.has("--label") ? "--label" : "";
}

std::string key_of_flag(std::string_view word) {
  auto out = lower_case(std::string{word.substr(word.find_first_not_of('-'))});
  for (char& c : out)
    if ((c < 'a' || c > 'z') && (c < '0' || c > '9')) c = '_';
  return out;
}

bool follows_events(const invocation& inv) {
  return inv.spec->group == "event" && inv.spec->verb == "follow";
}

}  // namespace blixard::cli
