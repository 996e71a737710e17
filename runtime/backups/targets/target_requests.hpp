// Client requests that a node executes on a target: the first contact, `backup list`, `backup
// protect` and `backup delete`. Each takes seconds, so it runs in its own thread, and the client
// repeats the same request until the result is ready.
#pragma once

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/errc.hpp"
#include "messages/schema/restores.pb.h"
#include "runtime/backups/targets/catalog.hpp"
#include "runtime/base/os/worker.hpp"

namespace blixard::backups {

/// The cluster information that a request needs.
struct target_request_info {
  std::uint64_t cluster = 0;
  std::uint64_t node = 0;
  std::vector<pb::BackupTarget> targets;
  std::uint64_t vm_id = 0;  // id of the existing VM with the requested name; 0 if there is none
  std::string identity;     // of that VM (messages/domain/identity.hpp)
  std::map<std::string, pb::BackupTest> tests;  // that VM's last restore tests, by target URL
  current_names renamed;
  target_users users;
  std::vector<pb::StoredBackup> copies;  // of that VM, if the caller may use them
  /// For Listing.checks_target: the answer from the copies, and the target that they came from.
  pb::StoreReport from_copies;
  pb::BackupTarget followed;
  std::string data_dir;
  std::set<std::string> accepted_urls;  // of the policies with Policy.accepts_local_target
  /// Returns true if the caller may see the tenant. An empty name stands for objects without a
  /// tenant.
  std::function<bool(std::string_view tenant)> sees;
  /// Called with the deleted backups of each repository, oldest first, right after their deletion.
  std::function<void(const std::vector<pb::StoredBackup>&)> on_deleted;
};

/// Executes a request. Blocks.
[[nodiscard]] tl::expected<pb::StoreReport, error> execute_target_request(
    const pb::StoreErrand& request, const target_request_info& info,
    const std::function<bool()>& should_continue);

/// Tracks the running and finished requests. Not thread-safe.
class target_requests {
 public:
  using clock = std::chrono::steady_clock;
  /// Further requests fail with `overloaded`, because each runs a restic process of up to 100 MB.
  static constexpr std::size_t running_max = 4;
  /// Includes finished requests. At the limit, the oldest finished one is dropped.
  static constexpr std::size_t known_max = 32;
  /// A client that has not polled for this long is considered disconnected. A request that
  /// changes the target continues without its client.
  static constexpr std::chrono::seconds timeout{20};

  /// Starts the request, or returns its status. Only the `caller` that started a request can see
  /// it.
  [[nodiscard]] tl::expected<pb::StoreReport, error> ask(const pb::StoreErrand& request,
                                                         const std::string& caller,
                                                         target_request_info info);
  /// Returns the report of a listing that has just chosen this very backup, or an empty one. That
  /// saves a restore three calls of restic. It works once, because a new tag changes a backup's id.
  [[nodiscard]] pb::StoreReport take_choice(const pb::BackupFetch& wanted);
  void stop();

 private:
  struct one {
    pb::StoreErrand request;
    std::atomic<clock::time_point> asked{clock::now()};  // time of the last poll; written by ask()
    std::atomic<bool> has_ended{false};                  // set by the request's thread, after `end`
    tl::expected<pb::StoreReport, error> end;
  };
  /// Frees a slot for a new request. Returns false if too many are running.
  [[nodiscard]] bool reserve_slot();

  std::mutex creation_mutex_;  // see contact_settings::node
  std::map<std::pair<std::string, std::uint64_t>, std::unique_ptr<one>>
      requests_;  // by caller and id
  worker worker_{"blixard-target", {.threads = known_max}};
};

}  // namespace blixard::backups
