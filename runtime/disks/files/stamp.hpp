// Reads and writes the stamp file next to a replica, which records the replica's generation and
// condition (replication::stamp).
//
// The file also names the disk and the data file that it was written for (storage::file_identity).
// If the data file was restored from a backup, its identity differs. The stamp then only shows how
// old the file is, and does not prove that it is in sync.
//
// It records the size too, so that a file that has lost its end is not taken for one that must
// grow.
#pragma once

#include <span>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::disks {

/// This file marks a new replica that began as a copy of its image. Until the first stamp deletes
/// the mark, the replica's content says nothing about the disk.
inline constexpr const char* prefilled_name = "/prefilled";

/// Reads the stamp in `directory` (disks/UUID). Returns an empty stamp if it is missing or invalid,
/// or the drive has lost it. Other failures, such as a lack of descriptors, are errors here and in
/// the next two functions, because they say nothing about the replica.
[[nodiscard]] tl::expected<replication::stamp, error> read_stamp(const std::string& directory);
/// Returns the generation at which the replica was last stamped, by a VM's relay or by the node
/// that created the replica. This can exceed the stamp's own generation, because a new replica of a
/// detached disk inherits the stamp of its source.
[[nodiscard]] tl::expected<std::uint64_t, error> last_written(const std::string& directory);
/// Returns the combined stamp of a VM's disks: the lowest generation and the worst condition.
[[nodiscard]] tl::expected<replication::stamp, error> read_stamps(
    std::span<const std::string> directories);
/// Packs a stamp's basis and condition into the `length` field of a message.
[[nodiscard]] std::uint64_t encode_stamp_state(const replication::stamp& s) noexcept;
/// Unpacks a stamp from a message. Returns an empty stamp if the condition is unknown.
[[nodiscard]] replication::stamp stamp_of(std::uint64_t generation,
                                          std::uint64_t state_bits) noexcept;
[[nodiscard]] replication::stamp common(const replication::stamp& a,
                                        const replication::stamp& b) noexcept;

/// Writes a stamp durably. This works on a full disk too, if a stamp file already exists. The
/// caller must have synced the data. `writer` is the generation of the writing connection. Errors:
/// disk_full, internal.
[[nodiscard]] tl::expected<void, error> write_stamp(const std::string& directory,
                                                    const replication::stamp& s,
                                                    std::uint64_t writer = 0);

}  // namespace blixard::disks
