// Keeps a process's code and data in memory. Otherwise the kernel may evict a page, and the next
// thread that needs it waits for the drive with the program, a library or the swap space.
#pragma once

#include <tl/expected.hpp>

#include "messages/errc.hpp"

namespace blixard {

/// Locks each page of the present mappings once it is used. Later mappings are not locked. Fails if
/// RLIMIT_MEMLOCK is below the size of the address space. The heap can then no longer shrink.
[[nodiscard]] tl::expected<void, error> lock_used_memory();

/// Loads and locks all of the program and its libraries, for code that must not wait even when it
/// runs for the first time. All processes of the program share those pages.
[[nodiscard]] tl::expected<void, error> lock_program();
/// Locks each page of the program and its libraries once it is used.
[[nodiscard]] tl::expected<void, error> lock_used_code();

}  // namespace blixard
