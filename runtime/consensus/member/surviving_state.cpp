#include "runtime/consensus/member/surviving_state.hpp"

#include <algorithm>

#include "messages/domain/principal.hpp"
#include "messages/proto.hpp"
#include "runtime/base/faults/injected_recovery_bugs.hpp"
#include "runtime/consensus/member/startup.hpp"
#include "runtime/consensus/raft/codec.hpp"
#include "runtime/consensus/raft/confchange.hpp"
#include "runtime/state/core/level.hpp"

namespace blixard::consensus {
namespace {

std::int64_t newest_time(const std::vector<entry>& entries) {
  pb::Command c;
  for (auto e = entries.rbegin(); e != entries.rend(); ++e)
    if (e->kind == entry_kind::normal && !e->data.empty() && parse(c, e->data) && c.time_ms() > 0)
      return c.time_ms();
  return 0;
}

std::string damage_in(const storage::recovery& found) {
  if (found.corrupt) return found.corrupt->file + " is damaged: " + found.corrupt->what;
  if (found.repair_to) return "its log was damaged, and the other nodes have not repaired it";
  return {};
}

/// Returns the configuration after applying entry `e`.
conf_state apply_conf_entry(conf_state conf, const entry& e) {
  const auto change = raft::decode_conf_change(e.data);
  if (!change) return conf;
  auto next = raft::apply_change(conf, *change);
  return next ? std::move(*next) : conf;  // an invalid change has no effect
}

class recovery_dry_run {
 public:
  explicit recovery_dry_run(surviving_state r)
      : self_(r.owner.node), machine_(std::move(r.machine)) {}

  std::vector<vm_outcome> run() {
    declare_others_down();
    register_self();
    place_all();
    pb::Query all;
    all.mutable_vm_list();
    std::vector<vm_outcome> out;
    while (true) {
      const auto page = machine_.answer_own(all);
      for (const auto& vm : page.vms().vms())
        if (vm.desired() == pb::DESIRED_RUNNING || vm.desired() == pb::DESIRED_PAUSED)
          out.push_back({vm.spec().tenant(), vm.spec().name(),
                         node_id{vm.node()} == self_ ? "" : vm.reason(), vm.fix()});
      if (!page.vms().truncated()) return out;
      all.mutable_vm_list()->set_after(page.vms().next());
    }
  }

 private:
  pb::Answer apply(const pb::Command& c) {
    return *machine_
                .apply({machine_.applied_term(), machine_.applied_index().next(),
                        entry_kind::normal, to_slice(principal::of_node(self_).signs(c))})
                .answer;
  }

  void declare_others_down() {
    std::vector<std::shared_ptr<const pb::Node>> others;
    machine_.inventory()->nodes.for_each([&](const state::node_usage& n) {
      if (n.id != self_) others.push_back(n.info);
    });
    for (const auto& node : others) {
      pb::Command c;
      c.mutable_node_down()->set_node(node->id());
      c.mutable_node_down()->set_incarnation(node->incarnation());
      (void)apply(c);
    }
  }

  void register_self() {
    const auto old = machine_.node(self_);
    if (!old) return;
    pb::Command c;
    auto& node = *c.mutable_node_register()->mutable_node();
    node = *old;
    node.set_incarnation(old->incarnation() + 1);
    node.set_level(limits::level);
    (void)apply(c);
  }

  void place_all() {
    constexpr std::size_t batch_size = 256;
    for (std::shared_ptr<const pb::Vm> last;;) {
      const auto waiting = machine_.pending_vms(last.get(), batch_size);
      for (const auto& vm : waiting) {
        pb::Command c;
        c.mutable_vm_place()->set_vm(vm->id());
        c.mutable_vm_place()->set_generation(vm->generation());
        (void)apply(c);
      }
      if (waiting.size() < batch_size) return;
      last = waiting.back();
    }
  }

  const node_id self_;
  state::machine machine_;
};

}  // namespace

tl::expected<surviving_state, std::string> replay(storage::recovery found) {
  surviving_state out{
      .owner = found.owner,
      .snapshot_of = {},
      .machine = {},
      .conf = found.snap.conf,
      .last = found.last_index,
      .last_term = found.last_term,
      .commit = found.hard.commit,
      .last_ms = newest_time(found.entries),
      .damage = damage_in(found),
      .dropped = found.corrupt ? found.highest_known.value() - found.last_index.value() : 0};
  if (!found.snap.empty()) {
    auto loaded = load_state(std::exchange(found.snap.data, {}));
    if (!loaded) return tl::unexpected("snapshot: " + loaded.error().message);
    out.machine = std::move(loaded->machine);
    out.snapshot_of = loaded->context.cluster;
  }
  state::applied_result result;
  for (const auto& e : found.entries) {
    if (injected(recovery_bug::recovers_committed_only) && e.index > found.hard.commit) break;
    out.machine.apply(e, result);
    if (e.kind == entry_kind::conf) out.conf = apply_conf_entry(std::move(out.conf), e);
  }
  if (const auto level = out.machine.inventory()->level; level > limits::level)
    return tl::unexpected(state::too_new(level));
  return out;
}

std::vector<pb::Node> other_nodes_in(const surviving_state& r) {
  std::vector<pb::Node> out;
  r.machine.inventory()->nodes.for_each([&](const state::node_usage& n) {
    if (n.id != r.owner.node && n.info->state() != pb::NODE_LEFT) out.push_back(*n.info);
  });
  return out;
}

std::vector<vm_outcome> outcomes_of_vms(surviving_state r) {
  r.machine.begin_cluster(
      {.former = r.owner.cluster, .member = r.owner.node, .keeps_directory = true});
  return recovery_dry_run{std::move(r)}.run();
}

}  // namespace blixard::consensus
