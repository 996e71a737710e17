#include "runtime/base/os/log.hpp"

#include <pthread.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <csignal>
#include <ctime>
#include <deque>
#include <mutex>
#include <system_error>
#include <thread>
#include <unordered_map>

#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/text_table.hpp"

namespace blixard {
namespace {

constexpr std::size_t log_line_max_bytes = 4096;
constexpr std::size_t counted_lines_max = 4096;

std::string log_line(log_level level, std::string_view text) {
  constexpr std::array names{"debug", "info", "warning", "error", "critical"};
  const auto now_ms = host_time_ms();
  const std::time_t seconds = now_ms / 1000;
  std::tm parts{};
  ::localtime_r(&seconds, &parts);
  std::array<char, 32> time{};
  return std::string{time.data(), std::strftime(time.data(), time.size(), "%FT%T.", &parts)} +
         std::to_string(1000 + now_ms % 1000).substr(1) + " " +
         names.at(static_cast<std::size_t>(level)) + " " +
         for_terminal(text.substr(0, log_line_max_bytes)) + "\n";
}

void write_to_stderr(std::string_view text) {
  while (!text.empty()) {
    const auto n = ::write(STDERR_FILENO, text.data(), text.size());
    if (n < 0 && errno == EINTR) continue;
    if (n <= 0) return;
    text.remove_prefix(static_cast<std::size_t>(n));
  }
}

class process_log {
 public:
  std::atomic<log_level> lowest{log_level::off};
  std::atomic<bool> may_use_thread{false};

  void add(log_level level, std::string_view text) {
    std::unique_lock lock{mutex_};
    const auto times = count(text);
    if (times > log_repeats_per_minute_max) return;
    const auto* note = times == log_repeats_per_minute_max ? " (further repeats are omitted)" : "";
    const auto line = log_line(level, std::string{text} + note);
    if (recent_.size() == log_recent_lines_max) recent_.pop_front();
    recent_.push_back(line);
    if (!has_thread()) {
      lock.unlock();
      return write_to_stderr(line);
    }
    if (queued_.size() + line.size() > log_queue_max_bytes)
      ++dropped_;
    else
      queued_ += line;
    changed_.notify_all();
  }

  void flush() {
    std::unique_lock lock{mutex_};
    changed_.wait_for(lock, std::chrono::seconds{1},
                      [this] { return queued_.empty() && !is_writing_; });
  }

  std::vector<std::string> recent() {
    const std::scoped_lock lock{mutex_};
    return {recent_.begin(), recent_.end()};
  }

 private:
  /// Returns how often the text has been logged in this minute.
  unsigned count(std::string_view text) {
    const auto minute = monotonic_ms() / 60'000;
    if (std::exchange(minute_, minute) != minute || counts_.size() == counted_lines_max)
      counts_.clear();
    return ++counts_[std::hash<std::string_view>{}(text)];
  }

  /// Starts the thread at the first line, so that a quiet guard has none. It takes no signals.
  bool has_thread() {
    if (is_started_ || !may_use_thread) return is_started_;
    sigset_t all;
    sigset_t before;
    sigfillset(&all);
    ::pthread_sigmask(SIG_SETMASK, &all, &before);
    try {
      std::thread{[this] { write_queued(); }}.detach();
      is_started_ = true;
    } catch (const std::system_error&) {
      is_started_ = false;  // the next line tries again
    }
    ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
    return is_started_;
  }

  [[noreturn]] void write_queued() {
    ::pthread_setname_np(::pthread_self(), "blixard-log");
    std::unique_lock lock{mutex_};
    for (;;) {
      changed_.wait(lock, [this] { return !queued_.empty(); });
      auto lines = std::exchange(queued_, {});
      if (const auto lost = std::exchange(dropped_, 0); lost != 0)
        lines += log_line(log_level::warn,
                          std::to_string(lost) + " lines were dropped: the log was not being read");
      is_writing_ = true;
      lock.unlock();
      write_to_stderr(lines);
      lock.lock();
      is_writing_ = false;
      changed_.notify_all();
    }
  }

  std::mutex mutex_;
  std::condition_variable changed_;
  std::string queued_;
  std::uint64_t dropped_ = 0;
  bool is_started_ = false;
  bool is_writing_ = false;
  std::deque<std::string> recent_;
  std::uint64_t minute_ = 0;
  std::unordered_map<std::size_t, unsigned> counts_;  // by the hash of the text
};

/// There is one, like standard error. It is never destroyed, because its thread never ends.
process_log& the_log() {
  static auto* const log = new process_log;
  return *log;
}

}  // namespace

std::string_view without_guest_output(std::string_view text) noexcept {
  text = text.substr(0, text.find('\n'));
  const auto at = text.find(guest_output_label);
  if (at == std::string_view::npos) return text;
  text = text.substr(0, at);
  return text.substr(0, text.find_last_not_of(": ") + 1);
}

logger logger::about(const std::string& subject) const {
  logger out = *this;
  out.prefix_ += subject + ": ";
  return out;
}

void logger::write(log_level level, std::string_view text) const {
  if (!to_ && !is_logged(level)) return;
  const auto line = prefix_ + std::string{without_guest_output(text)};
  to_ ? to_(level, line) : write_log(level, line);
}

void set_log_level(log_level lowest) noexcept { the_log().lowest = lowest; }
bool is_logged(log_level level) noexcept { return level >= the_log().lowest; }
void allow_log_thread() noexcept { the_log().may_use_thread = true; }

void write_log(log_level level, std::string_view text) {
  if (is_logged(level)) the_log().add(level, text);
}

void flush_log() { the_log().flush(); }
std::vector<std::string> recent_log_lines() { return the_log().recent(); }

}  // namespace blixard
