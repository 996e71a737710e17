// The result of a command, and its rendering as text or as JSON (apps/manual/reference/cli.md,
// "Answers"). Pure.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/client/port.hpp"

namespace blixard::pb {
class Answer;
}

namespace blixard::cli {

struct disk_items;
struct encoded_items;

/// The result of one command: a node's answer or a client-side error. `failure.code` is ok if and
/// only if the command was applied or the read succeeded.
struct command_result {
  error failure{errc::ok, {}, {}, 0};
  log_index index;  // 0 if the command neither went through the log nor read any state
  blixard::term term;
  node_id node;                              // the node that answered; 0 if none did
  std::shared_ptr<const pb::Answer> answer;  // null if no node answered
  std::string text;  // on success: client-side output (help), or the node's message
  std::shared_ptr<const disk_items> disks;          // for `disk list`, which merges several answers
  std::shared_ptr<const encoded_items> items = {};  // of a long list; see list_parts.hpp
  // For a command on several VMs, `each` holds one result per VM, and `about` in each of those
  // results is the VM's name.
  std::shared_ptr<const std::vector<command_result>> each;
  std::string about;
  std::uint64_t task_id = 0;  // of the work that --no-wait has left running
  std::string footer = {};    // only for text output (related.hpp)
  // What the command left undone. Only for JSON: people have already seen these as notes.
  std::vector<std::string> warnings;
  std::vector<std::string> notes = {};  // the other notes of its steps; only for JSON
  int exit_code = 0;                    // of a command that has succeeded

  [[nodiscard]] bool ok() const noexcept { return failure.code == errc::ok; }
};

/// Decodes a reply. Bytes that are not a valid pb::Answer give errc::internal (unknown outcome).
[[nodiscard]] command_result result_of(const reply& r);
/// These create client-side results.
[[nodiscard]] command_result result_of(error e);
[[nodiscard]] command_result result_of_text(std::string text);
/// Combines the results for several VMs. The first failure becomes the error of the whole.
[[nodiscard]] command_result result_of_each(std::vector<command_result> each);

/// Renders one JSON line without the newline. `id` is JSON text to echo ("7", "\"a\""), or empty.
/// `inv` may be null if the command could not be parsed.
[[nodiscard]] std::string render_json(const command_result& r, const invocation* inv,
                                      std::string_view id = {});
/// Like render_json(), but passes a long list on in pieces. After an error, the line is incomplete.
[[nodiscard]] tl::expected<void, error> write_json(
    const command_result& r, const invocation* inv,
    const std::function<void(const std::string&)>& write);

/// Returns the line that a node prints before it exits with a code of 3 or more, without the
/// newline: {"event":"fatal","code":12,"error":"..."}.
[[nodiscard]] std::string fatal_event(int exit_code, std::string_view message);

/// The width of output that is not a terminal: no column is dropped and no text is shortened.
inline constexpr std::size_t any_width = SIZE_MAX;
/// Returns true if technical columns are shown: with --wide, and always for scripts.
[[nodiscard]] inline bool shows_all_columns(const invocation& inv, std::size_t columns) {
  return inv.has("--wide") || columns == any_width;
}

/// Renders the text for stdout, which is empty or ends with a newline. A failure gives no text, but
/// a command on several VMs still lists those that succeeded. `columns` is the terminal width (at
/// least 80) or any_width.
[[nodiscard]] std::string render_text(const command_result& r, const invocation& inv,
                                      std::size_t columns = 80);

/// Renders the text for stderr: the error, any per-node reasons, a note if the command may have
/// been applied anyway, and the hint. The text is safe to print on a terminal. `inv` may be null if
/// the command is unknown or changes nothing.
[[nodiscard]] std::string render_failure(const command_result& r, const invocation* inv);

/// Returns true for a partial result that is only for people: the plan that `apply` begins with.
[[nodiscard]] bool is_preview(const command_result& r);

/// Returns the phase in a `vm show` answer ("running"), "deleted" for not_found, or else an empty
/// string.
[[nodiscard]] std::string phase_of(const command_result& r);
/// Returns why that VM is not running, as reported by its node or the planner. May be empty.
[[nodiscard]] std::string reason_of(const command_result& r);
/// Returns the text lines of an answer (`vm logs`, completion).
[[nodiscard]] std::vector<std::string> lines_of(const command_result& r);

/// Returns the names of the listed items: the first JSON field of each item.
[[nodiscard]] std::vector<std::string> names_of(const command_result& r, const invocation& list);

/// Returns true if the lines that `vm logs -n` requested did not all fit in one answer.
[[nodiscard]] bool is_log_truncated(const command_result& r, const invocation& inv);

/// Returns a copy of `r` with its lines replaced.
[[nodiscard]] command_result result_of_lines(const command_result& r,
                                             const std::vector<std::string>& lines);

/// Returns the prompt's prefix from a `whoami` answer: "alice@", "node/1@" or an empty string.
[[nodiscard]] std::string prompt_name_of(const command_result& r);
/// Returns the prompt from a local `cluster status` answer: "blixard n1 leader t3> ", or "blixard>
/// " after a failure.
[[nodiscard]] std::string prompt_of(const command_result& r);

}  // namespace blixard::cli
