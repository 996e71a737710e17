#include "runtime/base/os/secret_prompt.hpp"

#include <fcntl.h>
#include <poll.h>
#include <termios.h>
#include <unistd.h>

#include <array>
#include <cstdio>

namespace blixard {
namespace {

constexpr std::size_t answer_max_bytes = 4096;

void write_to_terminal(std::string_view text) {
  const auto write_to = [text](int fd) { return ::write(fd, text.data(), text.size()) >= 0; };
  std::fflush(nullptr);
  if (write_to(::isatty(STDERR_FILENO) == 1 ? STDERR_FILENO : STDIN_FILENO)) return;
  // Standard input is open only for reading, as after `< /dev/tty`.
  const int terminal = ::open("/dev/tty", O_WRONLY | O_CLOEXEC);
  write_to(terminal >= 0 ? terminal : STDERR_FILENO);
  if (terminal >= 0) ::close(terminal);
}

}  // namespace

std::string prompt_for_line(std::string_view question, int stop_fd) {
  write_to_terminal(question);
  std::string line;
  for (char c = 0; line.size() <= answer_max_bytes; line += c) {
    std::array fds{pollfd{STDIN_FILENO, POLLIN, 0}, pollfd{stop_fd, POLLIN, 0}};
    if (::poll(fds.data(), fds.size(), -1) < 0 || fds[1].revents != 0 ||
        ::read(STDIN_FILENO, &c, 1) != 1)
      break;
    if (c == '\n' || c == '\r') return line;  // a pager may have put the terminal into raw mode
  }
  return {};
}

std::optional<std::string> prompt_for_secret(std::string_view question) {
  termios before{};
  if (::tcgetattr(STDIN_FILENO, &before) != 0) return std::nullopt;
  termios quiet = before;
  quiet.c_lflag &= ~static_cast<tcflag_t>(ICANON | ECHO | ISIG);
  quiet.c_cc[VMIN] = 1;
  quiet.c_cc[VTIME] = 0;
  ::tcsetattr(STDIN_FILENO, TCSAFLUSH, &quiet);
  write_to_terminal(question);
  std::string line;
  cc_t c = 0;
  const auto is_end = [&] { return c == '\r' || c == '\n'; };
  while (line.size() <= answer_max_bytes && ::read(STDIN_FILENO, &c, 1) == 1 && !is_end() &&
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
  write_to_terminal("\n");
  return is_end() ? std::optional{line} : std::nullopt;
}

}  // namespace blixard
