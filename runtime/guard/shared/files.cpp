#include "runtime/guard/shared/files.hpp"

#include <fcntl.h>
#include <sys/random.h>
#include <sys/socket.h>

#include <array>
#include <cstdio>
#include <cstring>

#include "messages/check.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hash_text.hpp"

namespace blixard::vm {
namespace {

constexpr std::size_t files_max = 16;  // per message; the maximum number of disks of a VM

struct message_of_files {
  alignas(cmsghdr) std::array<char, CMSG_SPACE(files_max * sizeof(int))> control{};
  iovec bytes{};
  msghdr head{};

  explicit message_of_files(std::span<const char> text) {
    bytes = {const_cast<char*>(text.data()), text.size()};
    head.msg_iov = &bytes;
    head.msg_iovlen = 1;
    head.msg_control = control.data();
    head.msg_controllen = control.size();
  }
};

}  // namespace

unique_fd duplicate(int fd) noexcept { return unique_fd{::fcntl(fd, F_DUPFD_CLOEXEC, 10)}; }

bool send_with_files(int socket, std::string_view line, std::span<const int> files) {
  if (files.size() > files_max) return false;
  message_of_files m{line};
  m.head.msg_controllen = files.empty() ? 0 : CMSG_SPACE(files.size_bytes());
  if (files.empty()) {
    m.head.msg_control = nullptr;
  } else {
    auto* const part = CMSG_FIRSTHDR(&m.head);
    part->cmsg_level = SOL_SOCKET;
    part->cmsg_type = SCM_RIGHTS;
    part->cmsg_len = CMSG_LEN(files.size_bytes());
    std::memcpy(CMSG_DATA(part), files.data(), files.size_bytes());
  }
  return ::sendmsg(socket, &m.head, MSG_NOSIGNAL | MSG_DONTWAIT) ==
         static_cast<ssize_t>(line.size());
}

ssize_t receive_with_files(int socket, std::span<char> into, std::vector<unique_fd>& files) {
  message_of_files m{into};
  const ssize_t n = ::recvmsg(socket, &m.head, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
  if (n < 0) return n;
  for (auto* part = CMSG_FIRSTHDR(&m.head); part != nullptr; part = CMSG_NXTHDR(&m.head, part)) {
    if (part->cmsg_level != SOL_SOCKET || part->cmsg_type != SCM_RIGHTS) continue;
    const auto count = (part->cmsg_len - CMSG_LEN(0)) / sizeof(int);
    for (std::size_t i = 0; i < count; ++i) {
      int fd = -1;
      std::memcpy(&fd, CMSG_DATA(part) + i * sizeof fd, sizeof fd);
      files.emplace_back(fd);
    }
  }
  return n;
}

std::uint64_t boot_id_hash() {
  const auto id = read_file("/proc/sys/kernel/random/boot_id", 64);
  return id ? hash_text(*id) : 0;
}

std::string random_uuid() {
  std::array<unsigned char, 16> b{};
  CHECK_EQ(::getrandom(b.data(), b.size(), 0), static_cast<ssize_t>(b.size()));
  b[6] = static_cast<unsigned char>((b[6] & 0x0FU) | 0x40U);
  b[8] = static_cast<unsigned char>((b[8] & 0x3FU) | 0x80U);
  std::array<char, 37> text{};
  std::snprintf(text.data(), text.size(),
                "%02x%02x%02x%02x-%02x%02x-%02x%02x-%02x%02x-%02x%02x%02x%02x%02x%02x", b[0], b[1],
                b[2], b[3], b[4], b[5], b[6], b[7], b[8], b[9], b[10], b[11], b[12], b[13], b[14],
                b[15]);
  return text.data();
}

}  // namespace blixard::vm
