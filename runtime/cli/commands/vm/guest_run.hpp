// The client side of one command in a guest (internal to `vm exec` and `vm copy`). The client
// starts the command and then polls until it exits. The VM's node never starts the same command id
// twice, so a lost request can safely be repeated.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {

class guest_run {
 public:
  /// How long to keep polling a running command while no node replies.
  static constexpr std::uint32_t timeout_ms = 30'000;

  /// How long to wait for a booting guest and its agent. The node usually stops asking for retries
  /// sooner.
  static constexpr std::uint32_t guest_boot_timeout_ms = 600'000;

  /// `exec_request` must have all fields set except step and wait_ms.
  explicit guest_run(pb::GuestExec exec_request, std::uint32_t boot_wait_ms = guest_boot_timeout_ms)
      : exec_request_(std::move(exec_request)), boot_wait_ms_(boot_wait_ms) {}

  /// Returns the next request. Also call this after a wait.
  [[nodiscard]] task::step next_request() const;
  /// Handles a reply and returns the next step. Returns nullopt if the command has finished; `got`
  /// then holds the result.
  [[nodiscard]] std::optional<task::step> take(command_result& got, task_clock now);
  /// Returns the request that kills the command.
  [[nodiscard]] request cancel() const;

 private:
  /// Handles a rejection before the command has started. Returns a wait step if the guest is still
  /// booting, or nullopt if it is not booting or the boot timeout has expired.
  [[nodiscard]] std::optional<task::step> wait_for_guest(const error& refusal, task_clock now);

  pb::GuestExec exec_request_;
  std::uint32_t boot_wait_ms_;
  std::optional<deadline> boot_deadline_;
  std::uint32_t pause_ms_ = 0;
  bool has_noted_open_output_ = false;
  std::optional<deadline> retry_deadline_;  // unset until the VM's node first replies
};

/// Builds a request that any node accepts and forwards to the node of the VM named in `query`.
[[nodiscard]] request guest_query(const pb::Query& query, std::uint32_t timeout_ms);

/// The source or destination of `vm copy`.
struct copy_end {
  std::string vm;  // empty for a local path
  std::string path;
  std::string tenant = {};
};
/// Parses the source and the destination of `vm copy`. Exactly one of them must be in a VM.
[[nodiscard]] tl::expected<std::pair<copy_end, copy_end>, error> ends_of_copy(const invocation& i);

// These procedures generate random ids, and the second also reads and writes local files. They are
// defined in guest_steps.cpp.
[[nodiscard]] std::unique_ptr<procedure> make_guest_exec(const procedure_plan& plan);
[[nodiscard]] std::unique_ptr<procedure> make_guest_copy(const procedure_plan& plan);

/// Builds the request for `vm exec`, without a command id.
[[nodiscard]] tl::expected<pb::GuestExec, error> exec_request_of(const invocation& i);

}  // namespace blixard::cli
