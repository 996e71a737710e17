// Reads the log from its segment files, and determines which records are valid, where the log ends
// and whether it is damaged.
//
// The scan reads the segments in order and stops at the first position that does not hold the next
// record. It distinguishes three causes:
//
//   clean end   zeros, or a record from an earlier incarnation of a recycled file
//   torn tail   records of the last write that a power failure left incomplete; they were never
//               acknowledged and can be truncated
//   damage      data that was durable is no longer readable
//
// It is damage if the segment should continue (the next segment's header records its end), if a
// later valid record was written after this position became durable, or if the position is below
// the durable mark in `meta`. Valid records from the same unsynced write prove nothing, because
// disks persist the sectors of a write in any order.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "messages/entry.hpp"
#include "runtime/consensus/storage/file_system.hpp"
#include "runtime/consensus/storage/format.hpp"
#include "runtime/consensus/storage/store.hpp"

namespace blixard::storage {

/// A segment that is part of the log.
struct live_segment {
  std::uint64_t sequence = 0;
  std::uint64_t file_bytes = 0;
  log_index before;     // last index of the log before this segment
  log_index max_index;  // highest entry index in the segment; 0 if none
};

/// The result of a scan: where the log ends, and which other files exist.
struct log_walk {
  std::vector<live_segment> live;
  wal_position end;            // position of the next record; offset 0 means a new segment
  wal_position settled;        // highest durable mark among the records
  std::uint32_t previous = 0;  // checksum of the last record
  bool cut = false;            // a torn tail follows the end
  std::uint64_t torn_bytes = 0;
  log_index highest_seen;  // includes readable records after the damage
  std::optional<damage> corrupt;
  /// Files after the end of the log that hold none of its records.
  std::vector<std::uint64_t> spares;
  std::vector<std::uint64_t> junk;  // files after the end of the log that hold leftover records
};

struct scanned_record {
  wal_position at;
  record_header head;
  slice payload;  // refers to the buffer that the file was read into
};

/// Callbacks for a scan. `segment` and `record` return an empty string to accept the item, or the
/// reason why it is invalid at this position.
struct log_listener {
  std::function<std::string(const segment_header&)> segment;
  std::function<std::string(const scanned_record&)> record;
  /// Optional. Receives the valid records that follow damage, which are no longer part of the log.
  std::function<void(const scanned_record&)> behind = {};
};

/// The information about the log that comes from `meta`.
struct log_expectations {
  node_id node;
  std::uint64_t salt = 0;  // see incarnation_of()
  wal_position durable;    // the log was durable up to here
};

/// Scans the segments in `dir` without changing anything. Errors: io, too_new, other_owner.
[[nodiscard]] result<log_walk> walk_log(file_system& fs, const std::string& dir,
                                        const log_expectations& log, const log_listener& listener);

/// Rebuilds the Raft log from a scan by replaying appends, overwrites and snapshot marks.
class log_image {
 public:
  /// Checks that a segment continues the log. For the first segment, takes the preceding index and
  /// term from its header.
  [[nodiscard]] std::string begin_segment(const segment_header& head);
  [[nodiscard]] std::string add(const scanned_record& record);
  /// Applies a stored snapshot: drops the entries up to its index, or all entries if the log does
  /// not match it. Returns true in the second case; the log must then restart after the snapshot.
  bool install(log_index index, blixard::term term);

  [[nodiscard]] std::vector<entry>& entries() noexcept { return entries_; }
  [[nodiscard]] log_index base_index() const noexcept { return base_index_; }
  [[nodiscard]] blixard::term base_term() const noexcept { return base_term_; }
  [[nodiscard]] log_index last_index() const noexcept;
  [[nodiscard]] blixard::term last_term() const noexcept;

 private:
  std::vector<entry> entries_;  // contiguous, from base_index_ + 1
  log_index base_index_;
  blixard::term base_term_;  // 0 if unknown
  bool started_ = false;
};

}  // namespace blixard::storage
