// The little of a C library that the keeper needs: it runs in any Linux, and has none.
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

/// Below zero: the negated errno.
template <class... arguments>
long call(long number, arguments... all) {
  return system_call(number, (long)all...);  // numbers and pointers
}

/// A path or a sentence. What has no room is cut off.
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

/// What has gone wrong, for people; empty: nothing.
using failure = text;
/// Empty unless `result`, of call(), is an error.
[[nodiscard]] failure unless(long result, std::string_view what);

/// An open file. Programs that the keeper starts do not get it.
class file {
 public:
  file(const char* path, int flags) : fd_(call(__NR_open, path, flags | O_CLOEXEC, 0600)) {}
  explicit file(long fd) : fd_(fd) {}
  file(const file&) = delete;
  file& operator=(const file&) = delete;
  ~file() { call(__NR_close, fd_); }

  /// Below zero: why it is not open.
  [[nodiscard]] long fd() const { return fd_; }
  long write(std::string_view bytes) const;
  /// From where it is, as much as has room.
  [[nodiscard]] text read() const;

 private:
  long fd_;
};

[[nodiscard]] text read_file(const text& path);
long write_file(const text& path, std::string_view bytes);
[[nodiscard]] bool exists(const text& path);
void sleep_ms(long ms);

/// Takes the part before the first `separator`, and that, off `rest`.
std::string_view take_until(std::string_view& rest, char separator);
/// Of the digits with which it begins.
[[nodiscard]] long number_in(std::string_view digits);

}  // namespace blixard::clone_tool
