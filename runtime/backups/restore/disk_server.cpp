#include "runtime/backups/restore/disk_server.hpp"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <numeric>
#include <utility>

#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/extents.hpp"

namespace blixard::backups {
namespace {

constexpr std::uint32_t served_sector_bytes = 512;
constexpr int serve_poll_ms = 100;
constexpr int fetch_poll_ms = 10;

std::uint64_t served_bytes_of(const stored_disk& disk) {
  return (disk.disk_bytes + served_sector_bytes - 1) / served_sector_bytes * served_sector_bytes;
}

std::uint64_t stored_bytes_of(const pb::BackupIndex::Piece* piece) {
  if (piece == nullptr) return 0;
  return range_bytes *
         std::accumulate(piece->ranges().begin(), piece->ranges().end(), std::uint64_t{0});
}

bool has_ended(const std::future<store::done>& fetch, int wait_ms) {
  const thread_watch::idle waiting;
  return fetch.valid() &&
         fetch.wait_for(std::chrono::milliseconds{wait_ms}) == std::future_status::ready;
}

}  // namespace

store::done disk_server::open() {
  cache_ = unique_fd{::open(settings_.directory.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600)};
  if (!cache_ || ::ftruncate(cache_.get(), static_cast<off_t>(served_bytes_of(disk_))) != 0)
    return tl::unexpected(failure{system_error("cannot create a file in " + settings_.directory)});
  const auto* first = find_piece(0);
  if (first == nullptr) return {};
  begin_fetch(*first);
  for (const auto total = stored_bytes_of(first); !has_ended(fetch_, serve_poll_ms);)
    settings_.on_progress(std::min(received_.load(), total), total);
  return end_fetch();
}

tl::expected<void, error> disk_server::serve(unique_fd socket) {
  // Only writes would use the pool, so it keeps no buffers.
  routing::buffer_pool buffers{
      {{{limits::KiB, 0, 0}, {2 * limits::KiB, 0, 0}, {4 * limits::KiB, 0, 0}}}};
  disks::nbd_server server{std::move(socket), served_bytes_of(disk_), served_sector_bytes, buffers};
  while (server.fd() >= 0 && !server.has_disconnected() && settings_.should_continue()) {
    pollfd ready{server.fd(), server.events(), 0};
    if (::poll(&ready, 1, fetch_.valid() ? fetch_poll_ms : serve_poll_ms) > 0)
      if (const auto got = server.read(); !got) return tl::unexpected(got.error());
    while (auto request = server.next()) take(server, std::move(*request));
    answer_reads(server);
    const auto total = stored_bytes_of(fetched_piece_);
    settings_.on_progress(std::min(received_.load(), total), total);
    server.flush();
  }
  return {};
}

void disk_server::take(disks::nbd_server& server, disks::nbd_request request) {
  using kind = disks::nbd_request::kind;
  if (request.what == kind::block_status)
    server.reply_status(request, request.length, false);
  else if (request.what != kind::read)
    server.reply(request, request.what == kind::flush ? 0 : EPERM);
  else if (waiting_.size() == waiting_reads_max)
    server.reply(request, EIO);
  else
    waiting_.push_back(std::move(request));
  server.flush();
}

void disk_server::answer_reads(disks::nbd_server& server) {
  const pb::BackupIndex::Piece* failed = nullptr;
  if (const auto* piece = fetched_piece_; has_ended(fetch_, 0))
    if (const auto fetched = end_fetch(); !fetched) {
      settings_.on_read_error(fetched.error());
      failed = piece;
      if (blames_backup(fetched.error())) damaged_.emplace(piece->number(), fetched.error());
    }
  std::vector<disks::nbd_request> left;
  for (auto& read : waiting_) {
    const auto* missing = missing_piece(read);
    if (missing != nullptr && damaged_.contains(missing->number())) {
      settings_.on_read_error(damaged_.at(missing->number()));
    } else if (missing != nullptr && missing != failed) {
      left.push_back(std::move(read));
      continue;
    }
    read.data = disks::aligned_buffer{read.length};
    const auto got = read_at(cache_.get(), read.offset, read.data.bytes());
    if (!got) settings_.on_read_error(failure{got.error()});
    server.reply(read, got && missing == nullptr ? 0 : EIO);
    server.flush();
  }
  waiting_ = std::move(left);
  if (!waiting_.empty() && !fetch_.valid()) begin_fetch(*missing_piece(waiting_.front()));
  if (!settings_.should_defer(!waiting_.empty())) return;
  for (const auto& read : std::exchange(waiting_, {})) server.reply(read, ENOSPC);
}

/// Returns null if the piece is all zeroes.
const pb::BackupIndex::Piece* disk_server::find_piece(std::uint64_t number) const {
  const auto& all = layers_.pieces();
  const auto found = std::ranges::lower_bound(all, number, {}, &pb::BackupIndex::Piece::number);
  return found != all.end() && found->number() == number ? &*found : nullptr;
}

/// Returns the first piece that the read needs and the cache lacks, or null. The others count as
/// used.
const pb::BackupIndex::Piece* disk_server::missing_piece(const disks::nbd_request& read) {
  const pb::BackupIndex::Piece* missing = nullptr;
  for (auto number = read.offset / piece_bytes; number * piece_bytes < read.offset + read.length;
       ++number) {
    const auto* piece = find_piece(number);
    if (piece != nullptr && std::erase(cached_, piece->number()) != 0)
      cached_.push_back(piece->number());
    else if (missing == nullptr)
      missing = piece;
  }
  return missing;
}

void disk_server::begin_fetch(const pb::BackupIndex::Piece& piece) {
  const auto limit =
      std::clamp<std::uint64_t>(settings_.free_bytes / 2 / piece_bytes, 2, cached_pieces_max);
  std::optional<std::uint32_t> displaced;
  if (cached_.size() >= limit) {
    displaced = cached_.front();
    cached_.pop_front();
  }
  fetched_piece_ = &piece;
  received_ = 0;
  // The piece may hold the remains of a failed fetch or eviction.
  const auto fetch = [this, displaced, number = piece.number()] {
    return evict(displaced.value_or(number)).and_then([&] { return evict(number); }).and_then([&] {
      return fetch_piece(disk_, number, cache_.get(), received_);
    });
  };
  fetch_ = worker_.ask(fetch, [](const error& why) { return tl::unexpected(failure{why}); });
}

store::done disk_server::end_fetch() {
  const auto number = std::exchange(fetched_piece_, nullptr)->number();
  auto done = fetch_.get();
  if (done)
    cached_.push_back(number);
  else
    (void)evict(number);
  return done;
}

store::done disk_server::evict(std::uint32_t piece) const {
  const int code = disks::zero_extent(cache_.get(), piece * piece_bytes, piece_bytes);
  if (code == 0) return {};
  return tl::unexpected(failure{system_error("cannot free a part of the cache", code)});
}

}  // namespace blixard::backups
