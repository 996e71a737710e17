// `blixard wal dump|verify [--json] DATA_DIR`: inspects a node's log offline.
//
// The command only reads and takes no lock, so it also works while the node is running. In that
// case the last records may be half written, and are reported as a torn tail. Files may also be
// removed while they are read, so damage is reported only if a second scan finds it at the same
// position.
#pragma once

#include <cstdint>
#include <cstdio>
#include <functional>
#include <string>

#include "messages/ids.hpp"
#include "runtime/consensus/storage/file_system.hpp"

namespace blixard::storage {

/// Describes one record, or a position that should hold one.
struct record_info {
  std::string file;  // relative to the data directory
  std::uint64_t offset = 0;
  std::uint64_t length = 0;  // bytes of header, payload and padding; 0 if unknown
  log_index index;
  blixard::term term;
  std::string type;  // normal, conf, snapshot, segment, meta, snapshot_file, tail, damaged
  bool ok = true;
  std::string note;  // the problem, or a remark such as that a valid record follows damage
};

struct verify_result {
  std::uint64_t records = 0;
  std::uint64_t damaged = 0;
  std::uint64_t tail_bytes = 0;  // size of a torn tail, which the next start truncates
};

/// Visits all durable data in `dir` in log order, including valid records that follow damage.
/// `visit` is optional.
[[nodiscard]] result<verify_result> inspect(file_system& fs, const std::string& dir,
                                            const std::function<void(const record_info&)>& visit);

/// Runs the command. With `verify` it prints only damage and a summary, otherwise every record.
/// With `json` it prints one JSON object per line. Returns 0 (no damage; a torn tail is not
/// damage), 1 (damage found, or the files cannot be read) or 3 (`dir` is not a data directory).
int wal_command(file_system& fs, bool verify, bool json, const std::string& dir, std::FILE* out,
                std::FILE* err);
/// Runs the command on the real file system.
int wal_command(bool verify, bool json, const std::string& dir, std::FILE* out, std::FILE* err);

}  // namespace blixard::storage
