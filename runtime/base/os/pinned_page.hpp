// Pages of files that are written through a mapping for as long as the process lives, whatever
// becomes of the disk.
//
// A store into a mapped page cannot fail: where it does, the kernel sends SIGBUS, and the process
// ends. On a file system that writes in place an allocated page is safe. One that copies on write
// (btrfs, ZFS) needs new space for each time that it is written back, and a full disk has none. So
//   - a new file asks to be written in place, which btrfs does;
//   - where a store fails all the same (ZFS, the first one after a snapshot, a broken disk), the
//     page goes on in this process's own memory, as it was. Other processes see no more changes
//     until the next start: who has to tell them asks is_lost(), and uses another page.
#pragma once

#include <cstddef>

namespace blixard {

inline constexpr std::size_t steady_page_bytes = 4096;

/// For a file that is still empty: elsewhere, and where the file system does not know how, nothing
/// happens.
void write_in_place(int fd) noexcept;

/// From now on a store into this mapped page does not end the process. At most 16 at a time; one
/// more is as it was. Any thread.
void survive_lost_page(void* page) noexcept;
/// Whether that has happened to the page: what is stored there now nobody else sees. Any thread.
[[nodiscard]] bool is_lost(const void* page) noexcept;
/// Before it is unmapped.
void forget_page(void* page) noexcept;

}  // namespace blixard
