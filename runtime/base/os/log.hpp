// The log of a node or a guard, on standard error.
//
// At `info`, a node logs what it does to its host. At `debug`, it adds external commands, the names
// of QMP commands, and HTTP requests. Nothing logs secrets, guest data, user data or single writes.
//
// Standard error can block: the journal may be stuck, or the file's drive may hang. A thread
// therefore writes the lines, from a bounded queue. If that is full, lines are counted and dropped.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace blixard {

enum class log_level : std::uint8_t { debug, info, warn, error, critical, off };

inline constexpr std::size_t log_queue_max_bytes = std::size_t{1} << 20U;
inline constexpr std::size_t log_recent_lines_max = 300;
/// Further repeats of a line are omitted for the rest of the minute.
inline constexpr unsigned log_repeats_per_minute_max = 10;

/// Introduces a guest's output in a sentence.
inline constexpr std::string_view guest_output_label = "last output: ";
/// Returns the text up to that label or the end of its first line. The rest may contain secrets.
[[nodiscard]] std::string_view without_guest_output(std::string_view text) noexcept;

/// Logs lines about one subject, such as a VM. Any thread may use it.
class logger {
 public:
  using sink = std::function<void(log_level, const std::string& line)>;

  /// Without a sink, which tests pass, lines go to the process's log.
  explicit logger(sink to) : to_(std::move(to)) {}
  logger() = default;
  /// Returns a logger whose lines begin with the subject.
  [[nodiscard]] logger about(const std::string& subject) const;

  /// These log `without_guest_output(text)`.
  void debug(std::string_view text) const { write(log_level::debug, text); }
  void info(std::string_view text) const { write(log_level::info, text); }
  void warn(std::string_view text) const { write(log_level::warn, text); }
  void write(log_level level, std::string_view text) const;

 private:
  sink to_;
  std::string prefix_;
};

/// The log is off until this is called.
void set_log_level(log_level lowest) noexcept;
[[nodiscard]] bool is_logged(log_level level) noexcept;
/// Until this is called, callers write their lines themselves, so that the process can still do
/// what requires a single thread.
void allow_log_thread() noexcept;
void write_log(log_level level, std::string_view text);
/// Waits up to a second for the queued lines to be written. Call this before the process exits.
void flush_log();
[[nodiscard]] std::vector<std::string> recent_log_lines();

}  // namespace blixard
