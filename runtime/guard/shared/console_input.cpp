#include "runtime/guard/shared/console_input.hpp"

#include <fcntl.h>
#include <limits.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>

#include "runtime/base/os/system.hpp"

namespace blixard::vm {

static_assert(input_max_bytes <= PIPE_BUF);

tl::expected<input_pipe, error> make_input(const std::string& path) {
  ::unlink(path.c_str());
  input_pipe out;
  if (::mkfifo(path.c_str(), 0600) == 0) {
    out.read = unique_fd{::open(path.c_str(), O_RDONLY | O_NONBLOCK | O_CLOEXEC)};
    out.write = unique_fd{::open(path.c_str(), O_WRONLY | O_NONBLOCK | O_CLOEXEC)};
    // Clear O_NONBLOCK, which only open() needed: programs expect a blocking standard input.
    if (out.read && out.write && ::fcntl(out.read.get(), F_SETFL, 0) == 0) return out;
  }
  std::array<int, 2> fds{};
  if (::pipe2(fds.data(), O_CLOEXEC) != 0) return tl::unexpected(system_error("pipe"));
  return input_pipe{unique_fd{fds[0]}, unique_fd{fds[1]}};
}

tl::expected<void, error> write_console_input(const std::string& path, std::string_view text) {
  if (text.size() > input_max_bytes)
    return tl::unexpected(make_error(errc::too_large, "at most " + std::to_string(input_max_bytes) +
                                                          " bytes can be typed at once"));
  const unique_fd pipe{::open(path.c_str(), O_WRONLY | O_NONBLOCK | O_CLOEXEC)};
  const ssize_t n = pipe ? ::write(pipe.get(), text.data(), text.size()) : -1;
  if (n >= 0) return {};
  if (errno == ENXIO || errno == ENOENT || errno == EPIPE)
    return tl::unexpected(make_error(errc::invalid_state, "the console does not accept input",
                                     "the VM is not running"));
  if (errno != EAGAIN) return tl::unexpected(system_error("cannot write to " + path));
  auto busy = make_error(errc::overloaded, "the VM has not read the earlier input yet");
  busy.retry_after_ms = 50;
  return tl::unexpected(std::move(busy));
}

}  // namespace blixard::vm
