// Copies and verifies one idle disk, by the rules that the relay follows for a running VM
// (README.md). Nothing writes to the disk, so one pass is enough.
//
//   ask the change maps ─► read the source ─► [the cluster marks the target as inconsistent] ─►
//   compare checksums ─► repair the source ─► send the ranges that differ ─► stamp
//
// All I/O goes through idle_files, which blocks.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/disks/replication/detached.hpp"
#include "runtime/disks/replication/tally.hpp"

namespace blixard::replication {

/// The replicas of one idle disk. An error ends the task, unless it concerns a further source.
class idle_files {
 public:
  template <class T = void>
  using result = tl::expected<T, error>;

  struct checksums {
    /// By replica, the local one first. Another one's are all unreadable_sum if any is.
    std::vector<std::vector<block_sum>> of;
    std::vector<anomaly> anomalies;
    std::uint64_t next = 0;  // all files have only holes from the ranges' end up to this range
  };

  [[nodiscard]] virtual node_id self() const = 0;
  [[nodiscard]] virtual std::uint64_t ranges() const = 0;
  /// Returns the stamp that the replica had at the first call. Precedes any other use of it.
  [[nodiscard]] virtual result<stamp> open(node_id node) = 0;
  /// Returns where the replica may differ from the local one, if the change maps know.
  [[nodiscard]] virtual result<std::optional<range_runs>> changes(node_id node) = 0;
  /// Announces what will be read, for the progress reports. Nothing means the whole disk. Returns
  /// how many bytes of data that is.
  virtual std::uint64_t expect(const std::optional<range_runs>& runs) = 0;
  [[nodiscard]] virtual result<checksums> read(range_run ranges,
                                               std::span<const node_id> others) = 0;
  /// As relay::looked_up().
  [[nodiscard]] virtual result<block_sum> look_up(node_id node, std::uint64_t range) = 0;
  /// Returns false if the repair's conditions did not hold.
  [[nodiscard]] virtual result<bool> repair(const repair_step& step) = 0;
  /// Sends what is readable of a range. An error may show only in a later call.
  [[nodiscard]] virtual result<> copy(node_id to, std::uint64_t range, treatment how) = 0;
  /// Syncs the replica first. It may be the local one.
  [[nodiscard]] virtual result<> write_stamp(node_id node, const stamp& mark) = 0;
  [[nodiscard]] virtual result<> send_marks(node_id to) = 0;
  [[nodiscard]] virtual result<> send_checksums(node_id to) = 0;

  // These write a new list of stored checksums, with a mark in these replicas and the local one.
  [[nodiscard]] virtual result<> begin_checksums(std::span<const node_id> others) = 0;
  virtual void add_checksums(std::uint64_t first, std::span<const block_sum> agreed,
                             std::uint64_t holes) = 0;
  virtual void keep_checksums() = 0;

 protected:
  ~idle_files() = default;
};

/// Carries out a task that has a target. Returns what change::in_sync is to report, or else
/// the turn that it needs first.
[[nodiscard]] tl::expected<proposal, error> copy_idle_disk(idle_files& files,
                                                           const idle_task& task);

/// Returns the findings. Replicas that cannot be opened are skipped, unless that leaves none.
[[nodiscard]] tl::expected<proposal, error> verify_idle_disk(idle_files& files,
                                                             const idle_task& task);

}  // namespace blixard::replication
