// Serves a disk of a backup to QEMU as a read-only NBD export, for `backup attach`. A piece is
// fetched when it is first read, and stays in a cache until newer ones displace it. The host never
// interprets the data.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <span>
#include <string>

#include "messages/unique_fd.hpp"
#include "runtime/backups/restore/layer_reader.hpp"

namespace blixard::backups {

class disk_server {
 public:
  /// The cache holds at most 4 GiB, and at most half of the free space, but always one piece.
  static constexpr std::size_t cached_pieces_max = 16;

  struct settings {
    std::string directory;  // of the cache, which is a file without a name
    std::uint64_t free_bytes = 0;
    std::function<bool()> should_continue;
    std::function<void(const error&)> on_read_error;  // the guest gets an I/O error
  };
  disk_server(stored_disk disk, pb::BackupIndex::Disk layers, settings s)
      : disk_(std::move(disk)), layers_(std::move(layers)), settings_(std::move(s)) {}

  /// Returns when QEMU has closed the connection, or `should_continue` returns false.
  [[nodiscard]] tl::expected<void, error> serve(unique_fd socket);

 private:
  [[nodiscard]] const pb::BackupIndex::Piece* find_piece(std::uint64_t offset) const;
  [[nodiscard]] tl::expected<void, error> read(std::uint64_t offset, std::span<std::byte> into);
  [[nodiscard]] tl::expected<void, error> load(std::uint32_t piece);
  [[nodiscard]] tl::expected<void, error> evict(std::uint32_t piece) const;

  const stored_disk disk_;
  const pb::BackupIndex::Disk layers_;
  const settings settings_;
  unique_fd cache_;
  std::deque<std::uint32_t> cached_;  // least recently used first
};

}  // namespace blixard::backups
