// The checksums on which all replicas of a disk agreed at its last verification
// (replication/repair.hpp). They are valid for the ranges that have not changed since their mark.
//
//   disks/UUID/checksums       the list; `checksums.new` while a verification writes it
//
// The list has 16 bytes for each run of ranges with the same checksum, which is 0.025 % of the
// data. Each record has a CRC, and a damaged one only makes its checksums unknown. So does any
// error while the list is written, which is why no function here reports one.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/disks/files/change_file.hpp"
#include "runtime/disks/replication/decision.hpp"

namespace blixard::disks {

using replication::block_sum;

/// Returns a random mark for a new list.
[[nodiscard]] mark_id new_checksums_mark();
/// Returns the mark of the list in `directory`, or 0 if there is none.
[[nodiscard]] mark_id mark_of_checksums(const std::string& directory);

struct stored_checksum {
  mark_id mark = 0;
  block_sum sum = 0;  // 0: unknown
};
/// Returns a range's checksum, if `changes` has the list's mark and shows no write there since.
[[nodiscard]] stored_checksum stored_checksum_of(const std::string& directory, change_file& changes,
                                                 std::uint64_t range);

/// Writes a new list. It is deleted unless keep() is called.
class checksum_list {
 public:
  checksum_list(std::string directory, mark_id mark);
  ~checksum_list();
  checksum_list(const checksum_list&) = delete;
  checksum_list& operator=(const checksum_list&) = delete;

  /// Adds `count` ranges with the same checksum. Ignored unless they follow all earlier ones.
  void add(std::uint64_t first, std::uint64_t count, block_sum sum);
  /// Replaces the stored list.
  void keep();

 private:
  void append(std::uint64_t first, std::uint64_t value);
  void flush();

  const std::string directory_;
  const mark_id mark_;
  unique_fd file_;
  std::vector<std::uint64_t> unwritten_;
  std::uint64_t records_ = 0;
  std::uint64_t end_ = 0;  // of the ranges so far
  block_sum last_ = 0;
};

}  // namespace blixard::disks
