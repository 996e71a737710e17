#include "runtime/guard/process/nic_filter.hpp"

#include <linux/filter.h>
#include <linux/if_ether.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <array>
#include <vector>

#include "runtime/base/os/system.hpp"

namespace blixard::vm {
namespace {

/// Compares the masked field at `offset` of an Ethernet frame with `value`. The kernel drops a
/// frame that is too short to have the field.
struct frame_test {
  std::uint16_t size = BPF_B;
  std::uint32_t offset = 0;
  std::uint32_t value = 0;
  std::uint32_t mask = UINT32_MAX;
  bool is_negated = false;

  constexpr frame_test operator!() const { return {size, offset, value, mask, !is_negated}; }
};

/// Applies to a frame that passes all of `tests`, which are evaluated in order.
struct frame_rule {
  bool passes = false;
  std::vector<frame_test> tests;
};

/// The first rule that applies decides. All fragments of a packet must get the same verdict,
/// because Debian 12's libslirp crashes on a last fragment that arrives alone. Only the first one
/// has the ports, so a rule that depends on them accepts no fragments.
std::vector<frame_rule> rules_for_frames(const host_aliases& host, bool allows_udp_answers) {
  constexpr std::uint32_t ip = ETH_HLEN;
  const auto to = [](std::uint32_t address, std::uint32_t mask = UINT32_MAX) {
    return frame_test{BPF_W, ip + 16, address, mask};
  };
  const auto to_gateway = to(host.gateway);
  const auto to_name_server = to(host.name_server);
  constexpr frame_test is_arp{BPF_H, 12, ETH_P_ARP};
  constexpr frame_test is_ipv4{BPF_H, 12, ETH_P_IP};
  constexpr frame_test has_no_options{BPF_B, ip, 0x45};
  constexpr frame_test is_whole{BPF_H, ip + 6, 0, 0x3fff};
  constexpr frame_test is_icmp{BPF_B, ip + 9, IPPROTO_ICMP};
  constexpr frame_test is_tcp{BPF_B, ip + 9, IPPROTO_TCP};
  constexpr frame_test is_udp{BPF_B, ip + 9, IPPROTO_UDP};
  // The next tests are valid only for a whole packet without IP options.
  constexpr std::uint32_t payload = ip + 20;
  constexpr frame_test to_dns_port{BPF_H, payload + 2, 53};
  constexpr frame_test to_dhcp_port{BPF_H, payload + 2, 67};
  constexpr frame_test to_client_port{BPF_H, payload + 2, client_port_min, client_port_min};
  constexpr frame_test has_ack_or_rst = !frame_test{BPF_B, payload + 13, 0, 0x14};
  constexpr bool pass = true;
  constexpr bool drop = false;
  return {
      {pass, {is_arp}},
      {drop, {!is_ipv4}},  // including IPv6 and VLAN tags
      // QEMU answers these itself.
      {pass, {to(INADDR_BROADCAST), is_udp, has_no_options, is_whole, to_dhcp_port}},
      {pass, {to_gateway, is_udp, has_no_options, is_whole, to_dhcp_port}},
      {pass, {to_gateway, is_icmp}},
      {pass, {to_name_server, is_icmp}},
      // The clients of published ports appear to be the gateway. A segment with one of these flags
      // cannot open a connection.
      {pass, {to_gateway, is_tcp, has_no_options, is_whole, has_ack_or_rst}},
      {allows_udp_answers, {to_gateway, is_udp, has_no_options, is_whole, to_client_port}},
      {drop, {to_gateway}},
      // The host's resolver may listen on a loopback address.
      {pass, {to_name_server, has_no_options, is_whole, to_dns_port}},
      {drop, {to_name_server}},
      {drop, {to(0x00000000, 0xff000000)}},  // Linux treats 0.0.0.0 as 127.0.0.1
      {drop, {to(0x7f000000, 0xff000000)}},
      {drop, {to(0xe0000000, 0xe0000000)}},  // multicast and broadcast, which the host receives too
      {pass, {}}};
}

std::vector<sock_filter> compile_rules(const std::vector<frame_rule>& rules) {
  constexpr std::size_t instructions_per_test = 3;
  std::vector<sock_filter> code;
  for (const auto& rule : rules) {
    const auto next_rule = code.size() + instructions_per_test * rule.tests.size() + 1;
    for (const auto& test : rule.tests) {
      code.push_back({static_cast<std::uint16_t>(BPF_LD | BPF_ABS | test.size), 0, 0, test.offset});
      code.push_back({BPF_ALU | BPF_AND | BPF_K, 0, 0, test.mask});
      sock_filter jump{BPF_JMP | BPF_JEQ | BPF_K, 0, 0, test.value};
      (test.is_negated ? jump.jt : jump.jf) =
          static_cast<std::uint8_t>(next_rule - code.size() - 1);
      code.push_back(jump);
    }
    code.push_back({BPF_RET | BPF_K, 0, 0, rule.passes ? UINT32_MAX : 0});  // the bytes to keep
  }
  return code;
}

}  // namespace

tl::expected<filtered_link, error> open_filtered_link(const host_aliases& host) {
  // With SOCK_DGRAM, a confined QEMU could send from its ends to any other Unix socket.
  std::array<int, 2> ends{};
  if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends.data()) != 0)
    return tl::unexpected(system_error("cannot create the sockets of a NIC"));
  filtered_link link{unique_fd{ends[0]}, unique_fd{ends[1]}};
  if (auto set = set_nic_filter(link.network_end, host, false); !set)
    return tl::unexpected(set.error());
  return link;
}

tl::expected<void, error> set_nic_filter(const unique_fd& network_end, const host_aliases& host,
                                         bool allows_udp_answers) {
  auto code = compile_rules(rules_for_frames(host, allows_udp_answers));
  const sock_fprog program{static_cast<unsigned short>(code.size()), code.data()};
  if (::setsockopt(network_end.get(), SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof program) != 0)
    return tl::unexpected(system_error("cannot set the filter of a NIC"));
  return {};
}

}  // namespace blixard::vm
