#include "runtime/guard/process/ram_protection.hpp"

#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/files.hpp"

namespace blixard::vm {

tl::expected<ram_protection, error> ram_protection::open(const std::string& path) {
  ram_protection out;
  out.ram_ = unique_fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!out.ram_) return tl::unexpected(system_error("cannot open its memory file"));
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0)
    return tl::unexpected(system_error("cannot create a socket"));
  out.guard_socket_ = unique_fd{ends[0]};
  out.child_socket_ = unique_fd{ends[1]};
  return out;
}

bool ram_protection::install_filter(int socket) noexcept {
  std::array<sock_filter, 6> rules{
      {{BPF_LD | BPF_W | BPF_ABS, 0, 0, offsetof(seccomp_data, nr)},
       {BPF_JMP | BPF_JEQ | BPF_K, 0, 3, SYS_openat},
       {BPF_LD | BPF_W | BPF_ABS, 0, 0, offsetof(seccomp_data, args[2])},
       {BPF_JMP | BPF_JEQ | BPF_K, 0, 1, O_RDWR},
       {BPF_RET | BPF_K, 0, 0, SECCOMP_RET_USER_NOTIF},
       {BPF_RET | BPF_K, 0, 0, SECCOMP_RET_ALLOW}}};
  const sock_fprog filter{static_cast<unsigned short>(rules.size()), rules.data()};
  if (::prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0) return false;
  const auto listener = static_cast<int>(
      ::syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER, &filter));
  return listener >= 0 && send_with_files(socket, "\n", {&listener, 1});
}

void ram_protection::listen() {
  std::array<char, 1> byte{};
  std::vector<unique_fd> files;
  if (receive_with_files(guard_socket_.get(), byte, files) == 1 && files.size() == 1)
    listener_ = std::move(files.front());
  for (auto* fd : {&guard_socket_, &child_socket_}) fd->reset();
}

void ram_protection::answer(short events) {
  if ((events & POLLIN) == 0) return listener_.reset();  // QEMU has exited
  seccomp_notif request{};
  if (::ioctl(listener_.get(), SECCOMP_IOCTL_NOTIF_RECV, &request) != 0) return;  // interrupted
  seccomp_notif_addfd file{};
  file.id = request.id;
  file.srcfd = static_cast<std::uint32_t>(ram_.get());
  seccomp_notif_resp response{};
  response.id = request.id;
  response.val = ::ioctl(listener_.get(), SECCOMP_IOCTL_NOTIF_ADDFD, &file);
  if (response.val < 0) response.error = -errno;
  ::ioctl(listener_.get(), SECCOMP_IOCTL_NOTIF_SEND, &response);
}

}  // namespace blixard::vm
