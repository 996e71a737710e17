#include "runtime/cli/shell/script_lines.hpp"

namespace blixard::shell {

tl::expected<std::string_view, error> decode_script_line(std::string_view line) {
  constexpr std::string_view mark = "\xEF\xBB\xBF";
  const bool marked = line.starts_with("\xFF\xFE") || line.starts_with("\xFE\xFF");
  // No valid command or JSON line has a NUL in its first two bytes.
  if (marked || line.substr(0, 2).find('\0') != std::string_view::npos)
    return tl::unexpected(
        make_error(errc::invalid_argument, "the text is UTF-16, not UTF-8", "save it as UTF-8"));
  while (line.starts_with(mark)) line.remove_prefix(mark.size());
  return line;
}

bool is_rest_of_line_end(std::string_view rest) noexcept {
  return rest.empty() || rest == std::string_view("\0", 1);
}

}  // namespace blixard::shell
