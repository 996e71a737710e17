// Who may reach whom on this host, by IPv4 or by IPv6: what the table of nftables is written from
// (filter.cpp), and by which a connection is judged that has begun while there was no table. Pure.
//
// VMs are in sets, one for whatever rules call them by: "of tenant shop, with tier=web". Rules
// share the sets, so that a rule more is a line more, and a VM more an element of the sets that it
// is in.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "runtime/network/plan/desired_state.hpp"
#include "runtime/network/plan/flows.hpp"

namespace blixard::network {

/// An address and a port there.
using door = std::pair<std::string, std::uint16_t>;

/// One that a rule opens or shuts.
struct way {
  std::string from;  // a set, or where `is_range` a range of addresses
  bool is_range = false;
  std::string to;        // a set
  std::string protocol;  // as pb::Rule
  std::vector<std::pair<std::uint32_t, std::uint32_t>> ports;
  bool is_shut = false;
};

/// Addresses are texts, as nft has them.
struct firewall_policy {
  bool is_6 = false;
  std::set<std::string> inside, natted;      // ranges of the networks that are on this host
  std::set<std::string> gateways;            // which VMs ask for names
  std::set<std::string> nodes;               // in the VMs' network
  std::string self;                          // this one of them; empty: it has no address there
  std::set<std::string> hosts;               // on the LAN of the hosts
  std::set<door> members;                    // where the cluster itself listens
  std::map<std::string, std::string> slots;  // of VMs here: their links, by address
  std::map<int, std::set<std::string>>
      sharing;                                // of VMs here with several links: these, by how many
  std::map<std::string, std::string> groups;  // of the same: the set of who reaches them anyway
  std::map<std::string, std::set<std::string>> sets;  // of VMs everywhere
  std::vector<way> ways;                              // to VMs here
  std::map<host_port, door> published, forwarded;     // ports of the host; of 127.0.0.1
  std::set<std::uint16_t> own_ports;                  // TCP: the host's own in any case
};

[[nodiscard]] firewall_policy firewall_policy_of(const picture& all, const host& here, bool ipv6);

/// Whether connections are as the table would have had them begin.
class flow_judge {
 public:
  /// `own`: addresses of the host itself, as in packets.
  flow_judge(const firewall_policy& by, std::set<std::string> own);
  [[nodiscard]] bool is_right(const flow& f) const;
  /// It is of one of these VMs, which have left, and does not pass this host any more. If the VM
  /// came back, its packets would not fit what the host remembers.
  [[nodiscard]] bool has_left(const flow& f, const std::set<std::string>& addresses) const;

 private:
  /// A range of addresses: what they begin with.
  struct range {
    std::string first;
    unsigned bits = 0;
    [[nodiscard]] bool has(const std::string& address) const noexcept;
  };
  static range parse(const std::string& text);
  static bool is_in(const std::vector<range>& all, const std::string& address) noexcept;

  [[nodiscard]] bool is_own(const std::string& address) const;
  [[nodiscard]] const door* way_of(const flow& f) const;
  [[nodiscard]] bool is_let_in(const flow& f, const std::string& to) const;
  [[nodiscard]] bool is_about(const way& w, const flow& f, const std::string& to) const;

  const firewall_policy& by_;
  const std::set<std::string> own_;
  std::vector<range> inside_, natted_;
  std::vector<range> sources_;  // of ways that are about ranges, in their order
};

}  // namespace blixard::network
