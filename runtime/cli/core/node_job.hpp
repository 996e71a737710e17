// The client side of a long-running job on a node (pb::Job): starts the job, polls it until it
// ends, and reports its progress (INTERNAL to the procedures).
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

/// The --timeout flag of commands that run such a job.
inline constexpr flag_spec time_limit{.name = "--timeout",
                                      .value = "S",
                                      .help = "cancel after S seconds",
                                      .by_default = "no limit",
                                      .group = advanced_group,
                                      .offered = offered_in::calls};

inline constexpr flag_spec freeze_flag{
    .name = "--freeze-timeout",
    .value = "TIME",
    .help =
        "how long the guest may take to freeze its file systems; after that, the result is only "
        "crash-consistent",
    .by_default = "60s"};
/// Parses that flag into seconds. Returns 0 if it is not given.
[[nodiscard]] tl::expected<std::uint32_t, error> freeze_seconds_of(const invocation& i);

/// A pseudo-flag that the parser sets if a command waits or declares its own --timeout, and the
/// user passes that flag after the command name. Without this marker, --timeout came from `ctl
/// --timeout` or a JSON line and limits only the wait for each answer.
inline constexpr std::string_view has_time_limit = "own --timeout";

/// Applies the command's time limit, if it has one, to `work`. When the limit expires, the result
/// sends the cleanup requests of `work` and fails with errc::timeout.
[[nodiscard]] std::unique_ptr<procedure> within_time_limit(const procedure_plan& plan,
                                                           std::unique_ptr<procedure> work);

class node_job {
 public:
  /// `subject` labels the progress text, as in "image web".
  node_job(std::string subject, std::uint32_t timeout_ms);

  /// Returns the pb::Upload.purpose for the job's input files.
  [[nodiscard]] pb::Upload::Purpose purpose_of(const pb::ImageImport& image) const;
  /// Starts the job on node `on`; 0 means the connected node.
  [[nodiscard]] task::step start(pb::JobStart what, node_id on);
  /// Handles a reply. Returns nullopt once the job has ended; see end().
  [[nodiscard]] std::optional<task::step> on_reply(const reply& r);
  [[nodiscard]] task::step on_timer();
  /// Returns the requests that tell the node that the client has stopped waiting.
  [[nodiscard]] std::vector<request> cleanup_requests() const;
  /// Returns the request that cancels a job whose files are still being uploaded to node `on`.
  [[nodiscard]] request cancel_upload_request(node_id on) const;
  /// For a job that was started with pb::JobStart.lasts, returns a hint that the job continues as a
  /// cluster task. Returns an empty string while the job has no task ID.
  [[nodiscard]] std::string background_hint() const;
  [[nodiscard]] std::uint64_t task_id() const noexcept { return task_id_; }
  /// Returns the outcome: the new image in the form of `image show`, the job itself for a restore,
  /// or the error.
  [[nodiscard]] const command_result& end() const noexcept { return end_; }
  /// Returns pb::Job.notes once the job has ended.
  [[nodiscard]] const std::vector<std::string>& notes() const noexcept { return notes_; }

 private:
  [[nodiscard]] task::step send_query(const pb::Query& q) const;

  const std::string subject_;
  const std::uint32_t timeout_ms_;
  std::uint64_t id_;
  int starts_ = 0;
  std::optional<pb::JobStart> snapshot_;  // started again if the VM migrates or starts meanwhile
  std::uint64_t task_id_ = 0;             // 0 if the job has no task ID (yet)
  node_id node_;
  int failures_ = 0;  // consecutive failed requests
  command_result end_;
  std::vector<std::string> notes_;
};

/// Returns a progress line such as "image web: uploading, 43 % of 2.1G".
[[nodiscard]] std::string progress_text(const std::string& doing, const std::string& subject,
                                        std::uint64_t done, std::uint64_t total);
/// Builds a query for one specific node.
[[nodiscard]] request node_query(const pb::Query& q, node_id on, std::uint32_t timeout_ms);
/// Builds the request that ends a job or an upload on a node (pb::Query.job_end).
[[nodiscard]] request job_end_request(std::uint64_t id, node_id on);
/// Returns true if the request failed for a temporary reason and is worth retrying.
[[nodiscard]] bool is_transient_failure(const command_result& r);

/// Returns the hint for a user who stops waiting for a task. `subject` is, for example, "the drain"
/// or "image web".
[[nodiscard]] std::string background_task_hint(const std::string& subject, std::uint64_t id);

}  // namespace blixard::cli
