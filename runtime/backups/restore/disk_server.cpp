#include "runtime/backups/restore/disk_server.hpp"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/file_io.hpp"
#include "runtime/disks/io/nbd.hpp"

namespace blixard::backups {
namespace {

constexpr std::uint32_t served_sector_bytes = 512;
constexpr int serve_poll_ms = 100;

}  // namespace

tl::expected<void, error> disk_server::serve(unique_fd socket) {
  using kind = disks::nbd_request::kind;
  const auto bytes =
      (disk_.disk_bytes + served_sector_bytes - 1) / served_sector_bytes * served_sector_bytes;
  cache_ = unique_fd{::open(settings_.directory.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600)};
  if (!cache_ || ::ftruncate(cache_.get(), static_cast<off_t>(bytes)) != 0)
    return tl::unexpected(system_error("cannot create a file in " + settings_.directory));
  // Only writes would use the pool, so it keeps no buffers.
  routing::buffer_pool buffers{
      {{{limits::KiB, 0, 0}, {2 * limits::KiB, 0, 0}, {4 * limits::KiB, 0, 0}}}};
  disks::nbd_server server{std::move(socket), bytes, served_sector_bytes, buffers};
  while (server.fd() >= 0 && !server.has_disconnected() && settings_.should_continue()) {
    pollfd ready{server.fd(), server.events(), 0};
    if (::poll(&ready, 1, serve_poll_ms) <= 0) continue;
    if (const auto got = server.read(); !got) return tl::unexpected(got.error());
    while (auto request = server.next()) {
      if (request->what == kind::block_status) {
        server.reply_status(*request, request->length, false);
      } else if (request->what == kind::read) {
        request->data = disks::aligned_buffer{request->length};
        const auto done = read(request->offset, request->data.bytes());
        if (!done) settings_.on_read_error(done.error());
        server.reply(*request, done ? 0 : EIO);
      } else {
        server.reply(*request, request->what == kind::flush ? 0 : EPERM);
      }
      server.flush();
    }
    server.flush();
  }
  return {};
}

/// Returns null if the piece is all zeroes.
const pb::BackupIndex::Piece* disk_server::find_piece(std::uint64_t offset) const {
  const auto& all = layers_.pieces();
  const auto number = offset / piece_bytes;
  const auto found = std::ranges::lower_bound(all, number, {}, &pb::BackupIndex::Piece::number);
  return found != all.end() && found->number() == number ? &*found : nullptr;
}

tl::expected<void, error> disk_server::read(std::uint64_t offset, std::span<std::byte> into) {
  while (!into.empty()) {
    const auto part = into.first(std::min(into.size(), piece_bytes - offset % piece_bytes));
    if (const auto* piece = find_piece(offset))
      if (auto loaded = load(piece->number()); !loaded) return loaded;
    if (auto got = disks::read_at(cache_.get(), offset, part); !got) return got;
    offset += part.size();
    into = into.subspan(part.size());
  }
  return {};
}

tl::expected<void, error> disk_server::load(std::uint32_t piece) {
  if (std::erase(cached_, piece) == 0) {
    const auto limit =
        std::clamp<std::uint64_t>(settings_.free_bytes / 2 / piece_bytes, 1, cached_pieces_max);
    for (; cached_.size() >= limit; cached_.pop_front())
      if (auto evicted = evict(cached_.front()); !evicted) return evicted;
    if (const auto fetched = fetch_piece(disk_, piece, cache_.get()); !fetched)
      return evict(piece).and_then(
          [&]() -> tl::expected<void, error> { return tl::unexpected<error>(fetched.error()); });
  }
  cached_.push_back(piece);
  return {};
}

tl::expected<void, error> disk_server::evict(std::uint32_t piece) const {
  const int code = disks::zero_extent(cache_.get(), piece * piece_bytes, piece_bytes);
  if (code == 0) return {};
  return tl::unexpected(system_error("cannot free a part of the cache", code));
}

}  // namespace blixard::backups
