// Commands that are more than one request at a time: the inside of a task (INTERNAL).
//
//   vm create --like VM  first what that one was asked for
//   vm stop a b c        one command each, up to 32 under way; each answer is told
//   vm stop --label K=V  first the list, page by page, then the same
//   vm list --sort F     all pages, of which the first in that order are kept
//   disk list            all nodes and all VMs
//   cluster remove N     first who runs there, or has a disk there
//   node drain N         first what cannot leave, then until nothing runs there
//   cluster backup FILE  one piece after the other
//   image add NAME FILE  the same to a node, then what that makes of it
//   watch COMMAND        a fresh task each time
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "runtime/base/text/names.hpp"
#include "runtime/cli/core/task.hpp"

namespace blixard::cli {

class procedure {
 public:
  procedure() = default;
  virtual ~procedure() = default;
  procedure(const procedure&) = delete;
  procedure& operator=(const procedure&) = delete;

  /// As task's.
  [[nodiscard]] virtual task::step start(task_clock now) = 0;
  [[nodiscard]] virtual task::step on_reply(const reply& r, task_clock now, std::size_t which) = 0;
  [[nodiscard]] virtual task::step on_timer(task_clock now);
  [[nodiscard]] virtual task::step on_choice(bool yes, task_clock now);
  [[nodiscard]] virtual std::vector<request> last_words();
  [[nodiscard]] virtual std::string what_goes_on() const { return {}; }
};

// Steps that most procedures take.
[[nodiscard]] task::step finish_with(command_result r);
[[nodiscard]] task::step finish_with(const error& e);
/// The end, where it could not be made.
[[nodiscard]] task::step send_one(tl::expected<request, error> r);

/// What a procedure is made of: a command, how long it may take, and who waits for it.
struct procedure_plan {
  const invocation& inv;
  std::uint32_t timeout_ms = 0;
  caller who = caller::person;
  operation_id op = {};  // of the command that the log gets
};

/// Null where the command is one request, or one after the other.
[[nodiscard]] std::unique_ptr<procedure> make_procedure(const procedure_plan& plan);

/// A person is asked before that is done.
[[nodiscard]] bool asks_first(const invocation& inv, caller who);
/// Of `vm start` and its like: with more than one name, or --label. Errors: neither, or both.
[[nodiscard]] tl::expected<bool, error> names_several(const invocation& inv);
/// `vm create` with more than one name.
[[nodiscard]] bool creates_several(const invocation& inv);
[[nodiscard]] std::unique_ptr<procedure> make_several(const procedure_plan& plan);

/// When a task must be done.
class deadline {
 public:
  deadline() = default;
  deadline(task_clock now, std::uint32_t timeout_ms) : at_ms_(now.mono_ms + timeout_ms) {}
  /// At least 1: what is late still gets an answer.
  [[nodiscard]] std::uint32_t left_ms(task_clock now) const {
    return now.mono_ms < at_ms_ ? static_cast<std::uint32_t>(at_ms_ - now.mono_ms) : 1;
  }
  [[nodiscard]] bool passed(task_clock now) const { return now.mono_ms >= at_ms_; }

 private:
  std::uint64_t at_ms_ = 0;
};

/// A `vm list` or `node list` of all there is, page by page. A page is looked at when it comes: all
/// of them together may be a million VMs.
class pages {
 public:
  /// `list`: the words of one of the two; see build.hpp for its flags.
  explicit pages(const std::vector<std::string>& list) : list_(parse_command(list)) {}

  /// The next question; or the end, where `list` is none.
  [[nodiscard]] task::step ask(task_clock now, std::uint32_t timeout_ms) const;
  /// Takes its answer. True: that was the last one, or it failed.
  [[nodiscard]] bool take(const reply& r);
  /// The last answer, without what was not asked for.
  [[nodiscard]] const command_result& page() const noexcept { return page_; }
  /// After the last page: the node has more, and does not say how to go on (the first release).
  [[nodiscard]] bool truncated() const noexcept { return truncated_; }

 private:
  tl::expected<invocation, error> list_;
  command_result page_;
  bool truncated_ = false;
};

/// The disks that no VM has, page by page. A node of the first release knows of none.
class detached_disks {
 public:
  [[nodiscard]] task::step ask(const invocation& inv, task_clock now,
                               std::uint32_t timeout_ms) const;
  /// Takes the answer. True: that was the last one, or it failed.
  [[nodiscard]] bool take(const reply& r);
  /// The last answer.
  [[nodiscard]] const command_result& page() const noexcept { return page_; }
  /// Adds the names of those on the last page that only that node has: to `copied` where another
  /// one is about to have a copy.
  void add_bound(std::uint64_t node, name_list& alone, name_list& copied) const;

 private:
  command_result page_;
  std::string after_;
};

/// The answer to `list` (`vm list`) without what its flags leave out.
[[nodiscard]] command_result listed_only(command_result r, const invocation& list);

// The `steps` of commands (commands.hpp).
/// Lists that are made of all pages (lists.cpp); `vm list` only with --sort.
[[nodiscard]] std::unique_ptr<procedure> make_sorted_list(const procedure_plan& plan);
[[nodiscard]] std::unique_ptr<procedure> make_disk_list(const procedure_plan& plan);

/// Drains the node first; a person hears what is on it, and is asked (cluster_remove.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_removal(const procedure_plan& plan);

/// Empties a node, and says when that is done; for a script one request (drain.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_drain(const procedure_plan& plan);

/// The state of the cluster, in a file (backup.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_backup(const procedure_plan& plan);

/// Sends the command only if the cluster has that level: a member with an earlier program would
/// carry it out without the part that it does not know. Levels never fall, so asking first is safe.
[[nodiscard]] std::unique_ptr<procedure> make_from_level(const procedure_plan& plan,
                                                         std::uint32_t level);
/// The refusal of such a command.
[[nodiscard]] error members_are_older();

/// Runs `plan.inv` again and again, `pause_ms` after its end. Each run has the whole timeout.
[[nodiscard]] std::unique_ptr<procedure> make_watch(const procedure_plan& plan,
                                                    std::uint32_t pause_ms);

/// Items that such a list keeps at most: what somebody can look at or act on.
inline constexpr std::size_t items_max = 100'000;

/// The rest of a `wait vm` that has found no such VM, as `missing` says: it may have been a job.
[[nodiscard]] std::unique_ptr<procedure> make_job_search(const procedure_plan& plan,
                                                         command_result missing);

}  // namespace blixard::cli
