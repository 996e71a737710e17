// What clients have a node do on a target: the first contact, `backup list`, `backup delete`. Each
// takes seconds, so it has a thread, and its client asks with the same words until it has ended.
#pragma once

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <thread>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/errc.hpp"
#include "messages/schema/backup_stores.pb.h"

namespace blixard::backups {

/// What the cluster knows that is of use for an errand.
struct errand_info {
  std::uint64_t cluster = 0;
  std::vector<pb::BackupTarget> targets;
  std::uint64_t vm_id = 0;  // of the VM that has the errand's name now; 0: none has
  /// Whether who asks may hear of a tenant. Empty stands for what belongs to none.
  std::function<bool(std::string_view tenant)> sees;
  /// Hears of the backups of one store, oldest first, as soon as they are gone.
  std::function<void(const std::vector<pb::StoredBackup>&)> on_deleted;
};

/// Blocks.
[[nodiscard]] tl::expected<pb::StoreReport, error> do_errand(const pb::StoreErrand& errand,
                                                             const errand_info& info,
                                                             const std::function<bool()>& goes_on);

/// One thread at a time.
class errands {
 public:
  using clock = std::chrono::steady_clock;
  /// More are refused (`overloaded`): each has a restic, of up to 100 MB.
  static constexpr std::size_t at_once = 4;
  /// Those that have ended included; then the oldest of these is forgotten.
  static constexpr std::size_t known_max = 32;
  /// A client that has not asked for so long is gone. A removal goes on without it.
  static constexpr std::chrono::seconds timeout{20};

  errands() = default;
  ~errands() { stop(); }
  errands(const errands&) = delete;
  errands& operator=(const errands&) = delete;

  /// Begins it, or says how it stands. `caller`: only who has begun it hears of it.
  [[nodiscard]] tl::expected<pb::StoreReport, error> ask(const pb::StoreErrand& errand,
                                                         const std::string& caller,
                                                         errand_info info);
  void stop();

 private:
  struct one {
    std::atomic<clock::time_point> asked{clock::now()};  // writer: who asks
    std::atomic<bool> has_ended{false};                  // writer: its thread, after `end`
    tl::expected<pb::StoreReport, error> end;
    std::thread thread;
  };
  /// False: there is none.
  [[nodiscard]] bool make_room();

  std::atomic<bool> stopping_{false};
  std::map<std::pair<std::string, std::uint64_t>, std::unique_ptr<one>> all_;  // by asker and id
};

}  // namespace blixard::backups
