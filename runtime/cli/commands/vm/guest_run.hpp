// One command in a guest, from the client's side (INTERNAL to `vm exec` and `vm copy`): it is
// started, and then asked for until it has ended. Its node starts no id twice, so whatever gets
// lost is simply asked again.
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
  /// For so long no node may answer about a command that runs.
  static constexpr std::uint32_t timeout_ms = 30'000;

  /// For a guest that is on its way up, and its agent. Its node stops saying so sooner, as a rule.
  static constexpr std::uint32_t guest_comes_ms = 600'000;

  /// `order`: with all but step and wait_ms.
  explicit guest_run(pb::GuestExec order, std::uint32_t comes_ms = guest_comes_ms)
      : order_(std::move(order)), comes_ms_(comes_ms) {}

  /// The next question, also after a wait.
  [[nodiscard]] task::step ask() const;
  /// Takes its answer. Nothing: it has ended, and `got` says how.
  [[nodiscard]] std::optional<task::step> take(command_result& got, task_clock now);
  /// Kills it.
  [[nodiscard]] request cancel() const;

 private:
  /// Before it has been started. Nothing: no guest is on its way, or it has had its time.
  [[nodiscard]] std::optional<task::step> wait_for_guest(const error& refusal, task_clock now);

  pb::GuestExec order_;
  std::uint32_t comes_ms_;
  std::optional<deadline> comes_;
  std::uint32_t pause_ms_ = 0;
  std::optional<deadline> timeout_;  // nothing: its node has not answered yet
};

/// To the node of the VM that it names, by way of any.
[[nodiscard]] request ask_guest(const pb::Query& query, std::uint32_t timeout_ms);

/// One end of `vm copy`.
struct copy_end {
  std::string vm;  // empty: this machine
  std::string path;
};
/// From where, and to where: one of them is in a VM.
[[nodiscard]] tl::expected<std::pair<copy_end, copy_end>, error> ends_of_copy(const invocation& i);

// These draw ids, and the second reads and writes files (guest_steps.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_guest_exec(const procedure_plan& plan);
[[nodiscard]] std::unique_ptr<procedure> make_guest_copy(const procedure_plan& plan);

/// What `vm exec` asks for, without an id.
[[nodiscard]] tl::expected<pb::GuestExec, error> exec_order(const invocation& i);

}  // namespace blixard::cli
