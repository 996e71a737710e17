// Serves a disk of a backup to QEMU as a read-only NBD export, for `backup attach`. A piece is
// fetched when it is first read, and stays in a cache until newer ones displace it. The host never
// interprets the data.
//
// A fetch can take minutes, so it runs in a thread of its own, and only the reads that need the
// piece wait for it. They can be *deferred*: QEMU gets ENOSPC, which it answers by repeating them
// later (runtime/vm/hooks/backup_disk_hook.hpp).
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <future>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/backups/restore/layer_reader.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/disks/io/nbd.hpp"

namespace blixard::backups {

class disk_server {
 public:
  /// The cache holds at most 4 GiB, and at most half of the free space, but always two pieces,
  /// because one read can need both.
  static constexpr std::size_t cached_pieces_max = 16;
  /// Further reads fail. QEMU sends at most 16 at a time.
  static constexpr std::size_t waiting_reads_max = 64;

  /// The callbacks run in the caller's thread.
  struct settings {
    std::string directory;  // of the cache, which is a file without a name
    std::uint64_t free_bytes = 0;
    std::function<bool()> should_continue;
    std::function<void(const failure&)> on_read_error;  // the guest gets an I/O error
    /// Receives the bytes of the fetch in progress. `total` is 0 if there is none.
    std::function<void(std::uint64_t done, std::uint64_t total)> on_progress = [](auto, auto) {};
    /// Is told regularly whether reads are waiting. Returns true to defer them.
    std::function<bool(bool are_waiting)> should_defer = [](bool) { return false; };
  };
  /// The store of `disk` is used by another thread. The destructor waits for its fetch to end.
  disk_server(stored_disk disk, pb::BackupIndex::Disk layers, settings s)
      : disk_(std::move(disk)), layers_(std::move(layers)), settings_(std::move(s)) {}

  /// Creates the cache and fetches the first piece, which QEMU reads with the guest paused.
  [[nodiscard]] store::done open();
  /// Returns when QEMU has closed the connection, or `should_continue` returns false.
  /// Precondition: open() has succeeded.
  [[nodiscard]] tl::expected<void, error> serve(unique_fd socket);

 private:
  [[nodiscard]] const pb::BackupIndex::Piece* find_piece(std::uint64_t number) const;
  [[nodiscard]] const pb::BackupIndex::Piece* missing_piece(const disks::nbd_request& read);
  void take(disks::nbd_server& server, disks::nbd_request request);
  void answer_reads(disks::nbd_server& server);
  void begin_fetch(const pb::BackupIndex::Piece& piece);
  [[nodiscard]] store::done end_fetch();
  [[nodiscard]] store::done evict(std::uint32_t piece) const;

  const stored_disk disk_;
  const pb::BackupIndex::Disk layers_;
  const settings settings_;
  unique_fd cache_;
  std::deque<std::uint32_t> cached_;          // least recently used first
  std::map<std::uint32_t, failure> damaged_;  // fetching these again for each read would take hours
  std::vector<disks::nbd_request> waiting_;
  const pb::BackupIndex::Piece* fetched_piece_ = nullptr;  // null unless a fetch is in progress
  std::atomic<std::uint64_t> received_{0};                 // written by the fetch
  std::future<store::done> fetch_;
  worker worker_{"blixard-piece"};
};

}  // namespace blixard::backups
