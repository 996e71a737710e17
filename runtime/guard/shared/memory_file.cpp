#include "runtime/guard/shared/memory_file.hpp"

#include <fcntl.h>
#include <isa-l/crc.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <span>
#include <string_view>

#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/json_depth.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/disks/files/file_time.hpp"

namespace blixard::vm {

NLOHMANN_DEFINE_TYPE_NON_INTRUSIVE(disk_mark, path, bytes, written_ns)

namespace {

using nlohmann::json;

constexpr std::array<char, 8> memory_magic{'B', 'X', 'M', 'E', 'M', 'R', 'Y', '1'};
constexpr std::uint64_t head_bytes = 256 * limits::KiB;
constexpr std::uint64_t block_bytes = limits::MiB;
constexpr std::uint64_t crc_bytes = sizeof(std::uint32_t);
/// At this interval, the writer checks the free space and writes older data out to disk, so that a
/// large guest does not fill the host's page cache.
constexpr std::uint64_t writeback_bytes = 32 * block_bytes;

constexpr std::uint32_t crc_start = 0xFFFFFFFF;

/// `size` must not exceed one block.
std::uint32_t crc32c(std::uint32_t bytes_done, const char* data, std::size_t size) {
  // The library does not modify the data.
  auto* const bytes = reinterpret_cast<unsigned char*>(const_cast<char*>(data));
  return crc32_iscsi(bytes, static_cast<int>(size), bytes_done);
}

struct preamble {
  std::array<char, 8> magic{};
  std::uint32_t length = 0;
  std::uint32_t crc = 0;
};

/// Returns the file offset of the block that follows `stream_bytes` of the stream. For the whole
/// stream, this is the file's size.
std::uint64_t offset_after(std::uint64_t stream_bytes) {
  return head_bytes + stream_bytes + (stream_bytes + block_bytes - 1) / block_bytes * crc_bytes;
}

tl::unexpected<error> damaged(const std::string& how) {
  return tl::unexpected(make_error(errc::invalid_argument, "its memory file is damaged: " + how));
}

constexpr const char* memory_write_failed = "cannot write its memory file";

tl::unexpected<error> cannot(const char* what) {
  return tl::unexpected(system_error(std::string{"cannot "} + what + " its memory file"));
}

/// Calls `some(done)` until `all` bytes are transferred. Returns fewer at EOF, or -1 with errno
/// set.
template <class Some>
ssize_t transfer_all(std::size_t all, Some some) {
  std::size_t done = 0;
  while (done < all) {
    const ssize_t n = some(done);
    if (n < 0 && errno == EINTR) continue;
    if (n < 0) return -1;
    if (n == 0) break;
    done += static_cast<std::size_t>(n);
  }
  return static_cast<ssize_t>(done);
}

tl::expected<void, error> read_exactly(int fd, std::span<char> bytes, std::uint64_t at) {
  const auto size =
      read_up_to(fd, at, std::as_writable_bytes(bytes), "cannot read its memory file");
  if (!size) return tl::unexpected(size.error());
  if (*size != bytes.size()) return damaged("it is truncated");
  return {};
}

std::string header_text(const memory_header& h) {
  return json{{"machine", encode(h.machine)},
              {"qemu", h.qemu},
              {"placed", h.placed},
              {"disks", h.disks},
              {"stream_bytes", h.stream_bytes},
              {"stream_crc", h.stream_crc},
              {"tool_files", h.tool_files}}
      .dump(-1, ' ', false, json::error_handler_t::replace);
}

tl::expected<memory_header, error> header_in(std::string_view text) try {
  if (nests_too_deeply(text)) return damaged("its header is nested too deeply");
  const auto j = json::parse(text);
  auto machine = decode_shape(j.at("machine").get<std::string>());
  if (!machine) return damaged(machine.error().message);
  return memory_header{std::move(*machine),
                       j.at("qemu").get<std::string>(),
                       j.at("placed").get<std::uint64_t>(),
                       j.at("disks").get<std::vector<disk_mark>>(),
                       j.at("stream_bytes").get<std::uint64_t>(),
                       j.at("stream_crc").get<std::uint32_t>(),
                       j.value("tool_files", std::vector<std::int64_t>{})};
} catch (const json::exception& e) {
  return damaged(e.what());
}

}  // namespace

tl::expected<disk_mark, error> mark_of(const std::string& path) {
  disks::restore_file_time(path);
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0) return tl::unexpected(system_error("its disk " + path));
  constexpr std::int64_t ns_per_second = 1'000'000'000;
  return disk_mark{path, static_cast<std::uint64_t>(info.st_size),
                   info.st_mtim.tv_sec * ns_per_second + info.st_mtim.tv_nsec};
}

tl::expected<void, error> check_disks(const memory_header& header) {
  for (const auto& left : header.disks) {
    const auto now = mark_of(left.path);
    if (now && *now == left) continue;
    return tl::unexpected(make_error(
        errc::conflict, now ? "its disk " + left.path + " was changed after its memory was saved"
                            : now.error().message));
  }
  return {};
}

// ------------------------------------------------------------------ writing

memory_writer::~memory_writer() {
  if (file_) ::unlink((path_ + partial_file_suffix).c_str());
}

tl::expected<void, error> memory_writer::check_free_space() const {
  struct statvfs space {};
  if (::fstatvfs(file_.get(), &space) != 0) return {};  // a later write will report any problem
  const std::uint64_t free_bytes = space.f_bavail * space.f_frsize;
  if (free_bytes >= reserve_bytes_) return {};
  const auto had = (free_bytes + stream_bytes_) / limits::MiB * limits::MiB;
  return tl::unexpected(make_error(
      errc::disk_full, "not enough disk space on its node: " + format_size(had) +
                           " free, of which " + format_size(reserve_bytes_) + " is reserved"));
}

tl::expected<void, error> memory_writer::read_from(int from,
                                                   std::atomic<std::uint64_t>& bytes_done) {
  const auto part = path_ + partial_file_suffix;
  ::unlink(part.c_str());
  file_ = unique_fd{::open(part.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600)};
  if (!file_) return cannot("create");
  crc_ = crc_start;
  std::vector<char> block(block_bytes + crc_bytes);
  for (std::size_t got = block_bytes; got == block_bytes;) {
    const auto at = offset_after(stream_bytes_);
    if (stream_bytes_ % writeback_bytes == 0) {
      if (auto space_ok = check_free_space(); !space_ok) return space_ok;
      // This call consumes the error of an earlier write, and fsync would not report it again.
      if (::sync_file_range(file_.get(), 0, 0,
                            SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE) != 0 &&
          errno != ENOSYS && errno != ESPIPE && errno != EINVAL)
        return cannot("write");
    }
    const auto n = transfer_all(block_bytes, [&](std::size_t done) {
      return ::read(from, &block[done], block_bytes - done);
    });
    if (n < 0) return tl::unexpected(system_error("cannot read its memory from QEMU"));
    got = static_cast<std::size_t>(n);
    if (got == 0) break;
    crc_ = crc32c(crc_, block.data(), got);
    std::memcpy(&block[got], &crc_, crc_bytes);
    const std::string_view bytes{block.data(), got + crc_bytes};
    if (auto ok = write_at(file_.get(), at, bytes, memory_write_failed); !ok) return ok;
    stream_bytes_ += got;
    bytes_done.store(stream_bytes_, std::memory_order_relaxed);
  }
  return {};
}

tl::expected<void, error> memory_writer::finish(memory_header header) {
  header.stream_bytes = stream_bytes_;
  header.stream_crc = crc_;
  const auto text = header_text(header);
  if (sizeof(preamble) + text.size() > head_bytes)
    return tl::unexpected(make_error(errc::too_large, "its machine has too many devices"));
  const preamble first{memory_magic, static_cast<std::uint32_t>(text.size()),
                       crc32c(crc_start, text.data(), text.size())};
  std::string head(sizeof first, '\0');
  std::memcpy(head.data(), &first, sizeof first);
  head += text;
  head.resize(head_bytes);
  if (auto ok = write_at(file_.get(), 0, head, memory_write_failed); !ok) return ok;
  if (auto ok = sync_data(file_.get(), memory_write_failed); !ok) return ok;
  if (::rename((path_ + partial_file_suffix).c_str(), path_.c_str()) != 0) return cannot("rename");
  auto named = sync_path(std::filesystem::absolute(path_).parent_path());
  // The guest resumes after an error, so the file must be removed. If that fails too, report
  // success, so that the guest does not resume.
  return named || ::unlink(path_.c_str()) != 0 ? tl::expected<void, error>{} : named;
}

// ------------------------------------------------------------------ reading

tl::expected<memory_file, error> memory_file::open(const std::string& path) {
  unique_fd file{::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK)};
  struct stat info {};
  if (!file || ::fstat(file.get(), &info) != 0) return cannot("open");
  std::array<char, sizeof(preamble)> bytes{};
  if (auto got = read_exactly(file.get(), bytes, 0); !got) return tl::unexpected(got.error());
  preamble first;
  std::memcpy(&first, bytes.data(), sizeof first);
  if (first.magic != memory_magic || first.length > head_bytes - sizeof first)
    return damaged("its header is invalid");
  std::string text(first.length, '\0');
  if (auto got = read_exactly(file.get(), text, sizeof first); !got)
    return tl::unexpected(got.error());
  if (crc32c(crc_start, text.data(), text.size()) != first.crc)
    return damaged("the checksum of its header is wrong");
  auto found = header_in(text);
  if (!found) return tl::unexpected(found.error());
  const auto size = static_cast<std::uint64_t>(info.st_size);
  if (found->stream_bytes > size || size != offset_after(found->stream_bytes))
    return damaged("it has " + std::to_string(size) + " bytes instead of " +
                   std::to_string(offset_after(found->stream_bytes)));
  return memory_file{std::move(file), std::move(*found)};
}

tl::expected<void, error> memory_file::send_to(int to,
                                               std::atomic<std::uint64_t>& bytes_done) const {
  std::vector<char> block(block_bytes + crc_bytes);
  std::uint32_t crc = crc_start;
  for (std::uint64_t given = 0; given < header.stream_bytes;) {
    const std::size_t size = std::min(block_bytes, header.stream_bytes - given);
    const auto at = offset_after(given);
    if (auto got = read_exactly(fd.get(), {block.data(), size + crc_bytes}, at); !got) return got;
    crc = crc32c(crc, block.data(), size);
    given += size;
    if (std::memcmp(&crc, &block[size], crc_bytes) != 0 ||
        (given == header.stream_bytes && crc != header.stream_crc))
      return damaged("the checksum of the block at byte " + std::to_string(at) + " is wrong");
    const auto sent = transfer_all(size, [&](std::size_t done) {
      return ::send(to, &block[done], size - done, MSG_NOSIGNAL);
    });
    if (sent < 0) return {};  // QEMU closed the socket and reports the reason itself
    bytes_done.store(given, std::memory_order_relaxed);
  }
  return {};
}

}  // namespace blixard::vm
