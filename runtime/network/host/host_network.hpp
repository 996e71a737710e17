// Keeps this host's network configuration in line with the replicated state, even if other programs
// modify it. A dedicated thread waits for changes in the cluster state or in the kernel, collects
// them into batches, computes a plan and applies it.
#pragma once

#include <chrono>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "runtime/network/host/interference.hpp"
#include "runtime/network/host/private_namespace.hpp"
#include "runtime/network/host/reconciler.hpp"
#include "runtime/network/host/responder.hpp"
#include "runtime/network/plan/desired_state.hpp"

namespace blixard::network {

class host_network {
 public:
  using log = std::function<void(const char* level, const std::string& line)>;

  /// `space` is the private namespace that contains the network; null means the calling thread's
  /// namespace. `look_every` is the polling interval for changes that the kernel does not announce.
  host_network(reconciler by, host here, log note,
               std::shared_ptr<private_namespace> space = nullptr,
               std::chrono::milliseconds look_every = std::chrono::seconds{10});
  /// Leaves the network configuration in place, because VMs outlive the node process.
  ~host_network();
  host_network(const host_network&) = delete;
  host_network& operator=(const host_network&) = delete;

  /// Passes in the latest replicated state. `is_current` is false while a node that has just
  /// started is still replaying its log. Calls are ignored until `is_current` has been true once.
  /// Does not block. Thread-safe.
  void hear(state::host_view now, bool is_current);
  /// Returns the current network problems on this host, one message each. Thread-safe.
  [[nodiscard]] std::vector<std::string> problems();
  /// Tests whether a VM on this host listens on the port, and returns the result as a message.
  /// Blocks for at most one second. Thread-safe.
  [[nodiscard]] std::string probe_port(ipv4 address, std::uint16_t port) const;
  /// Removes the whole network configuration and stops the thread. Call it when the node has left
  /// its cluster. Blocks.
  void leave();

 private:
  using steady = std::chrono::steady_clock;
  /// The reasons for which the thread woke up.
  struct occasion {
    state::host_view view;
    bool uplink_is_new = false;
    bool is_time = false;
    network_changes changes;
  };

  void run();
  [[nodiscard]] bool wait(occasion& out);
  [[nodiscard]] bool is_urgent();
  void attend_to(occasion&& o);
  void tell_of_missing(const std::set<part>& missing, const network_changes& changes);
  void on_uplink(const std::string& problem);
  /// Stores the new state. Returns true if it differs in a way that affects networking.
  bool take_in(state::host_view&& now);
  void work();
  void carry_out();
  [[nodiscard]] bool look_around(bool at_ports, bool at_routes);
  void look_at_host();
  void look_at_firewalls(const occasion& o, bool is_turn);
  [[nodiscard]] std::vector<std::string> crowded();
  void tell_of(std::vector<std::string>& known, std::vector<std::string> found);
  void stop();
  /// Returns the host ports that must be forwarded into the private namespace.
  [[nodiscard]] std::set<way_in> ways_in(bool has_overlay) const;

  reconciler reconciler_;  // used only by the thread while it runs
  host here_;
  const log note_;
  const std::shared_ptr<private_namespace> space_;
  const std::chrono::milliseconds look_every_;
  std::unique_ptr<kernel_events> updates_;
  steady::time_point next_look_, next_tables_, next_rest_;
  unsigned looks_ = 0;
  picture picture_;
  plan plan_;  // the plan that was applied last
  responder responder_;
  undone undone_;
  std::string last_error_report_;
  bool knows_firewalls_ = false, firewalls_changed_ = false;
  std::string routes_;  // output of routes_of_host() at the last check
  bool knows_kernel_ = false;
  std::uint64_t refused_ = 0;  // connections rejected by the per-VM limit, at the last check
  // The problems last reported: conflicts, blocking firewalls, interference by other programs, and
  // VMs at their connection limit.
  std::vector<std::string> in_the_way_, firewalls_, taken_away_, crowded_;

  const unique_fd wake_;
  std::mutex mutex_;        // protects the members below
  state::host_view heard_;  // the latest replicated state
  std::vector<std::string> problems_, failed_;
  std::string uplink_problem_;
  bool uplink_is_new_ = false;
  bool stopping_ = false;
  std::thread thread_;
  std::optional<uplink_watch> watch_;
};

}  // namespace blixard::network
