// Applies a plan to this host: compares the kernel's state with the plan and creates whatever is
// missing. The reconciler touches only objects that are marked as ours by an interface name, the
// route protocol or the nftables table name. The same marks identify objects left by an earlier
// incarnation of the node.
//
// Only one node can manage the network of a host or network namespace. The lock is an abstract Unix
// socket, which the kernel releases when the process exits.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <utility>

#include "messages/errc.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/network/host/kernel_events.hpp"
#include "runtime/network/host/kernel_state.hpp"
#include "runtime/network/plan/plan.hpp"
#include "runtime/network/plan/tools.hpp"
#include "runtime/network/plan/tunnel.hpp"

namespace blixard::network {

class reconciler {
 public:
  /// Takes the lock on the host's network. Fails if a requirement is missing or another node holds
  /// the lock. The error is displayed after "restricted: ".
  [[nodiscard]] static tl::expected<reconciler, error> acquire();
  /// Removes the objects of an earlier incarnation when this node no longer manages a network.
  /// Returns true if there were any.
  static bool remove_leftovers(node_id self);

  /// Enables WireGuard for traffic to other nodes that support it, and returns the public key. Call
  /// it before the first apply(). An error names the missing requirement.
  [[nodiscard]] tl::expected<std::string, error> encrypt();

  /// Makes the host match the plan. Steps that fail are retried by the next call. Returns the error
  /// output of the tools, or an empty string on success.
  [[nodiscard]] std::string apply(const plan& wanted, const host& here);
  /// Returns the kinds of objects that were removed or modified since they were created. The next
  /// apply() restores them. Objects that could not be created in the first place are not included.
  /// With `use_tools`, also runs `nft` and `wg` to check the tables and the WireGuard peers.
  [[nodiscard]] std::set<component> find_missing(bool use_tools,
                                                 kernel_routes routes = kernel_routes::read);
  /// Call this whenever another program's tables change. Their notifications would otherwise fill
  /// the socket buffer and displace those about our tables.
  void drain_table_events() { table_watch_.drain(); }
  /// Removes the taps of VMs that have left, as soon as nothing has them open.
  void remove_unused_taps();
  /// Returns true if the host forwards packets independently of the node: forwarding was already
  /// on, or a sysctl file enables it.
  [[nodiscard]] bool is_router(bool ipv6);
  /// Returns and clears the log message about side effects on the host. Empty if there were none.
  [[nodiscard]] std::string take_notices() { return std::exchange(notices_, {}); }
  /// Returns true if the kernel has the plan's IPv4 and IPv6 tables.
  [[nodiscard]] bool has_filter_of(const plan& wanted) const {
    return filter_.text == wanted.filter;
  }
  /// Removes all objects that the node has created.
  void remove_all();

 private:
  /// Batch input for `ip`, `ip -6` and `bridge`.
  struct batch {
    std::string ip, ip6, bridge;
    void add(const step& s, const std::string& line) {
      if (!line.empty()) (s.bridge ? bridge : s.by_ipv6 ? ip6 : ip) += line + "\n";
    }
  };

  reconciler() = default;

  void adopt_existing();
  [[nodiscard]] bool has_all_tables() const;
  [[nodiscard]] std::map<std::string, component> find_missing_objects(bool use_tools,
                                                                      kernel_routes routes);
  void apply_plan(const plan& wanted, const host& here);
  bool make_links(const plan& wanted, const host& here);
  bool make_overlay(const host& here);
  void set_owner_alias(const host& here);
  void enable_forwarding(const plan& wanted, const host& here);
  void enable_link_forwarding(const kernel_state& current);
  void make_vlans(const plan& wanted, const kernel_state& current);
  void make_taps(const plan& wanted, const kernel_state& current);
  void remove_links(const plan& wanted);
  bool make_tap(const std::string& tap, bool has_ipv6);
  void run_steps(const plan& wanted, const kernel_state& current);
  void set_routes(const counted_set& wanted);
  [[nodiscard]] std::string run(const batch& b) const;
  outcome change_tables(const std::string& commands);
  outcome change_tables(const ruleset& from, const ruleset& to);
  void set_filter(ruleset wanted);
  void set_bridge_filter(ruleset wanted);
  void delete_invalid_flows(const plan& wanted, bool was_table_missing);
  void delete_departed_flows(const plan& wanted);
  void add_error(const std::string& what) { errors_ += (errors_.empty() ? "" : "; ") + what; }
  void add_notice(const std::string& what) { notices_ += (notices_.empty() ? "" : "; ") + what; }

  unique_fd lock_;
  std::string ip_, bridge_, nft_;
  std::optional<tunnel> tunnel_;
  table_watch table_watch_;
  bool has_adopted_ = false;  // adopt_existing() has run
  /// The ifindex and local address of the VXLAN interface when it was last verified.
  std::pair<unsigned, std::string> overlay_;
  std::pair<unsigned, std::string> last_mark_;  // ifindex and alias that set_owner_alias() last set
  std::map<std::string, step> applied_steps_;
  counted_set applied_routes_;
  bool trusts_routes_ = false;   // nothing suggests that the kernel's routes differ from these
  std::set<std::string> links_;  // our interfaces
  std::map<std::string, component>
      failed_objects_;                          // objects that the last apply() failed to create
  std::set<std::string> from_localhost_;        // copied from the plan
  std::set<std::string_view> enabled_sysctls_;  // sysctls that the node has enabled
  bool forwards_ = false, has_ipv6_ = false;    // copied from the plan
  bool has_forwarded_ = false;  // This or an earlier incarnation has already set up forwarding.
  bool has_firewall_ = false;   // The kernel has our table, possibly an outdated version.
  ruleset filter_, bridge_filter_;
  bool has_bridge_filter_ = false;                // `bridge_filter_` is that of the plan
  std::map<std::string, std::string> published_;  // copied from the plan
  std::set<std::string> local_addresses_;         // addresses of the VMs on this host
  std::set<std::string> incoming_taps_;           // the plan's incoming taps
  std::set<std::string> unused_taps_;  // obsolete taps; removed once no process has them open
  std::string errors_;
  std::string notices_;
};

}  // namespace blixard::network
