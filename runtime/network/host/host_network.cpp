#include "runtime/network/host/host_network.hpp"

#include <poll.h>
#include <sys/eventfd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>

#include "messages/domain/identity.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_incoming.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/host/conflicts.hpp"
#include "runtime/network/host/firewalls.hpp"
#include "runtime/network/host/kernel_settings.hpp"
#include "runtime/network/host/lan_report.hpp"
#include "runtime/network/host/port_probe.hpp"
#include "runtime/network/host/sysctl_files.hpp"
#include "runtime/network/plan/bridge_filter.hpp"
#include "runtime/network/plan/cloud_metadata.hpp"
#include "runtime/network/plan/flows.hpp"
#include "runtime/network/plan/plan.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {
namespace {

using namespace std::chrono_literals;

constexpr auto batch_delay = 20ms;  // changes usually arrive in bursts
/// For this long after a live migration, a VM's TCP connections may continue in either direction.
constexpr auto arrival_time = 5min;
/// Each VM may use 1/N of the host's conntrack table.
constexpr std::uint32_t conntrack_shares = 4;
/// The nftables features that the per-VM limits need, which some kernels lack. This table is only
/// checked with `nft -c`, never installed.
constexpr const char* limit_features = R"(table ip blixard_try {
  set a { type ifname; size 1; flags dynamic,timeout; timeout 1m; }
  set b { type ipv4_addr; size 1; flags dynamic; }
  chain c {
    update @a { iifname limit rate over 1/second burst 1 packets } drop
    ct state new add @b { ip saddr ct count over 1 } drop
  }
}
)";
/// The minimum interval between checks, for hosts whose configuration changes constantly.
constexpr auto check_interval_min = 500ms;
constexpr auto check_interval_max = 10s;  // upper bound if checks are slow
/// Every Nth poll is a full check that also covers what the kernel should have announced.
constexpr unsigned polls_per_full_check = 6;
/// Limits the size of the problems that are reported to the cluster. The log has all of them.
constexpr std::size_t problems_max_bytes = 1500;
constexpr std::size_t failed_max_bytes = 300;  // limits the message about unavailable ports
/// The text is constant because every change to it is replicated to all nodes. The tools' own
/// messages vary, because they cite input lines.
constexpr const char* setup_failed_message =
    "part of the network setup failed on this host: see the node's log";

}  // namespace

host_network::host_network(reconciler by, host here, logger log,
                           std::shared_ptr<private_namespace> space,
                           std::chrono::milliseconds poll_interval)
    : reconciler_(std::move(by)),
      here_(std::move(here)),
      log_(std::move(log)),
      namespace_(std::move(space)),
      poll_interval_(poll_interval),
      responder_(namespace_.get()) {
  worker_.start_or_retry([this] { run(); });
  if (namespace_)
    uplink_watch_.emplace(namespace_->host_uplink(),
                          [this](const std::string& problem) { on_uplink_changed(problem); });
}

host_network::~host_network() { stop(); }

void host_network::stop() {
  worker_.request_stop();
  uplink_watch_.reset();
  worker_.stop();
}

void host_network::on_uplink_changed(const std::string& problem) {
  problem.empty() ? log_.info("slirp4netns was restarted") : log_.warn(problem);
  {
    const std::scoped_lock hold{mutex_};
    uplink_problem_ = problem;
    uplink_restarted_ = problem.empty();
  }
  worker_.wake();
}

void host_network::update(state::host_view now, bool is_current) {
  {
    const std::scoped_lock hold{mutex_};
    // A partly replayed log lacks some running VMs, whose interfaces would be disconnected.
    if ((!latest_.nodes && !is_current) || now == latest_) return;
    std::swap(latest_, now);
  }
  worker_.wake();
}

std::vector<std::string> host_network::problems() {
  const auto responder_problem = responder_.problem();
  const std::scoped_lock hold{mutex_};
  std::vector<std::string> out{uplink_problem_};
  out.insert(out.end(), setup_failures_.begin(), setup_failures_.end());
  out.push_back(responder_problem);
  out.insert(out.end(), problems_.begin(), problems_.end());
  std::erase(out, "");
  return out;
}

std::optional<pb::NodeLans> host_network::lans() {
  const std::scoped_lock hold{mutex_};
  return lans_;
}

void host_network::cover(std::shared_ptr<floating_addresses> addresses) {
  const std::scoped_lock hold{mutex_};
  floating_ = std::move(addresses);
}

std::string host_network::probe_port(ipv4 address, std::uint16_t port) const {
  auto answer = port_answer::silent;
  const auto probed = vm::run_in_namespace(namespace_ ? namespace_->path() : "",
                                           [&] { answer = network::probe_port(address, port); });
  if (!probed) return "the port was not tested: " + probed.error().message;
  return "node " + std::to_string(here_.self.value()) + " tested port " + std::to_string(port) +
         " of " + to_text(address) + ": " + std::string{meaning_of(answer)};
}

void host_network::leave() {
  stop();
  if (namespace_)
    namespace_->end();
  else
    reconciler_.remove_all();
}

void host_network::run() {
  if (namespace_) namespace_->attach_thread();
  events_ = std::make_unique<kernel_events>();
  next_poll_ = steady::now() + poll_interval_;
  for (wakeup o; wait(o); o = {}) handle_wakeup(std::move(o));
}

/// Waits for the next wakeup. Returns false if the thread must stop.
bool host_network::wait(wakeup& out) {
  const auto begin = steady::now();
  const bool watch_tables = begin >= next_table_check_;
  const bool watch_routing = begin >= next_routing_check_;
  std::array<pollfd, 3> fds{{{worker_.wake_fd(), POLLIN, 0},
                             {watch_tables ? events_->tables() : -1, POLLIN, 0},
                             {watch_routing ? events_->routing() : -1, POLLIN, 0}}};
  auto until = next_poll_;
  if (!watch_tables) until = std::min(until, next_table_check_);
  if (!watch_routing) until = std::min(until, next_routing_check_);
  const auto wait_ms = std::chrono::ceil<std::chrono::milliseconds>(until - begin).count();
  if (const thread_watch::idle waiting;
      ::poll(fds.data(), fds.size(), static_cast<int>(std::max<long>(wait_ms, 0))) > 0 &&
      !is_urgent())
    ::poll(nullptr, 0, static_cast<int>(batch_delay.count()));
  eventfd_t times = 0;
  (void)::eventfd_read(worker_.wake_fd(), &times);
  out.is_poll_due = steady::now() >= next_poll_;
  if (watch_tables) events_->read_table_events(out.changes);
  if (watch_routing) events_->read_routing_events(out.changes, plan_.routes);
  const std::scoped_lock hold{mutex_};
  out.view = latest_;
  out.uplink_restarted = std::exchange(uplink_restarted_, false);
  return !worker_.is_stopping();
}

bool host_network::is_urgent() {
  std::unique_lock hold{mutex_};
  const auto now = latest_;
  hold.unlock();
  return has_handover(desired_, now);
}

void host_network::handle_wakeup(wakeup&& o) {
  const auto begin = steady::now();
  if (o.is_poll_due) next_poll_ = begin + poll_interval_;
  if (o.changes.own_table_changed) next_table_check_ = begin + check_interval_min;
  // Occasionally also check for changes that the kernel should have announced.
  const bool is_full_check =
      o.is_poll_due && (!events_->is_fully_subscribed() || ++polls_ % polls_per_full_check == 0);
  const bool has_updates = o.changes.own_table_changed || o.changes.routing_changed;
  if (o.changes.other_table_changed) reconciler_.drain_table_events();
  const bool check_routes = o.is_poll_due || o.changes.routes_changed || !desired_.nodes;
  const auto routes = check_routes ? kernel_routes::read : kernel_routes::skip;
  auto missing = o.is_poll_due || has_updates ? reconciler_.find_missing(is_full_check, routes)
                                              : std::set<component>{};
  if (o.is_poll_due || o.changes.routing_changed) reconciler_.remove_unused_taps();
  // Steps that failed are retried at every poll.
  const bool should_retry = o.is_poll_due && !last_error_.empty();
  // Restore the table before anything else, because VMs have no firewall until then.
  const bool has_no_firewall = missing.contains(component::table);
  if (has_no_firewall) apply();
  const auto change = desired_.advance(std::move(o.view), [this](const auto* old, const auto* now) {
    planner_.update_vm(old, now);
  });
  bool changed = change == state_change::nearby || o.uplink_restarted;
  const bool check_kernel = check_routes || o.changes.routing_changed;
  if (check_routes) routes_ = routes_of_host();
  if (check_kernel || !lan_links_) read_lans();
  if (changed || check_kernel)
    changed = inspect_host(changed || o.is_poll_due, check_kernel) || changed;
  if (changed || o.is_poll_due) changed = update_arrivals() || changed;
  if (o.changes.routing_changed)
    next_routing_check_ =
        begin + std::clamp<steady::duration>(10 * (steady::now() - begin), check_interval_min,
                                             check_interval_max);
  if (changed || should_retry) planner_.replan(desired_, here_);
  if (changed || should_retry || change == state_change::distant ||
      (!missing.empty() && !has_no_firewall))
    apply();
  if (changed) read_lans();  // applying the plan changes the links
  if (desired_.nodes && (changed || check_kernel)) report_lans();
  if (o.changes.is_table_change_assumed)
    missing.erase(component::table);  // there is no evidence of interference
  report_missing(missing, o.changes);
  inspect_firewalls(o, is_full_check);
  if (o.is_poll_due && !plan_.taps.empty()) count_blocked_host_access();
}

void host_network::report_missing(const std::set<component>& missing,
                                  const network_changes& changes) {
  const auto now = steady::now();
  for (const auto what : missing) {
    const auto by = changes.by.find(what);
    const auto who = by == changes.by.end() ? std::string{} : by->second;
    std::string why;
    if (what == component::forwarding)
      for (const auto& f : all_forwarding)
        if (const auto file = file_that_sets(std::string{f.name}, "0"); !file.empty())
          why = file + " sets " + std::string{f.name} + " to 0";
    if (interference_.note(what, who, why, now))
      log_.info("restoring " + std::string{name_of(what)} +
                (who.empty() ? " (found missing)" : " (removed by " + who + ")"));
  }
  report_problems(interference_problems_, interference_.messages(now));
}

/// Checks the host's listening ports, routes and bridges. Returns true if the plan must be
/// recomputed.
bool host_network::inspect_host(bool check_ports, bool check_kernel) {
  auto taken = check_ports ? taken_ports(wanted_ports(desired_, here_.self)) : here_.taken;
  if (namespace_)
    for (const auto& [forward, id] : namespace_->host_uplink().forwards())
      taken.erase(forward.port);
  std::vector<std::string> found;
  found.reserve(taken.size());
  for (const auto& [port, program] : taken)
    found.push_back("port " + std::to_string(port.number) + (port.udp ? " (UDP)" : "") +
                    " of this host is not forwarded to its VM: " + program + " uses it");
  if (namespace_)
    for (const auto port : hidden_ports(desired_, here_.self))
      found.push_back("port " + std::to_string(port) +
                      " of 127.0.0.1 is not forwarded to its VM: another VM publishes it");
  std::set<std::string> unavailable_networks;
  for (const auto& [network, why] : conflicting_networks(desired_.networks, routes_)) {
    unavailable_networks.insert(network);
    found.push_back(why);
  }
  if (plan_.forwards)
    for (auto& line : conflicting_settings(routes_)) found.push_back(std::move(line));
  for (auto& line : service_conflicts(desired_)) found.push_back(std::move(line));
  std::set<std::string> not_floating;
  for (const auto& [address, why] :
       floating_conflicts(desired_, lan_links_.value_or(kernel_state{}))) {
    not_floating.insert(address);
    found.push_back(why);
  }
  const auto bridges = wanted_bridges(desired_, here_.self);
  auto current = bridge_mtus(bridges);
  for (const auto& name : bridges)
    if (!current.contains(name))
      found.push_back("this host has no bridge '" + name +
                      "', so VMs on it have no connectivity: `ip link add " + name +
                      " type bridge` creates it");
  report_problems(conflicts_, std::move(found));
  const auto before = here_;
  here_.taken = std::move(taken);
  here_.not_floating = std::move(not_floating);
  here_.unavailable_networks = std::move(unavailable_networks);
  here_.bridges = std::move(current);
  if (check_kernel) inspect_kernel();
  return before != here_;
}

/// Returns true if `here_.arrivals` has changed.
bool host_network::update_arrivals() {
  const auto now = steady::now();
  for (const auto& tap : plan_.incoming_taps) arrivals_[tap] = now;
  desired_.each_nearby_vm([&](const pb::Vm& vm) {
    if (!is_migrating_to(vm, here_.self)) return;
    for (const auto& nic : vm.nics()) arrivals_[vm::tap_name(generated_mac_of(nic))] = now;
  });
  std::erase_if(arrivals_, [&](const auto& one) { return now - one.second > arrival_time; });
  std::set<std::string> taps;
  for (const auto& [tap, since] : arrivals_) taps.insert(tap);
  return std::exchange(here_.arrivals, taps) != taps;
}

void host_network::read_lans() {
  lan_links_ = uses_lans(desired_, here_) ? read_kernel_state() : std::nullopt;
}

void host_network::report_lans() {
  if (!lan_links_ && uses_lans(desired_, here_)) return;  // the read has failed
  auto report = lan_report(desired_, here_, lan_links_.value_or(kernel_state{}));
  report.MergeFrom(bridges_);
  const std::scoped_lock hold{mutex_};
  lans_ = std::move(report);
}

/// Reads the kernel's capabilities and limits, and the host's other networks.
void host_network::inspect_kernel() {
  if (!std::exchange(kernel_probed_, true)) {
    const auto accepts = [](const char* table) {
      return run_tool({find_tool("nft"), "-c", "-f", "-"}, table).ok();
    };
    here_.supports_guest_limits = accepts(limit_features);
    here_.has_bridge_firewall = accepts(bridge_firewall_probe);
  }
  const auto conntrack_max = read_sysctl("netfilter/nf_conntrack_max");
  std::uint32_t table_size = 0;
  std::from_chars(conntrack_max.data(), conntrack_max.data() + conntrack_max.size(), table_size);
  if (table_size != 0) here_.connections_max = std::max(table_size / conntrack_shares, 256U);
  if (namespace_) return bridges_.set_lists_bridges(true);  // it has no other networks
  here_.cloud_router = cloud_router(routes_);
  const auto current = read_kernel_state();
  if (!current) return;
  bridges_ = bridge_report(*current);
  const auto networks = networks_of_host(*current, default_route_links(routes_));
  here_.isolated4 = reconciler_.is_router(false) ? std::set<std::string>{} : networks;
  here_.isolated6 = reconciler_.is_router(true) ? std::set<std::string>{} : networks;
  here_.bridge_macs.clear();
  for (const auto& name : networks)
    if (const auto& l = current->links.at(name); l.kind == "bridge")
      here_.bridge_macs[name] = l.mac;
}

/// Reports when a VM has reached its connection limit, because the cause is invisible in the guest.
std::vector<std::string> host_network::connection_limit_problems() {
  const auto refused_now = refused_flows("crowded");
  if (refused_now <= std::exchange(refused_flows_, refused_now)) return {};
  return {
      "a VM on this node has reached its connection limit, so new connections are rejected: the "
      "limit per VM is " +
      std::to_string(here_.connections_max) +
      ", divided equally among its addresses; raise `sysctl net.netfilter.nf_conntrack_max` to "
      "allow more"};
}

void host_network::count_blocked_host_access() {
  const auto now = refused_flows("blocked");
  const auto before = std::exchange(blocked_in_tables_, now);
  blocked_total_ += now < before ? now : now - before;  // rewriting a table resets its counter
}

/// Checks for blocking firewalls. The result is only reported and does not affect the plan.
void host_network::inspect_firewalls(const wakeup& o, bool is_full_check) {
  if (is_full_check && here_.supports_guest_limits)
    report_problems(connection_limit_problems_, connection_limit_problems());
  firewalls_changed_ = firewalls_changed_ || o.changes.other_table_changed || is_full_check;
  if (firewalls_checked_ && !(o.is_poll_due && firewalls_changed_)) return;
  firewalls_checked_ = desired_.has_vms();
  firewalls_changed_ = false;
  report_problems(firewall_problems_,
                  firewalls_checked_ ? firewall_conflicts(here_) : std::vector<std::string>{});
}

void host_network::report_problems(std::vector<std::string>& known,
                                   std::vector<std::string> found) {
  if (known == found) return;
  for (const auto& line : found)
    if (std::ranges::find(known, line) == known.end()) log_.warn(line);
  known = std::move(found);
  std::vector<std::string> all;
  std::size_t bytes = 0;
  for (const auto* lines :
       {&conflicts_, &interference_problems_, &connection_limit_problems_, &firewall_problems_})
    for (const auto& line : *lines)
      if (bytes + line.size() < problems_max_bytes) bytes += all.emplace_back(line).size();
  const std::scoped_lock hold{mutex_};
  problems_ = std::move(all);
}

std::set<port_forward> host_network::wanted_forwards(bool has_overlay) const {
  std::set<port_forward> out;
  if (here_.has_tunnel && !here_.address.empty()) out.insert({{tunnel_port, true}, false});
  if (has_overlay && !here_.address.empty()) out.insert({{overlay_port, true}, false});
  for (const auto& port : desired_.service_ports()) out.insert({port, false});
  desired_.each_nearby_vm([&](const pb::Vm& vm) {
    if (!receives_traffic(vm)) return;
    for (const auto& p : vm.spec().publish())
      out.insert({{static_cast<std::uint16_t>(p.host()), p.udp()}, false});
  });
  desired_.each_nearby_vm([&](const pb::Vm& vm) {
    if (node_id{vm.node()} != here_.self) return;
    for (const auto& p : vm.spec().ports()) {
      const host_port port{static_cast<std::uint16_t>(p.host()), false};
      if (!out.contains({port, false})) out.insert({port, true});
    }
  });
  std::erase_if(out, [this](const auto& forward) { return here_.taken.contains(forward.port); });
  return out;
}

void host_network::apply() {
  // Close ports that are no longer published before the table changes, and open new ports
  // afterwards. Otherwise a port could briefly expose to the LAN a VM that forwards it only from
  // 127.0.0.1.
  const auto forwards = namespace_ ? wanted_forwards(plan_.has_overlay) : std::set<port_forward>{};
  if (namespace_) namespace_->host_uplink().remove_forwards_except(forwards);
  auto error_text = reconciler_.apply(plan_, here_);
  std::vector<std::string> failures;
  if (!error_text.empty()) failures.emplace_back(setup_failed_message);
  if (const auto notices = reconciler_.take_notices(); !notices.empty()) log_.info(notices);
  if (namespace_)
    if (const auto failed = namespace_->host_uplink().add_forwards(forwards); !failed.empty()) {
      error_text += (error_text.empty() ? "" : "; ") + failed;
      failures.push_back(failed.substr(0, failed_max_bytes));
    }
  responder_.serve(std::make_shared<const directory>(desired_, here_));
  if (error_text != last_error_) {
    if (error_text.empty())
      log_.info("VM networking has recovered");
    else
      log_.warn("VM network setup failed: " + error_text);
  }
  last_error_ = std::move(error_text);
  const std::scoped_lock hold{mutex_};
  setup_failures_ = std::move(failures);
  if (!floating_ || !reconciler_.has_filter_of(plan_)) return;
  std::set<std::string> covered;
  for (const auto& side : plan_.policies)
    covered.insert(side.floating.begin(), side.floating.end());
  floating_->set_covered(std::move(covered));
}

}  // namespace blixard::network
