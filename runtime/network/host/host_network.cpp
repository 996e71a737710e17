#include "runtime/network/host/host_network.hpp"

#include <poll.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>

#include "messages/domain/vm_health.hpp"
#include "runtime/network/host/conflicts.hpp"
#include "runtime/network/host/firewalls.hpp"
#include "runtime/network/host/kernel_settings.hpp"
#include "runtime/network/host/port_probe.hpp"
#include "runtime/network/host/sysctl_files.hpp"
#include "runtime/network/plan/cloud_metadata.hpp"
#include "runtime/network/plan/flows.hpp"
#include "runtime/network/plan/plan.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {
namespace {

using namespace std::chrono_literals;

constexpr auto gather_for = 20ms;  // changes usually arrive in bursts
/// Each VM may use 1/N of the host's conntrack table.
constexpr std::uint32_t guests_that_fill = 4;
/// The nftables features that the per-VM limits need, which some kernels lack. This table is only
/// checked with `nft -c`, never installed.
constexpr const char* bounds = R"(table ip blixard_try {
  set a { type ifname; size 1; flags dynamic,timeout; timeout 1m; }
  set b { type ipv4_addr; size 1; flags dynamic; }
  chain c {
    update @a { iifname limit rate over 1/second burst 1 packets } drop
    ct state new add @b { ip saddr ct count over 1 } drop
  }
}
)";
/// The minimum interval between checks, for hosts whose configuration changes constantly.
constexpr auto between_updates = 500ms;
constexpr auto between_updates_at_most = 10s;  // upper bound if checks are slow
/// Every Nth poll is a full check that also covers what the kernel should have announced.
constexpr unsigned looks_without_updates = 6;
/// Limits the size of the problems that are reported to the cluster. The log has all of them.
constexpr std::size_t problems_max_bytes = 1500;
constexpr std::size_t failed_max_bytes = 300;  // limits the message about unavailable ports
/// The text is constant because every change to it is replicated to all nodes. The tools' own
/// messages vary, because they cite input lines.
constexpr const char* refused = "part of the network setup failed on this host: see the node's log";

}  // namespace

host_network::host_network(reconciler by, host here, log note,
                           std::shared_ptr<private_namespace> space,
                           std::chrono::milliseconds look_every)
    : reconciler_(std::move(by)),
      here_(std::move(here)),
      note_(std::move(note)),
      space_(std::move(space)),
      look_every_(look_every),
      responder_(space_.get()),
      wake_(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)) {
  thread_ = std::thread{[this] { run(); }};
  if (space_)
    watch_.emplace(space_->way_out(), [this](const std::string& problem) { on_uplink(problem); });
}

host_network::~host_network() { stop(); }

void host_network::stop() {
  {
    const std::scoped_lock hold{mutex_};
    stopping_ = true;
  }
  (void)::eventfd_write(wake_.get(), 1);
  watch_.reset();
  if (thread_.joinable()) thread_.join();
}

void host_network::on_uplink(const std::string& problem) {
  note_(problem.empty() ? "info" : "warn", problem.empty() ? "slirp4netns was restarted" : problem);
  {
    const std::scoped_lock hold{mutex_};
    uplink_problem_ = problem;
    uplink_is_new_ = problem.empty();
  }
  (void)::eventfd_write(wake_.get(), 1);
}

void host_network::hear(state::host_view now, bool is_current) {
  {
    const std::scoped_lock hold{mutex_};
    // A partly replayed log lacks some running VMs, whose interfaces would be disconnected.
    if ((!heard_.nodes && !is_current) || now == heard_) return;
    std::swap(heard_, now);
  }
  (void)::eventfd_write(wake_.get(), 1);
}

std::vector<std::string> host_network::problems() {
  const auto unanswered = responder_.problem();
  const std::scoped_lock hold{mutex_};
  std::vector<std::string> out{uplink_problem_};
  out.insert(out.end(), failed_.begin(), failed_.end());
  out.push_back(unanswered);
  out.insert(out.end(), problems_.begin(), problems_.end());
  std::erase(out, "");
  return out;
}

std::string host_network::probe_port(ipv4 address, std::uint16_t port) const {
  auto answer = port_answer::silent;
  const auto look = [&] { answer = network::probe_port(address, port); };
  if (space_)
    std::thread{[&] {
      space_->go_there();
      look();
    }}.join();
  else
    look();
  return "node " + std::to_string(here_.self.value()) + " tested port " + std::to_string(port) +
         " of " + to_text(address) + ": " + std::string{meaning_of(answer)};
}

void host_network::leave() {
  stop();
  if (space_)
    space_->end();
  else
    reconciler_.remove_all();
}

void host_network::run() {
  ::prctl(PR_SET_NAME, "blixard-net");
  if (space_) space_->go_there();
  updates_ = std::make_unique<kernel_events>();
  next_look_ = steady::now() + look_every_;
  for (occasion o; wait(o); o = {}) attend_to(std::move(o));
}

/// Waits for the next wakeup. Returns false if the thread must stop.
bool host_network::wait(occasion& out) {
  const auto begin = steady::now();
  const bool hears_tables = begin >= next_tables_;
  const bool hears_rest = begin >= next_rest_;
  std::array<pollfd, 3> fds{{{wake_.get(), POLLIN, 0},
                             {hears_tables ? updates_->tables() : -1, POLLIN, 0},
                             {hears_rest ? updates_->rest() : -1, POLLIN, 0}}};
  auto until = next_look_;
  if (!hears_tables) until = std::min(until, next_tables_);
  if (!hears_rest) until = std::min(until, next_rest_);
  const auto wait_ms = std::chrono::ceil<std::chrono::milliseconds>(until - begin).count();
  if (::poll(fds.data(), fds.size(), static_cast<int>(std::max<long>(wait_ms, 0))) > 0 &&
      !is_urgent())
    ::poll(nullptr, 0, static_cast<int>(gather_for.count()));
  eventfd_t times = 0;
  (void)::eventfd_read(wake_.get(), &times);
  out.is_time = steady::now() >= next_look_;
  if (hears_tables) updates_->take_tables(out.changes);
  if (hears_rest) updates_->take_rest(out.changes);
  const std::scoped_lock hold{mutex_};
  out.view = heard_;
  out.uplink_is_new = std::exchange(uplink_is_new_, false);
  return !stopping_;
}

bool host_network::is_urgent() {
  std::unique_lock hold{mutex_};
  const auto now = heard_;
  hold.unlock();
  return has_hand_over(picture_, now);
}

void host_network::attend_to(occasion&& o) {
  const auto begin = steady::now();
  if (o.is_time) next_look_ = begin + look_every_;
  if (o.changes.of_table) next_tables_ = begin + between_updates;
  // Occasionally also check for changes that the kernel should have announced.
  const bool is_turn =
      o.is_time && (!updates_->hears_all() || ++looks_ % looks_without_updates == 0);
  const bool has_updates = o.changes.of_table || o.changes.of_rest;
  if (o.changes.of_others) reconciler_.hear_tables();
  auto missing = o.is_time || has_updates ? reconciler_.find_missing(is_turn) : std::set<part>{};
  if (o.is_time || o.changes.of_rest) reconciler_.own_taps();
  // Steps that failed are retried at every poll.
  const bool tries_again = o.is_time && !last_error_report_.empty();
  // Restore the table before anything else, because VMs have no firewall until then.
  const bool has_no_firewall = missing.contains(part::table);
  if (has_no_firewall) carry_out();
  const bool all_is_new = !picture_.nodes;
  bool changed = take_in(std::move(o.view)) || o.uplink_is_new;
  const bool at_routes = o.is_time || o.changes.of_rest || all_is_new;
  if (changed || at_routes) changed = look_around(changed || o.is_time, at_routes) || changed;
  if (o.changes.of_rest)
    next_rest_ = begin + std::clamp<steady::duration>(10 * (steady::now() - begin), between_updates,
                                                      between_updates_at_most);
  if (changed || tries_again)
    work();
  else if (!missing.empty() && !has_no_firewall)
    carry_out();
  if (o.changes.is_guess) missing.erase(part::table);  // there is no evidence of interference
  tell_of_missing(missing, o.changes);
  look_at_firewalls(o, is_turn);
}

void host_network::tell_of_missing(const std::set<part>& missing, const network_changes& changes) {
  const auto now = steady::now();
  for (const auto what : missing) {
    const auto by = changes.by.find(what);
    const auto who = by == changes.by.end() ? std::string{} : by->second;
    std::string why;
    if (what == part::forwarding)
      for (const auto& f : all_forwarding)
        if (const auto file = file_that_sets(std::string{f.name}, "0"); !file.empty())
          why = file + " sets " + std::string{f.name} + " to 0";
    if (undone_.note(what, who, why, now))
      note_("info", "restoring " + std::string{name_of(what)} +
                        (who.empty() ? " (found missing)" : " (removed by " + who + ")"));
  }
  tell_of(taken_away_, undone_.sentences(now));
}

bool host_network::take_in(state::host_view&& now) {
  if (now == picture_) return false;
  picture next{std::move(now)};
  const bool same = is_same_for_networks(picture_, next);
  picture_ = std::move(next);
  return !same;
}

/// Checks the host's listening ports, routes and bridges. Returns true if the plan must be
/// recomputed.
bool host_network::look_around(bool at_ports, bool at_routes) {
  auto taken = at_ports ? taken_ports(wanted_ports(picture_, here_.self)) : here_.taken;
  if (space_)
    for (const auto& [way, id] : space_->way_out().ways()) taken.erase(way.port);
  std::vector<std::string> found;
  found.reserve(taken.size());
  for (const auto& [port, program] : taken)
    found.push_back("port " + std::to_string(port.number) + (port.udp ? " (UDP)" : "") +
                    " of this host is not forwarded to its VM: " + program + " uses it");
  if (space_)
    for (const auto port : hidden_ports(picture_, here_.self))
      found.push_back("port " + std::to_string(port) +
                      " of 127.0.0.1 is not forwarded to its VM: another VM publishes it");
  std::set<std::string> absent;
  if (at_routes) routes_ = routes_of_host();
  for (const auto& [network, why] : networks_of_others(picture_.networks, routes_)) {
    absent.insert(network);
    found.push_back(why);
  }
  if (plan_.forwards)
    for (auto& line : settings_in_the_way(routes_)) found.push_back(std::move(line));
  const auto bridges = wanted_bridges(picture_, here_.self);
  auto there = bridge_mtus(bridges);
  for (const auto& name : bridges)
    if (!there.contains(name))
      found.push_back("this host has no bridge '" + name +
                      "', so VMs on it have no connectivity: `ip link add " + name +
                      " type bridge` creates it");
  tell_of(in_the_way_, std::move(found));
  const auto before = here_;
  here_.taken = std::move(taken);
  here_.absent = std::move(absent);
  here_.bridges = std::move(there);
  if (at_routes) look_at_host();
  return before != here_;
}

/// Reads the kernel's capabilities and limits, and the host's other networks.
void host_network::look_at_host() {
  if (!std::exchange(knows_kernel_, true))
    here_.counts_guests = run_tool({find_tool("nft"), "-c", "-f", "-"}, bounds).ok();
  const auto room = kernel_has("netfilter/nf_conntrack_max");
  std::uint32_t most = 0;
  std::from_chars(room.data(), room.data() + room.size(), most);
  if (most != 0) here_.connections_max = std::max(most / guests_that_fill, 256U);
  if (space_) return;  // a private namespace has no other networks
  here_.cloud_router = cloud_router(routes_);
  const auto there = read_kernel_state();
  if (!there) return;
  const auto networks = networks_of_host(*there, links_to_outside(routes_));
  here_.apart4 = reconciler_.is_router(false) ? std::set<std::string>{} : networks;
  here_.apart6 = reconciler_.is_router(true) ? std::set<std::string>{} : networks;
  here_.bridge_macs.clear();
  for (const auto& name : networks)
    if (const auto& l = there->links.at(name); l.kind == "bridge") here_.bridge_macs[name] = l.mac;
}

/// Reports when a VM has reached its connection limit, because the cause is invisible in the guest.
std::vector<std::string> host_network::crowded() {
  const auto refused_now = refused_flows();
  if (refused_now <= std::exchange(refused_, refused_now)) return {};
  return {
      "a VM on this node has reached its connection limit, so new connections are rejected: the "
      "limit per VM is " +
      std::to_string(here_.connections_max) +
      ", divided equally among its addresses; raise `sysctl net.netfilter.nf_conntrack_max` to "
      "allow more"};
}

/// Checks for blocking firewalls. The result is only reported and does not affect the plan.
void host_network::look_at_firewalls(const occasion& o, bool is_turn) {
  if (is_turn && here_.counts_guests) tell_of(crowded_, crowded());
  firewalls_changed_ = firewalls_changed_ || o.changes.of_others || is_turn;
  if (knows_firewalls_ && !(o.is_time && firewalls_changed_)) return;
  knows_firewalls_ = picture_.has_vms();
  firewalls_changed_ = false;
  tell_of(firewalls_, knows_firewalls_ ? firewalls_in_the_way(here_) : std::vector<std::string>{});
}

void host_network::tell_of(std::vector<std::string>& known, std::vector<std::string> found) {
  if (known == found) return;
  for (const auto& line : found)
    if (std::ranges::find(known, line) == known.end()) note_("warn", line);
  known = std::move(found);
  std::vector<std::string> all;
  std::size_t bytes = 0;
  for (const auto* lines : {&in_the_way_, &taken_away_, &crowded_, &firewalls_})
    for (const auto& line : *lines)
      if (bytes + line.size() < problems_max_bytes) bytes += all.emplace_back(line).size();
  const std::scoped_lock hold{mutex_};
  problems_ = std::move(all);
}

std::set<way_in> host_network::ways_in(bool has_overlay) const {
  std::set<way_in> out;
  if (here_.has_tunnel && !here_.address.empty()) out.insert({{tunnel_port, true}, false});
  if (has_overlay && !here_.address.empty()) out.insert({{overlay_port, true}, false});
  picture_.each_vm([&](const pb::Vm& vm) {
    if (!takes_clients(vm)) return;
    for (const auto& p : vm.spec().publish())
      out.insert({{static_cast<std::uint16_t>(p.host()), p.udp()}, false});
  });
  picture_.each_vm([&](const pb::Vm& vm) {
    if (node_id{vm.node()} != here_.self) return;
    for (const auto& p : vm.spec().ports()) {
      const host_port port{static_cast<std::uint16_t>(p.host()), false};
      if (!out.contains({port, false})) out.insert({port, true});
    }
  });
  std::erase_if(out, [this](const auto& way) { return here_.taken.contains(way.port); });
  return out;
}

void host_network::work() {
  plan_ = plan_for(picture_, here_);
  carry_out();
}

void host_network::carry_out() {
  // Close ports that are no longer published before the table changes, and open new ports
  // afterwards. Otherwise a port could briefly expose to the LAN a VM that forwards it only from
  // 127.0.0.1.
  const auto ways = space_ ? ways_in(plan_.has_overlay) : std::set<way_in>{};
  if (space_) space_->way_out().keep_only(ways);
  auto error_report = reconciler_.carry_out(plan_, here_);
  std::vector<std::string> told;
  if (!error_report.empty()) told.emplace_back(refused);
  if (const auto notices = reconciler_.take_notices(); !notices.empty()) note_("info", notices);
  if (space_)
    if (const auto failed = space_->way_out().let_in(ways); !failed.empty()) {
      error_report += (error_report.empty() ? "" : "; ") + failed;
      told.push_back(failed.substr(0, failed_max_bytes));
    }
  responder_.serve(std::make_shared<const directory>(picture_, here_));
  if (error_report != last_error_report_) {
    if (error_report.empty())
      note_("info", "VM networking has recovered");
    else
      note_("warn", "VM network setup failed: " + error_report);
  }
  last_error_report_ = std::move(error_report);
  const std::scoped_lock hold{mutex_};
  failed_ = std::move(told);
}

}  // namespace blixard::network
