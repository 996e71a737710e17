#include "runtime/network/host/reconciler.hpp"

#include <fcntl.h>
#include <net/if.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstring>
#include <filesystem>
#include <sstream>
#include <thread>
#include <vector>

#include "runtime/base/os/capabilities.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/network/host/kernel_settings.hpp"
#include "runtime/network/host/links.hpp"
#include "runtime/network/host/own_addresses.hpp"
#include "runtime/network/host/sysctl_files.hpp"
#include "runtime/network/plan/filter_change.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {
namespace {

constexpr std::string_view lock_name = "blixard-network";
constexpr int overlay_id = 7700;
/// Reply to ARP for all host addresses except 127.0.0.0/8. The kernel uses the maximum of the
/// interface's value and `conf/all`, which is 1 or 2 on hardened hosts.
constexpr int tap_arp_ignore = 3;
/// Placeholder for the text of a table that may exist in the kernel with unknown content.
constexpr const char* unknown_table = "unknown";
constexpr std::array tunnel_links{overlay, tunnel_link};

/// Returns the start of the alias that marks the main tunnel interface, which exists as long as any
/// of our other objects. The alias records the owning node and the host's original settings.
std::string owner_mark(node_id self) {
  return "blixard node " + std::to_string(self.value()) + ".";
}

/// Takes the lock of the current network namespace. The lock is held until the process exits.
unique_fd lock_namespace() {
  unique_fd fd{::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0)};
  sockaddr_un name{};
  name.sun_family = AF_UNIX;
  std::memcpy(name.sun_path + 1, lock_name.data(), lock_name.size());
  const auto size = offsetof(sockaddr_un, sun_path) + 1 + lock_name.size();
  // A node that was just killed may have left a forked child that holds the socket until its exec.
  constexpr int tries = 5;
  constexpr auto retry_delay = std::chrono::milliseconds{40};
  for (int i = 0; i < tries; ++i) {
    if (::bind(fd.get(), reinterpret_cast<const sockaddr*>(&name), static_cast<socklen_t>(size)) ==
        0)
      return fd;
    std::this_thread::sleep_for(retry_delay);
  }
  return {};
}

bool is_tunnel_link(const std::string& link) {
  return std::ranges::find(tunnel_links, link) != tunnel_links.end();
}

/// Returns true if a tap has the sysctls that make_tap() sets.
bool is_tap_configured(const link_state& l, bool has_ipv6) {
  return l.proxy_arp && l.arp_ignore == tap_arp_ignore && l.has_ipv6 == has_ipv6 &&
         !(has_ipv6 && l.accept_ra);
}

/// Returns true if VM traffic arrives on this interface and must be forwarded.
bool is_routed(const std::string& link) { return is_tap(link) || is_tunnel_link(link); }

bool forwards_all(const link_state& l, bool has_ipv6) {
  return l.forwards4 && (l.forwards6 || !has_ipv6 || !l.has_ipv6);
}

/// Checks the output of `nft list table`. Our chains are never empty, so an empty one was flushed
/// by another program.
bool has_empty_chain(const std::string& table) {
  std::istringstream lines{table};
  bool is_empty = false;
  for (std::string line; std::getline(lines, line);) {
    if (line.starts_with("\tchain "))
      is_empty = true;
    else if (line == "\t}" && is_empty)
      return true;
    else if (line.find(" hook ") == std::string::npos)
      is_empty = false;
  }
  return false;
}

/// The returned checkers hold references into `wanted`.
std::vector<flow_checker> checkers_for(const plan& wanted) {
  std::set<std::string> own;
  for (const auto& one : read_link_addresses()) own.insert(bytes_of(one.address));
  std::vector<flow_checker> checkers;
  checkers.reserve(wanted.policies.size());
  for (const auto& w : wanted.policies) checkers.emplace_back(w, own);
  return checkers;
}

}  // namespace

tl::expected<reconciler, error> reconciler::acquire() {
  reconciler out;
  if (!may_manage_network())
    return unsupported("the node is not root and does not have CAP_NET_ADMIN");
  if (::access("/dev/net/tun", R_OK | W_OK) != 0)
    return unsupported(system_error("/dev/net/tun").message);
  for (const auto& [name, path, package] :
       {std::tuple{"ip", &out.ip_, "iproute2"}, std::tuple{"bridge", &out.bridge_, "iproute2"},
        std::tuple{"nft", &out.nft_, "nftables"}}) {
    *path = find_tool(name);
    if (path->empty())
      return unsupported(std::string{name} + " is not installed (apt-get install " + package + ")");
  }
  out.lock_ = lock_namespace();
  if (!out.lock_) return unsupported("another node already manages the network of this host");
  if (const auto asked = run_tool({out.nft_, "list", "tables"}); !asked.ok())
    return unsupported("nft does not work: " + asked.reason());
  if (::faccessat(AT_FDCWD, "/proc/sys/net/ipv4/ip_forward", W_OK, AT_EACCESS) != 0)
    return unsupported("the node cannot turn on packet forwarding in the kernel");
  return out;
}

namespace {

/// Returns true if the host has any bridge, such as Docker's or libvirt's.
bool has_other_bridges() {
  std::error_code none;
  for (const auto& link : std::filesystem::directory_iterator{"/sys/class/net", none})
    if (std::filesystem::exists(link.path() / "bridge", none)) return true;
  return false;
}

}  // namespace

bool reconciler::remove_leftovers(node_id self) {
  const auto exists = [](const char* link) { return ::if_nametoindex(link) != 0; };
  if (std::ranges::none_of(tunnel_links, exists)) return false;
  auto old = acquire();
  if (!old) return false;
  const auto is_marked = [&](const auto& link) {
    return link.second.alias.find(owner_mark(self)) != std::string::npos;
  };
  if (std::ranges::none_of(read_kernel_state().value_or(kernel_state{}).links, is_marked))
    return false;
  old->remove_all();
  return true;
}

tl::expected<std::string, error> reconciler::encrypt() {
  auto made = tunnel::open();
  if (!made) return tl::unexpected(made.error());
  tunnel_ = std::move(*made);
  return tunnel_->public_key();
}

// ---------------------------------------------------------------- interfaces

/// Adopts the objects of an earlier incarnation. Those that are not in the plan are removed later,
/// when the steps are compared.
void reconciler::adopt_existing() {
  has_adopted_ = true;
  const auto current = read_kernel_state().value_or(kernel_state{});
  for (const auto& line : current.lines) {
    if (!line.starts_with("rule ")) continue;
    const auto to = line.substr(line.find(" to ") + 4);
    const auto subnet = to.substr(0, to.find(' '));
    applied_steps_["6 " + subnet] = rule_for(subnet);
  }
  bool is_marked = false, has_had_vms = false;
  for (const auto& [name, l] : current.links) {
    if (is_our_link(name)) links_.insert(name);
    for (const auto& f : all_forwarding)
      if (is_tunnel_link(name) && l.alias.find(f.was_off) != std::string::npos)
        enabled_sysctls_.insert(f.setting);
    is_marked = is_marked || (is_tunnel_link(name) && !l.alias.empty());
    // A VM's guard may create the tap before the node does, but only the node sets an alias.
    has_had_vms = has_had_vms || (is_tap(name) && !l.alias.empty());
  }
  has_forwarded_ = is_marked && has_had_vms;
  has_firewall_ = run_tool({nft_, "-t", "list", "table", "ip", "blixard"}).ok();
  if (run_tool({nft_, "-t", "list", "table", "bridge", "blixard"}).ok())
    bridge_filter_ = {unknown_table, {}};
}

bool reconciler::make_overlay(const host& here) {
  const std::pair known{::if_nametoindex(overlay), here.address};
  if (known.first != 0 && known == overlay_) return true;
  const auto shown = run_tool({ip_, "-json", "-details", "link", "show", "dev", overlay});
  // `ip link show` omits the local address if it is 0.0.0.0.
  const bool any = here.address.empty() || here.address == "0.0.0.0" || here.address == "::";
  const auto local = any ? std::string{} : " local " + here.address;
  const auto id = "vxlan id " + std::to_string(overlay_id);
  const auto port = std::to_string(overlay_port);
  // Use a single source port: slirp4netns needs a socket per source port and has only a few.
  const auto source =
      here.in_private_namespace ? " srcport " + port + " " + std::to_string(overlay_port + 1) : "";
  const auto vxlan = value_at<nlohmann::json>(nlohmann::json::parse(shown.output, nullptr, false),
                                              "/0/linkinfo/info_data");
  const bool matches =
      value_at<std::uint32_t>(vxlan, "/id") == overlay_id &&
      value_at<std::string>(vxlan, "/local") + value_at<std::string>(vxlan, "/local6") ==
          (any ? "" : here.address);
  if (!matches) {
    if (shown.ok()) (void)run_tool({ip_, "link", "del", "dev", overlay});
    const auto made =
        run_tool({ip_, "-batch", "-"}, "link add " + std::string{overlay} + " type " + id + local +
                                           source + " dstport " + port + " nolearning\n");
    if (!made.ok()) add_error("interface " + std::string{overlay} + ": " + made.reason());
    if (!made.ok()) return false;
  }
  overlay_ = {::if_nametoindex(overlay), here.address};
  return true;
}

/// Creates the tunnel interfaces between hosts. Returns false on failure.
bool reconciler::make_links(const plan& wanted, const host& here) {
  if (wanted.has_overlay && !make_overlay(here)) return false;
  if (tunnel_)
    if (const auto error_text = tunnel_->restore(); !error_text.empty()) {
      add_error(error_text);
      return false;
    }
  bool made = true;
  for (const std::string link : tunnel_links) {
    if (link == overlay ? !wanted.has_overlay : !tunnel_) continue;
    links_.insert(link);
    if (link == overlay) set_checksum_offload(link, !wanted.software_checksums);
    allow_ipv6(link, wanted.has_ipv6);
    const bool accepts_localhost = wanted.from_localhost.contains(link);
    made = write_sysctl("ipv4/conf/" + link + "/route_localnet", accepts_localhost ? "1" : "0") &&
           made;
  }
  set_owner_alias(here);
  return made;
}

void reconciler::set_owner_alias(const host& here) {
  auto text = owner_mark(here.self);
  for (const auto& f : all_forwarding)
    if (enabled_sysctls_.contains(f.setting)) text += f.was_off;
  const std::pair now{::if_nametoindex(main_link(here)), text};
  if (last_mark_ == now) return;
  (void)run_tool({ip_, "link", "set", "dev", main_link(here), "alias", text});
  last_mark_ = now;
}

void reconciler::enable_forwarding(const plan& wanted, const host& here) {
  std::string now;
  std::vector<forwarding> off;
  for (const auto& f : all_forwarding)
    if ((!f.is_ipv6 || wanted.has_ipv6) && read_sysctl(f.setting) == "0") off.push_back(f);
  // Only the first call sees the host's original setting. After that, a 0 means that another
  // program has turned forwarding off.
  const bool is_first = !std::exchange(has_forwarded_, true);
  if (is_first)
    for (const auto& f : off) enabled_sysctls_.insert(f.setting);
  set_owner_alias(here);  // record the original setting first, for later incarnations
  for (const auto& f : off) {
    if (f.is_ipv6) keep_accepting_ra();
    if (!write_sysctl(f.setting, "1"))
      return add_error("the node cannot turn on packet forwarding in the kernel");
    now += (now.empty() ? "" : ", ") + std::string{f.setting};
  }
  if (is_first && !now.empty())
    add_notice("enabled packet forwarding on this host, for its VMs only (/proc/sys/net: " + now +
               "); forwarding was off before, and is turned off again when the node is removed");
}

/// Each interface has its own forwarding setting, which is initialised from `conf/default`.
void reconciler::enable_link_forwarding(const kernel_state& current) {
  for (const auto& name : links_) {
    const auto link = current.links.find(name);
    const bool matches = link != current.links.end() && forwards_all(link->second, has_ipv6_);
    if (matches || !is_routed(name)) continue;
    write_sysctl("ipv4/conf/" + name + "/forwarding", "1");
    const auto six = "ipv6/conf/" + name + "/forwarding";
    if (!has_ipv6_ || read_sysctl(six) != "0") continue;
    keep_accepting_ra();  // forwarding on any interface drops the learned routers
    write_sysctl(six, "1");
  }
}

/// Creates and configures a tap. Returns false if it could not be created.
bool reconciler::make_tap(const std::string& tap, bool has_ipv6) {
  if (::if_nametoindex(tap.c_str()) == 0)
    if (const auto made = vm::open_tap(tap); !made) {
      add_error(made.error().message);
      return false;
    }
  links_.insert(tap);
  allow_ipv6(tap, has_ipv6);
  write_sysctl("ipv4/conf/" + tap + "/proxy_arp", "1");
  write_sysctl("ipv4/conf/" + tap + "/arp_ignore", std::to_string(tap_arp_ignore));
  write_sysctl("ipv4/neigh/" + tap + "/proxy_delay", "0");
  return true;
}

/// Creates the VLAN interfaces and their bridges. If the host's bridge filters VLANs, the bridge
/// device itself must be a member of the VLAN.
void reconciler::make_vlans(const plan& wanted, const kernel_state& current) {
  // Wait for the bridge filter, which isolates the host from the VLANs.
  if (!has_bridge_filter_) return;
  batch next;
  std::vector<std::string> fresh;
  for (const auto& v : wanted.vlans) {
    const auto parent = current.links.find(v.parent);
    if (parent != current.links.end() && parent->second.filters_vlans)
      next.bridge += "vlan add vid " + std::to_string(v.number) + " dev " + v.parent + " self\n";
    if (!current.links.contains(v.bridge()))
      next.ip +=
          "link add name " + fresh.emplace_back(v.bridge()) + " type bridge mcast_snooping 0\n";
    if (!current.links.contains(v.link()))
      next.ip += "link add link " + v.parent + " name " + fresh.emplace_back(v.link()) +
                 " type vlan id " + std::to_string(v.number) + "\n";
    links_.insert({v.bridge(), v.link()});
  }
  // This fails if another interface on the host already uses the VLAN id.
  if (const auto errors = run(next); !errors.empty()) add_error(errors);
  for (const auto& link : fresh) allow_ipv6(link, false);
}

void reconciler::make_taps(const plan& wanted, const kernel_state& current) {
  const link_state nothing;
  unused_taps_.merge(incoming_taps_);
  incoming_taps_ = wanted.incoming_taps;
  for (const auto& tap : wanted.taps) {
    unused_taps_.erase(tap);
    const auto found = current.links.find(tap);
    const auto& now = found == current.links.end() ? nothing : found->second;
    if (!is_tap_configured(now, wanted.has_ipv6) && !make_tap(tap, wanted.has_ipv6)) continue;
    links_.insert(tap);
    const bool accepts_localhost = wanted.from_localhost.contains(tap);
    if (accepts_localhost != now.route_localnet)
      write_sysctl("ipv4/conf/" + tap + "/route_localnet", accepts_localhost ? "1" : "0");
  }
  from_localhost_ = wanted.from_localhost;
  has_ipv6_ = wanted.has_ipv6;
  remove_unused_taps();
}

/// Removes unused taps unless they are open. After a failed live migration, the VM may have been
/// started on this host and opened its tap.
void reconciler::remove_unused_taps() {
  std::erase_if(unused_taps_, [this](const std::string& tap) {
    if (!vm::remove_idle_tap(tap)) return false;
    links_.erase(tap);
    return true;
  });
}

/// Removes our interfaces that are not in the plan. An open tap is only set down, because its guard
/// may have seen a newer state in which the VM runs on this host again.
void reconciler::remove_links(const plan& wanted) {
  auto retained = unused_taps_;
  for (const auto& v : wanted.vlans) retained.insert({v.bridge(), v.link()});
  batch removals;
  for (auto it = links_.begin(); it != links_.end();) {
    const bool stays = *it == overlay       ? wanted.has_overlay
                       : *it == tunnel_link ? tunnel_.has_value()
                                            : wanted.taps.contains(*it) || retained.contains(*it);
    if (!stays && !is_tap(*it)) removals.ip += "link del dev " + *it + "\n";
    if (!stays && is_tap(*it) && !vm::remove_idle_tap(*it)) {
      removals.ip += "link set dev " + *it + " down nomaster\n";
      unused_taps_.insert(*it);
    }
    it = stays ? std::next(it) : links_.erase(it);
  }
  (void)run(removals);
}

// ---------------------------------------------------------------- steps

void reconciler::run_steps(const plan& wanted, const kernel_state& current) {
  batch removals;
  for (auto it = applied_steps_.rbegin(); it != applied_steps_.rend(); ++it)
    if (!wanted.steps.contains(it->first)) removals.add(it->second, it->second.remove);
  (void)run(removals);  // errors mean that the object was deleted with its interface
  batch next;
  for (const auto& [name, s] : wanted.steps) {
    if (current.has(s) || (!has_bridge_filter_ && wanted.guarded_taps.contains(s.link))) continue;
    next.add(s, s.make);
    // An interface or address that was lost has taken its routes with it.
    const auto applied = applied_steps_.find(name);
    if (applied != applied_steps_.end() && applied->second == s) trusts_routes_ = false;
  }
  if (const auto errors = run(next); !errors.empty()) add_error(errors);
  applied_steps_ = wanted.steps;
}

void reconciler::set_routes(const counted_set& wanted) {
  constexpr std::string_view replace = "route replace ";
  // If the routes cannot be read, all are added again.
  if (!trusts_routes_)
    applied_routes_ = read_kernel_state(kernel_routes::read).value_or(kernel_state{}).routes;
  batch removals, additions;
  counted_set::compare(applied_routes_, wanted, [&](const std::string& line, int by) {
    if (by > 0) return additions.add({}, line);
    const auto address = line.find(' ', replace.size()) + 1;
    const bool has_type = line.starts_with("route replace unreachable ");
    const auto head = line.substr(0, has_type ? line.find(' ', address) + 1 : address);
    // A route that changes its next hop is replaced in one step.
    if (!wanted.has_prefix(head))
      removals.add({}, "route del " + head.substr(replace.size()) + "proto " +
                           std::to_string(route_protocol));
  });
  (void)run(removals);  // errors mean that the route was deleted with its interface
  const auto errors = run(additions);
  if (!errors.empty()) add_error(errors);
  applied_routes_ = wanted;
  trusts_routes_ = errors.empty();
}

/// Runs the batch. Returns the error output of the tools, or an empty string on success.
std::string reconciler::run(const batch& b) const {
  std::string out;
  const auto feed = [&](std::vector<std::string> argv, const std::string& lines) {
    if (lines.empty()) return;
    argv.insert(argv.end(), {"-force", "-batch", "-"});
    const auto done = run_tool(argv, lines);
    if (!done.ok()) out += (out.empty() ? "" : "; ") + describe_tool_failure(argv[0], done);
  };
  feed({ip_}, b.ip);
  feed({ip_, "-6"}, b.ip6);
  feed({bridge_}, b.bridge);
  return out;
}

/// All our nftables changes must go through this function. Any other change counts as interference.
outcome reconciler::change_tables(const std::string& commands) {
  table_watch_.begin_own_change();
  auto done = run_tool({nft_, "-f", "-"}, commands);
  table_watch_.end_own_change(done.ok());
  return done;
}

outcome reconciler::change_tables(const ruleset& from, const ruleset& to) {
  const auto change = ruleset_change(from, to);
  auto done = change_tables(change);
  // The incremental change failed, so another program has modified the table. Rewrite it.
  if (!done.ok() && !change.starts_with(to.text)) done = change_tables(ruleset_change({}, to));
  return done;
}

void reconciler::set_filter(ruleset wanted) {
  if (wanted != filter_) {
    const auto has_6 = [](const ruleset& all) {
      return all.text.find("table ip6 blixard {") != std::string::npos;
    };
    // An earlier incarnation may have left an IPv6 table.
    const bool may_have_6 = filter_.text.empty() || has_6(filter_);
    const auto done = change_tables(filter_, wanted);
    if (!done.ok()) add_error(describe_tool_failure("nft", done));
    if (done.ok() && may_have_6 && !has_6(wanted))
      (void)change_tables("delete table ip6 blixard\n");
    if (!done.ok()) wanted = {};
    has_firewall_ = has_firewall_ || done.ok();
  }
  filter_ = std::move(wanted);  // even equal sets compare faster if they share their memory
}

void reconciler::set_bridge_filter(ruleset wanted) {
  has_bridge_filter_ = wanted == bridge_filter_;
  if (!has_bridge_filter_ && wanted.text.empty()) {
    (void)change_tables("delete table bridge blixard\n");
  } else if (!has_bridge_filter_) {
    if (const auto done = change_tables(bridge_filter_, wanted); !done.ok())
      return add_error("the filter for VMs on bridges is not up to date: " +
                       describe_tool_failure("nft", done));
  }
  bridge_filter_ = std::move(wanted);
  has_bridge_filter_ = true;
}

/// Deletes conntrack entries that contradict the plan. The first packet of a connection determines
/// its NAT mapping, so a busy connection would otherwise keep reaching a VM's old location, or keep
/// the state that it got while the table was missing. Connections to the hosts are deleted only in
/// that case, because those from before host_protection_level stay open.
void reconciler::delete_invalid_flows(const plan& wanted, bool was_table_missing) {
  const auto checkers = checkers_for(wanted);
  const auto deleted = delete_flows([&](const flow& f) {
    return std::ranges::any_of(checkers, [&](const flow_checker& j) {
      return !j.is_valid(f) || (was_table_missing && j.lacks_host_access(f));
    });
  });
  if (deleted != 0)
    add_notice(
        std::to_string(deleted) + (deleted == 1 ? " connection does" : " connections do") +
        " not match the current network rules: removed from this host's connection tracking");
}

void reconciler::delete_departed_flows(const plan& wanted) {
  auto left = std::exchange(local_addresses_, {});
  for (const auto& side : wanted.policies)
    for (const auto& [address, link] : side.slots)
      left.erase(*local_addresses_.insert(address).first);
  if (left.empty()) return;
  const auto checkers = checkers_for(wanted);
  (void)delete_flows([&](const flow& f) {
    return std::ranges::any_of(checkers,
                               [&](const flow_checker& j) { return j.has_left(f, left); });
  });
}

std::string reconciler::apply(const plan& wanted, const host& here) {
  errors_.clear();
  if (wanted.filter.empty()) return {};
  if (!has_adopted_) adopt_existing();
  apply_plan(wanted, here);
  failed_objects_.clear();
  if (!errors_.empty()) failed_objects_ = find_missing_objects(true, kernel_routes::read);
  return errors_;
}

void reconciler::apply_plan(const plan& wanted, const host& here) {
  // Install the tables first, so that no VM is ever connected without a firewall.
  const bool had_firewall = has_firewall_;
  set_filter(wanted.routed_rules());
  set_bridge_filter(wanted.bridge_rules());
  if (!has_firewall_)
    return add_error(
        "the node's nftables table is missing, so the node does not create interfaces or routes "
        "for VMs");
  if (!had_firewall) delete_invalid_flows(wanted, true);
  if (!make_links(wanted, here)) return;
  forwards_ = wanted.forwards;
  if (forwards_) enable_forwarding(wanted, here);
  // If the state cannot be read, all steps are run again. They are idempotent.
  const auto current = read_kernel_state().value_or(kernel_state{});
  make_vlans(wanted, current);
  make_taps(wanted, current);
  remove_links(wanted);
  if (forwards_) enable_link_forwarding(current);
  if (tunnel_)
    if (const auto error_text = tunnel_->connect(wanted.tunnel_peers); !error_text.empty())
      add_error(error_text);
  run_steps(wanted, current);
  set_routes(wanted.routes);
  const bool published_changed = published_ != wanted.published;
  published_ = wanted.published;
  if (had_firewall && published_changed) delete_invalid_flows(wanted, false);
  delete_departed_flows(wanted);
}

// ---------------------------------------------------------------- drift detection

bool reconciler::has_all_tables() const {
  for (const std::string family : {"ip", "ip6", "bridge"}) {
    const auto& text = family == "bridge" ? bridge_filter_.text : filter_.text;
    if (text.find("table " + family + " blixard {") == std::string::npos) continue;
    const auto current = run_tool({nft_, "-t", "list", "table", family, "blixard"});
    if (!current.ok() || has_empty_chain(current.output)) return false;
  }
  return true;
}

bool reconciler::is_router(bool ipv6) {
  if (!has_adopted_) adopt_existing();
  return std::ranges::any_of(all_forwarding, [&](const forwarding& f) {
    return f.is_ipv6 == ipv6 &&
           ((read_sysctl(f.setting) == "1" && !enabled_sysctls_.contains(f.setting)) ||
            !file_that_sets(std::string{f.name}, "1").empty());
  });
}

std::set<component> reconciler::find_missing(bool use_tools, kernel_routes routes) {
  std::set<component> out;
  const bool has_foreign_change = table_watch_.take_foreign_change();
  const bool must_verify = table_watch_.take_overflow() || use_tools;
  if (!filter_.text.empty() && (has_foreign_change || (must_verify && !has_all_tables()))) {
    filter_ = {};
    bridge_filter_ = {unknown_table, {}};  // a restored ruleset may have recreated the table
    has_firewall_ = false;
    out.insert(component::table);
  }
  for (const auto& [name, what] : find_missing_objects(use_tools, routes))
    if (!failed_objects_.contains(name)) out.insert(what);
  trusts_routes_ = trusts_routes_ && out.empty();
  return out;
}

/// Returns the missing objects other than tables, keyed by a unique name.
std::map<std::string, component> reconciler::find_missing_objects(bool use_tools,
                                                                  kernel_routes routes) {
  std::map<std::string, component> out;
  const auto current = read_kernel_state(routes);
  if (!current) return out;
  for (const auto& name : links_) {
    const auto link = current->links.find(name);
    const bool matches = link != current->links.end() &&
                         link->second.route_localnet == from_localhost_.contains(name) &&
                         (!is_tap(name) || is_tap_configured(link->second, has_ipv6_));
    const bool is_marked = !matches || link->second.index != last_mark_.first ||
                           link->second.alias == last_mark_.second;
    if (!is_marked) last_mark_ = {};
    if (!matches || !is_marked) out["link " + name] = component::links;
    if (matches && forwards_ && is_routed(name) && !forwards_all(link->second, has_ipv6_))
      out["forwarding at " + name] = component::forwarding;
  }
  if (use_tools && tunnel_ && !tunnel_->is_intact()) out["tunnel"] = component::routes;
  for (const auto& [name, s] : applied_steps_)
    if (!current->has(s)) out[name] = name.starts_with("1 ") ? component::links : component::routes;
  if (routes == kernel_routes::read)
    counted_set::compare(applied_routes_, current->routes, [&](const std::string& line, int by) {
      if (by < 0) out[line] = component::routes;
    });
  for (const auto& f : all_forwarding)
    if (forwards_ && (!f.is_ipv6 || has_ipv6_) && read_sysctl(f.setting) == "0")
      out[std::string{f.setting}] = component::forwarding;
  return out;
}

void reconciler::remove_all() {
  if (!has_adopted_) adopt_existing();
  trusts_routes_ = false;
  set_routes({});
  run_steps({}, {});
  links_.merge(std::exchange(unused_taps_, {}));
  for (const auto& name : links_) (void)run_tool({ip_, "link", "del", "dev", name});
  links_.clear();
  // Leave forwarding on if there are other bridges: programs that started later may rely on it.
  const auto was_off = std::exchange(enabled_sysctls_, {});
  if (!has_other_bridges())
    for (const auto setting : was_off) write_sysctl(setting, "0");
  for (const std::string family : {"ip", "ip6", "bridge"})
    (void)change_tables("delete table " + family + " blixard\n");
  filter_ = bridge_filter_ = {};
  has_firewall_ = false;
}

}  // namespace blixard::network
