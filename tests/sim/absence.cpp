// The end of each run with --lasting: asks the leader whether the cluster can do without a node
// (runtime/state/core/majority.hpp), switches that node off or removes it while the faults go on,
// and compares.
//
// A yes must be true under all faults. A no must be true if the faults leave no doubt, because
// nodes and paths either work or are dead. Otherwise it may be caution. It is also true if another
// winner of the election would have cut a node off.
#include <algorithm>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "runtime/describe/drains.hpp"
#include "runtime/state/core/majority.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {

struct world::absence {
  static constexpr std::uint64_t second = 1000 * ms;

  world& w;
  const lasting_faults& faults;

  void run_for(std::uint64_t duration, const std::function<void()>& check = {}) const {
    for (const auto end = w.now_ + duration; w.now_ < end;) {
      faults.inject();
      for (const auto until = w.now_ + 2 * tick_ns; w.now_ < until;) w.step();
      if (check) check();
    }
  }

  /// The leader is the likeliest node to hold the others together.
  [[nodiscard]] node_id drawn_node() const {
    if (faults.only_hub && !w.dice_.one_in(4)) return faults.only_hub;
    std::vector<node_id> up;
    for (const auto& [id, m] : w.members_)
      if (m.process) up.push_back(id);
    return w.dice_.one_in(2) ? w.leader()->core().id() : up[w.dice_.below(up.size())];
  }

  [[nodiscard]] std::map<std::uint64_t, node_id> vms_that_stay(node_id off) const {
    std::map<std::uint64_t, node_id> out;
    for (const auto& [id, m] : w.members_)
      for (const auto vm : m.where.running)
        if (id != off && id != faults.unsteady_host && w.runs_unpaused(vm, id)) out[vm] = id;
    return out;
  }

  [[noreturn]] void fail(const pb::Forecast& forecast, const std::string& what) const {
    throw failure("forecasts are true", "without node " + std::to_string(forecast.off(0)) + ", " +
                                            what + "; the forecast was " +
                                            forecast.ShortDebugString() + w.describe_nodes());
  }

  void ask_leader(const std::function<void(driver&)>& request) const {
    if (w.leader() != nullptr) w.run_now(w.leader()->core().id(), request);
    run_for(5 * second);
  }

  /// The leader must decide as forecast. A removal that it refuses is then forced, to see the harm.
  /// Returns false if the node remains a member, which partial faults can cause.
  [[nodiscard]] bool remove(node_id node, const pb::Forecast& forecast) const {
    const bool is_safe = describe::can_do_without(forecast);
    if (!is_safe && !faults.are_clear_cut) return false;
    // As a client does, it repeats the request if a leader's handover has failed.
    for (int attempt = 0; attempt < (is_safe ? 6 : 1) && !w.removed_.contains(node); ++attempt)
      ask_leader([node](driver& d) { d.remove(node); });
    if (!faults.are_clear_cut) return w.removed_.contains(node);
    if (w.removed_.contains(node) != is_safe)
      fail(forecast, is_safe ? "the removal fails" : "the removal is not refused");
    if (is_safe) return true;
    ask_leader([node](driver& d) {
      d.change_membership({.changes = {{raft::conf_op::remove, node}}});
    });
    return true;
  }

  /// A forecast says that the VMs run on, not how long the election freezes them. An election and
  /// its first commit take three syncs, and a slow drive can lose the first attempt.
  [[nodiscard]] std::uint64_t time_for_slow_syncs() const {
    std::uint64_t slowest = 0;
    for (const auto& [id, m] : w.members_)
      if (m.process && m.where.sync_ns < drive_status::stalled_ms * ms)
        slowest = std::max(slowest, m.where.sync_ns);
    return slowest > drive_status::slow_ms * ms ? 6 * slowest : 0;
  }

  /// Returns true if the leader has only been elected by chance, because it misses a node.
  [[nodiscard]] bool has_partial_leader() const {
    return w.leader() != nullptr && std::ranges::any_of(w.members_, [this](const auto& one) {
             const auto& [id, m] = one;
             return m.process && !w.can_connect(w.leader()->core().id(), id);
           });
  }

  void run() const {
    const auto off = drawn_node();
    auto& leader = *w.leader();
    const state::voters all{*leader.machine().inventory(), leader.observer()};
    const bool is_removed = leader.core().configuration().is_voter(off) && w.dice_.one_in(2);
    const auto forecast = is_removed ? all.after_removal(off) : all.without(off);
    const auto vms = vms_that_stay(off);
    if (is_removed && !remove(off, forecast)) return;
    auto& gone = w.members_.at(off);
    if (gone.process) w.stop(gone, true);
    ++gone.incarnation;  // cancels its restart
    run_for(20 * second + time_for_slow_syncs());
    bool is_any_frozen = false;
    run_for(15 * second, [&] {
      for (const auto& [vm, home] : vms) {
        if (w.runs_unpaused(vm, home)) continue;
        if (describe::can_do_without(forecast))
          fail(forecast, "the VM of node " + to_string(home) + " is paused or stopped");
        is_any_frozen = true;
      }
    });
    const bool was_lucky = !forecast.cut_off().empty() && has_partial_leader();
    if (faults.are_clear_cut && !describe::can_do_without(forecast) && !vms.empty() &&
        !is_any_frozen && !was_lucky)
      fail(forecast, "all other VMs keep running");
  }
};

void world::check_absence(const lasting_faults& faults) { absence{*this, faults}.run(); }

}  // namespace blixard::sim
