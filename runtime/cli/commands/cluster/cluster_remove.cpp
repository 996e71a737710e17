// `cluster remove`: reports the VMs and disks on a node, drains the node, and removes it.
//
//  scan ─► [confirm] ─► drain ─► scan again ─► [confirm what is left] ─► remove
//
// The node is drained only if it is up and another node is ready. A caller::program is never asked
// to confirm. A read that fails ends the command, because the node's contents are then unknown.
#include <algorithm>
#include <optional>
#include <utility>

#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/drains.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

using kind = task::step::kind;

/// The VMs and disks on the node.
struct node_contents {
  explicit node_contents(node_id node) : vms(node) {}

  pages vms;
  detached_disks detached;
  name_list running;
  name_list suspended;
  name_list disks;
  name_list deleted;  // VMs in the trash whose only in-sync replica is on the node

  [[nodiscard]] bool has_nothing_to_migrate() const { return running.empty() && disks.empty(); }
  /// Returns the rest of a sentence that starts with "node 2", or an empty string.
  [[nodiscard]] std::string text() const {
    std::string out;
    const auto add = [&out](const std::string& what, const name_list& names, const char* end) {
      if (!names.empty()) out += (out.empty() ? " " : ", and ") + what + names.text() + end;
    };
    add("still runs ", running, "");
    add("has the saved memory of ", suspended, ", which will be lost");
    add("has disks of ", disks, "");
    add("has the only replica of the deleted ", deleted,
        ", which `vm undelete NAME` will be unable to restore");
    return out;
  }
};

class removal final : public procedure {
 public:
  explicit removal(const procedure_plan& plan)
      : inv_(plan.inv), timeout_ms_(plan.timeout_ms), caller_(plan.who) {}

  task::step start(task_clock now) override {
    const auto checked = inv_.spec->build(inv_, {});
    if (!checked) return finish_with(checked.error());
    node_ = parse_unsigned(inv_.args[0]).value_or(0);
    return scan(now);
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t which) override {
    switch (stage_) {
      case stage::vms:
        return on_vms(r, now);
      case stage::disks:
        return on_disks(r, now);
      case stage::members:
        return on_members(result_of(r), now);
      case stage::trash:
        return on_trash(result_of(r), now);
      case stage::drain:
        return after_drain(drain_->on_reply(r, now, which), now);
      case stage::removal:
        break;
    }
    return finish_with(result_of(r));
  }

  task::step on_timer(task_clock now) override { return after_drain(drain_->on_timer(now), now); }

  task::step on_confirmation(bool yes, task_clock now) override {
    if (!yes)
      return finish_with(
          drain_ ? make_error(errc::cancelled, "the node was drained but not removed",
                              "`node undrain " + inv_.args[0] + " --back` brings its VMs back")
                 : make_error(errc::cancelled, "nothing was done"));
    return drain_or_remove(now);
  }

  [[nodiscard]] std::string background_hint() const override {
    const auto hint = stage_ == stage::drain ? drain_->background_hint() : std::string{};
    return hint.empty() ? hint : "the node was not removed; " + hint;
  }

 private:
  enum class stage : std::uint8_t { vms, disks, members, trash, drain, removal };

  task::step scan(task_clock now) {
    until_ = deadline(now, timeout_ms_);
    stage_ = stage::vms;
    return contents_.emplace(node_id{node_}).vms.ask(now, until_.left_ms(now));
  }

  task::step on_vms(const reply& r, task_clock now) {
    const bool done = contents_->vms.take(r);
    if (!contents_->vms.page().ok()) return give_up(contents_->vms.page().failure);
    for (const auto& vm : contents_->vms.page().answer->vms().vms()) add_vm_to_contents(vm);
    if (!done) return contents_->vms.ask(now, until_.left_ms(now));
    stage_ = stage::disks;
    return contents_->detached.ask(inv_, now, until_.left_ms(now));
  }

  task::step on_disks(const reply& r, task_clock now) {
    const bool done = contents_->detached.take(r);
    if (!contents_->detached.page().ok()) return give_up(contents_->detached.page().failure);
    contents_->detached.collect_sole_replicas(node_, contents_->disks, contents_->disks);
    if (!done) return contents_->detached.ask(inv_, now, until_.left_ms(now));
    if (drain_) return confirm_or_proceed(now);
    stage_ = stage::members;
    pb::Query q;
    q.mutable_cluster_status();
    return send(q, now);
  }

  task::step on_members(const command_result& r, task_clock now) {
    if (!r.ok()) return give_up(r.failure);
    bool is_up = false;
    bool has_other_ready_node = false;
    for (const auto& m : r.answer->status().members()) {
      if (m.role() == "witness") continue;
      if (m.id() == node_) is_up = is_healthy_state(m.state()) || m.state() == "disk_full";
      if (m.id() != node_ && m.state() == "ready") has_other_ready_node = true;
    }
    can_drain_ = is_up && has_other_ready_node && !inv_.has("--no-drain");
    stage_ = stage::trash;
    pb::Query q;
    q.mutable_trash_list();
    return send(q, now);
  }

  task::step on_trash(const command_result& r, task_clock now) {
    if (!r.ok()) return give_up(r.failure);
    const auto& trash = r.answer->trash();
    for (const auto& deleted : trash.items())
      if (has_sole_replica_on_node(deleted.vm()))
        contents_->deleted.add(shown_name(deleted.vm().spec()));
    if (!trash.truncated()) return confirm_or_proceed(now);
    pb::Query q;
    q.mutable_trash_list()->set_after(trash.next());
    return send(q, now);
  }

  [[nodiscard]] static task::step give_up(error why) {
    why.message = "the node was not removed: " + why.message;
    return finish_with(why);
  }

  [[nodiscard]] bool drains_first() const {
    return can_drain_ && !drain_ && !contents_->has_nothing_to_migrate();
  }

  task::step confirm_or_proceed(task_clock now) {
    const auto contents = contents_->text();
    if (contents.empty()) return remove(now);
    const auto node = "node " + inv_.args[0];
    task::step out{.what = kind::ask};
    out.question = drains_first() ? "Drain " + node + " and remove it permanently?"
                                  : "Remove " + node + " permanently?";
    if (inv_.has("--yes") || caller_ == caller::program) out = drain_or_remove(now);
    out.note = node + contents;
    return out;
  }

  task::step drain_or_remove(task_clock now) {
    if (!drains_first()) return remove(now);
    const auto words = parse_command(
        std::vector<std::string>{"node", "drain", inv_.args[0], "--leave", "--force"});
    if (!words) return finish_with(words.error());
    // Without its own --timeout, a program waits as long as an interactive user.
    const auto who = inv_.has("--timeout") ? caller_ : caller::person;
    drain_ = make_drain_before_removal({.inv = *words, .timeout_ms = timeout_ms_, .who = who});
    stage_ = stage::drain;
    return drain_->start(now);
  }

  task::step after_drain(task::step step, task_clock now) {
    if (step.what != kind::finish) return step;
    if (!step.result->ok()) {
      auto why = step.result->failure;
      why.hint += why.hint.empty() ? "" : "; ";
      why.hint += "--no-drain removes the node without draining it";
      return give_up(std::move(why));
    }
    auto out = scan(now);
    out.note = std::move(step.note);
    return out;
  }

  void add_vm_to_contents(const pb::Vm& vm) {
    if (vm.node() == node_ && is_suspended(vm)) contents_->suspended.add(shown_name(vm.spec()));
    if (vm.node() == node_ && vm.phase() != pb::PHASE_STOPPED)
      contents_->running.add(shown_name(vm.spec()));
    if (replica_on(vm, node_id{node_}) != nullptr) contents_->disks.add(shown_name(vm.spec()));
  }

  [[nodiscard]] bool has_sole_replica_on_node(const pb::Vm& vm) const {
    return is_in_sync_on(vm, node_id{node_}) &&
           std::ranges::count_if(vm.disks(0).copies(), holds_the_data) <= 1;
  }

  [[nodiscard]] task::step send(const pb::Query& q, task_clock now) const {
    request_context c;
    c.timeout_ms = until_.left_ms(now);
    return send_one(build::make_request(frame_kind::query, q, c));
  }

  task::step remove(task_clock now) {
    stage_ = stage::removal;
    request_context c;
    c.now_ms = now.wall_ms;
    c.timeout_ms = timeout_ms_;
    return send_one(inv_.spec->build(inv_, c));
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const caller caller_;
  std::uint64_t node_ = 0;
  stage stage_ = stage::vms;
  deadline until_;
  std::optional<node_contents> contents_;
  bool can_drain_ = false;
  std::unique_ptr<procedure> drain_;  // set once the drain has started
};

}  // namespace

std::unique_ptr<procedure> make_removal(const procedure_plan& plan) {
  if (plan.who == caller::program && plan.inv.has("--no-drain")) return nullptr;
  return std::make_unique<removal>(plan);
}

}  // namespace blixard::cli
