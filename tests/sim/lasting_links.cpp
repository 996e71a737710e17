// The runs with --lasting (lasting.cpp) whose faults are in the network.
//
// Either up to three paths break, in one direction or both, for good or again and again, while one
// voter keeps all its paths. Or the link of one host flaps, and that host asks to drop a replica as
// its relays would. Some nodes have no VMs.
#include <algorithm>
#include <string>
#include <vector>

#include "runtime/state/rules/cluster/links.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {

struct world::lasting_links {
  static constexpr std::uint64_t second = 1000 * ms;

  struct cut {
    node_id from;
    node_id to;  // none: all other nodes
    std::uint64_t begins_at = 0;
    bool is_one_way = false;
    std::uint64_t down_ns = 1;
    std::uint64_t up_ns = 0;

    [[nodiscard]] bool is_down(std::uint64_t now) const {
      return now >= begins_at && (now - begins_at) % (down_ns + up_ns) < down_ns;
    }
    [[nodiscard]] bool touches(node_id id) const { return id == from || id == to; }
  };

  world& w;
  const std::map<std::uint64_t, node_id> homes = w.start_vms(true);
  std::vector<cut> cuts = {};
  node_id hub = {};  // a voter that can lead, and has no fault
  node_id only_hub = {};
  node_id flapping_host = {};

  [[noreturn]] void fail(const char* check, std::string what) const {
    for (const auto& c : cuts)
      what += "; " + to_string(c.from) + (c.is_one_way ? ">" : "-") + to_string(c.to) + " from " +
              std::to_string(c.begins_at / ms) + " ms, down " + std::to_string(c.down_ns / ms) +
              " up " + std::to_string(c.up_ns / ms);
    throw failure(check, what + w.describe_nodes());
  }

  [[nodiscard]] node_id any_node(const auto& fits) const {
    for (;;)
      if (const node_id id{1 + w.dice_.below(w.initial_nodes_)}; fits(id)) return id;
  }

  /// Breaks a path of every node but the hub, for good.
  void plan_single_hub() {
    for (const auto& [from, m] : w.members_)
      if (from != hub && std::ranges::none_of(cuts, [&](const cut& c) { return c.touches(from); }))
        cuts.push_back({.from = from,
                        .to = any_node([&](node_id id) { return id != hub && id != from; }),
                        .begins_at = w.now_ + 10 * second});
    only_hub = hub;
  }

  void plan_faults() {
    auto& d = w.dice_;
    const auto& conf = w.leader()->core().configuration();
    hub = any_node([&](node_id id) { return conf.is_voter(id) && !conf.is_witness(id); });
    if (w.initial_nodes_ <= 5 && d.one_in(3)) return plan_single_hub();
    const bool is_host = d.one_in(3);
    const auto count = is_host || w.initial_nodes_ == 3 ? 1 : d.between(1, 3);
    for (auto at = w.now_ + 10 * second; cuts.size() < count;) {
      at += d.one_in(3) ? 0 : d.below(20'000) * ms;
      cut c{.from = any_node([&](node_id id) { return id != hub; }),
            .to = {},
            .begins_at = at,
            .is_one_way = d.one_in(2)};
      if (!is_host) c.to = any_node([&](node_id id) { return id != hub && id != c.from; });
      if (is_host || d.one_in(3)) {
        c.down_ns = d.between(2'200, 8'000) * ms;
        c.up_ns = d.between(500, 4'000) * ms;
      }
      cuts.push_back(c);
    }
    if (is_host) flapping_host = cuts[0].from;
  }

  void inject() const {
    w.cuts_.clear();
    for (const auto& c : cuts)
      for (const auto& [id, m] : w.members_) {
        if (!c.is_down(w.now_) || id == c.from || (c.to && id != c.to)) continue;
        w.cuts_.insert({c.from, id});
        if (!c.is_one_way) w.cuts_.insert({id, c.from});
      }
  }

  void check_vms() const {
    for (const auto& [vm, home] : homes)
      if (home != flapping_host && !w.runs_unpaused(vm, home))
        fail("VMs keep running", "the VM of node " + to_string(home) + " is paused or stopped");
  }

  /// A relay asks after 2 s of silence.
  void check_drop() const {
    const auto asks_from = cuts[0].begins_at + 2 * second;
    auto& host = w.members_.at(flapping_host);
    if (host.where.witness || w.now_ < asks_from || w.now_ > asks_from + 14 * second) return;
    host.process->ask_to_drop(hub);
    if (w.has_dropped_replica_) fail("no sound replica is dropped", "the leader did not wait");
  }

  void check_blame(bool must_be_complete) const {
    const auto recorded =
        state::recorded_link_faults(*w.members_.at(hub).process->machine().inventory());
    const auto explains = [](const auto& fault, const cut& c) {
      return c.touches(fault.first) ? !fault.second.peer || !c.to || c.touches(fault.second.peer)
                                    : !c.to && fault.second.peer == c.from;
    };
    for (const auto& fault : recorded)
      if (std::ranges::none_of(cuts, [&](const cut& c) { return explains(fault, c); }))
        fail("no sound part is blamed",
             "node " + to_string(fault.first) + " to " + to_string(fault.second.peer));
    for (const auto& c : cuts)
      if (must_be_complete &&
          std::ranges::none_of(recorded, [&](const auto& fault) { return explains(fault, c); }))
        fail("faults are named", "no record names node " + to_string(c.from));
  }

  void run_until(std::uint64_t end, bool is_settled) const {
    for (std::uint64_t round = 0; w.now_ < end; ++round) {
      inject();
      for (const auto until = w.now_ + 2 * tick_ns; w.now_ < until;) w.step();
      check_vms();
      if (flapping_host && round % 10 == 0) check_drop();
      if (round % 50 == 0) check_blame(is_settled);
    }
  }

  void run() {
    plan_faults();
    run_until(cuts.back().begins_at + 60 * second, false);
    const auto elections = w.counts_.elections;
    run_until(w.now_ + 40 * second, true);
    if (w.leader() == nullptr || w.counts_.elections != elections)
      fail("leadership settles", "no leader has lasted");
    w.check_absence({[this] { inject(); }, flapping_host,
                     std::ranges::all_of(cuts, [](const cut& c) { return c.up_ns == 0; }),
                     only_hub});
  }
};

void world::run_with_bad_links() { lasting_links{*this}.run(); }

}  // namespace blixard::sim
