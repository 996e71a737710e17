// Detects what this host can run: its capacity, backends and accelerator, and the location of the
// default guest.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/vm/qemu/qemu_capabilities.hpp"

namespace blixard::vm {

struct capacity {
  std::uint32_t vcpus = 0;         // CPUs that this process may use, capped by its cgroup
  std::uint64_t memory_bytes = 0;  // physical memory, capped by the cgroup's limit
  std::uint64_t disk_bytes = 0;    // see disk_capacity()
};

/// Returns the space that a file system can offer to VMs: its free space plus the space that their
/// disks already use, so that the result does not depend on how full the disks are. Rounds down to
/// whole GiB (from 1 GiB on), which hides small changes between two starts of a node.
[[nodiscard]] constexpr std::uint64_t disk_capacity(std::uint64_t free_bytes,
                                                    std::uint64_t held_bytes) noexcept {
  constexpr std::uint64_t gib = 1ULL << 30U;
  const auto bytes = free_bytes + held_bytes;
  return bytes < gib ? bytes : bytes / gib * gib;
}

/// Returns this host's capacity. The disk capacity is 0 if `data_dir` does not exist.
[[nodiscard]] capacity host_capacity(const std::string& data_dir);
/// Returns the memory of huge pages, and the limit of the ZFS cache, which shrinks too slowly for a
/// guest that touches its memory. `root` is a prefix for /proc, for tests.
[[nodiscard]] std::uint64_t held_memory_bytes(const std::string& root = {});

/// Returns the capacity that a node offers to VMs. `host` is the measured capacity, overridden by
/// any flags. `given` holds the flags' values, or 0. `preset` is conservative, moderate, aggressive
/// or empty. If it is empty, given values are offered unchanged; otherwise the node offers four
/// times its CPUs, all of its disk, and 90% of its memory.
[[nodiscard]] capacity offered(const capacity& host, const capacity& given,
                               std::string_view preset);

/// systemd can be slow to answer while it stops everything on a busy host.
inline constexpr std::chrono::seconds shutdown_query_max{10};
/// Returns true if the host is shutting down: systemd reports `stopping`, or the runlevel is 0 or
/// 6. Returns false if that is still unknown after shutdown_query_max. `systemctl` is looked up in
/// PATH.
[[nodiscard]] bool host_shuts_down();

/// Returns the name of a clock source that shows this host to be a VM itself (such as "kvm-clock"),
/// or an empty string. Such a clock stops while the host is paused. `root` is a path prefix for
/// tests.
[[nodiscard]] std::string virtual_clock_source(const std::string& root = {});

/// Returns the CPU's physical address bits from /proc/cpuinfo, or the minimum of 36 if it has none.
[[nodiscard]] unsigned host_address_bits();
[[nodiscard]] unsigned address_bits_in(std::string_view cpuinfo);

/// The result of detect_qemu(). If `binary` is empty, there is no usable QEMU and `why` explains.
struct qemu_info {
  std::string binary;       // absolute path of qemu-system-x86_64
  std::string version;      // such as "7.2.22"
  std::string swtpm;        // path of swtpm; empty if it is not installed
  std::string accelerator;  // "kvm" if a test VM runs under KVM, otherwise "tcg"
  qemu_capabilities offer;
  std::string why;             // message: why QEMU or KVM is unavailable
  bool is_forced = false;      // BLIXARD_ACCEL has chosen the accelerator
  std::string why_unconfined;  // empty if QEMU and swtpm are confined
};

/// Finds QEMU in PATH and tests KVM by opening /dev/kvm, creating a VM and starting one in QEMU.
/// Blocks, usually for less than a second; the result is cached for the process. Thread-safe.
/// BLIXARD_QEMU selects another binary, and BLIXARD_ACCEL=tcg|kvm skips the test.
/// BLIXARD_CONFINE=off turns the confinement off.
[[nodiscard]] const qemu_info& detect_qemu();
/// Repeats the test of KVM. If it passes, detect_qemu() says so from now on. Blocks.
[[nodiscard]] bool find_kvm_again();

/// A kernel and an initrd that boot without a disk (built by scripts/guest).
struct guest_files {
  std::string kernel;
  std::string initrd;
};
/// Returns $BLIXARD_GUEST_DIR, else $XDG_CACHE_HOME/blixard/guest, else ~/.cache/blixard/guest.
[[nodiscard]] std::string default_guest_dir();
/// The default guest prints this on its console when it has booted.
inline constexpr const char* default_guest_ready = "blixard guest ready";
/// Returns the default guest. Errors: errc::not_found, with a hint on how to build it.
[[nodiscard]] tl::expected<guest_files, error> default_guest();

/// Returns the usable backends: always process, and qemu if QEMU is installed. Calls detect_qemu().
[[nodiscard]] std::vector<backend_kind> available_backends();

}  // namespace blixard::vm
