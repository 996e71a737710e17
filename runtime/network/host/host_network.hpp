// Keeps the host's part of the cluster's networks as the replicated state has it, whatever the
// host's other programs do: hears what has changed there and here, and a thread of its own plans
// and carries out, many changes at a time.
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

  /// `space`: where the network is; null: on the host, as the calling thread is. `look_every`: at
  /// what the kernel does not tell of by itself.
  host_network(reconciler by, host here, log note,
               std::shared_ptr<private_namespace> space = nullptr,
               std::chrono::milliseconds look_every = std::chrono::seconds{10});
  /// What was made stays: VMs outlive the daemon.
  ~host_network();
  host_network(const host_network&) = delete;
  host_network& operator=(const host_network&) = delete;

  /// The replicated state is this by now. `is_current`: it is that of the cluster, not a part of
  /// the log that a node which has just started reads again; nothing is done before that was so
  /// once. Returns at once. Any thread.
  void hear(state::host_view now, bool is_current);
  /// What others on this host have that is in the way of the network now: for a person, one
  /// sentence each. Any thread.
  [[nodiscard]] std::vector<std::string> problems();
  /// Whether a VM of this host listens there, for a person. Any thread; blocks for a second at
  /// most.
  [[nodiscard]] std::string probe_port(ipv4 address, std::uint16_t port) const;
  /// The node has left its cluster: everything of it goes, and nothing comes after this. Blocks.
  void leave();

 private:
  using steady = std::chrono::steady_clock;
  /// What the thread was woken for.
  struct occasion {
    state::host_view heard;
    bool uplink_is_new = false;
    bool is_time = false;
    updates told;
  };

  void run();
  [[nodiscard]] bool wait(occasion& out);
  [[nodiscard]] bool is_urgent();
  void attend_to(occasion&& o);
  void tell_of_missing(const std::set<part>& missing, const updates& told);
  void on_uplink(const std::string& problem);
  /// False: nothing has changed that networks follow from.
  bool take_in(state::host_view&& now);
  void work();
  void carry_out();
  [[nodiscard]] bool look_around(bool at_ports, bool at_routes);
  void look_at_host();
  void look_at_firewalls(const occasion& o, bool is_turn);
  [[nodiscard]] std::vector<std::string> crowded();
  void tell_of(std::vector<std::string>& known, std::vector<std::string> found);
  void stop();
  /// Ports of the host that lead to VMs by way of the space.
  [[nodiscard]] std::set<way_in> ways_in(bool has_overlay) const;

  reconciler reconciler_;  // the thread's, until it has ended
  host here_;
  const log note_;
  const std::shared_ptr<private_namespace> space_;
  const std::chrono::milliseconds look_every_;
  std::unique_ptr<kernel_events> updates_;
  steady::time_point next_look_, next_tables_, next_rest_;
  unsigned looks_ = 0;
  picture picture_;
  plan plan_;  // as last carried out
  responder responder_;
  undone undone_;
  std::string last_error_report_;
  bool knows_firewalls_ = false, firewalls_changed_ = false;
  std::string routes_;  // of the host, at the last look
  bool knows_kernel_ = false;
  std::uint64_t refused_ = 0;  // connections of VMs that had too many
  // As last said: what others have, firewalls, who takes away what is ours, and VMs without room.
  std::vector<std::string> in_the_way_, firewalls_, taken_away_, crowded_;

  const unique_fd wake_;
  std::mutex mutex_;        // protects what follows
  state::host_view heard_;  // the latest
  std::vector<std::string> problems_, failed_;
  std::string uplink_problem_;
  bool uplink_is_new_ = false;
  bool stopping_ = false;
  std::thread thread_;
  std::optional<uplink_watch> watch_;
};

}  // namespace blixard::network
