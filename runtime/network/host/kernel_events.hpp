// Receives netlink notifications about changes to the host's nftables tables, interfaces,
// addresses, routes and forwarding settings. A notification only triggers a check of the actual
// state, because many notifications are caused by the node's own changes.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "runtime/network/plan/counted_set.hpp"
#include "runtime/network/plan/netlink.hpp"

namespace blixard::network {

/// The kinds of objects that a node configures on its host.
enum class component { table, links, routes, forwarding };

struct network_changes {
  bool own_table_changed = false;  // our nftables table has changed, or may have
  bool is_table_change_assumed =
      false;  // own_table_changed is set only because notifications were lost
  bool other_table_changed = false;  // another program's table, such as a firewall, has changed
  bool routing_changed = false;      // an interface, address, route or sysctl has changed
  bool routes_changed = false;       // that may include a route, other than by our own additions
  /// The program that removed each kind of object, where it is known.
  std::map<component, std::string> by;
};

class kernel_events {
 public:
  /// Watches the calling thread's network namespace.
  kernel_events();

  /// These add the pending nftables and routing notifications, respectively, to `out`. Changes of
  /// our routes that agree with `wanted_routes` are ignored.
  void read_table_events(network_changes& out);
  void read_routing_events(network_changes& out, const counted_set& wanted_routes);
  /// File descriptors for poll(); -1 if the socket could not be opened.
  [[nodiscard]] int tables() const noexcept { return tables_.fd(); }
  [[nodiscard]] int routing() const noexcept { return routing_.fd(); }
  /// Returns false if a subscription failed, so that some changes are found only by polling.
  [[nodiscard]] bool is_fully_subscribed() const noexcept { return is_fully_subscribed_; }

 private:
  netlink tables_, routing_;
  bool is_fully_subscribed_ = true;
};

/// Distinguishes other programs' changes to our nftables tables from our own. Each run of `nft` is
/// one transaction, and the kernel sends its notification before `nft` exits, so counting
/// transactions is enough. The pid in a notification cannot be used, because it may belong to
/// another pid namespace.
class table_watch {
 public:
  /// Watches the calling thread's network namespace.
  table_watch();

  /// Reads pending notifications. Call it often, or the kernel drops some of them.
  void drain();
  /// Call these before and after each run of `nft` that changes our tables.
  void begin_own_change() { drain(); }
  void end_own_change(bool succeeded);

  /// Returns true if another program has, or may have, changed our tables since the last call.
  [[nodiscard]] bool take_foreign_change();
  /// Returns true if one of our own changes overflowed the socket buffer since the last call, which
  /// may have hidden a change by another program.
  [[nodiscard]] bool take_overflow() { return std::exchange(has_overflow_, false); }

 private:
  /// Returns the number of transactions that changed our tables, or nullopt if notifications were
  /// lost.
  [[nodiscard]] std::optional<unsigned> count();

  netlink tables_;
  bool has_foreign_change_ = false, has_overflow_ = false;
};

/// Returns name_of_process() for the sender of a netlink message. The netlink port is the pid of
/// the process that opened the socket. systemd opens the socket for systemd-networkd, so port 1
/// means systemd-networkd if the path `networkd` exists.
[[nodiscard]] std::string name_of_sender(std::uint32_t port,
                                         const char* networkd = "/run/systemd/netif");
/// Returns a display name for a process: its systemd service, or else its program. The result is
/// empty if the process has exited. `known` is the program's name if the caller already has it.
[[nodiscard]] std::string name_of_process(std::uint32_t pid, std::string known = {});

}  // namespace blixard::network
