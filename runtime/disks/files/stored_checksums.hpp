// The checksums on which all replicas of a disk agreed at its last verification
// (replication/evidence.hpp). They are valid for the ranges that have not changed since their mark.
//
//   disks/UUID/checksums       the list; `checksums.new` while it is written
//
// The list has 16 bytes for each run of ranges with the same checksum, which is 0.025 % of the
// data. Each record has a CRC, and a damaged one only makes its checksums unknown. So does any
// error while the list is written, which is why no function here reports one.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/disks/files/change_file.hpp"
#include "runtime/disks/replication/evidence.hpp"

namespace blixard::disks {

using replication::block_sum;

/// Returns the mark of the list in `directory`, or 0 if there is none.
[[nodiscard]] mark_id mark_of_checksums(const std::string& directory);

struct stored_checksum {
  mark_id mark = 0;
  block_sum sum = 0;  // 0: unknown
};
/// Returns a range's checksum, if `changes` has the list's mark and shows no write there since.
[[nodiscard]] stored_checksum stored_checksum_of(const std::string& directory, change_file& changes,
                                                 std::uint64_t range);

/// Reads a list, which stays the same if a verification replaces it meanwhile.
class checksum_reader {
 public:
  explicit checksum_reader(const std::string& directory);
  [[nodiscard]] mark_id mark() const noexcept { return mark_; }  // 0: there is no list
  /// Returns the checksums as they were at the mark; 0 where they are unknown.
  [[nodiscard]] std::vector<block_sum> sums(std::uint64_t first, std::size_t count) const;

 private:
  unique_fd file_;
  mark_id mark_;
};

/// Checks the checksums that were just read from range `first` on; any_content is not checked.
[[nodiscard]] std::vector<replication::anomaly> anomalies_in(const std::string& directory,
                                                             change_file& changes,
                                                             std::uint64_t first,
                                                             std::span<const block_sum> read);

/// Returns the next part of the list for another replica, which is empty at its end. Returns
/// nothing if there is no list.
[[nodiscard]] std::optional<std::string> read_list_part(const std::string& directory,
                                                        std::uint64_t offset);
/// Stores such a part, and returns true if the next one is wanted.
[[nodiscard]] bool store_list_part(const std::string& directory, std::uint64_t offset,
                                   std::string_view part);
/// Gives a copy of an idle replica the list and its marks.
void copy_checksums(const std::string& from, const std::string& to, std::uint64_t bytes);

/// Writes a new list. It is deleted unless keep() is called.
class checksum_list {
 public:
  checksum_list(std::string directory, mark_id mark);
  ~checksum_list();
  checksum_list(const checksum_list&) = delete;
  checksum_list& operator=(const checksum_list&) = delete;

  /// Adds `count` ranges with the same checksum. Ignored unless they follow all earlier ones.
  void add(std::uint64_t first, std::uint64_t count, block_sum sum);
  /// Adds the checksums from range `first` on. Unless `changes` is null, a stored one that is still
  /// valid takes precedence, so that damage does not become the new standard.
  void add_agreed(std::uint64_t first, std::span<const block_sum> agreed, change_file* changes);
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
