// The blocks that repairs and resynchronisations have overwritten in a replica, for `disk undo`.
//
//   disks/UUID/overwritten.N         one set: a sparse file with the blocks at their offsets
//   disks/UUID/overwritten-list.N    on ZFS: the extents of those blocks. The holes cannot tell
//   there,
//                                    because they are whole records, and zeroes may become holes
//   disks/UUID/overwritten.unsaved   its size counts the blocks for which there was no room
//   disks/UUID/overwritten.N.since   a link whose text is the age_clock at which set N was found
//
// Blocks that are saved in close succession form a set. The sets outlive a replica that is removed
// from its node, until they expire.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/domain/saved_blocks.hpp"
#include "messages/errc.hpp"

namespace blixard::disks {

/// Saves a block durably. Returns false at the limits, or if that fails. Only the replica's writer
/// may call these two.
bool save_block(const std::string& directory, std::uint64_t offset, std::span<const std::byte> old,
                std::uint64_t max_bytes = saved_max_bytes);
/// Records that a block is overwritten although it was not saved.
void count_unsaved_block(const std::string& directory);

/// A set, or the count of the unsaved blocks.
struct saved_set {
  std::string name;  // of its file
  std::uint64_t blocks = 0;
  std::uint64_t unsaved = 0;
  std::int64_t time_ms = 0;  // of its last change
};

[[nodiscard]] bool is_for_saved_blocks(const std::string& file_name);

/// Returns the sets, oldest first.
[[nodiscard]] std::vector<saved_set> saved_sets_in(const std::string& directory);

/// Returns true if the sets have outlived their replica.
[[nodiscard]] bool has_only_saved_blocks(const std::string& directory);

/// A time that no wall clock can advance by itself (runtime/state/rules/cluster/clock.hpp).
struct age_clock {
  std::int64_t now_ms = 0;
  std::int64_t held_ms = 0;  // by which a confirmation may still advance it
};

/// Deletes the sets that have expired. Each counts from the first call that finds it.
void expire_saved_blocks(const std::string& directory, age_clock clock);

/// Errors of these two: those of system_error.
[[nodiscard]] tl::expected<void, error> copy_saved_blocks(const std::string& from_directory,
                                                          const std::string& to_directory);
/// Writes the blocks of the set with that time, or else of the next one, into the file `to`.
[[nodiscard]] tl::expected<void, error> put_back_blocks(const std::string& directory,
                                                        std::int64_t time_ms, int to);

}  // namespace blixard::disks
