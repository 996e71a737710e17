// Decides whether the VM of a backup test has booted, based on its console output and its state in
// the cluster. Pure.
//
// The timeout starts when the guest runs, because creating the disks may take longer than the boot.
// Only the guest's own behaviour fails a test. If the VM's node fails or a user stops the VM, the
// verdict is NOT_TRIED.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"

namespace blixard::images {

class boot_watch {
 public:
  /// The time limit for the guest to start running.
  static constexpr std::uint64_t starts_within_ms = 6 * 3'600'000;

  /// All times are measured from the creation of the VM.
  explicit boot_watch(const pb::TestWishes& options);

  /// Adds the next console output, in chunks of any size.
  void add_output(std::string_view printed);
  /// Returns nullopt while the result is undecided.
  [[nodiscard]] std::optional<pb::BackupTest> verdict(const pb::Vm& vm, std::uint64_t now_ms);

 private:
  const std::uint32_t seconds_;
  /// Any of these texts passes the test. The first one is shown in messages.
  std::vector<std::string> expected_;
  std::string tail_;  // recent output, in case a match spans two chunks
  std::string found_;
  std::optional<std::uint64_t> runs_since_ms_;
};

}  // namespace blixard::images
