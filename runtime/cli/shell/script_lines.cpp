#include "runtime/cli/shell/script_lines.hpp"

#include "runtime/base/text/utf8.hpp"

namespace blixard::shell {

tl::expected<std::string_view, error> decode_script_line(std::string_view line) {
  constexpr std::string_view mark = "\xEF\xBB\xBF";
  while (line.starts_with(mark)) line.remove_prefix(mark.size());
  const auto command = line.substr(0, line.find_first_of(" \t#\"'"));
  if (!is_utf8(command) || command.find('\0') != std::string_view::npos)
    return tl::unexpected(
        make_error(errc::invalid_argument, "the line is not UTF-8", "save it as UTF-8"));
  return line;
}

}  // namespace blixard::shell
