// Serves DHCP, DHCPv6 and DNS on the interfaces of this host's VMs, in a dedicated thread.
//
//   guest ──► one socket per protocol ──► directory ──► guest
//                                     └──► upstream DNS servers ──► guest
//
// A guest that floods the responder harms only itself: the nftables filter rate-limits each guest,
// and pending upstream queries are evicted fairly (dns_forwarder.hpp). The responder uses a fixed
// share of the node's file descriptors (os/descriptors.hpp), regardless of the number of VMs. The
// exception is three sockets per network with a local VM, which count against the share for VMs.
#pragma once

#include <cstddef>
#include <memory>
#include <mutex>

#include "runtime/base/os/worker.hpp"
#include "runtime/network/host/private_namespace.hpp"
#include "runtime/network/services/directory.hpp"

namespace blixard::network {

class responder {
 public:
  /// `space` is the private namespace that contains the interfaces, or null for the host's
  /// namespace. It must outlive the responder.
  explicit responder(const private_namespace* space = nullptr);

  /// Replaces the directory that is served. The interfaces and their addresses must already exist.
  /// Thread-safe.
  void serve(std::shared_ptr<const directory> all);
  /// Returns why guests get no replies, or an empty string if there is no problem. Thread-safe.
  [[nodiscard]] std::string problem();

 private:
  class server;
  void run();

  const private_namespace* namespace_;
  std::mutex mutex_;  // protects the members below
  std::shared_ptr<const directory> next_directory_;
  std::string problem_;
  worker worker_{"blixard-names"};
};

}  // namespace blixard::network
