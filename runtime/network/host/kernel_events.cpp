#include "runtime/network/host/kernel_events.hpp"

#include <arpa/inet.h>
#include <netinet/in.h>
// Include the kernel headers after <netinet/in.h>, so that they do not redefine its types.
#include <linux/fib_rules.h>
#include <linux/if_addr.h>
#include <linux/netconf.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <unistd.h>

#include <array>
#include <fstream>

#include "runtime/network/host/kernel_state.hpp"
#include "runtime/network/plan/desired_state.hpp"

namespace blixard::network {
namespace {

constexpr std::string_view our_table = "blixard";

attributes attributes_after(std::size_t head, const kernel_message& m) {
  return attributes{m.body.substr(std::min(m.body.size(), head))};
}

/// A NEWGEN message ends each transaction and identifies the process that made it.
bool ends_transaction(const kernel_message& m) { return (m.type & 0xFFU) == NFT_MSG_NEWGEN; }

/// Every message about a table has the table's name as its first attribute.
bool is_about_our_table(const kernel_message& m) {
  const auto family = read_as<nfgenmsg>(m.body).nfgen_family;
  return (family == NFPROTO_IPV4 || family == NFPROTO_IPV6 || family == NFPROTO_BRIDGE) &&
         attributes_after(sizeof(nfgenmsg), m).text(NFTA_TABLE_NAME) == our_table;
}

std::string link_name(unsigned index) {
  std::array<char, IF_NAMESIZE> name{};
  return ::if_indextoname(index, name.data()) == nullptr ? std::string{} : name.data();
}

/// Returns true if the message reports that one of our objects was removed or disabled, and sets
/// `what` to its kind.
bool removes_our_object(const kernel_message& m, component& what) {
  switch (m.type) {
    case RTM_DELROUTE:
      what = component::routes;
      return read_as<rtmsg>(m.body).rtm_protocol == route_protocol;
    case RTM_DELRULE:
      what = component::routes;
      return attributes_after(sizeof(fib_rule_hdr), m).number<std::uint8_t>(FRA_PROTOCOL) ==
             route_protocol;
    case RTM_DELADDR:
      what = component::routes;
      return is_our_link(link_name(read_as<ifaddrmsg>(m.body).ifa_index));
    case RTM_DELLINK:
    case RTM_NEWLINK:
      what = component::links;
      return is_our_link(attributes_after(sizeof(ifinfomsg), m).text(IFLA_IFNAME)) &&
             (m.type == RTM_DELLINK || (read_as<ifinfomsg>(m.body).ifi_flags & IFF_UP) == 0);
    case RTM_NEWNETCONF: {
      what = component::forwarding;
      const auto on = attributes_after(sizeof(netconfmsg), m).find(NETCONFA_FORWARDING);
      return !on.empty() && read_as<int>(on) == 0;
    }
    default:
      return false;
  }
}

/// Returns true for the messages that accompany a new interface of ours. Such a change removes no
/// route, whereas an interface that goes down loses its IPv4 routes without any message about them.
bool sets_up_our_link(const kernel_message& m) {
  if (m.type == RTM_NEWADDR) return is_our_link(link_name(read_as<ifaddrmsg>(m.body).ifa_index));
  if (m.type == RTM_NEWROUTE)
    return read_as<rtmsg>(m.body).rtm_protocol == RTPROT_KERNEL &&
           is_our_link(link_name(attributes_after(sizeof(rtmsg), m).number<unsigned>(RTA_OIF)));
  if (m.type != RTM_NEWLINK) return m.type == RTM_NEWNETCONF;
  const auto link = read_as<ifinfomsg>(m.body);
  const bool is_new = link.ifi_change == ~0U;
  const bool went_down = !is_new && (link.ifi_change & ~link.ifi_flags & IFF_UP) != 0;
  return !went_down && is_our_link(attributes_after(sizeof link, m).text(IFLA_IFNAME));
}

}  // namespace

std::string name_of_process(std::uint32_t pid, std::string known) {
  const auto directory = "/proc/" + std::to_string(pid) + "/";
  if (known.empty()) std::getline(std::ifstream{directory + "comm"}, known);
  // The cgroup path ends with the service name: "0::/system.slice/nftables.service".
  constexpr std::string_view service = ".service";
  std::string group;
  std::getline(std::ifstream{directory + "cgroup"}, group);
  const auto unit = group.substr(group.rfind('/') + 1);
  if (pid == 0 || !unit.ends_with(service) || unit.starts_with("user@")) return known;
  const auto name = unit.substr(0, unit.size() - service.size());
  return known.empty() || name == known ? name : name + " (" + known + ")";
}

std::string name_of_sender(std::uint32_t port, const char* networkd) {
  return port == 1 && ::access(networkd, F_OK) == 0 ? "systemd-networkd" : name_of_process(port);
}

kernel_events::kernel_events() : tables_(NETLINK_NETFILTER), routing_(NETLINK_ROUTE) {
  is_fully_subscribed_ = tables_.join(NFNLGRP_NFTABLES);
  for (const unsigned group :
       {RTNLGRP_LINK, RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV6_IFADDR, RTNLGRP_IPV4_ROUTE,
        RTNLGRP_IPV6_ROUTE, RTNLGRP_IPV4_NETCONF, RTNLGRP_IPV6_NETCONF})
    is_fully_subscribed_ = routing_.join(group) && is_fully_subscribed_;
  for (const unsigned group : {RTNLGRP_IPV4_RULE, RTNLGRP_IPV6_RULE}) (void)routing_.join(group);
}

void kernel_events::read_table_events(network_changes& out) {
  bool touches_our_table = false;
  const auto on_message = [&](const kernel_message& m) {
    const auto all = attributes_after(sizeof(nfgenmsg), m);
    if (ends_transaction(m)) {
      if (std::exchange(touches_our_table, false))
        out.by[component::table] = name_of_process(
            ntohl(all.number<std::uint32_t>(NFTA_GEN_PROC_PID)), all.text(NFTA_GEN_PROC_NAME));
      return;
    }
    const bool is_our_table = is_about_our_table(m);
    touches_our_table = touches_our_table || is_our_table;
    out.own_table_changed = out.own_table_changed || is_our_table;
    out.other_table_changed = out.other_table_changed || !is_our_table;
  };
  if (tables_.read_notifications(on_message)) return;
  out.is_table_change_assumed = !out.own_table_changed;
  out.own_table_changed = out.other_table_changed = true;
}

void kernel_events::read_routing_events(network_changes& out, const counted_set& wanted_routes) {
  const auto on_message = [&](const kernel_message& m) {
    if (m.type == RTM_NEWADDR && is_floating_address(m)) return;  // renewed every second
    if (const auto route = own_route_in(m, link_name);
        !route.empty() && wanted_routes.contains(route) == (m.type == RTM_NEWROUTE))
      return;
    out.routing_changed = true;
    out.routes_changed = out.routes_changed || !sets_up_our_link(m);
    component what{};
    if (!removes_our_object(m, what)) return;
    auto& by = out.by[what];
    if (by.empty()) by = name_of_sender(m.sender);
  };
  if (!routing_.read_notifications(on_message)) out.routing_changed = out.routes_changed = true;
}

// ---------------------------------------------------------------- table_watch

table_watch::table_watch() : tables_(NETLINK_NETFILTER) { (void)tables_.join(NFNLGRP_NFTABLES); }

std::optional<unsigned> table_watch::count() {
  unsigned changes = 0;
  bool is_counted = false;
  const bool has_all = tables_.read_notifications([&](const kernel_message& m) {
    if (ends_transaction(m))
      is_counted = false;
    else if (is_about_our_table(m) && !std::exchange(is_counted, true))
      ++changes;
  });
  return has_all ? std::optional{changes} : std::nullopt;
}

void table_watch::drain() { has_foreign_change_ = count() != 0U || has_foreign_change_; }

void table_watch::end_own_change(bool succeeded) {
  const auto changes = count();
  // Rewriting the table here would only overflow the buffer again.
  has_overflow_ = has_overflow_ || !changes;
  has_foreign_change_ = has_foreign_change_ || changes.value_or(0) > (succeeded ? 1U : 0U);
}

bool table_watch::take_foreign_change() {
  drain();
  return std::exchange(has_foreign_change_, false);
}

}  // namespace blixard::network
