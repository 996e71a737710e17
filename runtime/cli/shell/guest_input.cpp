#include "runtime/cli/shell/guest_input.hpp"

#include <poll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "messages/guest_limits.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::shell {
namespace {

/// Returns true if `fd` is a pipe that was made for this process, as in `a | blixard`, and that may
/// still deliver data. A pipe that the parent process also reads belongs to a surrounding script.
bool is_open_pipeline(int fd) {
  struct stat own {
  }, parents{};
  pollfd state{.fd = fd, .events = POLLIN, .revents = 0};
  return ::fstat(fd, &own) == 0 && S_ISFIFO(own.st_mode) && ::poll(&state, 1, 0) == 0 &&
         ::stat(("/proc/" + std::to_string(::getppid()) + "/fd/0").c_str(), &parents) == 0 &&
         (own.st_dev != parents.st_dev || own.st_ino != parents.st_ino);
}

}  // namespace

tl::expected<void, error> read_guest_input(cli::invocation& inv, int fd) {
  if (!inv.has("--stdin")) return {};
  if (inv.has("--input"))
    return tl::unexpected(make_error(errc::invalid_argument, "give --stdin or --input, not both"));
  std::string input(guest_limits::input_bytes + 1, '\0');
  std::size_t bytes = 0;
  while (const auto n = ::read(fd, input.data() + bytes, input.size() - bytes)) {
    if (n < 0 && errno != EINTR) return tl::unexpected(system_error("cannot read standard input"));
    if (n > 0) bytes += static_cast<std::size_t>(n);
    if (bytes > guest_limits::input_bytes)
      return tl::unexpected(make_error(
          errc::too_large, "standard input exceeds " + format_size(guest_limits::input_bytes),
          "copy it with `vm copy FILE " +
              cli::shown_name(inv.value("--tenant").value_or(""), inv.args[0]) +
              ":/tmp/input`, and run sh -c 'COMMAND </tmp/input' instead"));
  }
  input.resize(bytes);
  inv.flags.erase("--stdin");
  inv.flags["--input"] = {std::move(input)};
  return {};
}

std::string unread_input_note(const cli::invocation& inv, int fd) {
  int unread_bytes = 0;
  // A file that was partly read belongs to the surrounding script.
  if (inv.spec->name() != "vm exec" || ::isatty(fd) == 1 || ::lseek(fd, 0, SEEK_CUR) > 0 ||
      ::ioctl(fd, FIONREAD, &unread_bytes) != 0 || (unread_bytes == 0 && !is_open_pipeline(fd)))
    return {};
  return "standard input was not passed to the command; add --stdin to pass it, or </dev/null to "
         "hide this note";
}

}  // namespace blixard::shell
