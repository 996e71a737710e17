#include "runtime/base/os/service_manager.hpp"

#include <sys/socket.h>
#include <sys/un.h>

#include <cstddef>
#include <cstdlib>
#include <cstring>

#include "messages/unique_fd.hpp"

namespace blixard {

void notify_service_manager(const std::string& lines) {
  const char* where = ::getenv("NOTIFY_SOCKET");  // NOLINT(concurrency-mt-unsafe): no setenv
  sockaddr_un to{};
  if (where == nullptr || std::strlen(where) >= sizeof to.sun_path) return;
  to.sun_family = AF_UNIX;
  const auto length = std::strlen(where);
  std::memcpy(to.sun_path, where, length);
  if (to.sun_path[0] == '@') to.sun_path[0] = '\0';  // abstract socket address
  const unique_fd fd{::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0)};
  ::sendto(fd.get(), lines.data(), lines.size(), MSG_NOSIGNAL | MSG_DONTWAIT,
           reinterpret_cast<const sockaddr*>(&to),
           static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + length));
}

void extend_service_timeout(std::chrono::microseconds duration) {
  notify_service_manager("EXTEND_TIMEOUT_USEC=" + std::to_string(duration.count()));
}

}  // namespace blixard
