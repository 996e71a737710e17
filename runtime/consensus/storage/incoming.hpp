// Stores a partially received snapshot, so that a restarted receiver needs only the remainder.
//
//   snap/incoming      a header with the snapshot's name, then the chunks in order
//
// The file is only a cache and is never synced. Each chunk has a checksum that continues the
// previous one, so after a crash the file is valid up to the first bad chunk. README.md describes
// the layout.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "messages/buffer.hpp"
#include "messages/ids.hpp"
#include "runtime/consensus/storage/file_system.hpp"

namespace blixard::storage {

/// Identifies a snapshot and its exact bytes (raft::snapshot_name).
struct incoming_name {
  log_index index;
  blixard::term term;
  std::uint64_t total = 0;  // bytes
  std::uint64_t content = 0;

  friend bool operator==(const incoming_name&, const incoming_name&) = default;
};

/// A partial snapshot found at startup. `data` is large enough for the whole snapshot, and its
/// first `received` bytes are valid.
struct incoming_snapshot {
  incoming_name name;
  ref<buffer> data;
  std::uint64_t received = 0;
};

class incoming_file {
 public:
  incoming_file(file_system& fs, const std::string& snap_dir)
      : fs_(fs), path_(snap_dir + "/incoming") {}

  /// Loads the valid prefix of the file; later chunks are appended to it. Returns nothing if the
  /// file is missing or unreadable.
  [[nodiscard]] std::optional<incoming_snapshot> load();
  /// Adds the bytes at `offset`. Offset 0 starts a new file. Bytes that are not contiguous with the
  /// stored data are ignored. An error deletes the file.
  [[nodiscard]] result<void> add(const incoming_name& name, std::uint64_t offset,
                                 std::span<const std::byte> bytes);
  /// Removes the file, if there is one.
  void drop();

  /// Returns the name of the stored snapshot. Its index is 0 if nothing is stored.
  [[nodiscard]] const incoming_name& name() const noexcept { return name_; }

 private:
  [[nodiscard]] result<void> begin(const incoming_name& name);
  [[nodiscard]] result<void> append(std::span<const std::byte> bytes);

  file_system& fs_;
  std::string path_;
  std::unique_ptr<file> file_;
  incoming_name name_;
  std::uint64_t received_ = 0;
  std::uint64_t end_ = 0;  // file offset of the next chunk
  std::uint32_t crc_ = 0;  // checksum of the last chunk
};

}  // namespace blixard::storage
