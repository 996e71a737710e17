// Connects the node's private network namespace to the host through slirp4netns, and forwards host
// ports into the namespace. slirp4netns outlives the node process, which restarts it if it exits.
#pragma once

#include <chrono>
#include <compare>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/network/host/persistent_process.hpp"
#include "runtime/network/plan/desired_state.hpp"

namespace blixard::network {

/// A host port that is forwarded into the namespace.
struct port_forward {
  host_port port;
  bool only_localhost = false;
  friend auto operator<=>(const port_forward&, const port_forward&) = default;
};

class uplink {
 public:
  /// The DNS server of slirp4netns, as seen from inside the namespace.
  static constexpr const char* name_server = "10.0.2.3";

  /// `directory` holds the API socket and the record by which a later incarnation finds the
  /// process.
  explicit uplink(std::string directory) : directory_(std::move(directory)) {}

  /// Adopts the slirp4netns of an earlier incarnation, or starts a new one. `space` is a process
  /// inside the namespace.
  [[nodiscard]] tl::expected<void, error> open(const persistent_process& space);
  /// Restarts slirp4netns. The calling thread must be on the host's network, and the process must
  /// already have joined the user namespace.
  [[nodiscard]] tl::expected<void, error> restart_process();
  /// Returns a pidfd that becomes readable when slirp4netns exits. Invalid if it has already
  /// exited.
  [[nodiscard]] unique_fd process() const;
  void end();

  /// Removes all port forwards that are not in `wanted`.
  void remove_forwards_except(const std::set<port_forward>& wanted) const;
  /// Adds the missing port forwards. Returns an error message, or an empty string on success.
  [[nodiscard]] std::string add_forwards(const std::set<port_forward>& wanted) const;
  /// Adds one port forward if it is missing. Returns false if the port cannot be opened.
  [[nodiscard]] bool add_forwards(const port_forward& one) const;
  /// Returns the current port forwards with their slirp4netns ids.
  [[nodiscard]] std::map<port_forward, std::uint64_t> forwards() const;

 private:
  [[nodiscard]] tl::expected<void, error> start(bool in_user_namespace);
  [[nodiscard]] std::string call_api(const std::string& request) const;
  [[nodiscard]] bool add(const port_forward& forward) const;

  std::string directory_;
  persistent_process namespace_holder_, process_;
};

/// Returns the delay before a restart. `before` is the previous delay, and `lived` is how long the
/// process ran.
[[nodiscard]] std::chrono::seconds next_restart_delay(std::chrono::seconds before,
                                                      std::chrono::seconds lived);

/// Restarts slirp4netns whenever it exits, for the lifetime of this object.
class uplink_watch {
 public:
  /// Called on the watcher's thread with a problem message. An empty message means that slirp4netns
  /// is running again and has no port forwards yet.
  using problem_handler = std::function<void(const std::string& problem)>;

  /// The calling thread must be on the host's network.
  uplink_watch(uplink& watched, problem_handler t);

 private:
  void run();
  /// Waits until the process exits. Returns false if the thread must stop.
  [[nodiscard]] bool wait_for(const unique_fd& process);

  uplink& uplink_;
  const problem_handler on_problem_;
  worker worker_{"blixard-uplink"};
};

}  // namespace blixard::network
