#include "runtime/base/os/stop_signals.hpp"

#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>

#include "messages/check.hpp"

namespace blixard {
namespace {

sigset_t stopping(bool hangs_up) {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, SIGTERM);
  sigaddset(&set, SIGINT);
  if (hangs_up) sigaddset(&set, SIGHUP);
  return set;
}

/// Returns true if the signal is ignored, as SIGHUP is under nohup.
bool is_ignored(int signal) {
  struct sigaction now {};
  return ::sigaction(signal, nullptr, &now) == 0 && now.sa_handler == SIG_IGN;
}

}  // namespace

stop_signals::stop_signals(std::chrono::milliseconds stop_max,
                           std::function<void(const char* why)> leaving, bool on_terminal)
    : stop_max_(stop_max),
      leaving_(std::move(leaving)),
      event_(::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      hangs_up_(on_terminal && !is_ignored(SIGHUP)) {
  CHECK_GE(event_, 0);
  const auto set = stopping(true);  // if no thread waits for SIGHUP, it stays pending
  pthread_sigmask(SIG_BLOCK, &set, nullptr);
  thread_ = std::thread([this] { run(); });
}

stop_signals::~stop_signals() {
  ended_.store(true, std::memory_order_release);
  pthread_kill(thread_.native_handle(), SIGTERM);
  thread_.join();
  ::close(event_);
}

void stop_signals::serving() { serving_.store(true, std::memory_order_release); }

void stop_signals::tell() {
  pthread_sigqueue(thread_.native_handle(), SIGINT, {.sival_ptr = this});
}

void stop_signals::wait() const {
  while (!told()) {
    pollfd fd{event_, POLLIN, 0};
    ::poll(&fd, 1, -1);
  }
}

void stop_signals::allow(std::chrono::milliseconds stop_max) {
  until_.store((clock::now() + stop_max).time_since_epoch().count(), std::memory_order_relaxed);
}

/// Returns true if a second signal arrived, and false if the shutdown timed out.
bool stop_signals::told_again_in_time() {
  // Closing a terminal sends SIGHUP several times and also ends the shell, which requests a stop
  // itself. None of these counts as a second request.
  const auto set = stopping(false);
  while (true) {
    const clock::time_point until{clock::duration{until_.load(std::memory_order_relaxed)}};
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(until - clock::now()).count();
    if (left <= 0) return false;
    const timespec max{.tv_sec = left / 1000, .tv_nsec = left % 1000 * 1'000'000};
    siginfo_t info{};
    if (sigtimedwait(&set, &info, &max) <= 0) continue;
    if (info.si_code != SI_QUEUE || info.si_value.sival_ptr != this) return true;
  }
}

void stop_signals::run() {
  const auto set = stopping(hangs_up_);
  int signal = 0;
  sigwait(&set, &signal);
  if (ended_.load(std::memory_order_acquire)) return;
  if (!serving_.load(std::memory_order_acquire)) {
    leaving_("stopped before it was ready");
    ::_exit(0);
  }
  signal_.store(signal, std::memory_order_release);
  allow(stop_max_);
  told_.store(true, std::memory_order_release);
  const std::uint64_t one = 1;
  [[maybe_unused]] const auto n = ::write(event_, &one, sizeof one);

  const bool again = told_again_in_time();
  if (ended_.load(std::memory_order_acquire)) return;
  leaving_(again ? "second stop signal received: exiting immediately"
                 : "shutdown timed out: exiting immediately");
  ::_exit(0);
}

}  // namespace blixard
