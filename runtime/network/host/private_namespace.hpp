// Networking for an unprivileged node: a private network namespace in which the node has root's
// network capabilities.
//
//   host ── slirp4netns ── tap0 │ bx1, VM interfaces, routes, nftables table: as on a host
//
// At startup the node process enters a user namespace, with the same user id and still on the
// host's network. Only the threads that manage VM networking join the network namespace. An idle
// holder process keeps the namespace alive, so VMs stay connected while the node process is down.
#pragma once

#include <string>
#include <tl/expected.hpp>

#include "messages/errc.hpp"
#include "runtime/network/host/persistent_process.hpp"
#include "runtime/network/host/uplink.hpp"

namespace blixard::network {

class private_namespace {
 public:
  /// Enters the user namespace, reusing that of an earlier incarnation if it still exists. Call it
  /// before the process starts any threads. An error names the missing requirement and is displayed
  /// after "restricted: ".
  [[nodiscard]] static tl::expected<private_namespace, error> enter(const std::string& data_dir);

  /// Destroys the namespace of an earlier incarnation and everything in it. The caller must own the
  /// data directory; otherwise another node process may be using the namespace.
  static void remove_leftovers(const std::string& data_dir);

  /// Returns the namespace's path in /proc, through which a VM's guard joins it (vm::launch_plan).
  [[nodiscard]] std::string path() const;
  /// Moves the calling thread into the network namespace.
  void attach_thread() const;
  [[nodiscard]] uplink& host_uplink() noexcept { return uplink_; }
  /// Destroys the namespace and everything in it.
  void end();

 private:
  explicit private_namespace(const std::string& directory);
  tl::expected<void, error> start_holder();
  [[nodiscard]] tl::expected<void, error> join_user_namespace() const;

  std::string directory_;
  persistent_process holder_;
  uplink uplink_;
};

}  // namespace blixard::network
