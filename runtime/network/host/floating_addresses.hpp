// Holds the floating addresses that the cluster has given to this node (runtime/state/rules/
// network/services.hpp).
//
// An address is added with a lifetime that ends before the node's lease, and is renewed with the
// lease. The kernel therefore removes it before another node can get it, even if this process is
// killed, stopped or cut off. The lifetime is relative, so a process that is stopped between
// reading the lease and the system call could add an address too late. It then removes it at once,
// without announcing it.
//
// The work has its own thread, because a change to the firewall can take seconds.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <mutex>
#include <set>
#include <string>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/worker.hpp"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/guard/shared/lease.hpp"
#include "runtime/state/tables/host_view.hpp"

namespace blixard::network {

/// Returns the lifetime in seconds for an address that must be gone within `lease_ns`; 0 if there
/// is none. The kernel's timer can be late by an eighth of the time, plus a second.
[[nodiscard]] constexpr std::uint32_t address_lifetime(std::uint64_t lease_ns) noexcept {
  const auto seconds = static_cast<std::uint32_t>(lease_ns / 9 * 8 / 1'000'000'000);
  return seconds == 0 ? 0 : seconds - 1;
}

/// All functions are thread-safe. The thread that constructs the object must be in the host's
/// network namespace. The destructor leaves the addresses in place until the lease ends, so that
/// they survive a restart.
class floating_addresses {
 public:
  floating_addresses(node_id self, std::function<vm::lease_value()> lease, logger log);

  /// Passes in the latest replicated state. Does not block.
  void update(state::host_view now);
  /// Sets the addresses that the firewall covers. Any other would expose the host's own programs.
  void set_covered(std::set<std::string> addresses);
  /// Returns the releases to report to the cluster. Each is repeated until the state reflects it.
  [[nodiscard]] std::vector<pb::AddressRelease> take_releases();
  /// Removes all addresses for good. Call it before the node declares itself down. Blocks.
  void give_up();

 private:
  using steady = std::chrono::steady_clock;
  struct held_address {
    std::uint64_t lease_ends_ns = 0;  // the lease that it was last renewed for
    std::uint64_t expires_ns = 0;
    std::uint64_t renewed_ns = 0;
    unsigned announcements = 0;
    bool has_failed = false;
  };
  struct release {
    pb::AddressRelease report;
    steady::time_point due;
  };

  void run();
  void reconcile(const state::host_view& view, const std::set<std::string>& covered);
  void hold(const ip_address& address, const std::string& link, std::uint64_t incarnation);
  void note_release(const pb::Service& service);

  const node_id self_;
  const std::function<vm::lease_value()> lease_;
  const logger log_;
  std::map<ip_address, held_address> held_;  // used only by the thread while it runs

  std::mutex mutex_;  // protects the members below
  state::host_view latest_;
  std::set<std::string> covered_;
  std::map<std::string, release> releases_;  // by address
  worker worker_{"blixard-address"};
};

}  // namespace blixard::network
