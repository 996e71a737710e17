// Sends frames through a real filtered link, and checks which of them arrive.
#include "runtime/guard/process/nic_filter.hpp"

#include <gtest/gtest.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include <string>
#include <vector>

namespace blixard::vm {
namespace {

constexpr const char* gateway = "10.77.0.1";
constexpr const char* name_server = "10.77.255.254";
constexpr const char* outside = "192.0.2.7";
constexpr const char* broadcast = "255.255.255.255";
constexpr unsigned more_fragments = 0x2000;
constexpr unsigned do_not_fragment = 0x4000;
constexpr unsigned syn = 0x02;
constexpr unsigned rst = 0x04;
constexpr unsigned ack = 0x10;

host_aliases aliases() { return {*parse_ipv4(gateway), *parse_ipv4(name_server)}; }

std::string two_bytes(std::size_t n) { return {static_cast<char>(n >> 8), static_cast<char>(n)}; }

struct guest_packet {
  const char* to = gateway;
  unsigned protocol = IPPROTO_UDP;
  unsigned port = 7080;
  unsigned tcp_flags = syn;
  unsigned fragment = 0;
  std::string options = {};
  std::string ethernet_type = two_bytes(0x0800);

  [[nodiscard]] std::string frame() const {
    const auto address = *parse_ipv4(to);
    const auto header_bytes = 20 + options.size();
    return std::string(12, '\2') + ethernet_type + two_bytes(0x4000 + (header_bytes / 4 << 8)) +
           two_bytes(header_bytes + 20) + two_bytes(1) + two_bytes(fragment) +
           two_bytes(0x4000 + protocol) + std::string(6, '\0') + two_bytes(address >> 16) +
           two_bytes(address) + options + two_bytes(5000) + two_bytes(port) + std::string(8, '\0') +
           two_bytes(0x5000 + tcp_flags) + std::string(6, '\0');
  }
};

bool arrives(const unique_fd& from, const unique_fd& to, const std::string& frame) {
  EXPECT_EQ(::send(from.get(), frame.data(), frame.size(), 0), std::ssize(frame));
  std::string got(frame.size() + 1, '\0');
  const auto bytes = ::recv(to.get(), got.data(), got.size(), MSG_DONTWAIT);
  if (bytes < 0) return false;
  EXPECT_EQ(got.substr(0, static_cast<std::size_t>(bytes)), frame);
  return true;
}

enum class passes : std::uint8_t { never, as_udp_answer, always };

struct frame_case {
  std::string what;
  guest_packet packet;
  passes when;
};

std::vector<frame_case> frame_cases() {
  using enum passes;
  constexpr unsigned tcp = IPPROTO_TCP;
  constexpr unsigned icmp = IPPROTO_ICMP;
  // These options are where a filter that ignored them would look for the port and the flags.
  const auto posing_as = [](unsigned port) {
    return two_bytes(0) + two_bytes(port) + std::string(8, '\0') + two_bytes(ack) + two_bytes(0);
  };
  std::vector<frame_case> all{
      {"ARP", {.ethernet_type = two_bytes(0x0806)}, always},
      {"IPv6", {.to = outside, .ethernet_type = two_bytes(0x86dd)}, never},
      {"VLAN", {.to = outside, .ethernet_type = std::string{"\x81\0\0\1\x08\0", 6}}, never},
      {"TCP to the outside", {.to = outside, .protocol = tcp}, always},
      {"a fragment to the outside", {.to = outside, .fragment = 185}, always},
      {"options to the outside", {.to = outside, .options = posing_as(1)}, always},
      {"DHCP discovery", {.to = broadcast, .port = 67}, always},
      {"DHCP renewal", {.port = 67}, always},
      {"a fragment of DHCP", {.port = 67, .fragment = more_fragments}, never},
      {"TCP to the DHCP port", {.protocol = tcp, .port = 67}, never},
      {"TCP to the DHCP port by broadcast", {.to = broadcast, .protocol = tcp, .port = 67}, never},
      {"ping to the gateway", {.protocol = icmp}, always},
      {"ping to the name server", {.to = name_server, .protocol = icmp}, always},
      {"DNS", {.to = name_server, .port = 53, .fragment = do_not_fragment}, always},
      {"DNS over TCP", {.to = name_server, .protocol = tcp, .port = 53}, always},
      {"DNS to the gateway", {.port = 53}, never},
      {"a fragment that looks like DNS", {.to = name_server, .port = 53, .fragment = 1}, never},
      {"options that look like DNS", {.to = name_server, .options = posing_as(53)}, never},
      {"options that look like DHCP", {.options = posing_as(67)}, never},
      {"the same by broadcast", {.to = broadcast, .options = posing_as(67)}, never},
      {"options that look like an ACK", {.protocol = tcp, .options = posing_as(1)}, never},
      {"options that look like an answer", {.options = posing_as(40000)}, never},
      {"an accepted connection", {.protocol = tcp, .tcp_flags = syn | ack}, always},
      {"a refused connection", {.protocol = tcp, .tcp_flags = rst}, always},
      {"UDP that looks like an ACK", {.tcp_flags = ack}, never},
      {"TCP in fragments", {.protocol = tcp, .tcp_flags = ack, .fragment = more_fragments}, never},
      {"a later fragment of TCP", {.protocol = tcp, .tcp_flags = ack, .fragment = 1}, never},
      {"TCP to a client's port", {.protocol = tcp, .port = 40000}, never},
      {"UDP below the clients' ports", {.port = client_port_min - 1}, never},
      {"an answer", {.port = client_port_min}, as_udp_answer},
      {"the first fragment of an answer", {.port = 40000, .fragment = more_fragments}, never},
      {"a later fragment that looks like an answer", {.port = 40000, .fragment = 185}, never}};
  for (const char* to : {gateway, name_server})
    for (const unsigned protocol : {IPPROTO_TCP, IPPROTO_UDP})
      all.push_back({std::string{"a server's port of "} + to, {to, protocol}, never});
  for (const char* to : {"0.0.0.0", "0.1.2.3", "127.0.0.1", "127.255.0.53", "224.0.0.1", broadcast})
    for (const unsigned protocol : {IPPROTO_TCP, IPPROTO_UDP, IPPROTO_ICMP})
      all.push_back({std::string{"anything to "} + to, {to, protocol, 40000, ack}, never});
  for (const char* to : {"1.0.0.0", "126.255.255.255", "128.0.0.0", "223.255.255.255"})
    all.push_back({std::string{"the ordinary address "} + to, {to}, always});
  return all;
}

TEST(nic_filter, passes_only_frames_that_cannot_open_anything_on_loopback) {
  const auto link = open_filtered_link(aliases());
  ASSERT_TRUE(link);
  const auto check = [&link](bool allows_udp_answers) {
    for (const auto& [what, packet, when] : frame_cases())
      EXPECT_EQ(arrives(link->nic_end, link->network_end, packet.frame()),
                when == passes::always || (when == passes::as_udp_answer && allows_udp_answers))
          << what << (allows_udp_answers ? ", with" : ", without") << " UDP answers";
  };
  check(false);
  for (const bool allows_udp_answers : {true, false}) {
    ASSERT_TRUE(set_nic_filter(link->network_end, aliases(), allows_udp_answers));
    check(allows_udp_answers);
  }
}

// QEMU would take an empty frame for the end of the link.
TEST(nic_filter, drops_a_frame_that_ends_before_its_destination) {
  const auto link = open_filtered_link(aliases());
  ASSERT_TRUE(link);
  const auto frame = guest_packet{.to = outside}.frame();
  for (std::size_t bytes = 0; bytes <= frame.size(); ++bytes)
    EXPECT_EQ(arrives(link->nic_end, link->network_end, frame.substr(0, bytes)), bytes >= 34)
        << bytes;
}

TEST(nic_filter, passes_every_frame_to_the_guest) {
  const auto link = open_filtered_link(aliases());
  ASSERT_TRUE(link);
  for (const auto& each : frame_cases())
    EXPECT_TRUE(arrives(link->network_end, link->nic_end, each.packet.frame())) << each.what;
}

}  // namespace
}  // namespace blixard::vm
