#include "runtime/base/os/file_io.hpp"

#include <unistd.h>

#include <cerrno>

#include "runtime/base/faults/fault.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/thread_watch.hpp"

namespace blixard {
namespace {

tl::unexpected<error> file_failure(std::string_view what, int code) {
  return tl::unexpected(system_error(std::string{what}, code));
}

}  // namespace

tl::expected<std::size_t, error> read_up_to(int fd, std::uint64_t offset, std::span<std::byte> into,
                                            std::string_view what) {
  thread_watch::progress();
  if (const int code = BLIXARD_FILE_FAULT("file.read", fd)) return file_failure(what, code);
  std::size_t done = 0;
  while (done < into.size()) {
    const auto n = ::pread(fd, &into[done], into.size() - done, static_cast<off_t>(offset + done));
    if (n == 0) break;
    if (n < 0 && errno != EINTR) return file_failure(what, errno);
    if (n > 0) done += static_cast<std::size_t>(n);
  }
  return done;
}

tl::expected<std::string, error> read_text_at(int fd, std::uint64_t offset, std::size_t max_bytes,
                                              std::string_view what) {
  std::string out(max_bytes, '\0');
  const auto size = read_up_to(fd, offset, std::as_writable_bytes(std::span{out}), what);
  if (!size) return tl::unexpected(size.error());
  out.resize(*size);
  return out;
}

tl::expected<void, error> read_at(int fd, std::uint64_t offset, std::span<std::byte> into,
                                  std::string_view what) {
  const auto size = read_up_to(fd, offset, into, what);
  if (!size) return tl::unexpected(size.error());
  if (*size == into.size()) return {};
  return tl::unexpected(make_error(errc::internal, std::string{what} +
                                                       ": the file ends unexpectedly at byte " +
                                                       std::to_string(offset + *size)));
}

tl::expected<void, error> write_at(int fd, std::uint64_t offset, std::span<const std::byte> bytes,
                                   std::string_view what) {
  thread_watch::progress();
  if (const int code = BLIXARD_FILE_FAULT("file.write", fd)) return file_failure(what, code);
  for (std::size_t done = 0; done < bytes.size();) {
    const auto n =
        ::pwrite(fd, &bytes[done], bytes.size() - done, static_cast<off_t>(offset + done));
    if (n < 0 && errno != EINTR) return file_failure(what, errno);
    if (n > 0) done += static_cast<std::size_t>(n);
  }
  return {};
}

tl::expected<void, error> sync_data(int fd, std::string_view what) {
  thread_watch::progress();
  if (const int code = BLIXARD_FILE_FAULT("file.sync", fd)) return file_failure(what, code);
  if (::fdatasync(fd) != 0) return file_failure(what, errno);
  return {};
}

}  // namespace blixard
