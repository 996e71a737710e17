#include "runtime/backups/targets/packing.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <ctime>
#include <filesystem>
#include <string_view>

#include "messages/unique_fd.hpp"
#include "runtime/backups/targets/restic.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/sha256.hpp"

namespace blixard::backups {
namespace {

constexpr off_t fingerprint_block_bytes = 64 * off_t{1024};

tl::expected<void, error> convert(const packing& what) {
  const auto program = find_program("qemu-img");
  if (program.empty())
    return tl::unexpected(make_error(errc::unsupported, "qemu-img is not installed on this host",
                                     "apt-get install qemu-utils"));
  const auto done = run_program(
      in_background({program, "convert", "-f", "raw", "-O", "qcow2", what.raw, what.to}),
      {.limit = std::chrono::milliseconds{0},
       .errors_only = true,
       .should_continue = what.should_continue});
  if (done.ok()) return {};
  return tl::unexpected(make_error(errc::invalid_state, "qemu-img failed: " + done.reason()));
}

tl::expected<void, error> make_placeholder(const std::string& path, std::uint64_t bytes) {
  const unique_fd fd{::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0644)};
  if (fd && ::ftruncate(fd.get(), static_cast<off_t>(bytes)) == 0) return {};
  return tl::unexpected(system_error("cannot create " + path));
}

}  // namespace

tl::expected<std::string, error> fingerprint_of(const std::string& path,
                                                const std::function<bool()>& should_continue) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  const off_t size = fd ? ::lseek(fd.get(), 0, SEEK_END) : -1;
  if (size < 0) return tl::unexpected(system_error("cannot read " + path));
  sha256 hash;
  const auto add_number = [&hash](off_t n) { hash.add(hex_digits(static_cast<std::uint64_t>(n))); };
  add_number(size);
  const std::string zeroes(fingerprint_block_bytes, '\0');
  std::string block = zeroes;
  for (off_t at = 0; at < size; at += fingerprint_block_bytes) {
    const off_t data = ::lseek(fd.get(), at, SEEK_DATA);
    if (data < 0 && errno == ENXIO) break;
    at = std::max(at, data - data % fingerprint_block_bytes);
    const auto length = static_cast<std::size_t>(std::min(fingerprint_block_bytes, size - at));
    const auto got = ::pread(fd.get(), block.data(), length, at);
    if (got != static_cast<ssize_t>(length))
      return tl::unexpected(system_error("cannot read " + path, got < 0 ? errno : EIO));
    if (should_continue && !should_continue())
      return tl::unexpected(make_error(errc::cancelled, "the backup was stopped"));
    const std::string_view bytes{block.data(), length};
    if (zeroes.starts_with(bytes)) continue;
    add_number(at);
    hash.add(bytes);
  }
  return hash.end();
}

tl::expected<pb::PackedDisk, error> pack_disk(const packing& what) {
  const auto fingerprint = fingerprint_of(what.raw, what.should_continue);
  if (!fingerprint) return tl::unexpected(fingerprint.error());
  const bool is_same = what.former != nullptr && what.former->fingerprint() == *fingerprint;
  pb::PackedDisk out;
  out.set_fingerprint(*fingerprint);
  out.set_packed_ms(is_same ? what.former->packed_ms() : what.now_ms);
  const auto made =
      is_same ? make_placeholder(what.to, what.former->bytes())
              : what.check_space_for_copy(what.raw).and_then([&] { return convert(what); });
  return made.and_then([&] { return set_modified(what.to, out.packed_ms()); }).map([&] {
    std::error_code unknown;
    out.set_bytes(std::filesystem::file_size(what.to, unknown));
    return out;
  });
}

tl::expected<void, error> set_modified(const std::string& path, std::int64_t unix_ms) {
  const timespec time{.tv_sec = unix_ms / 1000, .tv_nsec = unix_ms % 1000 * 1'000'000};
  const std::array times{time, time};
  if (::utimensat(AT_FDCWD, path.c_str(), times.data(), 0) == 0) return {};
  return tl::unexpected(system_error("cannot set the time of " + path));
}

}  // namespace blixard::backups
