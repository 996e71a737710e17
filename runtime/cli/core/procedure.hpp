// Procedures: state machines for commands that need more than one request. A task delegates to its
// procedure (INTERNAL). Examples:
//
//  vm create --like VM  reads the other VM's spec first
//  vm stop a b c        sends one command per VM, up to 32 in parallel, and reports each result
//  vm stop --label K=V  lists the VMs page by page, then does the same
//  vm list --sort F     reads all pages and keeps the first items in that order
//  disk list            reads all nodes and all VMs
//  node drain N         starts a task of the cluster, and follows it (task_follower.hpp)
//  cluster backup FILE  downloads the state chunk by chunk
//  image add NAME FILE  uploads the file chunk by chunk, then polls the node's job
//  watch COMMAND        runs a new task for each repetition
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

  /// These methods behave like those of `task`.
  [[nodiscard]] virtual task::step start(task_clock now) = 0;
  [[nodiscard]] virtual task::step on_reply(const reply& r, task_clock now, std::size_t which) = 0;
  [[nodiscard]] virtual task::step on_timer(task_clock now);
  [[nodiscard]] virtual task::step on_confirmation(bool yes, task_clock now);
  [[nodiscard]] virtual std::vector<request> cleanup_requests();
  [[nodiscard]] virtual std::string background_hint() const { return {}; }
  /// Returns the ID of the cluster task that the hint is about, or 0.
  [[nodiscard]] virtual std::uint64_t background_task() const { return 0; }
};

// Steps that most procedures need.
[[nodiscard]] task::step finish_with(command_result r);
[[nodiscard]] task::step finish_with(const error& e);
/// Sends the request, or finishes with the error if the request could not be built.
[[nodiscard]] task::step send_one(tl::expected<request, error> r);

/// The input of a procedure: the command, its timeout, and the kind of caller.
struct procedure_plan {
  const invocation& inv;
  std::uint32_t timeout_ms = 0;
  caller who = caller::person;
  operation_id op = {};  // for the command that goes into the Raft log
};

/// Returns null if the command needs no procedure: it sends one request, or polls with one.
[[nodiscard]] std::unique_ptr<procedure> make_procedure(const procedure_plan& plan);

/// For `vm start` and similar commands: returns true if the command has several names or --label.
/// Fails if it has neither names nor --label, or both.
[[nodiscard]] tl::expected<bool, error> targets_several_vms(const invocation& inv);
/// Returns true if the command accepts the names of several VMs, existing or new.
[[nodiscard]] bool takes_several_vms(const command_spec& command);
/// Returns true if the command runs once for each of several names, or of the VMs with a label.
[[nodiscard]] bool is_vm_batch(const invocation& inv);
[[nodiscard]] std::unique_ptr<procedure> make_several(const procedure_plan& plan);

/// The time by which a task must finish.
class deadline {
 public:
  deadline() = default;
  deadline(task_clock now, std::uint32_t timeout_ms) : at_ms_(now.mono_ms + timeout_ms) {}
  /// For a command on many objects: without --timeout, the time counts from its last progress.
  deadline(task_clock now, std::uint32_t timeout_ms, const invocation& bulk)
      : at_ms_(now.mono_ms + timeout_ms), renewal_ms_(bulk.has("--timeout") ? 0 : timeout_ms) {}
  void on_progress(task_clock now) {
    if (renewal_ms_ != 0) at_ms_ = now.mono_ms + renewal_ms_;
  }
  /// Returns at least 1, so that a late request is still sent and answered.
  [[nodiscard]] std::uint32_t left_ms(task_clock now) const {
    return now.mono_ms < at_ms_ ? static_cast<std::uint32_t>(at_ms_ - now.mono_ms) : 1;
  }
  [[nodiscard]] bool passed(task_clock now) const { return now.mono_ms >= at_ms_; }

 private:
  std::uint64_t at_ms_ = 0;
  std::uint32_t renewal_ms_ = 0;
};

/// Iterates over all pages of `vm list` or `node list`. Only the current page is kept, because a
/// cluster may have a million VMs.
class pages {
 public:
  /// `list` holds the words of either command, including its flags.
  explicit pages(const std::vector<std::string>& list) : list_(parse_command(list)) {}
  /// Lists the VMs that concern a node, and possibly others (pb::VmList.concerning_node).
  explicit pages(node_id node) : pages(std::vector<std::string>{"vm", "list"}) { node_ = node; }

  /// Requests the next page, or finishes with the error if `list` is not a valid command.
  [[nodiscard]] task::step ask(task_clock now, std::uint32_t timeout_ms) const;
  /// Handles the reply. Returns true if it was the last page or the request failed.
  [[nodiscard]] bool take(const reply& r);
  /// Returns the current page, with the list's filters applied.
  [[nodiscard]] const command_result& page() const noexcept { return page_; }

 private:
  tl::expected<invocation, error> list_;
  node_id node_;
  command_result page_;
};

/// Iterates over the disks that are not attached to any VM, page by page.
class detached_disks {
 public:
  [[nodiscard]] task::step ask(const invocation& inv, task_clock now,
                               std::uint32_t timeout_ms) const;
  /// Handles the reply. Returns true if it was the last page or the request failed.
  [[nodiscard]] bool take(const reply& r);
  /// Returns the current page.
  [[nodiscard]] const command_result& page() const noexcept { return page_; }

 private:
  command_result page_;
  std::string after_;
};

/// Applies the --tenant of a `list` command to its answer.
[[nodiscard]] command_result apply_list_filters(command_result r, const invocation& list);

// Factories for command_spec::steps (commands.hpp).
/// Lists that are assembled from all pages (lists.cpp). `vm list` needs this only with --sort.
[[nodiscard]] std::unique_ptr<procedure> make_sorted_list(const procedure_plan& plan);
[[nodiscard]] std::unique_ptr<procedure> make_disk_list(const procedure_plan& plan);

/// Saves the cluster state to a file (cluster_backup.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_backup(const procedure_plan& plan);

/// Runs `plan.inv` repeatedly, with a pause of `pause_ms` between runs. Each run gets the full
/// timeout.
[[nodiscard]] std::unique_ptr<procedure> make_watch(const procedure_plan& plan,
                                                    std::uint32_t pause_ms);

/// The maximum length of an assembled list. A user could not read or act on more items.
inline constexpr std::size_t items_max = 100'000;

/// Continues a `wait vm` whose VM was not found (`missing` is that result): the VM may have been a
/// job that has already deleted itself.
[[nodiscard]] std::unique_ptr<procedure> make_job_search(const procedure_plan& plan,
                                                         command_result missing);

}  // namespace blixard::cli
