// The end of each run with --lasting: asks the leader whether the cluster can do without a node
// (runtime/state/core/majority.hpp), switches that node off while the faults go on, and compares.
//
// A yes must be true under all faults. A no must be true if the faults leave no doubt, because
// nodes and paths either work or are dead. Otherwise it may be caution.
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

  void run() const {
    const auto off = drawn_node();
    auto& leader = *w.leader();
    const auto forecast =
        state::voters{*leader.machine().inventory(), leader.observer()}.without(off);
    const auto vms = vms_that_stay(off);
    const auto fail = [&](const std::string& what) {
      throw failure("forecasts are true", "without node " + to_string(off) + ", " + what +
                                              "; the forecast was " + forecast.ShortDebugString() +
                                              w.describe_nodes());
    };
    auto& gone = w.members_.at(off);
    w.stop(gone, true);
    ++gone.incarnation;  // cancels its restart
    run_for(20 * second);
    bool is_any_frozen = false;
    run_for(15 * second, [&] {
      for (const auto& [vm, home] : vms) {
        if (w.runs_unpaused(vm, home)) continue;
        if (describe::can_do_without(forecast))
          fail("the VM of node " + to_string(home) + " is paused or stopped");
        is_any_frozen = true;
      }
    });
    if (faults.are_clear_cut && !describe::can_do_without(forecast) && !vms.empty() &&
        !is_any_frozen)
      fail("all other VMs keep running");
  }
};

void world::check_absence(const lasting_faults& faults) { absence{*this, faults}.run(); }

}  // namespace blixard::sim
