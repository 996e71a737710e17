#include "runtime/base/os/input_file.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <cerrno>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard {

tl::expected<std::string, error> read_named_file(const std::string& path, std::size_t max_bytes) {
  const auto failed = [] {
    return tl::unexpected(make_error(errc_of_system(errno), system_text()));
  };
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!fd) return failed();
  std::string text;
  std::array<char, 16 * 1024> buffer{};
  while (text.size() <= max_bytes) {
    const auto n = ::read(fd.get(), buffer.data(), buffer.size());
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return failed();
    if (n == 0) return text;
    text.append(buffer.data(), static_cast<std::size_t>(n));
  }
  return tl::unexpected(
      make_error(errc::too_large,
                 "it contains more than " + format_size(max_bytes) + ": is it the right file?"));
}

}  // namespace blixard
