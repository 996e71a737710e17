// Fault points: places in the code where a test can inject a crash, an error, a delay or a short
// write.
//
// A fault point is a single line, and compiles to nothing without BLIXARD_FAULT_POINTS:
//
//   if (const auto fault = BLIXARD_FAULT("wal.sync"); fault.error != 0) return sync_failed(...);
//
// The environment variable BLIXARD_FAULTS arms fault points with a comma-separated list of rules:
//   POINT[:PATH]=ACTION[@nth | %probability]
//   ACTION = crash | throw | error:E | sleep:MS | short:N
// With "@nth", the rule fires once, the nth time the point is reached (counting from 1). With "%p",
// it fires with a probability of p percent each time, using a seeded generator. Without a suffix,
// it fires every time. `crash` calls _exit(137), so nothing is flushed. A rule for a
// file's fault point (os/file_io.hpp) applies only to files whose path contains PATH. With
// "<FILE", that text is read from FILE each time, so a test can start and end the fault.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

namespace blixard::fault {

/// The fault that the calling code has to simulate. hit() performs crashes and sleeps itself.
struct effect {
  int error = 0;                              // errno to fail with; 0 means no error
  std::size_t short_bytes = ~std::size_t{0};  // Write at most this many bytes, then fail or stop.
};

/// True if this build has fault points. The node reports this in its `ready` log line.
#ifdef BLIXARD_FAULT_POINTS
inline constexpr bool compiled_in = true;
#else
inline constexpr bool compiled_in = false;
#endif

/// Parses a BLIXARD_FAULTS value and replaces all armed rules; an empty value disarms them. The
/// error names the invalid rule. `seed` seeds the generator for "%p". Call it before starting
/// threads.
[[nodiscard]] tl::expected<void, std::string> arm(std::string_view spec, std::uint64_t seed);
/// Arms the rules in the environment variable BLIXARD_FAULTS. Does nothing if it is not set.
[[nodiscard]] tl::expected<void, std::string> arm_from_environment(std::uint64_t seed);
/// Records that `point` was reached, and runs the rules armed for it. Thread-safe. `fd` is the
/// file that is about to be used, if any.
effect hit(std::string_view point, int fd = -1);

}  // namespace blixard::fault

#ifdef BLIXARD_FAULT_POINTS
#define BLIXARD_FAULT(point) ::blixard::fault::hit(point)
#define BLIXARD_FILE_FAULT(point, fd) ::blixard::fault::hit(point, fd).error
#else
#define BLIXARD_FAULT(point) (::blixard::fault::effect{})
#define BLIXARD_FILE_FAULT(point, fd) 0
#endif
