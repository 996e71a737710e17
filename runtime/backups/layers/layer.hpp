// The format of an incremental backup. A disk is divided into pieces of 256 MiB, and each piece is
// a stack of layers. A backup adds one layer to each piece that has changed.
//
//   disk/LANE/PIECE/LAYER   the VM's own disk; an attached disk is in disk-NAME
//   index                   lists the layers, for the next backup (pb::BackupIndex)
//   manifest.json           describes the VM (archive/manifest.hpp)
//   unpack.py               converts the layers into raw disks, without Blixard
//
// A layer starts with one letter for each 64 KiB range of its piece. The data of the ranges that
// are marked as data follows. Layers sort newest first, so that a reader writes each range only
// once. Lanes divide the pieces among the processes of a restore.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "messages/limits.hpp"
#include "messages/schema/backup_stores.pb.h"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::backups {

inline constexpr std::uint64_t range_bytes = replication::range_bytes;
/// Also the size of a layer's header, which keeps the data aligned for reflinks.
inline constexpr std::uint32_t piece_ranges = 4096;
inline constexpr std::uint64_t piece_bytes = piece_ranges * range_bytes;
inline constexpr std::uint32_t lane_count = 8;
inline constexpr int piece_layers_max = 40;

inline constexpr char unchanged_range = '.';
inline constexpr char data_range = 'D';
inline constexpr char zero_range = 'Z';

inline constexpr const char* index_file = "index";
inline constexpr std::uint64_t index_max_bytes = 256 * limits::MiB;  // that of a huge disk
inline constexpr const char* layers_manifest_file = "manifest.json";
inline constexpr const char* unpack_file = "unpack.py";
[[nodiscard]] std::string_view unpack_script();

/// `disk` is the name of an attached disk, or empty for the VM's own.
[[nodiscard]] std::string disk_directory(const std::string& disk);
[[nodiscard]] std::string lane_directory(const std::string& disk, std::uint32_t lane);
[[nodiscard]] std::string piece_directory(const std::string& disk, std::uint32_t piece);
[[nodiscard]] std::string layer_file(const std::string& disk, std::uint32_t piece,
                                     std::uint32_t generation);

[[nodiscard]] constexpr std::uint64_t piece_count_of(std::uint64_t disk_bytes) noexcept {
  return disk_bytes / piece_bytes + (disk_bytes % piece_bytes == 0 ? 0 : 1);
}
/// Returns the size of a layer that has this many ranges of data.
[[nodiscard]] constexpr std::uint64_t layer_bytes(std::uint32_t ranges) noexcept {
  return piece_ranges + ranges * range_bytes;
}
/// Returns the size of all layers of the disk.
[[nodiscard]] std::uint64_t layer_bytes(const pb::BackupIndex::Disk& disk);

/// Parses an index, which may be untrusted. Returns nothing if it is inconsistent.
[[nodiscard]] std::optional<pb::BackupIndex> parse_index(const std::string& bytes);
/// Returns null if the backup has no disk with this name.
[[nodiscard]] const pb::BackupIndex::Disk* find_disk(const pb::BackupIndex& index,
                                                     const std::string& name);

}  // namespace blixard::backups
