#include "runtime/vm/host/snapshot_copy.hpp"

#include <fcntl.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstring>
#include <memory>
#include <span>
#include <utility>

#include "messages/limits.hpp"
#include "runtime/base/os/sparse.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/file_io.hpp"
#include "runtime/guard/shared/qmp.hpp"

namespace blixard::vm {
namespace {

using copy_outcome = snapshot_copy::outcome;

/// The size of one read. A guest write to the same range waits for it.
constexpr std::uint64_t copy_chunk_bytes = limits::MiB;
/// The unit in which zeroes are left as holes.
constexpr std::uint64_t copy_block_bytes = 64 * limits::KiB;
constexpr std::size_t direct_io_alignment = 4096;
constexpr int cancel_check_ms = 100;
constexpr int view_silence_ms = 60'000;

struct alignas(direct_io_alignment) copy_buffer {
  std::array<std::byte, copy_chunk_bytes> bytes;
};

std::string in_network_order(std::uint64_t value, unsigned bytes) {
  std::string out;
  for (unsigned shift = bytes * 8; shift != 0; shift -= 8)
    out.push_back(static_cast<char>(value >> (shift - 8)));
  return out;
}

/// An NBD client that sends one read at a time.
class view_reader {
 public:
  explicit view_reader(const std::atomic<bool>& is_cancelled) : is_cancelled_(is_cancelled) {}

  copy_outcome open(const std::string& directory, const std::string& view) {
    constexpr std::uint64_t fixed_newstyle_without_zeroes = 3;
    constexpr std::uint64_t export_name_option = 1;
    auto socket = connect_unix(directory, snapshot_copy::socket_name);
    if (!socket) return tl::unexpected(socket.error());
    socket_ = std::move(*socket);
    std::array<std::byte, 18> greeting{};
    std::array<std::byte, 10> size_and_flags{};
    return receive(greeting)
        .and_then([&] {
          return send(in_network_order(fixed_newstyle_without_zeroes, 4) + "IHAVEOPT" +
                      in_network_order(export_name_option, 4) + in_network_order(view.size(), 4) +
                      view);
        })
        .and_then([&] { return receive(size_and_flags); });
  }

  copy_outcome read(std::uint64_t offset, std::span<std::byte> into) {
    constexpr std::uint64_t request_magic = 0x25609513;
    constexpr std::uint64_t reply_magic = 0x67446698;
    // The flags, the command (read) and the handle are all zero.
    const auto request = in_network_order(request_magic, 4) + std::string(12, '\0') +
                         in_network_order(offset, 8) + in_network_order(into.size(), 4);
    const auto success = in_network_order(reply_magic, 4) + std::string(12, '\0');
    std::array<std::byte, 16> reply{};
    if (auto replied = send(request).and_then([&] { return receive(reply); }); !replied)
      return replied;
    if (std::memcmp(reply.data(), success.data(), reply.size()) == 0) return receive(into);
    return tl::unexpected(make_error(
        errc::internal,
        "the snapshot was not copied: the disk cannot be read, or its old data could not be saved "
        "before the guest overwrote it"));
  }

 private:
  static tl::unexpected<error> closed() {
    return tl::unexpected(make_error(errc::connection_lost, "its QEMU has exited"));
  }

  /// Messages are short and the socket is empty, so a send never has to wait.
  copy_outcome send(const std::string& message) {
    const auto n = ::send(socket_.get(), message.data(), message.size(), MSG_NOSIGNAL);
    if (n != static_cast<ssize_t>(message.size())) return closed();
    return {};
  }

  copy_outcome receive(std::span<std::byte> into) {
    for (int silent_ms = 0; !into.empty();) {
      if (is_cancelled_)
        return tl::unexpected(make_error(errc::cancelled, "the snapshot was cancelled"));
      if (silent_ms >= view_silence_ms)
        return tl::unexpected(make_error(errc::timeout, "its QEMU does not respond"));
      pollfd readable{socket_.get(), POLLIN, 0};
      silent_ms = ::poll(&readable, 1, cancel_check_ms) == 0 ? silent_ms + cancel_check_ms : 0;
      const auto n = ::recv(socket_.get(), into.data(), into.size(), MSG_DONTWAIT);
      if (n < 0 && (errno == EAGAIN || errno == EINTR)) continue;
      if (n <= 0) return closed();
      into = into.subspan(static_cast<std::size_t>(n));
    }
    return {};
  }

  const std::atomic<bool>& is_cancelled_;
  unique_fd socket_;
};

/// Prefers O_DIRECT. Data in the host's page cache would delay a guest's sync, which has to wait
/// until that data is written.
unique_fd open_copy_target(const snapshot_copy::disk& one) {
  if (one.bytes % direct_io_alignment == 0)
    if (unique_fd direct{::open(one.target.c_str(), O_WRONLY | O_DIRECT | O_CLOEXEC)})
      return direct;
  return unique_fd{::open(one.target.c_str(), O_WRONLY | O_CLOEXEC)};
}

/// Writes the blocks of `data` that are not all zeroes.
copy_outcome write_data_blocks(int fd, std::uint64_t offset, std::span<const std::byte> data) {
  static constexpr std::array<std::byte, copy_block_bytes> zeroes{};
  std::size_t begin = 0;  // the first byte that is neither written nor skipped
  const auto write_until = [&](std::size_t end) {
    return disks::write_at(fd, offset + begin, data.subspan(begin, end - begin),
                           "cannot write the snapshot");
  };
  for (std::size_t at = 0; at < data.size(); at += zeroes.size()) {
    const auto length = std::min(zeroes.size(), data.size() - at);
    if (std::memcmp(data.data() + at, zeroes.data(), length) != 0) continue;
    if (auto written = write_until(at); !written) return written;
    begin = at + length;
  }
  return write_until(data.size());
}

struct block_extent {
  std::uint64_t begin = 0;
  std::uint64_t end = 0;
};

/// Returns the next whole blocks that either file has data in, or {size, size}. The live file must
/// be searched first, because data moves from it to the saved file and never back.
block_extent next_block_extent(int live, int saved, std::uint64_t offset, std::uint64_t size) {
  const auto in_live = next_data(live, offset);
  const auto in_saved = next_data(saved, offset);
  const auto data = std::min(in_live, in_saved);
  if (data >= size) return {size, size};
  const auto hole = std::max(data + 1, next_hole(data == in_live ? live : saved, data, size));
  const auto round_down = [](std::uint64_t n) { return n / copy_block_bytes * copy_block_bytes; };
  return {round_down(data), std::min(size, round_down(hole + copy_block_bytes - 1))};
}

}  // namespace

snapshot_copy::snapshot_copy(std::string directory, std::vector<disk> disks)
    : directory_(std::move(directory)),
      disks_(std::move(disks)),
      job_(std::async(std::launch::async, [this] {
        outcome done;
        for (const auto& one : disks_)
          if (done) done = copy(one);
        return done;
      })) {}

std::uint64_t snapshot_copy::total_bytes() const noexcept {
  std::uint64_t total = 0;
  for (const auto& one : disks_) total += one.bytes;
  return total;
}

std::optional<snapshot_copy::outcome> snapshot_copy::take_outcome() {
  if (!job_.valid() || job_.wait_for(std::chrono::seconds{0}) != std::future_status::ready)
    return std::nullopt;
  return job_.get();
}

snapshot_copy::outcome snapshot_copy::copy(const disk& one) {
  const unique_fd live{::open(one.live.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!live) return tl::unexpected(system_error("cannot open " + one.live));
  const unique_fd saved{::open(one.saved.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!saved) return tl::unexpected(system_error("cannot open " + one.saved));
  const auto target = open_copy_target(one);
  if (!target) return tl::unexpected(system_error("cannot open " + one.target));
  view_reader view{is_cancelled_};
  if (auto opened = view.open(directory_, one.view); !opened) return opened;
  const auto buffer = std::make_unique<copy_buffer>();
  const auto chunk_of = [&](std::uint64_t bytes) {
    return std::span{buffer->bytes}.first(std::min(bytes, copy_chunk_bytes));
  };
  const std::uint64_t before = done_bytes_;
  for (std::uint64_t at = 0; at < one.bytes;) {
    const auto data = next_block_extent(live.get(), saved.get(), at, one.bytes);
    for (at = data.begin; at < data.end; done_bytes_ = before + at) {
      const auto chunk = chunk_of(data.end - at);
      if (auto read = view.read(at, chunk); !read) return read;
      if (auto written = write_data_blocks(target.get(), at, chunk); !written) return written;
      at += chunk.size();
    }
  }
  done_bytes_ = before + one.bytes;
  // If QEMU has failed to save old data, neither file shows that extent. All later reads fail.
  return view.read(0, chunk_of(std::min<std::uint64_t>(one.bytes, direct_io_alignment)));
}

}  // namespace blixard::vm
