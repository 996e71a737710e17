// Whether the VM of a test has come up, from what its console prints and what the cluster says of
// it. Pure.
//
// Its time counts from when its guest runs: making the disks may take longer than any boot. Only
// what the guest does makes a test fail. Where its node is lost, or somebody stops it, the backup
// was not tried.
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
  /// Until its guest runs.
  static constexpr std::uint64_t starts_within_ms = 6 * 3'600'000;

  /// Times count from the creation of the VM.
  explicit boot_watch(const pb::TestWishes& wishes);

  /// What its console has printed next, in pieces of any size.
  void hear(std::string_view printed);
  /// Nothing: it is too early to say.
  [[nodiscard]] std::optional<pb::BackupTest> verdict(const pb::Vm& vm, std::uint64_t now_ms);

 private:
  const std::uint32_t seconds_;
  std::vector<std::string> expected_;  // any of these; the first is the one that people know
  std::string tail_;                   // of the console: a text may begin there
  std::string found_;
  std::optional<std::uint64_t> runs_since_ms_;
};

}  // namespace blixard::images
