// Carries a plan out on this host: it compares what is there with the plan, and makes what is
// missing, whoever has taken it away. It touches only what bears our names (links, a route
// protocol, a table of nftables), and finds by these what a former life of the node has left.
//
// One node has the network of a host, or of a network namespace: whoever holds an abstract socket
// there, which ends with the process.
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
  /// Takes the host's network. Errors: what is missing, or that another node has it, in words that
  /// go behind "restricted: ".
  [[nodiscard]] static tl::expected<reconciler, error> take();
  /// Removes what a former life of this node has made, when it has no network any more. True: there
  /// was something.
  static bool clear_away(node_id self);

  /// From now on what goes to other nodes that can do the same is encrypted. Before the first
  /// carry_out(). The answer is the public key; errors: as take().
  [[nodiscard]] tl::expected<std::string, error> encrypt();

  /// Makes the host as the plan has it. What fails is tried again with the next call; the answer is
  /// what the tools said, empty: nothing.
  [[nodiscard]] std::string carry_out(const plan& wanted, const host& here);
  /// What of all that was made is not there any more, or not as it was made: the next carry_out()
  /// makes it again. What the tools have refused is not among it. `ask_tools`: also what only the
  /// tools can say, which is whether there are tables and the other ends of the tunnel.
  [[nodiscard]] std::set<part> find_missing(bool ask_tools);
  /// Whenever tables of others have changed: news of them would fill the room for those of ours.
  void hear_tables() { watch_.listen(); }
  /// Gives an owner to links that have none, as soon as their VMs do not have them open.
  void own_taps();
  /// Whether the host forwards packets whatever we do: it did so before, or its settings say so.
  [[nodiscard]] bool is_router(bool ipv6);
  /// What was changed on the host besides, for its log, once; empty: nothing.
  [[nodiscard]] std::string take_updates() { return std::exchange(updates_, {}); }
  /// Removes everything of ours.
  void remove_all();

 private:
  /// Lines for `ip`, `ip -6` and `bridge`.
  struct batch {
    std::string ip, ip6, bridge;
    void add(const step& s, const std::string& line) {
      if (!line.empty()) (s.bridge ? bridge : s.by_ipv6 ? ip6 : ip) += line + "\n";
    }
  };

  reconciler() = default;

  void find_old();
  [[nodiscard]] bool has_all_tables() const;
  [[nodiscard]] std::map<std::string, part> find_lacks(bool ask_tools);
  void make_all(const plan& wanted, const host& here);
  bool make_links(const plan& wanted, const host& here);
  bool make_overlay(const host& here);
  void mark(const host& here);
  void forward_packets(const plan& wanted, const host& here);
  void forward_at_links(const kernel_state& there);
  void make_vlans(const plan& wanted, const kernel_state& there);
  void make_taps(const plan& wanted, const kernel_state& there);
  void remove_links(const plan& wanted);
  bool make_tap(const std::string& tap, bool has_ipv6);
  void run_steps(const plan& wanted, const kernel_state& there);
  [[nodiscard]] std::string run(const batch& b) const;
  outcome change_tables(const std::string& commands);
  void set_filter(const std::string& text);
  void set_bridge_filter(const std::string& text);
  void forget_wrong_flows(const plan& wanted);
  void remove_unused_taps();
  void forget_flows_that_left(const plan& wanted);
  void note(const std::string& what) {
    error_reports_ += (error_reports_.empty() ? "" : "; ") + what;
  }
  void tell(const std::string& what) { updates_ += (updates_.empty() ? "" : "; ") + what; }

  unique_fd taken_;
  std::string ip_, bridge_, nft_;
  std::optional<tunnel> tunnel_;
  table_watch watch_;
  bool looked_ = false;                       // for what a former life has left
  std::pair<unsigned, std::string> overlay_;  // which link, and from which address on it is right
  std::pair<unsigned, std::string> marked_;   // which link, and how
  std::map<std::string, step> made_;
  std::set<std::string> links_;               // of ours
  std::set<std::string> ownerless_;           // taps among them
  std::map<std::string, part> refused_;       // what the last carry_out() could not make
  std::set<std::string> from_localhost_;      // as of plan
  std::set<std::string_view> was_off_;        // kernel settings that we have switched on
  bool forwards_ = false, has_ipv6_ = false;  // as of plan
  bool has_forwarded_ = false;                // for us, be it in a former life
  bool has_firewall_ = false;                 // the kernel has a table of ours, be it an older one
  std::string filter_, bridge_filter_;
  std::map<std::string, std::string> published_;  // as of plan
  std::set<std::string> seated_;                  // addresses of the VMs here
  std::set<std::string> ahead_;                   // plan::taps_ahead
  std::set<std::string> unused_;  // taps that were wanted, and go once nobody has them open
  std::string error_reports_;
  std::string updates_;
};

}  // namespace blixard::network
