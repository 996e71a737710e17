// A minimal replacement for the C library. The clone tool links no libc, so that it runs on any
// Linux distribution.
#pragma once

#include <asm/unistd.h>
#include <linux/errno.h>
#include <linux/fcntl.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

namespace blixard::clone_tool {

long system_call(long number, long a = 0, long b = 0, long c = 0, long d = 0, long e = 0);

/// Makes a system call. A negative result is the negated errno.
template <class... arguments>
long call(long number, arguments... all) {
  return system_call(number, (long)all...);  // accepts integers and pointers
}

/// A fixed-size string for a path or a message. Text that does not fit is truncated.
class text {
 public:
  text() = default;
  template <class... parts>
  explicit text(const parts&... all) {
    (add(all), ...);
  }

  void add(std::string_view more);
  void add(const text& more) { add(more.view()); }
  void add(long number);
  [[nodiscard]] const char* c_str() const { return bytes_.data(); }
  [[nodiscard]] std::string_view view() const { return {bytes_.data(), size_}; }
  [[nodiscard]] bool empty() const { return size_ == 0; }

 private:
  std::array<char, 512> bytes_{};
  std::size_t size_ = 0;
};

/// An error message. Empty means success.
using failure = text;
/// Returns "cannot WHAT (errno N)" if `result`, from call(), is an error. Otherwise returns
/// success.
[[nodiscard]] failure failure_if_error(long result, std::string_view what);

/// Lets the process run before the guest agent, whose polls would otherwise interrupt the renewal.
/// Its children get the normal priority. 0 means this process. A failure only costs time.
void raise_priority(long pid);

/// An open file. Child programs do not inherit it (O_CLOEXEC).
class file {
 public:
  file(const char* path, int flags) : fd_(call(__NR_open, path, flags | O_CLOEXEC, 0600)) {}
  explicit file(long fd) : fd_(fd) {}
  file(const file&) = delete;
  file& operator=(const file&) = delete;
  ~file() { call(__NR_close, fd_); }

  /// Returns the descriptor, or the negated errno if the file could not be opened.
  [[nodiscard]] long fd() const { return fd_; }
  long write(std::string_view bytes) const;
  /// Reads from the current position, at most as much as fits in a `text`.
  [[nodiscard]] text read() const;

 private:
  long fd_;
};

[[nodiscard]] text read_file(const text& path);
long write_file(const text& path, std::string_view bytes);
[[nodiscard]] bool exists(const text& path);
void sleep_ms(long ms);

/// Returns the text before the first `separator`, and removes both from `rest`.
std::string_view take_until(std::string_view& rest, char separator);
/// Parses the leading decimal digits.
[[nodiscard]] long number_in(std::string_view digits);

}  // namespace blixard::clone_tool
