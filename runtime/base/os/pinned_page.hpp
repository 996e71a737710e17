// Keeps a process alive when a write to a memory-mapped file page fails, for example because the
// disk is full.
//
// A store into a mapped page cannot return an error. Instead the kernel sends SIGBUS, which kills
// the process. An allocated page is safe on a file system that writes in place, but a copy-on-write
// file system (btrfs, ZFS) needs new space for every writeback. There are two defences:
// - A new file is marked to be written in place, which btrfs supports.
// - If a store still fails (on ZFS, on the first write after a snapshot, or on a broken disk), a
//   signal handler replaces the page with a private copy. Other processes then see no further
//   changes until the next start. A writer whose changes must be seen checks is_lost() and switches
//   to another page.
#pragma once

#include <cstddef>

namespace blixard {

inline constexpr std::size_t pinned_page_bytes = 4096;

/// Disables copy-on-write for a file. Has no effect unless the file is still empty and the file
/// system supports it.
void write_in_place(int fd) noexcept;

/// Protects a mapped page, so that a failed store does not kill the process. At most 16 pages can
/// be protected at a time; further pages stay unprotected. Thread-safe.
void pin_page(void* page) noexcept;
/// Returns true if the page has been replaced by a private copy, so that other processes do not see
/// its changes. Thread-safe.
[[nodiscard]] bool is_lost(const void* page) noexcept;
/// Removes the protection. Call it before unmapping the page.
void unpin_page(void* page) noexcept;

}  // namespace blixard
