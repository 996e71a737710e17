#include "runtime/base/os/secret_prompt.hpp"

#include <termios.h>
#include <unistd.h>

#include <cstdio>

namespace blixard {

std::optional<std::string> prompt_for_secret(std::string_view question) {
  constexpr std::size_t line_max_bytes = 4096;
  termios before{};
  if (::tcgetattr(STDIN_FILENO, &before) != 0) return std::nullopt;
  termios quiet = before;
  quiet.c_lflag &= ~static_cast<tcflag_t>(ICANON | ECHO | ISIG);
  quiet.c_cc[VMIN] = 1;
  quiet.c_cc[VTIME] = 0;
  ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &quiet);
  std::fwrite(question.data(), 1, question.size(), stderr);
  std::string line;
  cc_t c = 0;
  const auto is_end = [&] { return c == '\r' || c == '\n'; };
  while (line.size() <= line_max_bytes && ::read(STDIN_FILENO, &c, 1) == 1 && !is_end() &&
         c != before.c_cc[VINTR] && c != before.c_cc[VEOF]) {
    if (c == before.c_cc[VKILL]) {
      line.clear();
    } else if (c == before.c_cc[VERASE] || c == '\b') {
      // Erase a whole UTF-8 character, starting with its continuation bytes.
      while (!line.empty() && (line.back() & 0xC0) == 0x80) line.pop_back();
      if (!line.empty()) line.pop_back();
    } else {
      line += static_cast<char>(c);
    }
  }
  ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &before);
  std::fputs("\n", stderr);
  return is_end() ? std::optional{line} : std::nullopt;
}

}  // namespace blixard
