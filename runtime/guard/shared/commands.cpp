#include "runtime/guard/shared/commands.hpp"

#include <algorithm>

#include "runtime/base/text/units.hpp"

namespace blixard::vm::guard_commands {
namespace {

template <class Command>
concept has_generation = requires(Command c) {
  c.generation;
};
template <class Command>
concept has_text = requires(Command c) {
  c.text;
};

/// Removes the first word and the space after it from `line`, and returns the word.
std::string_view take_first_word(std::string_view& line) {
  const auto word = line.substr(0, line.find(' '));
  line.remove_prefix(std::min(line.size(), word.size() + 1));
  return word;
}

template <class Command>
std::optional<any> decode_arguments(std::string_view arguments) {
  Command out;
  if constexpr (has_generation<Command>) {
    const auto number = parse_unsigned(take_first_word(arguments));
    if (!number) return std::nullopt;
    out.generation = *number;
  }
  if constexpr (has_text<Command>)
    out.text = arguments;
  else if (!arguments.empty())
    return std::nullopt;
  return out;
}

template <std::size_t Index = 0>
std::optional<any> decode_verb(std::string_view verb, std::string_view arguments) {
  using command = std::variant_alternative_t<Index, any>;
  if (verb == command::verb) return decode_arguments<command>(arguments);
  if constexpr (Index + 1 < std::variant_size_v<any>)
    return decode_verb<Index + 1>(verb, arguments);
  return std::nullopt;
}

}  // namespace

std::string encode(const any& command) {
  return std::visit(
      []<class Command>(const Command& c) {
        std::string line{Command::verb};
        if constexpr (has_generation<Command>) line += " " + std::to_string(c.generation);
        if constexpr (has_text<Command>) line += " " + c.text;
        return line;
      },
      command);
}

std::optional<any> decode(std::string_view line) {
  const auto verb = take_first_word(line);
  return decode_verb(verb, line);
}

}  // namespace blixard::vm::guard_commands
