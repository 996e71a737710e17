// Runs `diff`, `apply` and `export` against a state machine whose nodes do at once what they are
// told.
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "runtime/cli/core/format.hpp"
#include "runtime/cli/core/task.hpp"
#include "runtime/consensus/controllers/disk_controller.hpp"
#include "runtime/consensus/controllers/workflow_controller.hpp"
#include "runtime/state/tables/tables.hpp"
#include "tests/unit/combined/model/typed_commands.hpp"
#include "tests/unit/state/idle_nodes.hpp"

namespace blixard::model {

class applied_stacks : public typed_commands {
 public:
  using typed_commands::f;

  /// Runs a command, whose --document is `text`. Returns the output or the error for people.
  std::string stack(const std::string& line, const std::string& text = {}) {
    auto inv = *cli::parse_command(*cli::split_words(line + (text.empty() ? "" : " --document x")));
    inv.texts["x"] = text;
    cli::task work{inv, {}, 1000};
    std::deque<std::string> answers;
    std::size_t which = 0;
    std::string out;
    for (auto step = work.start(now_);;) {
      if (!step.note.empty()) notes += step.note + "\n";
      if (step.result) out += step.result->ok() ? cli::render_text(*step.result, inv) : "";
      if (step.what == cli::task::step::kind::finish)
        return step.result->ok() ? out
                                 : cli::render_failure(*step.result, nullptr) +
                                       cli::render_text(*step.result, inv);
      for (const auto& r : step.send) {
        if (!is_read(r) && commands_left-- == 0) return "interrupted";
        answers.push_back(answer_to(r).SerializeAsString());
      }
      if (step.what == cli::task::step::kind::ask) {
        if (while_asking) while_asking();
        step = work.on_confirmation(true, now_);
      } else if (answers.empty()) {
        now_.mono_ms += step.wait_ms;
        settle();
        step = work.on_timer(now_);
      } else {
        step = work.on_reply(std::as_bytes(std::span{answers.front()}), now_, which++);
        answers.pop_front();
      }
    }
  }

  /// Lets the nodes report that the VMs are as they should be.
  void settle() {
    lead_workflows();
    move_idle_disks();
    for (const auto& vm : f.sm.vms_after({}, SIZE_MAX)) {
      if (!vm->joining().empty() || std::ranges::any_of(vm->disks(), &pb::Disk::leaving)) {
        change_replicas(vm->spec().name(), change::CLOSE);
        change_replicas(vm->spec().name(), change::REFIT);
      }
      const bool starts = vm->phase() == pb::PHASE_SCHEDULED;
      const bool resumes = vm->phase() == pb::PHASE_PAUSED && vm->desired() == pb::DESIRED_RUNNING;
      if (!starts && !resumes && vm->phase() != pb::PHASE_STOPPING &&
          vm->phase() != pb::PHASE_DELETING && vm->taken_index() >= vm->set_index())
        continue;
      const auto& name = vm->spec().name();
      const bool runs = vm->desired() == pb::DESIRED_RUNNING;
      pb::VmReport::One one;
      one.set_vm(vm->id());
      one.set_generation(vm->generation());
      one.set_backend(vm->spec().has_process() ? pb::BACKEND_PROCESS : pb::BACKEND_QEMU);
      one.set_phase(vm->desired() == pb::DESIRED_PAUSED ? pb::PHASE_PAUSED
                    : !runs                             ? pb::PHASE_STOPPED
                    : failing.contains(name)            ? pb::PHASE_FAILED
                                                        : pb::PHASE_RUNNING);
      one.set_pid(one.phase() == pb::PHASE_RUNNING || one.phase() == pb::PHASE_PAUSED ? 1 : 0);
      one.set_gone(vm->desired() == pb::DESIRED_DELETED);
      one.set_set_index(vm->set_index());
      one.set_health(pb::HEALTH_WELL);
      if (starts) one.set_started_index(f.sm.applied_index().value());
      if (starts) started.back().push_back(name);
      if (vm->node() != 0) f.report(vm->node(), one);
    }
    if (!started.back().empty()) started.emplace_back();
  }

  std::int64_t commands_left = -1;  // the client is interrupted before the next one
  std::uint64_t connected_node = 1;
  std::function<void()> while_asking;
  std::string user;                                 // empty for an admin of all tenants
  std::function<bool(const pb::Command&)> refuses;  // only after the dry run
  std::vector<pb::Command> sent;
  std::set<std::string> failing;                      // VMs that do not start
  std::vector<std::vector<std::string>> started{{}};  // the VMs that were starting together
  std::string notes;  // what the commands have printed while they ran

 protected:
  pb::Answer answer_as_cluster(const cli::request& r) { return answer_to(r); }
  /// Answers a query as a node would, or leaves that to this class.
  virtual std::optional<pb::Answer> intercept(const pb::Query& /*query*/) { return std::nullopt; }

 private:
  static bool is_read(const cli::request& r) {
    return r.kind == frame_kind::query || r.kind == frame_kind::local;
  }

  /// Takes the workflows as far as they get without waiting for a guest.
  void lead_workflows() {
    const auto propose = [this](const slice& command) {
      if (!command.empty()) f.apply_bytes(command.text());
    };
    for (log_index before; std::exchange(before, f.sm.applied_index()) != f.sm.applied_index();) {
      const auto due = workflows_.due(f.sm, f.clock_ms, workflow_ns_ += 1'000'000'000);
      for (const auto& command : due.commands) propose(command);
      for (const auto& request : due.requests)
        propose(workflows_.answered(f.sm, request.id, answer_to(request), f.clock_ms));
    }
  }

  pb::Answer answer_to(const consensus::step_request& request) {
    if (pb::AdminRequest admin; request.kind == frame_kind::admin && parse(admin, request.body)) {
      const auto removal = from_text<pb::ConfChange>(
          "changes { op: CONF_REMOVE node: " + std::to_string(admin.remove()) + " }");
      return *f.apply_bytes(removal.SerializeAsString(), entry_kind::conf).answer;
    }
    pb::Query query;
    EXPECT_TRUE(parse(query, request.body));
    return intercept(query).value_or(from_text<pb::Answer>("job { ended: true }"));
  }

  /// Brings unattached disks into their pools, and to the nodes of the VMs that wait for them.
  void move_idle_disks() {
    const auto idle = f.ask(from_text<pb::Query>("disk_list {}"));
    if (std::ranges::all_of(idle.disks().items(),
                            [](const auto& d) { return d.waits_for().empty(); }))
      return;
    for (const auto& command : leader_.due(f.sm, f.clock_ms, now_.mono_ms * 1'000'000))
      f.apply_bytes(command.text());
    for (const auto& named : idle.disks().items())
      for (const auto& replica : named.disk().copies()) {
        if (!replica.has_move()) continue;
        pb::Command moved;
        auto& report = *moved.mutable_node_pools();
        report.set_node(replica.node());
        report.set_incarnation(f.node(replica.node()).incarnation());
        report.add_replicas()->set_disk(named.disk().id());
        report.mutable_replicas(0)->set_pool(named.disk().pool());
        EXPECT_EQ(f.run(moved).message(), "");
      }
    for (std::uint64_t id = 1; id <= f.sm.size().nodes; ++id)
      for (const auto& command : state::testing::idle_proposals_of(f, id))
        EXPECT_EQ(f.run(command).message(), "");
  }

  pb::Answer answer_to(const cli::request& r) {
    pb::Command command;
    pb::Query query;
    const auto sign = [&](auto& request) {
      if (!user.empty()) request.mutable_who()->set_name(user);
      request = state::testing::with_caller(f.sm, std::move(request));
    };
    if (!is_read(r)) {
      EXPECT_TRUE(parse(command, r.body));
      sign(command);
      if (refuses && refuses(command)) return refusal();
      return run_with_ids(sent.emplace_back(command));
    }
    EXPECT_TRUE(parse(query, r.body));
    sign(query);
    if (auto answer = intercept(query)) return *answer;
    if (query.has_whoami()) return caller(query.who());
    if (query.has_cluster_status())
      return from_text<pb::Answer>("status { level: " + std::to_string(limits::level) + " }");
    if (query.has_job_start()) return download(query.job_start().image());
    if (query.store_errand().has_list())
      return from_text<pb::Answer>(
          "store_report { ended: true stores { is_ours: true cluster: 0x1f3a9c02e5b7d846 } }");
    if (query.has_store_errand()) return from_text<pb::Answer>("store_report { ended: true }");
    if (!query.has_trials()) return f.ask(query);
    std::vector<pb::Command> all;
    for (const auto& bytes : query.trials().commands()) {
      EXPECT_TRUE(all.emplace_back().ParseFromString(bytes));
      sign(all.back());
      if (all.back().has_backup_return())
        all.back().mutable_backup_return()->set_tried_on(connected_node);
    }
    return f.sm.scratch_copy().dry_run(all);
  }

  /// Adds the image as a node does after its download.
  pb::Answer download(const pb::ImageImport& wanted) {
    auto command = from_text<pb::Command>(
        "image_add { node: 1 image { files { bytes: 1048576 disk_bytes: 1048576 format: 'raw' } } "
        "}");
    auto& image = *command.mutable_image_add()->mutable_image();
    image.set_name(wanted.name());
    image.set_tenant(wanted.tenant());
    image.set_url(wanted.url());
    image.set_checksum(wanted.hash());
    if (!wanted.stack().empty()) image.mutable_meta()->set_stack(wanted.stack());
    image.mutable_files(0)->set_hash(wanted.hash().substr(0, 32));
    image.mutable_files(0)->set_pool(wanted.pool());
    auto out = f.run(sent.emplace_back(command));
    if (out.error() == 0) out.mutable_job()->set_ended(true);
    return out;
  }

  static pb::Answer refusal() {
    pb::Answer out;
    state::refuse(out, errc::invalid_state, "refused for the test");
    return out;
  }

  [[nodiscard]] pb::Answer caller(const pb::Who& who) const {
    pb::Answer out;
    *out.mutable_caller()->mutable_who() = who;
    *out.mutable_caller()->mutable_grants() = f.sm.contents().permissions_of(who).grants().grants();
    return out;
  }

  cli::task_clock now_{1, 1234};
  consensus::disk_controller leader_{600'000};
  consensus::workflow_controller workflows_;
  std::uint64_t workflow_ns_ = 0;
};

}  // namespace blixard::model
