#include "runtime/network/host/floating_addresses.hpp"

#include <net/if.h>
#include <sys/socket.h>
// Include the kernel headers after those of the C library, so that they do not redefine its types.
#include <linux/if_addr.h>
#include <linux/rtnetlink.h>

#include <algorithm>
#include <system_error>
#include <utility>

#include "runtime/network/host/announce.hpp"
#include "runtime/network/plan/netlink.hpp"

namespace blixard::network {
namespace {

using namespace std::chrono_literals;

constexpr auto renewal_check_interval = 100ms;
/// An address is also renewed this often without a new lease, in case a program has removed it.
constexpr std::uint64_t repair_interval_ns = 1'000'000'000;
constexpr unsigned announcements_max = 4;  // one per renewal
/// The pause between a release and its report. Requests that are under way finish through this host
/// meanwhile, and new connections succeed with their first retransmission, after a second.
constexpr auto release_pause = 400ms;
constexpr auto release_retry = 1s;

std::string address_request(const ip_address& address, unsigned link) {
  ifaddrmsg head{};
  head.ifa_family = address.is_6 ? AF_INET6 : AF_INET;
  head.ifa_prefixlen = address.is_6 ? 128 : 32;
  head.ifa_index = link;
  return std::string{raw_bytes(head)} + attribute(IFA_LOCAL, bytes_of(address)) +
         attribute(IFA_ADDRESS, bytes_of(address));
}

/// Returns 0 or an errno value. The address is never preferred, so that the host does not choose it
/// as the source of its own connections.
int add_address(const ip_address& address, const std::string& link, std::uint32_t seconds) {
  ifa_cacheinfo lifetime{};
  lifetime.ifa_valid = seconds;
  const std::uint32_t flags = IFA_F_NOPREFIXROUTE | (address.is_6 ? IFA_F_NODAD : 0);
  return netlink{NETLINK_ROUTE}.command(RTM_NEWADDR,
                                        address_request(address, ::if_nametoindex(link.c_str())) +
                                            attribute(IFA_CACHEINFO, raw_bytes(lifetime)) +
                                            attribute(IFA_FLAGS, raw_bytes(flags)),
                                        NLM_F_CREATE | NLM_F_REPLACE);
}

/// Removes the address from any interface on which a node has put it. Returns true if it is gone.
bool remove_address(const ip_address& address) {
  netlink kernel{NETLINK_ROUTE};
  std::vector<unsigned> links;
  const ifaddrmsg all{};
  const bool is_complete = kernel.list(RTM_GETADDR, raw_bytes(all), [&](const kernel_message& m) {
    const auto head = read_as<ifaddrmsg>(m.body);
    const attributes parts{m.body.substr(std::min(m.body.size(), sizeof head))};
    if ((head.ifa_flags & IFA_F_PERMANENT) == 0 && parts.find(IFA_ADDRESS) == bytes_of(address))
      links.push_back(head.ifa_index);
  });
  return std::ranges::all_of(links,
                             [&](unsigned link) {
                               return kernel.command(RTM_DELADDR, address_request(address, link)) ==
                                      0;
                             }) &&
         is_complete;
}

}  // namespace

floating_addresses::floating_addresses(node_id self, std::function<vm::lease_value()> lease,
                                       logger log)
    : self_(self), lease_(std::move(lease)), log_(std::move(log)) {
  worker_.start_or_retry([this] { run(); });
}

void floating_addresses::give_up() {
  worker_.stop();
  std::unique_lock lock{mutex_};
  const auto view = latest_;
  lock.unlock();
  // An earlier incarnation may have added an address that this one has not renewed yet.
  view.of<state::service_table>().for_each([&](const state::service_table::item& i) {
    const auto address = parse_ip(i.message->address());
    if (address && node_id{i.message->node()} == self_) (void)remove_address(*address);
  });
}

void floating_addresses::update(state::host_view now) {
  const std::scoped_lock lock{mutex_};
  if (now.of<state::service_table>().empty() && latest_.of<state::service_table>().empty()) return;
  now.vms = {};
  if (now.tables != latest_.tables) worker_.wake();
  std::swap(latest_, now);
}

void floating_addresses::set_covered(std::set<std::string> addresses) {
  const std::scoped_lock lock{mutex_};
  if (addresses != covered_) worker_.wake();
  covered_ = std::move(addresses);
}

std::vector<pb::AddressRelease> floating_addresses::take_releases() {
  std::vector<pb::AddressRelease> out;
  const std::scoped_lock lock{mutex_};
  for (auto& [address, one] : releases_) {
    if (steady::now() < one.due) continue;
    one.due = steady::now() + release_retry;
    out.push_back(one.report);
  }
  return out;
}

void floating_addresses::run() {
  for (bool is_last = false, has_services = false; !is_last;) {
    // The last round applies the longer lease of a node that stops.
    is_last = !worker_.wait(has_services ? renewal_check_interval : worker::forever);
    std::unique_lock lock{mutex_};
    has_services = !latest_.of<state::service_table>().empty();
    const auto view = latest_;
    const auto covered = covered_;
    lock.unlock();
    reconcile(view, covered);
  }
}

void floating_addresses::reconcile(const state::host_view& view,
                                   const std::set<std::string>& covered) {
  const auto* self = view.nodes ? view.nodes->find(self_) : nullptr;
  std::set<ip_address> wanted;
  std::set<std::string> releasing;
  view.of<state::service_table>().for_each([&](const state::service_table::item& i) {
    const auto& service = *i.message;
    const auto address =
        node_id{service.node()} == self_ ? parse_ip(service.address()) : std::nullopt;
    if (!address || self == nullptr) return;
    if (service.release_index() != 0) {
      releasing.insert(service.address());
      return note_release(service);
    }
    const auto* lan = view.of<state::network_table>().find(service.network());
    wanted.insert(*address);
    if (lan != nullptr && covered.contains(service.address()))
      hold(*address, lan->message->bridge(), self->info->incarnation());
  });
  std::erase_if(held_, [&](const auto& one) {
    return !wanted.contains(one.first) && remove_address(one.first);
  });
  const std::scoped_lock lock{mutex_};
  std::erase_if(releases_, [&](const auto& one) { return !releasing.contains(one.first); });
}

/// A lease counts only for the incarnation in the state that assigns the address. After the node
/// was declared down, it gets a lease only as a new incarnation, so an old state has no effect.
void floating_addresses::hold(const ip_address& address, const std::string& link,
                              std::uint64_t incarnation) {
  const auto lease = lease_();
  const auto now = vm::boottime_ns();
  auto& held = held_[address];
  const auto seconds = address_lifetime(lease.deadline_ns - std::min(lease.deadline_ns, now));
  const bool is_due =
      lease.deadline_ns != held.lease_ends_ns || now - held.renewed_ns >= repair_interval_ns;
  if (lease.incarnation != incarnation || seconds == 0 || !is_due) return;
  held.lease_ends_ns = lease.deadline_ns;
  held.renewed_ns = now;
  const int failure = add_address(address, link, seconds);
  const auto expires = vm::boottime_ns() + std::uint64_t{seconds} * 1'000'000'000;
  if (expires > lease.deadline_ns) return (void)remove_address(address);
  if (failure != 0 && !held.has_failed)
    log_.warn("cannot add the floating address " + to_text(address) + " to " + link + ": " +
              std::generic_category().message(failure));
  held.has_failed = failure != 0;
  if (held.has_failed) return;
  if (now >= std::exchange(held.expires_ns, expires)) {
    held.announcements = 0;
    log_.info("this node holds the floating address " + to_text(address));
  }
  if (held.announcements < announcements_max && !announce_address(address, link) &&
      held.announcements == 0)
    log_.warn("cannot announce " + to_text(address) + ": clients find it only by asking again");
  held.announcements = std::min(held.announcements + 1, announcements_max);
}

void floating_addresses::note_release(const pb::Service& service) {
  std::unique_lock lock{mutex_};
  const auto known = releases_.find(service.address());
  if (known != releases_.end() && known->second.report.release_index() == service.release_index())
    return;
  lock.unlock();
  if (!remove_address(parse_ip(service.address()).value_or(ip_address{}))) return;
  log_.info("this node has released the floating address " + service.address());
  release done{.report = {}, .due = steady::now() + release_pause};
  done.report.set_node(self_.value());
  done.report.set_address(service.address());
  done.report.set_release_index(service.release_index());
  lock.lock();
  releases_[service.address()] = std::move(done);
}

}  // namespace blixard::network
