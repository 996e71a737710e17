#include "runtime/base/os/pinned_page.hpp"

#include <linux/fs.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdint>

namespace blixard {
namespace {

struct watched {
  std::atomic<void*> page{nullptr};
  std::atomic<bool> is_private{false};
};
constinit std::array<watched, 16> pages;
constinit std::atomic_flag replacing = ATOMIC_FLAG_INIT;

/// Replaces `page` with a private copy at the same address. Runs in a signal handler, so it may
/// only make system calls.
void replace_by_copy(void* page) noexcept {
  void* copy = ::mmap(nullptr, pinned_page_bytes, PROT_READ | PROT_WRITE,
                      MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  if (copy == MAP_FAILED) return;
  // If the page cannot even be read, process_vm_readv returns an error instead of raising another
  // signal.
  const iovec to{copy, pinned_page_bytes};
  const iovec from{page, pinned_page_bytes};
  (void)::process_vm_readv(::getpid(), &to, 1, &from, 1, 0);
  (void)::mremap(copy, pinned_page_bytes, pinned_page_bytes, MREMAP_MAYMOVE | MREMAP_FIXED, page);
}

void on_lost_page(int signal, siginfo_t* info, void* /*context*/) noexcept {
  const int saved_errno = errno;
  const auto at = reinterpret_cast<std::uintptr_t>(info->si_addr) & ~(pinned_page_bytes - 1);
  for (auto& w : pages) {
    auto* page = w.page.load(std::memory_order_acquire);
    if (page == nullptr || reinterpret_cast<std::uintptr_t>(page) != at) continue;
    while (replacing.test_and_set(std::memory_order_acquire)) {
    }
    // Another thread may already have replaced the page and stored into the copy.
    if (!w.is_private.exchange(true, std::memory_order_relaxed)) replace_by_copy(page);
    replacing.clear(std::memory_order_release);
    errno = saved_errno;
    return;  // the CPU retries the store
  }
  ::signal(signal, SIG_DFL);  // not a pinned page: the fault recurs and kills the process
}

void install_handler() noexcept {
  struct sigaction action {};
  action.sa_sigaction = on_lost_page;
  action.sa_flags = SA_SIGINFO | SA_RESTART;
  ::sigaction(SIGBUS, &action, nullptr);
}

}  // namespace

void write_in_place(int fd) noexcept {
  int flags = 0;
  if (::ioctl(fd, FS_IOC_GETFLAGS, &flags) != 0) return;
  flags |= FS_NOCOW_FL;
  (void)::ioctl(fd, FS_IOC_SETFLAGS, &flags);
}

void pin_page(void* page) noexcept {
  install_handler();
  for (auto& w : pages) {
    void* none = nullptr;
    if (!w.page.compare_exchange_strong(none, page, std::memory_order_acq_rel)) continue;
    w.is_private.store(false, std::memory_order_relaxed);
    return;
  }
}

bool is_lost(const void* page) noexcept {
  for (const auto& w : pages)
    if (w.page.load(std::memory_order_relaxed) == page)
      return w.is_private.load(std::memory_order_relaxed);
  return false;
}

void unpin_page(void* page) noexcept {
  for (auto& w : pages)
    if (w.page.load(std::memory_order_relaxed) == page)
      w.page.store(nullptr, std::memory_order_release);
}

}  // namespace blixard
