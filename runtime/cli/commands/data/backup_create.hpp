// The steps of `backup create` that are the same for files and for streams (internal to the CLI):
//
//   vm show ─► cluster status ─► rule list ─► snapshot ─► [subclass: copy the disks]
//     ─► release the snapshot ─► [subclass: finish]
//
// The guest does not wait for the transfer, because its node takes the snapshot before any data is
// sent.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/backups/archive/manifest.hpp"
#include "runtime/cli/core/node_job.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

/// Parses --limit-download into bytes per second; 0 means no limit.
[[nodiscard]] tl::expected<std::uint64_t, error> download_rate_of(const invocation& i);

class backup_download : public procedure {
 public:
  explicit backup_download(const procedure_plan& plan);

  task::step start(task_clock now) override;
  task::step on_reply(const reply& r, task_clock now, std::size_t which) final;
  task::step on_timer(task_clock now) final;
  std::vector<request> cleanup_requests() final;

 protected:
  // The same values as in upload.cpp.
  static constexpr std::uint64_t chunk_bytes = 256 * limits::KiB;
  static constexpr std::uint32_t try_again_ms = 1000;
  static constexpr int tries_max = 30;

  /// Starts the copy once the snapshot exists. `which` is the number that the next request will
  /// get.
  [[nodiscard]] virtual task::step begin_copy(std::size_t which) = 0;
  [[nodiscard]] virtual task::step on_chunk(std::size_t which, command_result got) = 0;
  /// Continues the copy after a wait.
  [[nodiscard]] virtual task::step continue_copy() = 0;
  /// Finishes after all disks are copied and the snapshot is released. Called again after each
  /// wait.
  [[nodiscard]] virtual task::step conclude() { return finish_with(std::move(end_)); }

  [[nodiscard]] const pb::ImageFile& disk() const { return image_.files(disk_); }
  [[nodiscard]] static pb::Query read_at(const pb::ImageFile& file, std::uint64_t offset);
  [[nodiscard]] request snapshot_node_query(const pb::Query& q) const;
  /// Ends the copy, successful or not, and asks the node to release the snapshot. Otherwise the
  /// node would keep the snapshot until a timeout.
  [[nodiscard]] task::step release_snapshot(command_result end);

  const invocation inv_;
  pb::Vm vm_;
  archive::manifest manifest_;  // the subclass fills in its files
  pb::Image image_;
  int disk_ = 0;  // index of the disk being copied
  command_result end_;

 private:
  enum class stage : std::uint8_t { vm, cluster, rules, snapshot, copy, release, conclude };

  [[nodiscard]] task::step on_vm(command_result got);
  [[nodiscard]] task::step on_cluster(const command_result& got, task_clock now);
  [[nodiscard]] task::step on_rules(const reply& r, task_clock now);
  [[nodiscard]] std::vector<request> release_requests() const;
  /// Holds back the step's requests while the download is ahead of its limit.
  [[nodiscard]] task::step paced(task::step next, task_clock now);

  const std::uint32_t timeout_ms_;
  stage stage_ = stage::vm;
  pages rules_{{"rule", "list"}};
  node_job job_;
  node_id snapshot_node_;  // the node that has the snapshot
  std::size_t pending_releases_ = 0;
  const std::uint64_t rate_;
  std::uint64_t paid_until_us_ = 0;  // when the received data has taken its time; monotonic
  std::vector<request> held_;
  std::size_t chunks_in_flight_ = 0;
};

/// Returns the procedure that writes a backup to invocation::stream, in the format of
/// backup_archive.hpp (backup_stream.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_backup_stream(const procedure_plan& plan);

}  // namespace blixard::cli
