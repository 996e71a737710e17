// Reads the files of a rotated log as one sequence of bytes. INTERNAL to console.cpp.
//
//   c.1 (older, full)      c (being written)
//   ├──────────────────────┼─────────────►
//   start
//
// With console_limits::counts, the file c.at contains "START ID": the offset, in the whole output,
// of the first byte of the file with that id.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/console.hpp"

namespace blixard::vm {

/// Returns the name of a log's n-th file; 0 is the newest.
[[nodiscard]] std::string log_file_name(const std::string& path, std::size_t n);

/// One file of a log, with its size at the time it was opened.
struct log_file {
  unique_fd fd;
  std::uint64_t id = 0;  // unique, even if the inode number is reused
  std::size_t size = 0;
};

/// Opens all files of a log, oldest first.
[[nodiscard]] std::vector<log_file> open_log(const std::string& path, console_limits limits);

/// A position in a log.
struct log_position {
  std::size_t file = 0;  // index in the result of open_log()
  std::size_t offset = 0;
};
[[nodiscard]] log_position forward(const std::vector<log_file>& files, log_position from,
                                   std::size_t bytes);

/// Reads at most `max_bytes`, starting at `from`.
[[nodiscard]] std::string read_at(const std::vector<log_file>& files, log_position from,
                                  std::size_t max_bytes);

/// The files of a log, and the offset of the oldest one in the whole output.
struct counted_log {
  std::vector<log_file> files;
  std::uint64_t start = 0;
};
[[nodiscard]] counted_log open_counted(const std::string& path, console_limits limits);

/// Records the offset of the newest file's first byte. If the disk is full, the record for the
/// previous file remains, which is sufficient.
void write_start(const std::string& path, int newest, std::uint64_t start);

}  // namespace blixard::vm
