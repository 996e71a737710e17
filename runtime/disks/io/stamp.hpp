// The stamp beside a copy of a disk: what the file is worth (replication::stamp), on disk.
//
// It names the disk and the file that it was written for (storage::file_identity), so that it
// proves nothing for a file that was put back from a backup: there it only says how old that is.
#pragma once

#include <span>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::disks {

/// Of the copy in that folder (disks/UUID). Nothing that can be read proves nothing.
[[nodiscard]] replication::stamp read_stamp(const std::string& directory);
/// The generation at which the copy there was last said to be something, by a VM's writer or by who
/// made it: a copy that is made of an old disk has that one's stamp.
[[nodiscard]] std::uint64_t last_written(const std::string& directory);
/// Of all disks of a VM: what all of them prove.
[[nodiscard]] replication::stamp read_stamps(std::span<const std::string> directories);
/// What goes over the wire beside the generation.
[[nodiscard]] std::uint64_t told_with(const replication::stamp& s) noexcept;
/// As it came: what makes no sense proves nothing.
[[nodiscard]] replication::stamp stamp_of(std::uint64_t generation, std::uint64_t told) noexcept;
[[nodiscard]] replication::stamp common(const replication::stamp& a,
                                        const replication::stamp& b) noexcept;

/// Durable on return; also on a disk that is full, where there was one before. The data must have
/// been synced. `writer`: the generation by which it is written. Errors: disk_full, internal.
[[nodiscard]] tl::expected<void, error> write_stamp(const std::string& directory,
                                                    const replication::stamp& s,
                                                    std::uint64_t writer = 0);

}  // namespace blixard::disks
