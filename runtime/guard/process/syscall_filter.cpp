#include "runtime/guard/process/syscall_filter.hpp"

#include <fcntl.h>
#include <linux/audit.h>
#include <linux/filter.h>
#include <linux/netlink.h>
#include <linux/seccomp.h>
#include <linux/sockios.h>
#include <sched.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstddef>
#include <cstdint>

namespace blixard::vm {
#if defined(__x86_64__)
namespace {

constexpr std::uint32_t call_allowed = SECCOMP_RET_ALLOW;
constexpr std::uint32_t call_denied = SECCOMP_RET_ERRNO | EPERM;
constexpr std::uint32_t call_skipped = SECCOMP_RET_ERRNO;  // reports success
constexpr std::uint32_t call_unknown = SECCOMP_RET_ERRNO | ENOSYS;

// clang-format off
constexpr auto harmless_calls = std::to_array<std::uint32_t>({
    // Descriptors
    SYS_read, SYS_write, SYS_readv, SYS_writev, SYS_pread64, SYS_pwrite64, SYS_preadv, SYS_pwritev,
    SYS_preadv2, SYS_pwritev2, SYS_lseek, SYS_fsync, SYS_fdatasync, SYS_ftruncate, SYS_fallocate,
    SYS_fadvise64, SYS_fstat, SYS_fstatfs, SYS_getdents64, SYS_close, SYS_close_range, SYS_dup,
    SYS_dup2, SYS_dup3, SYS_pipe, SYS_pipe2, SYS_eventfd2, SYS_signalfd4, SYS_memfd_create,
    SYS_timerfd_create, SYS_timerfd_settime, SYS_timerfd_gettime,
    // Waiting
    SYS_poll, SYS_ppoll, SYS_select, SYS_pselect6, SYS_epoll_create1, SYS_epoll_ctl, SYS_epoll_wait,
    SYS_epoll_pwait, SYS_futex, SYS_nanosleep, SYS_clock_nanosleep, SYS_sched_yield, SYS_pause,
    SYS_restart_syscall,
    // Existing sockets
    SYS_listen, SYS_accept, SYS_accept4, SYS_sendto, SYS_sendmsg, SYS_recvfrom, SYS_recvmsg,
    SYS_shutdown, SYS_getsockname, SYS_getpeername, SYS_getsockopt, SYS_setsockopt,
    // Paths: these only read metadata, or Landlock checks them
    SYS_stat, SYS_lstat, SYS_newfstatat, SYS_statx, SYS_statfs, SYS_access, SYS_faccessat,
    SYS_faccessat2, SYS_readlink, SYS_readlinkat, SYS_getcwd, SYS_chdir, SYS_fchdir, SYS_umask,
    SYS_rename, SYS_renameat, SYS_unlink, SYS_unlinkat, SYS_execve,
    // Memory
    SYS_brk, SYS_mmap, SYS_munmap, SYS_mremap, SYS_mprotect, SYS_madvise, SYS_msync, SYS_mincore,
    SYS_mlock, SYS_munlock, SYS_mbind, SYS_get_mempolicy, SYS_set_mempolicy, SYS_membarrier,
    // The process itself
    SYS_rt_sigaction, SYS_rt_sigprocmask, SYS_rt_sigreturn, SYS_rt_sigpending, SYS_rt_sigtimedwait,
    SYS_rt_sigsuspend, SYS_sigaltstack, SYS_arch_prctl, SYS_set_tid_address, SYS_set_robust_list,
    SYS_rseq, SYS_seccomp, SYS_exit, SYS_exit_group,
    // Information
    SYS_getpid, SYS_gettid, SYS_getppid, SYS_getpgrp, SYS_getuid, SYS_geteuid, SYS_getgid,
    SYS_getegid, SYS_getresuid, SYS_getresgid, SYS_getrlimit, SYS_getrusage, SYS_getcpu,
    SYS_sched_getaffinity, SYS_sched_getparam, SYS_sched_getscheduler, SYS_sched_get_priority_min,
    SYS_sched_get_priority_max, SYS_clock_gettime, SYS_clock_getres, SYS_gettimeofday, SYS_time,
    SYS_uname, SYS_sysinfo, SYS_getrandom});
// clang-format on

/// Applies to a call whose `argument`, masked with `mask`, equals `value`.
struct call_rule {
  std::uint32_t call = 0;
  std::uint32_t action = call_denied;
  std::uint32_t argument = 0;
  std::uint32_t mask = 0;  // 0 matches every call
  std::uint32_t value = 0;
};

/// The first rule that matches decides.
auto rules_for_calls(allowed_sockets sockets, std::uint32_t pid) noexcept {
  constexpr std::uint32_t exactly = UINT32_MAX;
  constexpr std::uint32_t socket_type = 0xf;
  const auto allowed_if = [](bool condition) { return condition ? call_allowed : call_denied; };
  return std::to_array<call_rule>({
      // The owner of a descriptor receives signals, and a file lease blocks other processes.
      {SYS_ioctl, call_denied, 1, exactly, FIOSETOWN},
      {SYS_ioctl, call_denied, 1, exactly, SIOCSPGRP},
      {SYS_ioctl, call_allowed},
      {SYS_fcntl, call_denied, 1, exactly, F_SETOWN},
      {SYS_fcntl, call_denied, 1, exactly, F_SETOWN_EX},
      {SYS_fcntl, call_denied, 1, exactly, F_SETSIG},
      {SYS_fcntl, call_denied, 1, exactly, F_SETLEASE},
      {SYS_fcntl, call_allowed},
      {SYS_tgkill, call_allowed, 0, exactly, pid},
      {SYS_kill, call_allowed, 0, exactly, pid},
      {SYS_prlimit64, call_allowed, 0, exactly, 0},
      {SYS_clone, call_allowed, 0, CLONE_THREAD, CLONE_THREAD},
      {SYS_prctl, call_denied, 0, exactly, PR_SET_PDEATHSIG},
      {SYS_prctl, call_allowed},
      // Landlock does not check O_TRUNC, nor the access mode that neither reads nor writes.
      {SYS_openat, call_denied, 2, O_ACCMODE | O_TRUNC, O_RDONLY | O_TRUNC},
      {SYS_openat, call_denied, 2, O_ACCMODE, O_ACCMODE},
      {SYS_openat, call_allowed},
      {SYS_fchmod, call_skipped},  // swtpm insists on setting the mode of its files
      // Unlike a datagram socket, one end of a stream cannot send to another address.
      {SYS_socketpair, call_allowed, 1, socket_type, SOCK_STREAM},
      {SYS_socket, allowed_if(sockets.has_network), 0, exactly, AF_INET},
      {SYS_socket, allowed_if(sockets.has_network), 0, exactly, AF_INET6},
      {SYS_socket, call_denied, 0, exactly, AF_UNIX},
      {SYS_socket, allowed_if(sockets.has_usb), 2, exactly, NETLINK_KOBJECT_UEVENT},
      {SYS_bind, allowed_if(sockets.has_network || sockets.has_usb)},
      {SYS_connect, allowed_if(sockets.has_network)},
  });
}

}  // namespace

bool install_syscall_filter(allowed_sockets sockets) noexcept {
  const auto rules = rules_for_calls(sockets, static_cast<std::uint32_t>(::getpid()));
  std::array<sock_filter, 5 + 6 * std::tuple_size_v<decltype(rules)> + 2 * harmless_calls.size()>
      code{};
  auto* next = code.data();
  const auto load = [&next](std::size_t offset) {
    *next++ = {BPF_LD | BPF_W | BPF_ABS, 0, 0, static_cast<std::uint32_t>(offset)};
  };
  const auto skip_unless = [&next](std::uint32_t value, std::uint8_t instructions) {
    *next++ = {BPF_JMP | BPF_JEQ | BPF_K, 0, instructions, value};
  };
  const auto decide = [&next](std::uint32_t action) { *next++ = {BPF_RET | BPF_K, 0, 0, action}; };
  load(offsetof(seccomp_data, arch));
  *next++ = {BPF_JMP | BPF_JEQ | BPF_K, 1, 0, AUDIT_ARCH_X86_64};
  decide(call_unknown);
  load(offsetof(seccomp_data, nr));
  for (const auto& rule : rules) {
    skip_unless(rule.call, 5);
    load(offsetof(seccomp_data, args) + rule.argument * sizeof(std::uint64_t));  // the low half
    *next++ = {BPF_ALU | BPF_AND | BPF_K, 0, 0, rule.mask};
    skip_unless(rule.value, 1);
    decide(rule.action);
    load(offsetof(seccomp_data, nr));
  }
  for (const auto call : harmless_calls) {
    skip_unless(call, 1);
    decide(call_allowed);
  }
  decide(call_unknown);
  const sock_fprog filter{static_cast<unsigned short>(code.size()), code.data()};
  return ::syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, 0, &filter) == 0;
}

#else
bool install_syscall_filter(allowed_sockets /*sockets*/) noexcept {
  errno = ENOSYS;
  return false;
}
#endif

}  // namespace blixard::vm
