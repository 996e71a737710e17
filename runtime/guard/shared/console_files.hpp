// The files of a log that is rotated, read as one run of bytes (INTERNAL to console.cpp).
//
//   c.1 (older, whole)     c (being written)       c.at: where the first byte of one of them stands
//   ├──────────────────────┼─────────────►         in all that was ever written: START ID
//   start                                          (of a log that counts, see console_limits)
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/console.hpp"

namespace blixard::vm {

/// The n-th file of a log, 0 the newest.
[[nodiscard]] std::string log_file_name(const std::string& path, std::size_t n);

/// One file of a log, as long as it was when it was opened.
struct log_file {
  unique_fd fd;
  std::uint64_t id = 0;  // never another file's
  std::size_t size = 0;
};

/// All files of a log, oldest first.
[[nodiscard]] std::vector<log_file> open_log(const std::string& path, console_limits limits);

/// A byte of a log.
struct log_place {
  std::size_t file = 0;  // index in open_log()
  std::size_t offset = 0;
};
[[nodiscard]] log_place forward(const std::vector<log_file>& files, log_place from,
                                std::size_t bytes);

/// What stands behind a place, at most `max_bytes` of it.
[[nodiscard]] std::string read_at(const std::vector<log_file>& files, log_place from,
                                  std::size_t max_bytes);

/// The same files, and where the first byte of the oldest stands in all that was ever written.
struct counted_log {
  std::vector<log_file> files;
  std::uint64_t start = 0;
};
[[nodiscard]] counted_log open_counted(const std::string& path, console_limits limits);

/// Says where the first byte of the newest file stands. On a full disk nothing is said: the word
/// about the file before will do.
void write_start(const std::string& path, int newest, std::uint64_t start);

}  // namespace blixard::vm
