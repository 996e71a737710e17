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

sigset_t stop_signal_set(bool with_sighup) {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, SIGTERM);
  sigaddset(&set, SIGINT);
  if (with_sighup) sigaddset(&set, SIGHUP);
  return set;
}

/// Returns true if the signal is ignored, as SIGHUP is under nohup.
bool is_ignored(int signal) {
  struct sigaction now {};
  return ::sigaction(signal, nullptr, &now) == 0 && now.sa_handler == SIG_IGN;
}

}  // namespace

stop_signals::stop_signals(std::chrono::milliseconds stop_max,
                           std::function<void(const char* why)> before_exit, bool stop_on_sighup)
    : stop_max_(stop_max),
      before_exit_(std::move(before_exit)),
      event_(::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)),
      stops_on_sighup_(stop_on_sighup && !is_ignored(SIGHUP)) {
  CHECK_GE(event_, 0);
  const auto set = stop_signal_set(true);  // if no thread waits for SIGHUP, it stays pending
  pthread_sigmask(SIG_BLOCK, &set, nullptr);
  thread_ = std::thread([this] { run(); });
}

stop_signals::~stop_signals() {
  is_destroying_.store(true, std::memory_order_release);
  pthread_kill(thread_.native_handle(), SIGTERM);
  thread_.join();
  ::close(event_);
}

void stop_signals::serving() { serving_.store(true, std::memory_order_release); }

void stop_signals::request_stop() {
  pthread_sigqueue(thread_.native_handle(), SIGINT, {.sival_ptr = this});
}

void stop_signals::wait() const {
  while (!stop_requested()) {
    pollfd fd{event_, POLLIN, 0};
    ::poll(&fd, 1, -1);
  }
}

void stop_signals::allow(std::chrono::milliseconds stop_max) {
  deadline_.store((clock::now() + stop_max).time_since_epoch().count(), std::memory_order_relaxed);
}

/// Returns true if a second signal arrived, and false if the shutdown timed out.
bool stop_signals::wait_for_second_signal() {
  // Closing a terminal sends SIGHUP several times and also ends the shell, which requests a stop
  // itself. None of these counts as a second request.
  const auto set = stop_signal_set(false);
  while (true) {
    const clock::time_point until{clock::duration{deadline_.load(std::memory_order_relaxed)}};
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(until - clock::now()).count();
    if (left <= 0) return false;
    const timespec max{.tv_sec = left / 1000, .tv_nsec = left % 1000 * 1'000'000};
    siginfo_t info{};
    if (sigtimedwait(&set, &info, &max) <= 0) continue;
    if (info.si_code != SI_QUEUE || info.si_value.sival_ptr != this) return true;
  }
}

void stop_signals::run() {
  const auto set = stop_signal_set(stops_on_sighup_);
  int signal = 0;
  sigwait(&set, &signal);
  if (is_destroying_.load(std::memory_order_acquire)) return;
  if (!serving_.load(std::memory_order_acquire)) {
    before_exit_("stopped before it was ready");
    ::_exit(0);
  }
  signal_.store(signal, std::memory_order_release);
  allow(stop_max_);
  stop_requested_.store(true, std::memory_order_release);
  const std::uint64_t one = 1;
  [[maybe_unused]] const auto n = ::write(event_, &one, sizeof one);

  const bool again = wait_for_second_signal();
  if (is_destroying_.load(std::memory_order_acquire)) return;
  before_exit_(again ? "second stop signal received: exiting immediately"
                     : "shutdown timed out: exiting immediately");
  ::_exit(0);
}

}  // namespace blixard
