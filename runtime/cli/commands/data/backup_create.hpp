// What `backup create` does wherever the backup goes (INTERNAL to the procedures):
//
//   vm show ─► snapshot ─► (its disks are copied) ─► the node forgets it ─► (the end)
//
// The guest waits for none of it: the snapshot is taken on its node before anything is sent.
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

class backup_taking : public procedure {
 public:
  explicit backup_taking(const procedure_plan& plan);

  task::step start(task_clock now) override;
  task::step on_reply(const reply& r, task_clock now, std::size_t which) final;
  task::step on_timer(task_clock now) final;
  std::vector<request> last_words() final;

 protected:
  // As upload.cpp has it.
  static constexpr std::uint64_t chunk_bytes = 256 * limits::KiB;
  static constexpr std::uint32_t try_again_ms = 1000;
  static constexpr int tries_max = 30;

  /// The snapshot is there. `which`: the number that the next request gets.
  [[nodiscard]] virtual task::step begin_copy(std::size_t which) = 0;
  [[nodiscard]] virtual task::step take_chunk(std::size_t which, command_result got) = 0;
  /// After a wait of the copy.
  [[nodiscard]] virtual task::step go_on() = 0;
  /// All is copied, and forgotten on the node. Called again after each wait.
  [[nodiscard]] virtual task::step conclude() { return finish_with(std::move(end_)); }

  [[nodiscard]] const pb::ImageFile& disk() const { return image_.files(disk_); }
  [[nodiscard]] static pb::Query read_at(const pb::ImageFile& file, std::uint64_t offset);
  [[nodiscard]] request ask_its_node(const pb::Query& q) const;
  /// Ends the copy, whatever came of it. Without that the node forgets the snapshot after a while.
  [[nodiscard]] task::step forget(command_result end);

  const invocation inv_;
  archive::manifest manifest_;  // its files are the copy's
  pb::Image image_;
  int disk_ = 0;  // all before it are copied
  command_result end_;

 private:
  enum class work : std::uint8_t { vm, snapshot, copy, forget, conclude };

  [[nodiscard]] task::step take_vm(command_result got);
  [[nodiscard]] std::vector<request> what_forgets() const;

  const std::uint32_t timeout_ms_;
  work doing_ = work::vm;
  node_job job_;
  node_id on_;  // that has the snapshot
  std::size_t to_forget_ = 0;
};

/// Into invocation::stream, as backup_archive.hpp has it (backup_stream.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_backup_stream(const procedure_plan& plan);

}  // namespace blixard::cli
