#include "runtime/vm/clone_tool/system.hpp"

#include <linux/sched.h>
#include <linux/time_types.h>

// The compiler generates calls to these functions.
extern "C" {

void* memset(void* to, int byte, std::size_t bytes) {
  void* at = to;
  asm volatile("rep stosb" : "+D"(at), "+c"(bytes) : "a"(byte) : "memory");
  return to;
}

void* memcpy(void* to, const void* from, std::size_t bytes) {
  void* at = to;
  asm volatile("rep movsb" : "+D"(at), "+S"(from), "+c"(bytes) : : "memory");
  return to;
}

int memcmp(const void* one, const void* other, std::size_t bytes) {
  const auto* a = static_cast<const unsigned char*>(one);
  const auto* b = static_cast<const unsigned char*>(other);
  for (std::size_t i = 0; i < bytes; ++i)
    if (a[i] != b[i]) return a[i] - b[i];
  return 0;
}

std::size_t strlen(const char* chars) {
  std::size_t n = 0;
  while (chars[n] != '\0') ++n;
  return n;
}
}

namespace blixard::clone_tool {

long system_call(long number, long a, long b, long c, long d, long e) {
  asm volatile("mov %4, %%r10; mov %5, %%r8; xor %%r9d, %%r9d; syscall"
               : "+a"(number)
               : "D"(a), "S"(b), "d"(c), "r"(d), "r"(e)
               : "rcx", "r8", "r9", "r10", "r11", "memory", "cc");
  return number;
}

void text::add(std::string_view more) {
  for (const char c : more)
    if (size_ + 1 < bytes_.size()) bytes_[size_++] = c;
}

void text::add(long number) {
  if (number >= 10) add(number / 10);
  const char digit = static_cast<char>('0' + number % 10);
  add(std::string_view{&digit, 1});
}

failure failure_if_error(long result, std::string_view what) {
  return result < 0 ? failure{"cannot ", what, " (errno ", -result, ")"} : failure{};
}

long file::write(std::string_view bytes) const {
  return fd_ < 0 ? fd_ : call(__NR_write, fd_, bytes.data(), bytes.size());
}

text file::read() const {
  std::array<char, 511> bytes;
  const long n = call(__NR_read, fd_, bytes.data(), bytes.size());
  return text{std::string_view{bytes.data(), n < 0 ? 0 : static_cast<std::size_t>(n)}};
}

text read_file(const text& path) { return file{path.c_str(), O_RDONLY}.read(); }

long write_file(const text& path, std::string_view bytes) {
  return file{path.c_str(), O_WRONLY}.write(bytes);
}

bool exists(const text& path) { return call(__NR_access, path.c_str(), 0) == 0; }

void raise_priority(long pid) {
  const int lowest_real_time = 1;
  call(__NR_sched_setscheduler, pid, SCHED_FIFO | SCHED_RESET_ON_FORK, &lowest_real_time);
}

void sleep_ms(long ms) {
  const __kernel_timespec span{ms / 1000, ms % 1000 * 1'000'000};
  call(__NR_nanosleep, &span, 0);
}

std::string_view take_until(std::string_view& rest, char separator) {
  std::size_t n = 0;
  while (n < rest.size() && rest[n] != separator) ++n;
  const std::string_view taken{rest.data(), n};
  rest.remove_prefix(n < rest.size() ? n + 1 : n);
  return taken;
}

long number_in(std::string_view digits) {
  long n = 0;
  for (const char c : digits) {
    if (c < '0' || c > '9') break;
    n = 10 * n + (c - '0');
  }
  return n;
}

}  // namespace blixard::clone_tool
