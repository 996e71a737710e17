// The network of a node that is not root: a network namespace of its own, in which it may do what
// root does on a host.
//
//   the host ── slirp4netns ── tap0 │ bx1, links of VMs, routes, the table: all as on a host
//
// The node's process is in a user namespace of its own from its start on, as the same user and on
// the host's network; threads that are to look after the VMs' network go over. The namespace is
// kept by a process that does nothing else, so that VMs keep their network while the daemon is
// away.
#pragma once

#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/network/host/persistent_process.hpp"
#include "runtime/network/host/uplink.hpp"

namespace blixard::network {

class private_namespace {
 public:
  /// Before the process has threads. Finds what a former life of the node has left. Errors: what is
  /// missing, in words that go behind "restricted: ".
  [[nodiscard]] static tl::expected<private_namespace, error> enter(const std::string& data_dir);

  /// Ends what is left of a former life's, with all that is in it. Only for who has the data
  /// directory: another process of the node may be using it.
  static void clear_away(const std::string& data_dir);

  /// For who joins it by itself: a VM's guard (vm::launch_plan).
  [[nodiscard]] std::string path() const;
  /// The calling thread is there from now on.
  void go_there() const;
  [[nodiscard]] uplink& way_out() noexcept { return uplink_; }
  /// Ends it, with all that is in it.
  void end();

 private:
  explicit private_namespace(const std::string& directory);
  tl::expected<void, error> start_keeper();
  [[nodiscard]] tl::expected<void, error> become_owner() const;

  std::string directory_;
  persistent_process keeper_;
  uplink uplink_;
};

}  // namespace blixard::network
