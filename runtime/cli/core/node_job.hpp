// Work that a node does for a command and that takes its time (pb::Job): started, asked for until
// it has ended, its progress told (INTERNAL to the procedures).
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

/// Of the commands that have such work done.
inline constexpr flag_spec time_limit{
    .name = "--timeout", .value = "S", .help = "give up after S seconds [never]"};

/// Stands among the flags of a command that has a --timeout in its own table, and in its own words.
/// Otherwise that flag comes from `ctl --timeout` or from a JSON line, and is for each answer.
inline constexpr std::string_view has_time_limit = "own --timeout";

/// `work`, which gives up with errc::timeout and its last words if the command has a time limit.
[[nodiscard]] std::unique_ptr<procedure> within_time_limit(const procedure_plan& plan,
                                                           std::unique_ptr<procedure> work);

class node_job {
 public:
  /// `subject`: what the progress is about, as in "image web".
  node_job(std::string subject, std::uint32_t timeout_ms);

  /// pb::Upload.purpose, for the files that it is to be started with.
  [[nodiscard]] pb::Upload::Purpose purpose_of(const pb::ImageImport& image) const;
  /// `on`: which node; 0: the one that is asked.
  [[nodiscard]] task::step start(pb::JobStart what, node_id on);
  /// Takes an answer. Nothing: it has ended, see end().
  [[nodiscard]] std::optional<task::step> on_reply(const reply& r);
  [[nodiscard]] task::step on_timer();
  /// What tells the node that nobody waits for it any more.
  [[nodiscard]] std::vector<request> last_words() const;
  /// The same while its files are on their way to that node.
  [[nodiscard]] request end_before_start(node_id on) const;
  /// As task::what_goes_on, of one that was started with pb::JobStart.lasts.
  [[nodiscard]] std::string what_goes_on() const;
  /// The image that came of it, as `image show` has it; of a restore the job; or why it failed.
  [[nodiscard]] const command_result& end() const noexcept { return end_; }
  /// pb::Job.notes, of one that has ended.
  [[nodiscard]] const std::vector<std::string>& notes() const noexcept { return notes_; }

 private:
  [[nodiscard]] task::step ask(const pb::Query& q) const;

  const std::string subject_;
  const std::uint32_t timeout_ms_;
  std::uint64_t id_;
  bool is_started_ = false;
  std::uint64_t task_ = 0;  // 0: it is none, or not yet
  node_id on_;
  int lost_ = 0;  // answers in a row
  command_result end_;
  std::vector<std::string> notes_;
};

/// "uploads image web: 43 % of 2.1G".
[[nodiscard]] std::string progress_text(const std::string& doing, const std::string& subject,
                                        std::uint64_t done, std::uint64_t total);
/// A question to one node.
[[nodiscard]] request ask_node(const pb::Query& q, node_id on, std::uint32_t timeout_ms);
/// The same, of a job or an upload (pb::Query.job_end).
[[nodiscard]] request end_on_node(std::uint64_t id, node_id on);
/// Whether the same question may be answered in a moment.
[[nodiscard]] bool is_passing(const command_result& r);

/// For who has stopped waiting. `subject`: "the drain", "image web".
[[nodiscard]] std::string goes_on_as_task(const std::string& subject, std::uint64_t id);

}  // namespace blixard::cli
