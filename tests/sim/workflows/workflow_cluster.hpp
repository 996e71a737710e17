// A cluster of four modelled hosts in which workflows run. The state machine and the leader's
// controllers are the product's. The hosts also run the steps' jobs, which take a few ticks.
//
// The VMs "db" and "web" run on node 1, and have two replicas each. "db" has the snapshot
// "db@good", and the newer disk "logs". The user "ann" is an admin of all tenants.
#pragma once

#include <gmock/gmock.h>

#include <map>
#include <string>
#include <vector>

#include "runtime/consensus/controllers/workflow_controller.hpp"
#include "runtime/state/rules/cluster/problems.hpp"
#include "runtime/state/rules/workflows/workflows.hpp"
#include "runtime/state/tables/required_permissions.hpp"
#include "tests/unit/consensus/controllers/modelled_hosts.hpp"

namespace blixard::state::testing {

inline const std::string rollback_request =
    "rollback { restore { vm: 'db' image: 'db@good' } restart: true }";
inline const std::string replace_request =
    "replace { vm: 'web' restore { replace: true } } from { url: '/t' secrets: 'hush' }";

struct workflow_cluster : modelled_hosts {
  struct job {
    pb::Query request;
    std::uint64_t node = 0;
    std::uint64_t incarnation = 0;
    std::uint64_t task = 0;
    int ticks_left = 2;
    pb::Job shown = {};
  };

  std::optional<consensus::workflow_controller> workflows{std::in_place};
  std::map<std::uint64_t, job> jobs;
  std::vector<pb::Command> entries;             // all that a leader has proposed for workflows
  std::map<std::string, int> results;           // how often a job's result was stored, by subject
  std::map<std::string, errc> failing_backups;  // by VM
  bool loses_messages = false;
  bool are_nodes_busy = false;  // they start no job
  bool is_voter_away = false;   // so that Raft refuses a removal

  void SetUp() override {
    add_hosts(4);
    create_with_disk("db", 1);
    create_with_disk("web", 1);
    must("access_set { name: 'ann' tenant: '*' role: ROLE_ADMIN }");
    must("access_set { name: 'root' tenant: '*' role: ROLE_ADMIN }");
    must("access_set { name: '*' }");
    must("vm_action { name: 'db' action: VM_STOP }");
    run_for(3);
    ASSERT_EQ(f.run(snapshot_of("db", "db@good", 1)).message(), "");
    for (const std::uint64_t node : {2, 3, 4})
      must("image_files { incarnation: 1 node: " + std::to_string(node) + " here: '" +
           hash_for("db@good", "") + "' }");
    must("disk_create { name: 'logs' bytes: 1048576 }");
    must("disk_attach { name: 'logs' vm: 'db' }");
    must("vm_action { name: 'db' action: VM_START }");
    run_for(5);
  }
  void TestBody() override {}

  void must(const std::string& command) { ASSERT_EQ(run_text(command).message(), "") << command; }
  pb::Answer as_ann(const std::string& command) {
    return run_text(command + " who { name: 'ann' }");
  }
  pb::Answer start(const std::string& request) {
    return as_ann("workflow_start { " + request + " }");
  }
  [[nodiscard]] pb::Task task(std::uint64_t id) const {
    const auto shown =
        f.ask(from_text<pb::Query>("with_finished: true task_show: " + std::to_string(id)));
    return shown.tasks().items().empty() ? pb::Task{} : shown.tasks().items(0);
  }
  [[nodiscard]] std::string problem_of(std::uint64_t id) const {
    return find_problems({f.sm.contents(), {.now_ms = f.clock_ms}})
        .all["task/" + std::to_string(id)]
        .text();
  }
  [[nodiscard]] bool is_running(std::uint64_t id) const {
    return find_workflow(f.sm.contents(), id) != nullptr;
  }

  /// Advances the hosts, the jobs and the leader by one second.
  void step() {
    tick();
    for (auto& [id, each] : jobs)
      if (is_alive(each) && !each.shown.ended() && each.ticks_left-- == 0) finish(each);
    const auto due = workflows->due(f.sm, f.clock_ms, now_ns);
    for (const auto& bytes : due.commands) submit(bytes);
    for (const auto& request : due.requests)
      if (const auto answer = serve(request); !loses_messages)
        submit(workflows->answered(f.sm, request.id, answer, f.clock_ms));
  }
  pb::Task run_to_end(std::uint64_t id) {
    for (int i = 0; i < 20'000 && is_running(id); ++i) step();
    return task(id);
  }

  static std::string hash_for(const std::string& image, const std::string& disk) {
    return (image + "/" + disk + std::string(32, 'h')).substr(0, 32);
  }
  [[nodiscard]] pb::Command snapshot_of(const std::string& vm_name, const std::string& name,
                                        std::uint64_t node) const {
    const auto vm = f.vm(vm_name);
    pb::Command c;
    c.mutable_image_add()->set_node(node);
    auto& image = *c.mutable_image_add()->mutable_image();
    image.set_name(name);
    image.mutable_source()->set_vm(vm_name);
    image.mutable_source()->set_vm_id(vm.id());
    image.mutable_source()->set_stopped(vm.phase() == pb::PHASE_STOPPED);
    image.mutable_source()->set_generation(vm.generation());
    for (const auto& disk : vm.disks()) {
      auto& file = *image.add_files() = from_text<pb::ImageFile>("format: 'raw' disk_bytes: 1");
      file.set_hash(hash_for(name, disk.name()));
      file.set_disk(disk.name());
      file.set_disk_id(disk.id());
    }
    return c;
  }

 private:
  [[nodiscard]] pb::Command backup_of(const pb::BackupFetch& fetch, std::uint64_t task_id) const {
    auto c = from_text<pb::Command>(
        "backup_return { create { spec { disk_bytes: 1048576 } } image { files { format: 'raw' "
        "disk_bytes: 1 } } }");
    auto& back = *c.mutable_backup_return();
    const auto ids = (fetch.vm() + std::to_string(task_id) + std::string(uuid_bytes, 'r'));
    back.set_task(task_id);
    back.set_of(fetch.vm());
    back.mutable_image()->mutable_files(0)->set_hash(hash_for(ids.substr(0, 12), ""));
    back.mutable_create()->mutable_spec()->set_name(fetch.vm());
    if (fetch.restore().stopped())
      back.mutable_create()->mutable_spec()->set_desired(pb::DESIRED_STOPPED);
    back.mutable_create()->set_uuid(ids.substr(0, uuid_bytes));
    back.mutable_create()->set_disk_id("d" + ids.substr(0, uuid_bytes - 1));
    if (!fetch.restore().replace()) return c;
    back.mutable_replace()->set_vm(f.vm(fetch.vm()).id());
    back.mutable_replace()->set_generation(f.vm(fetch.vm()).generation());
    return c;
  }

  [[nodiscard]] bool is_alive(const job& j) const {
    return hosts.at(j.node).down_ticks == 0 && f.node(j.node).incarnation() == j.incarnation;
  }

  void submit(const slice& bytes) {
    if (bytes.empty()) return;
    ASSERT_TRUE(parse(entries.emplace_back(), bytes));
    if (!loses_messages) f.run(entries.back());
  }

  pb::Answer serve(const consensus::step_request& request) {
    pb::Answer out;
    if (request.kind == frame_kind::admin && is_voter_away) {
      refuse(out, errc::invalid_state, "there would be no majority");
      return out;
    }
    if (pb::AdminRequest admin; request.kind == frame_kind::admin && parse(admin, request.body)) {
      const auto change = from_text<pb::ConfChange>(
          "changes { op: CONF_REMOVE node: " + std::to_string(admin.remove()) + " }");
      return *f.apply_bytes(change.SerializeAsString(), entry_kind::conf).answer;
    }
    pb::Query q;
    EXPECT_TRUE(parse(q, request.body));
    const auto node = request.target.value();
    const auto id = q.job_start().id() | q.job_show();
    permission_check j{q.who(), f.sm.permissions_of(q.who())};
    if (q.has_job_start()) needs::job_start(f.sm.contents(), q, j);
    if (jobs.contains(id) && !is_alive(jobs.at(id))) jobs.erase(id);
    if (hosts.at(node).down_ticks != 0)
      refuse(out, errc::unavailable, "the node is down");
    else if (j.refusal())
      refuse(out, j.refusal()->code, j.refusal()->message);
    else if (are_nodes_busy)
      refuse(out, errc::overloaded, "the node has too many jobs");
    else if (!jobs.contains(id) && q.has_job_show())
      refuse(out, errc::not_found, "there is no such job");
    else
      *out.mutable_job() = (jobs.contains(id) ? jobs.at(id) : begin(q, node)).shown;
    return out;
  }

  job& begin(const pb::Query& q, std::uint64_t node) {
    const auto& wanted = q.job_start();
    auto& made = jobs[wanted.id()] = {q, node, f.node(node).incarnation()};
    pb::Command c;
    *c.mutable_who() = q.who();
    auto& row = *c.mutable_task_begin()->mutable_task();
    row.set_kind(wanted.has_snapshot() ? pb::Task::SNAPSHOT : pb::Task::RESTORE);
    row.set_tenant("default");
    row.set_vm(wanted.snapshot().vm() + wanted.restore().vm());
    row.set_node(node);
    row.set_incarnation(made.incarnation);
    row.set_part_of(wanted.workflow());
    row.set_step(wanted.step());
    made.task = f.run(c).index();
    return made;
  }

  void finish(job& j) {
    const auto& wanted = j.request.job_start();
    const auto& take = wanted.snapshot();
    auto c = wanted.has_snapshot() ? snapshot_of(take.vm(), take.name(), j.node)
                                   : backup_of(wanted.restore(), j.task);
    if (take.before_rollback())
      c.mutable_image_add()->mutable_image()->mutable_source()->mutable_kept();
    if (wanted.has_snapshot()) c.mutable_image_add()->set_task(j.task);
    *c.mutable_who() = j.request.who();
    pb::Answer stored;
    if (const auto bad = failing_backups.find(wanted.restore().vm()); bad != failing_backups.end())
      refuse(stored, bad->second, "the backup is damaged");
    else
      stored = f.run(c);
    if (stored.error() == 0) ++results[take.name() + wanted.restore().vm()];
    j.shown.set_ended(true);
    j.shown.set_error(stored.error());
    j.shown.set_message(stored.message());
    run_text("task_say { ended: true id: " + std::to_string(j.task) +
             " error: " + std::to_string(stored.error()) + " }");
  }
};

}  // namespace blixard::state::testing
