// Keeps this host's network configuration in line with the replicated state, even if other programs
// modify it. A dedicated thread waits for changes in the cluster state or in the kernel, collects
// them into batches, computes a plan and applies it.
#pragma once

#include <atomic>
#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "runtime/base/os/log.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/network/host/floating_addresses.hpp"
#include "runtime/network/host/interference.hpp"
#include "runtime/network/host/kernel_state.hpp"
#include "runtime/network/host/private_namespace.hpp"
#include "runtime/network/host/reconciler.hpp"
#include "runtime/network/host/responder.hpp"
#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/host_routes.hpp"
#include "runtime/network/plan/planner.hpp"

namespace blixard::network {

class host_network {
 public:
  /// `space` is the private namespace that contains the network; null means the calling thread's
  /// namespace. `poll_interval` is the polling interval for changes that the kernel does not
  /// announce.
  host_network(reconciler by, host here, logger log,
               std::shared_ptr<private_namespace> space = nullptr,
               std::chrono::milliseconds poll_interval = std::chrono::seconds{10});
  /// Leaves the network configuration in place, because VMs outlive the node process.
  ~host_network();
  host_network(const host_network&) = delete;
  host_network& operator=(const host_network&) = delete;

  /// Passes in the latest replicated state. `is_current` is false while a node that has just
  /// started is still replaying its log. Calls are ignored until `is_current` has been true once.
  /// Does not block. Thread-safe.
  void update(state::host_view now, bool is_current);
  /// Returns the current network problems on this host, one message each. Thread-safe.
  [[nodiscard]] std::vector<std::string> problems();
  /// Returns what this host can do on LANs; nothing until it has seen the state. Thread-safe.
  [[nodiscard]] std::optional<pb::NodeLans> lans();
  /// Returns how many attempts of guests to use their host's access were blocked, as of the last
  /// poll. Never decreases. Thread-safe.
  [[nodiscard]] std::uint64_t blocked_host_access() const { return blocked_total_.load(); }
  /// Tells `addresses` which floating addresses the firewall covers. Call it before update().
  void cover(std::shared_ptr<floating_addresses> addresses);
  /// Tests whether a VM on this host listens on the port, and returns the result as a message.
  /// Blocks for at most one second. Thread-safe.
  [[nodiscard]] std::string probe_port(ipv4 address, std::uint16_t port) const;
  /// Removes the whole network configuration and stops the thread. Call it when the node has left
  /// its cluster. Blocks.
  void leave();

 private:
  using steady = std::chrono::steady_clock;
  /// The reasons for which the thread woke up.
  struct wakeup {
    state::host_view view;
    bool uplink_restarted = false;
    bool is_poll_due = false;
    network_changes changes;
  };

  void run();
  [[nodiscard]] bool wait(wakeup& out);
  [[nodiscard]] bool is_urgent();
  void handle_wakeup(wakeup&& o);
  void report_missing(const std::set<component>& missing, const network_changes& changes);
  void on_uplink_changed(const std::string& problem);
  void apply();
  [[nodiscard]] bool inspect_host(bool check_ports, bool check_kernel);
  void inspect_kernel();
  [[nodiscard]] bool update_arrivals();
  void read_lans();
  void report_lans();
  void inspect_firewalls(const wakeup& o, bool is_full_check);
  [[nodiscard]] std::vector<std::string> connection_limit_problems();
  void count_blocked_host_access();
  void report_problems(std::vector<std::string>& known, std::vector<std::string> found);
  void stop();
  /// Returns the host ports that must be forwarded into the private namespace.
  [[nodiscard]] std::set<port_forward> wanted_forwards(bool has_overlay) const;

  reconciler reconciler_;  // used only by the thread while it runs
  host here_;
  const logger log_;
  const std::shared_ptr<private_namespace> namespace_;
  const std::chrono::milliseconds poll_interval_;
  std::unique_ptr<kernel_events> events_;
  steady::time_point next_poll_, next_table_check_, next_routing_check_;
  unsigned polls_ = 0;
  desired_state desired_{here_.self};
  std::optional<kernel_state> lan_links_;  // as last read; empty while no LAN is in use
  planner planner_;
  const plan& plan_ = planner_.current();
  responder responder_;
  interference_tracker interference_;
  std::string last_error_;
  bool firewalls_checked_ = false, firewalls_changed_ = false;
  host_routes routes_;  // at the last check
  bool kernel_probed_ = false;
  std::map<std::string, steady::time_point> arrivals_;  // taps, and when they were last incoming
  std::uint64_t refused_flows_ = 0;  // connections rejected by the per-VM limit, at the last check
  std::uint64_t blocked_in_tables_ = 0;           // the counter `blocked`, at the last poll
  std::atomic<std::uint64_t> blocked_total_ = 0;  // written only by the thread
  pb::NodeLans bridges_;                          // the last bridge_report()
  // The problems last reported: conflicts, blocking firewalls, interference by other programs, and
  // VMs at their connection limit.
  std::vector<std::string> conflicts_, firewall_problems_, interference_problems_,
      connection_limit_problems_;

  std::mutex mutex_;         // protects the members below
  state::host_view latest_;  // the latest replicated state
  std::vector<std::string> problems_, setup_failures_;
  std::optional<pb::NodeLans> lans_;
  std::shared_ptr<floating_addresses> floating_;
  std::string uplink_problem_;
  bool uplink_restarted_ = false;
  worker worker_{"blixard-net"};
  std::optional<uplink_watch> uplink_watch_;
};

}  // namespace blixard::network
