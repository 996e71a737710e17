// Moves a replica to another pool of the same node: copies its files, and then switches to the copy
// (disk_entries.hpp). After a crash the disk is whole in one of the two pools.
//
// The stamp and the stored checksums are written again for the new file. Other marks are not, so
// the next resynchronisation is a full one unless the replicas have run in sync since.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "runtime/disks/files/disk_view.hpp"

namespace blixard::disks {

struct disk_move {
  std::string data_dir;
  std::string disk;  // the UUID as text
  std::string pool;  // empty means "default"
  vm_id vm;          // the VM that has the disk; unset if there is none
  mend_fn mend = {};
};

/// Blocks until the move is complete. `progress` gets the percentage, and cancels by returning
/// false. Only one move may run at a time. Errors: conflict if the disk or the VM is in use,
/// disk_full, cancelled, and those of check_pool() and system_error.
[[nodiscard]] tl::expected<void, error> move_disk(
    const disk_move& move, const std::function<bool(std::uint32_t)>& progress);

}  // namespace blixard::disks
