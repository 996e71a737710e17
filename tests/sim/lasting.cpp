// Runs with --lasting, which check that the cluster stays available while faults never heal.
//
// These runs use the product's timings. A majority of the nodes stays sound, which includes syncs
// of up to 0.7 s. Each of the others gets a slow or a hung drive, or dies, or both. In one run of
// ten all drives take up to 5 s instead, and only a stable leader is expected. Odd seeds get faults
// of the network instead (lasting_links.cpp).
#include <algorithm>
#include <map>
#include <set>
#include <string>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/state/rules/cluster/problems.hpp"
#include "tests/sim/world.hpp"

namespace blixard::sim {

struct world::lasting {
  static constexpr std::uint64_t second = 1000 * ms;
  static constexpr std::uint64_t never = UINT64_MAX / 4;
  static constexpr std::uint64_t failover_ns = 16 * second;  // twice the default --failover-after
  static constexpr std::uint64_t hung_ns = drive_status::hung_ms * ms;
  /// A drive's silence counts from its last sync, which can be this long before it hangs.
  static constexpr std::uint64_t probe_gap_ns = 4 * second;

  struct plan {
    std::uint64_t sync_ns = 0;
    std::uint64_t slow_at = never;
    std::uint64_t dies_at = never;
    std::uint64_t named_at = never;  // since when a problem has named the node

    [[nodiscard]] std::uint64_t faulty_at() const { return std::min(slow_at, dies_at); }
    [[nodiscard]] std::uint64_t loses_vms_at() const {
      return std::min(dies_at, sync_ns == site::hung ? slow_at + hung_ns : never);
    }
  };

  world& w;
  const bool are_all_slow = w.options_.seed % 20 == 0;
  std::map<node_id, plan> plans = {};
  std::map<std::uint64_t, node_id> homes =
      w.start_vms(false);  // by VM: the host that it last ran on
  std::map<std::uint64_t, std::pair<node_id, std::uint64_t>> targets =
      {};  // by VM: where, and when
  std::uint64_t elected_at = 0;
  std::uint64_t ends_at = 0;
  bool is_extended = false;

  [[noreturn]] void fail(const char* check, const std::string& what) const {
    std::string drives;
    for (const auto& [id, m] : w.members_)
      drives +=
          " " + (m.where.sync_ns == site::hung ? "hung" : std::to_string(m.where.sync_ns / ms));
    throw failure(check, what + "; syncs in ms:" + drives + w.describe_nodes());
  }

  void run_for(std::uint64_t duration) const {
    for (const auto until = w.now_ + duration; w.now_ < until;) w.step();
  }

  [[nodiscard]] plan drawn_fault() const {
    auto& d = w.dice_;
    const auto when = [&] { return w.now_ + d.below(30'000) * ms; };
    if (are_all_slow || d.one_in(2)) return {.dies_at = when()};
    return {.sync_ns = d.one_in(2) ? site::hung : d.between(1'100, 15'000) * ms,
            .slow_at = when(),
            .dies_at = d.one_in(4) ? when() : never};
  }

  void plan_faults() {
    auto& d = w.dice_;
    const std::uint64_t most = are_all_slow ? 5'000 : 700;
    const bool are_all_at_most = d.one_in(4);
    for (auto& [id, m] : w.members_) {
      plans[id] = {};
      if (are_all_at_most || d.one_in(2))
        m.where.sync_ns = (are_all_at_most ? most : d.between(100, most)) * ms;
    }
    for (std::uint64_t n = 0; n < (std::min<std::uint64_t>(w.initial_nodes_, 5) - 1) / 2; ++n) {
      const auto id =
          n == 0 && d.one_in(2) ? w.leader()->core().id() : node_id{1 + d.below(w.initial_nodes_)};
      const auto& p = plans[id] = drawn_fault();
      ends_at = std::max(ends_at, p.faulty_at() + (are_all_slow ? 120 : 90) * second);
    }
  }

  void inject() const {
    for (const auto& [id, p] : plans) {
      auto& m = w.members_.at(id);
      if (w.now_ >= p.slow_at && std::exchange(m.where.sync_ns, p.sync_ns) != p.sync_ns)
        w.trace("slow_drive", id, p.sync_ns / ms, 0);
      if (w.now_ < p.dies_at || !m.process) continue;
      w.stop(m, true);
      ++m.incarnation;  // cancels its restart
    }
  }

  /// Returns the time by which a VM that lost its host at `lost_at` must run again. The death of
  /// another host restarts that time. If the VM was placed on a node whose faulty drive had not
  /// been noticed yet, it may wait until that drive counts as hung.
  [[nodiscard]] std::uint64_t failover_deadline(std::uint64_t vm, std::uint64_t lost_at) {
    constexpr std::uint64_t commit_ns = 2 * second;  // from the choice of a node to its entry
    const auto* leader = w.leader();
    const node_id now_on{leader != nullptr ? leader->machine().vm(vm_id{vm})->node() : 0};
    auto& [target, placed_at] = targets[vm];
    if (now_on && now_on != homes[vm] && !target) targets[vm] = {now_on, w.now_};
    auto from = lost_at;
    for (const auto& [id, p] : plans) {
      if (p.dies_at < lost_at + failover_ns) from = std::max(from, p.dies_at);
      if (id == target && p.slow_at < w.now_ && placed_at < p.named_at + commit_ns)
        from = std::max(from, p.slow_at + hung_ns);
    }
    return from + failover_ns;
  }

  void check_vms() {
    for (auto& [vm, home] : homes) {
      const auto lost_at = plans[home].loses_vms_at();
      const auto name = [vm = vm, home = home] {
        return "VM " + std::to_string(vm) + " of node " + to_string(home);
      };
      if (w.now_ + probe_gap_ns < lost_at) {
        if (!w.runs_unpaused(vm, home)) fail("VMs keep running", name() + " is paused or stopped");
        continue;
      }
      if (w.now_ > failover_deadline(vm, lost_at)) fail("VMs fail over", name() + " has not moved");
      for (const auto& [id, m] : w.members_)
        if (m.where.running.contains(vm)) home = id;
    }
  }

  void check_problems() {
    auto* leader = w.leader();
    if (leader == nullptr) return;
    const auto found =
        state::find_problems({leader->machine().contents(),
                              {.observer = leader->observer(), .self = leader->core().id()}});
    std::set<node_id> named;
    for (const auto& [key, problem] : found.all) {
      if (!problem.kind().starts_with("node.")) continue;
      const auto& p = plans.at(node_id{problem.node()});
      if (w.now_ < p.faulty_at()) fail("no sound part is blamed", problem.text());
      named.emplace(problem.node());
    }
    for (auto& [id, p] : plans)
      if (named.contains(id))
        p.named_at = std::min(p.named_at, w.now_);
      else if (w.now_ > p.faulty_at() + 60 * second && w.now_ > elected_at + 2 * second)
        fail("faults are named", "no problem names node " + to_string(id));
  }

  [[nodiscard]] bool has_slow_leader() const {
    return w.leader() != nullptr && plans.at(w.leader()->core().id()).slow_at <= w.now_;
  }

  void run() {
    plan_faults();
    for (std::uint64_t round = 0; w.now_ < ends_at; ++round) {
      const auto elections = w.counts_.elections;
      inject();
      const bool had_slow_leader = has_slow_leader();
      run_for(2 * tick_ns);
      // A slow leader hands over at its first stall, which can come late. Its successor must last.
      if (had_slow_leader && !has_slow_leader() && !std::exchange(is_extended, true))
        ends_at = std::max(ends_at, w.now_ + 30 * second);
      if (w.counts_.elections != elections) elected_at = w.now_;
      if (are_all_slow) continue;
      check_vms();
      if (round % 25 == 0) check_problems();
    }
    const auto* leader = w.leader();
    if (leader == nullptr || w.now_ - elected_at < 20 * second ||
        leader->core().log().term_at(leader->core().commit()) != leader->core().current_term())
      fail("leadership settles", "no leader has lasted and committed");
    if (!are_all_slow)
      w.check_absence({[this] { inject(); }, {}, std::ranges::all_of(plans, [](const auto& one) {
                         return one.second.slow_at == never;
                       })});
  }
};

std::map<std::uint64_t, node_id> world::start_vms(bool leaves_nodes_empty) {
  std::set<node_id> hosts;
  for (const auto until = now_ + 3'000 * ms; now_ < until;) step();
  for (const auto& [id, m] : members_) {
    if (m.where.witness || (leaves_nodes_empty && dice_.one_in(2))) continue;
    hosts.insert(id);
    if (leader() == nullptr) continue;
    pb::Command c;
    auto& spec = *c.mutable_vm_create()->mutable_spec();
    spec.set_name("on" + to_string(id));
    spec.set_backend(pb::BACKEND_PROCESS);
    spec.mutable_process()->add_argv("/bin/true");
    c.mutable_vm_create()->mutable_decision()->set_node(id.value());
    leader()->request({.client = 0, .attempt = UINT64_MAX, .read = false, .body = to_slice(c)});
  }
  for (const auto until = now_ + 1'000 * ms; now_ < until;) step();
  std::map<std::uint64_t, node_id> homes;
  for (const auto& [id, m] : members_) {
    if (m.where.running.empty() && hosts.contains(id))
      throw failure("VMs start", "node " + to_string(id) + " runs no VM" + describe_nodes());
    for (const auto vm : m.where.running) homes[vm] = id;
  }
  return homes;
}

bool world::runs_unpaused(std::uint64_t vm, node_id node) const {
  constexpr std::uint64_t pause_ahead_ns = 500 * ms;  // guards pause a guest this early
  const auto& where = members_.at(node).where;
  return where.running.contains(vm) && where.clock.at(now_) + pause_ahead_ns < where.lease_end;
}

void world::use_real_timings() {
  const auto ticks = [](std::uint32_t duration_ms) { return duration_ms / limits::tick_ms; };
  const auto in_ns = [](std::chrono::nanoseconds d) {
    return static_cast<std::uint64_t>(d.count());
  };
  const consensus::options usual;
  settings_ = {.snapshot_entries = 1000,
               .log = usual.log,
               .silent_ns = usual.silent_ns,
               .segment_bytes = 128 * limits::KiB,
               .driver_bug = options_.driver_bug,
               .adaptive_window = true,
               .checks_forecast = true,
               .times = {.lease_ns = in_ns(limits::lease_duration),
                         .lease_margin_ns = in_ns(limits::lease_margin),
                         .renew_ns = in_ns(limits::lease_renew_every),
                         .scale = 10,
                         .controller_ticks = 25},
               .measures_paths = true};
  auto& c = settings_.core;
  c.election_min_ticks = ticks(limits::election_min_ms);
  c.election_max_ticks = ticks(limits::election_max_ms);
  c.heartbeat_ticks = c.learner_ticks = ticks(limits::heartbeat_ms);
  c.quorum_loss_ticks = ticks(limits::quorum_loss_ms);
  c.awaits_syncs = options_.driver_bug != mutant::election_ignores_syncs;
  c.max_inflight_msgs = limits::inflight_max_messages;
  c.forward = false;
}

void world::run_with_lasting_faults() {
  if (dice_.one_in(3)) clients_->stop();  // an idle cluster must notice its drives too
  if (options_.seed % 2 == 1 && initial_nodes_ >= 3) return run_with_bad_links();
  lasting{*this}.run();
}

}  // namespace blixard::sim
