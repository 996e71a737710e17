#include "runtime/network/services/dhcp.hpp"

#include <array>
#include <optional>

#include "runtime/network/plan/big_endian.hpp"

namespace blixard::network {
namespace {

constexpr std::size_t options_at = 240;
constexpr std::string_view cookie{"\x63\x82\x53\x63", 4};
constexpr std::uint32_t lease_seconds = 86'400;

enum option : std::uint8_t {
  pad = 0,
  subnet_mask = 1,
  router = 3,
  dns_servers = 6,
  host_name = 12,
  domain_name = 15,
  interface_mtu = 26,
  requested_address = 50,
  lease_time = 51,
  message_type = 53,
  server_id = 54,
  client_id = 61,
  address6 = 224,  // from the range for site-specific options
  end = 255
};
enum message : std::uint8_t { discover = 1, offer = 2, request = 3, ack = 5, nak = 6, inform = 8 };

/// Returns the value of an option, or nullopt if it is absent or the list is malformed before it.
std::optional<std::string_view> find_option(std::string_view options, option wanted) {
  while (!options.empty()) {
    const auto code = static_cast<std::uint8_t>(options[0]);
    if (code == end) return std::nullopt;
    if (code == pad) {
      options.remove_prefix(1);
      continue;
    }
    if (options.size() < 2) return std::nullopt;
    const std::size_t size = static_cast<std::uint8_t>(options[1]);
    if (options.size() < 2 + size) return std::nullopt;
    if (code == wanted) return options.substr(2, size);
    options.remove_prefix(2 + size);
  }
  return std::nullopt;
}

void add_option(std::string& to, option code, std::string_view value) {
  to.push_back(static_cast<char>(code));
  to.push_back(static_cast<char>(value.size()));
  to += value;
}

/// Returns the message type of the reply, or 0 for no reply.
std::uint8_t reply_type(std::string_view packet, std::string_view options, const lease& l) {
  const auto type = find_option(options, message_type);
  if (!type || type->size() != 1) return 0;
  switch ((*type)[0]) {
    case discover:
      return offer;
    case inform:
      return ack;
    case request:
      break;
    default:
      return 0;
  }
  if (const auto server = find_option(options, server_id);
      server && *server != big_endian(l.gateway))
    return 0;  // the client has chosen another server's offer
  const auto wanted = find_option(options, requested_address).value_or(packet.substr(12, 4));
  return wanted == big_endian(l.address) ? ack : nak;
}

}  // namespace

std::string dhcp_answer(std::string_view packet, const lease& l) {
  constexpr std::string_view ethernet_request{"\x01\x01\x06", 3};
  if (packet.size() < options_at || !packet.starts_with(ethernet_request) ||
      packet.substr(236, 4) != cookie || packet.substr(28, 6) != l.mac)
    return {};
  const auto options = packet.substr(options_at);
  const auto kind = reply_type(packet, options, l);
  if (kind == 0) return {};
  const bool informs = find_option(options, message_type) == std::string_view{"\x08", 1};
  std::string out{"\x02\x01\x06\x00", 4};
  out += packet.substr(4, 4);   // xid: transaction id
  out += std::string(2, '\0');  // secs
  out += packet.substr(10, 2);  // flags
  // ciaddr: the address that the client already has, if it keeps it.
  out += kind == ack ? std::string{packet.substr(12, 4)} : std::string(4, '\0');
  out += kind == nak || informs ? std::string(4, '\0') : big_endian(l.address);
  out += std::string(8, '\0');    // siaddr, giaddr
  out += packet.substr(28, 16);   // chaddr: the client's MAC address
  out += std::string(192, '\0');  // sname, file
  out += cookie;
  add_option(out, message_type, std::string(1, static_cast<char>(kind)));
  add_option(out, server_id, big_endian(l.gateway));
  if (const auto client = find_option(options, client_id))
    add_option(out, client_id, *client);  // RFC 6842
  if (kind != nak) {
    if (!informs) add_option(out, lease_time, big_endian(lease_seconds));
    add_option(out, subnet_mask, big_endian(~(l.subnet.last - l.subnet.first)));
    if (l.is_first) add_option(out, router, big_endian(l.gateway));
    if (l.is_first) add_option(out, dns_servers, big_endian(l.gateway));
    add_option(out, host_name, l.hostname);
    add_option(out, domain_name, vm_domain);
    add_option(out, interface_mtu, big_endian(l.mtu, 2));
    if (!l.address6.empty()) add_option(out, address6, l.address6);
  }
  out.push_back(static_cast<char>(end));
  constexpr std::size_t min_bytes = 300;  // some clients reject shorter packets (RFC 1542)
  if (out.size() < min_bytes) out.resize(min_bytes, '\0');
  return out;
}

ipv4 dhcp_destination(std::string_view packet, std::string_view answer) {
  constexpr ipv4 broadcast = 0xFFFFFFFF;
  const auto kind = find_option(answer.substr(options_at), message_type);
  ipv4 own = 0;
  for (const char c : packet.substr(12, 4)) own = own << 8U | static_cast<std::uint8_t>(c);
  const bool is_refused = kind && (*kind)[0] == nak;
  return own == 0 || is_refused ? broadcast : own;
}

}  // namespace blixard::network
