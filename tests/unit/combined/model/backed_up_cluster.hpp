// A state machine with a backup target in memory. The CLI, the manifests and the state's rules are
// the real ones; the content of a disk is a short text, and a node restores it at once.
#pragma once

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/disk_as_vm.hpp"
#include "runtime/backups/archive/restore_plan.hpp"
#include "runtime/backups/targets/catalog.hpp"
#include "runtime/consensus/controllers/replica_controller.hpp"
#include "runtime/state/rules/cluster/problems.hpp"
#include "runtime/state/rules/data/policy_view.hpp"
#include "tests/unit/combined/model/applied_stacks.hpp"

namespace blixard::model {

inline constexpr const char* restore_site =
    "backup restore --all --replace --accept-loss --others-are-off";

class backed_up_cluster : public applied_stacks {
 public:
  backed_up_cluster() { f.clock_ms = 1'700'000'000'000; }

  /// Runs a command, lets the nodes act, and returns all that it has printed.
  std::string run(const std::string& line) {
    notes.clear();
    const auto out = stack(line);
    come_to_rest();
    return notes + out;
  }

  /// Returns the VMs, and the detached disks as VMs.
  [[nodiscard]] std::vector<pb::Vm> subjects() const {
    std::vector<pb::Vm> out;
    for (const auto& vm : f.sm.vms_after({}, SIZE_MAX)) out.push_back(*vm);
    for (const auto all = f.ask(from_text<pb::Query>("disk_list {}"));
         const auto& one : all.disks().items())
      out.push_back(disk_as_vm(one));
    return out;
  }

  /// By the name of each disk that has any: "web", "web/firmware" or "data".
  [[nodiscard]] std::map<std::string, std::string> contents() const {
    std::map<std::string, std::string> out;
    for (const auto& vm : subjects())
      for (const auto& disk : vm.disks())
        if (const auto found = files_.find(disk.id()); found != files_.end())
          out[is_firmware(disk)     ? vm.spec().name() + "/firmware"
              : disk.name().empty() ? vm.spec().name()
                                    : disk.name()] = found->second;
    return out;
  }

  /// Returns true if a policy could back it up.
  [[nodiscard]] static bool has_data(const pb::Vm& vm) {
    return can_be_replicated(vm) && vm.spec().disk_bytes() != 0 && !vm.disks(0).copies().empty();
  }

  /// Gives all disks a new content, and backs them up.
  void back_up() {
    f.clock_ms += 60'000;
    const state::policy_view policies{f.sm.contents()};
    for (const auto& vm : subjects()) {
      if (!has_data(vm)) continue;
      auto& one = target_.emplace_back();
      archive::manifest m{.taken_ms = f.clock_ms, .has_layers = true};
      archive::record_vm(vm, m);
      m.networks = policies.networks_of(vm);
      m.rules = policies.rules_of(vm);
      m.services = policies.services_of(vm);
      for (const auto& disk : vm.disks()) {
        m.files.push_back({.disk = disk.name(), .disk_bytes = disk.bytes()});
        for (auto& file : m.files) file.bytes = file_bytes;
        one.contents[disk.name()] = files_[disk.id()] = "content " + next_id();
      }
      if (writes_old_manifests) {
        m.had.clear_disks();
        m.had.clear_uses_4k_blocks();
        m.had.clear_layout();
        m.had.clear_stack();
      }
      one.manifest = archive::text_of(m);
      one.backup.set_good(true);
      one.backup.set_taken_ms(f.clock_ms);
      one.backup.set_run(f.put("run", "").index());
      auto& store = *one.backup.mutable_store();
      store.set_cluster(cluster_);
      store.set_tenant(vm.spec().tenant());
      store.set_vm(vm.spec().name());
      store.set_path(backups::path_of_vm(cluster_, store.tenant(), store.vm(), vm.id()));
    }
  }

  /// Adds backups of all VMs as if they were other VMs, of another cluster.
  void back_up_as_another_site() {
    const auto first = target_.size();
    back_up();
    for (auto& one : std::span{target_}.subspan(first)) {
      auto m = *archive::parse_manifest(one.manifest, {});
      m.had.set_uuid(next_id());
      one.manifest = archive::text_of(m);
      one.backup.mutable_store()->set_cluster(~cluster_);
    }
  }

  void save_state() {
    f.clock_ms += 60'000;
    state_ = f.sm.view().encode({.cluster = cluster_id{cluster_}, .is_backup = true});
  }

  /// Shrinks each pool until it is 80 % full on average. All hosts stay alike.
  void shrink_pools() {
    std::map<std::string, std::map<std::uint64_t, std::uint64_t>> used;
    for (const auto& vm : subjects())
      for (const auto& disk : vm.disks())
        for (const auto id : nodes)  // replicas that await a restart may go to any node
          if (replica_on(disk.copies(), node_id{id}) != nullptr ||
              std::cmp_greater(vm.next().copies(), disk.copies_size()))
            used[disk.pool()][id] += disk.bytes();
    for (const auto& [pool, by_node] : used) {
      std::uint64_t most = 0;
      std::uint64_t sum = 0;
      for (const auto& [node, bytes] : by_node) most = std::max(most, bytes), sum += bytes;
      pool_bytes[pool] = std::max(most, sum / nodes.size() * 5 / 4);
    }
    for (const auto id : nodes) start_node(id);
    come_to_rest();
  }

  /// Loses the disks whose only replica is on that drive. The others need no backup.
  void lose_drive(std::uint64_t node, const std::string& pool) {
    pb::NodePools lost;
    for (const auto& vm : subjects())
      for (const auto& disk : vm.disks()) {
        if (!has_data(vm) || disk.copies_size() != 1 || disk.copies(0).node() != node ||
            disk.pool() != pool || disk.format().empty())
          continue;
        files_.erase(disk.id());
        auto& one = *lost.add_replicas();
        one.set_disk(disk.id());
        one.set_pool(pool);
        one.set_file(pb::FILE_MISSING);
        one.set_stamp(disk.copies(0).stamp());
      }
    report(node, lost);
  }

  /// Does the manual's steps 1 and 2, on new hosts like the old ones.
  void lose_site() {
    files_.clear();
    for (auto& id : nodes) id += 100;
    connected_node = nodes[0];
    const auto context = f.sm.load(state_.bytes());
    f.sm.begin_cluster({.former = cluster_id{cluster_++},
                        .member = node_id{nodes[0]},
                        .unix_ms = f.clock_ms += 60'000,
                        .others_are_off = true,
                        .omitted = context->omitted});
    for (const auto id : nodes) equip(id, pool_bytes[""]);
    if (pool_bytes.contains("word")) add_pool();
    come_to_rest();
  }

  void add_pool() {
    pool_bytes.emplace("word", 100 * GiB);
    EXPECT_EQ(type("pool add word /mnt/word").message(), "");
    for (const auto id : nodes) report_pool(id, "word", pool_bytes["word"]);
  }

  /// Plays the leader and the nodes until the state no longer changes.
  void come_to_rest() {
    for (int round = 0; round < 12; ++round) {
      const auto before = f.sm.digest();
      const auto apply_all = [this](const std::vector<slice>& commands) {
        for (const auto& command : commands) f.apply_bytes(command.text());
      };
      constexpr std::uint64_t now_ns = 3'600'000'000'000;
      apply_all(consensus::replica_controller{600'000}.due(f.sm, f.clock_ms, now_ns));
      apply_all(consensus::disk_controller{600'000}.due(f.sm, f.clock_ms, now_ns));
      for (const auto& vm : f.sm.vms_after({}, SIZE_MAX)) play_node_of(*vm);
      settle();
      for (const auto id : nodes) {
        if (f.node(id).state() == pb::NODE_DOWN) continue;
        list_no_disks(id);
        for (const auto& command : state::testing::idle_proposals_of(f, id)) f.run(command);
      }
      if (f.sm.digest() == before) return;
    }
  }

  [[nodiscard]] state::problem_list problems() const {
    return state::find_problems({f.sm.contents(), {.now_ms = f.clock_ms + 3'600'000}});
  }

  std::vector<std::uint64_t> nodes{1, 2, 3};
  std::map<std::string, std::uint64_t> pool_bytes{{"", 100 * GiB}, {"word", 100 * GiB}};
  std::uint64_t file_bytes = 0;       // the data in each disk
  bool writes_old_manifests = false;  // as 0.9.0 did
  int restores = 0;
  int restores_left = -1;  // the later ones fail
  std::string slow_vm;     // its restore ends only when the client has asked about it ten times

 private:
  struct stored {
    pb::StoredBackup backup;
    std::string manifest;
    std::map<std::string, std::string> contents;  // by pb::Disk.name
  };

  void start_node(std::uint64_t id) {
    equip(id, pool_bytes[""]);
    report_pool(id, "word", pool_bytes["word"]);
  }

  void list_no_disks(std::uint64_t id) {
    const auto node = f.sm.node(node_id{id});
    if (!node->survey().is_wanted()) return;
    auto c = from_text<pb::Command>("node_disks { is_last: true }");
    c.mutable_node_disks()->set_node(id);
    c.mutable_node_disks()->set_incarnation(node->incarnation());
    c.mutable_node_disks()->set_index(node->survey().index());
    f.run(c);
  }

  void play_node_of(const pb::Vm& vm) {
    const auto& name = vm.spec().name();
    if (std::ranges::any_of(vm.disks(), &pb::Disk::has_survey))
      f.run(from_text<pb::Command>("survey_end { vm: " + std::to_string(vm.id()) + " }"));
    if (vm.phase() == pb::PHASE_PENDING) f.place(vm.id(), vm.generation(), 0);
    if (vm.node() == 0 || vm.disks().empty()) return;
    const bool runs = vm.phase() == pb::PHASE_SCHEDULED || vm.phase() == pb::PHASE_RUNNING;
    if (runs != vm.disks_open() || vm.phase() == pb::PHASE_SCHEDULED)
      change_replicas(name, runs ? change::OPEN : change::CLOSE);
    for (const auto& replica : vm.disks(0).copies())
      if (runs && replica.state() != pb::Disk::COPY_IN_SYNC &&
          f.node(replica.node()).state() != pb::NODE_DOWN)
        change_replicas(name, change::IN_SYNC, replica.node());
  }

  std::optional<pb::Answer> intercept(const pb::Query& query) override {
    if (query.store_errand().has_list()) return list(query.store_errand().list());
    pb::Answer out;
    if (const auto& job = query.job_start(); job.has_restore()) {
      if (job.restore().vm() != slow_vm) return restore(job.restore(), query.who());
      slow_restore_ = job.restore();
    }
    if (query.job_start().has_restore() || query.has_job_show()) {
      if (++slow_replies_ > 10) return restore(slow_restore_, query.who());
      out.mutable_job();
      return out;
    }
    if (const auto why = query.has_saved_state() ? f.sm.refusal_of(query) : std::nullopt) {
      state::refuse(out, why->code, why->message);
      return out;
    }
    if (!query.has_cluster_status()) return std::nullopt;
    auto& status = *out.mutable_status();
    status.set_level(limits::level);
    for (const auto id : nodes)
      *status.add_members() = from_text<pb::MemberStatus>(
          "id: " + std::to_string(id) +
          (f.node(id).state() == pb::NODE_DOWN ? " state: 'down'" : " state: 'ready'"));
    *status.mutable_problems() =
        state::shown_problems(problems(), f.sm.contents().permissions_of(query.who()));
    return out;
  }

  pb::Answer list(const pb::StoreErrand::Listing& wanted) {
    pb::Answer out;
    out.set_node(nodes[0]);
    auto& report = *out.mutable_store_report();
    report.set_ended(true);
    const stored* newest = nullptr;
    for (auto& one : target_) {
      auto& store = *one.backup.mutable_store();
      store.set_is_ours(store.cluster() == cluster_);
      if (!wanted.newest()) *report.add_stores() = store;
      if (store.vm() == wanted.vm() &&
          backups::is_within(one.backup, wanted.before_ms(), wanted.cluster()))
        newest = &one;
    }
    if (newest != nullptr) {
      *report.add_backups() = newest->backup;
      report.set_manifest(newest->manifest);
    } else if (wanted.newest()) {
      state::refuse(out, errc::not_found, "there is no good backup");
    }
    return out;
  }

  /// Sends the commands that runtime/images/job_restore.cpp sends.
  pb::Answer restore(const pb::BackupFetch& wanted, const pb::Who& who) {
    const auto from = std::ranges::find_if(target_, [&](const stored& one) {
      return one.backup.store().path() == wanted.store() &&
             backups::was_taken(one.backup, wanted.taken());
    });
    pb::Answer out;
    if (from == target_.end() || restores_left == 0) {
      state::refuse(out, errc::invalid_state, "the target has failed");
      return out;
    }
    --restores_left;
    auto m = *archive::parse_manifest(from->manifest, {});
    m.cluster = from->backup.store().is_ours() ? 0 : from->backup.store().cluster();
    pb::Command c;
    if (!who.name().empty()) *c.mutable_who() = who;
    auto& command = *c.mutable_backup_return() = *archive::restore_command_of(m, wanted);
    const auto node = f.node(wanted.restore().nodes(0));
    auto begin = from_text<pb::Command>("task_begin { task { tenant: 'default' kind: RESTORE } }");
    auto& task = *begin.mutable_task_begin()->mutable_task();
    task.set_node(node.id());
    task.set_incarnation(node.incarnation());
    task.set_vm(command.create().spec().name());
    command.set_task(f.run(begin).index());
    command.set_adopts(true);
    command.mutable_create()->set_uuid(next_id());
    command.mutable_create()->set_disk_id(next_id());
    if (command.has_replace()) {
      command.mutable_replace()->set_vm(f.vm(task.vm()).id());
      command.mutable_replace()->set_generation(f.vm(task.vm()).generation());
    }
    auto& files = *command.mutable_image()->mutable_files();
    for (auto& file : files) file.set_disk_id(next_id());
    command.set_only_check(true);
    if (out = f.run(c); out.error() != 0) return out;
    for (std::size_t i = 0; auto& file : files) {
      files_[file.disk_id()] = from->contents.at(m.files[i++].disk);
      for (const auto& disk : archive::disks_in(out))
        if (disk.id() == file.disk_id()) file.set_pool(disk.pool());
    }
    command.set_only_check(false);
    const auto done = f.run(c);
    if (done.error() != 0) return done;
    ++restores;
    out.mutable_job()->set_ended(true);
    auto& fetched = *out.mutable_job()->mutable_fetched();
    fetched.set_vm(done.has_vm() ? done.vm().spec().name() : task.vm());
    fetched.set_is_disk(m.is_disk);
    fetched.set_taken_ms(m.taken_ms);
    fetched.set_note(archive::describe_restore(m, command, done));
    return out;
  }

  std::uint64_t cluster_ = 7;
  std::map<std::string, std::string> files_;  // contents by disk id
  std::vector<stored> target_;
  slice state_;
  pb::BackupFetch slow_restore_;
  int slow_replies_ = 0;
};

}  // namespace blixard::model
