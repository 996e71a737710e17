// Writes a VM's disks as qcow2 files, the format of backups below feature level 3. Raw files would
// not do, because restic reads holes as if they were data.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/disks/files/disk_view.hpp"

namespace blixard::backups {

/// Returns the size of each file. Errors: disk_full, before anything is written, if the disks have
/// more data than `free_bytes`; those of disk_view.
[[nodiscard]] tl::expected<std::vector<std::uint64_t>, error> pack_disks(
    const disks::vm_view& view, const std::string& directory, std::uint64_t free_bytes,
    const std::function<bool()>& should_continue);

}  // namespace blixard::backups
