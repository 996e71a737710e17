#include "runtime/network/services/dhcp6.hpp"

#include <algorithm>
#include <tuple>

#include "runtime/network/plan/big_endian.hpp"

namespace blixard::network {
namespace {

constexpr std::size_t head_bytes = 4;  // message type and transaction id
constexpr std::size_t option_head_bytes = 4;
constexpr std::size_t set_head_bytes = 12;  // IAID, T1 and T2
constexpr std::uint32_t lease6_seconds = 86'400;
constexpr std::uint32_t router_seconds = 9000;  // the maximum router lifetime
/// The server's DUID, based on the gateway's MAC address.
constexpr std::string_view server{"\0\x03\0\x01\x02\xbb\xff\xff\xff\xff", 10};

enum option6 : std::uint16_t {
  client_duid = 1,
  server_duid = 2,
  address_set = 3,  // IA_NA
  one_address = 5,
  status = 13,
  rapid_commit = 14
};
enum message6 : std::uint8_t {
  solicit = 1,
  advertise = 2,
  request6 = 3,
  confirm = 4,
  renew = 5,
  rebind = 6,
  reply = 7,
  release = 8,
  decline = 9,
  information_request = 11
};

std::size_t read_length(std::string_view from) {
  return static_cast<std::size_t>(static_cast<std::uint8_t>(from[0])) << 8U |
         static_cast<std::uint8_t>(from[1]);
}

/// Returns the value of an option, or nullopt if it is absent or the list is malformed before it.
std::optional<std::string_view> find_option6(std::string_view options, option6 wanted) {
  while (options.size() >= option_head_bytes) {
    const auto size = read_length(options.substr(2));
    if (options.size() < option_head_bytes + size) return std::nullopt;
    if (read_length(options) == wanted) return options.substr(option_head_bytes, size);
    options.remove_prefix(option_head_bytes + size);
  }
  return std::nullopt;
}

void add_option6(std::string& to, option6 code, std::string_view value) {
  to += big_endian(code, 2) + big_endian(static_cast<std::uint32_t>(value.size()), 2);
  to += value;
}

std::string_view bytes_of(const ipv6& address) {
  return {reinterpret_cast<const char*>(address.data()), address.size()};
}

std::string address_for(std::string_view address, std::uint32_t seconds) {
  return std::string{address} + big_endian(seconds, 4) + big_endian(seconds, 4);
}

/// Builds the IA_NA option with the guest's address, to be renewed after half of its lifetime. Any
/// other addresses that the guest still holds get a lifetime of 0.
std::string build_ia_na(std::string_view requested, const ipv6& address) {
  std::string out{requested.substr(0, 4)};
  out += big_endian(lease6_seconds / 2, 4) + big_endian(lease6_seconds / 5 * 4, 4);
  add_option6(out, one_address, address_for(bytes_of(address), lease6_seconds));
  for (auto rest = requested.substr(set_head_bytes); rest.size() >= option_head_bytes;) {
    const auto size = std::min(option_head_bytes + read_length(rest.substr(2)), rest.size());
    const auto old = rest.substr(option_head_bytes, std::tuple_size_v<ipv6>);
    if (read_length(rest) == one_address && old.size() == address.size() &&
        old != bytes_of(address))
      add_option6(out, one_address, address_for(old, 0));
    rest.remove_prefix(size);
  }
  return out;
}

/// Returns the status code: Success, or NotOnLink if the guest tries to confirm an address from
/// another link.
std::string status_of(std::string_view packet, const ipv6& address) {
  constexpr std::uint32_t not_on_link = 4;
  const bool is_right = packet.find(bytes_of(address)) != std::string_view::npos;
  return big_endian(packet[0] == confirm && !is_right ? not_on_link : 0, 2);
}

}  // namespace

std::string router_advertisement(std::string_view mac, std::uint32_t mtu,
                                 const std::optional<subnet6>& only) {
  constexpr std::string_view head{"\x86\0\0\0\x40\x80", 6};  // hop limit 64, managed flag
  std::string out{head};
  out += big_endian(only ? 0 : router_seconds, 2) + std::string(8, '\0');
  out += "\x01\x01" + std::string{mac};
  out += std::string{"\x05\x01\0\0", 4} + big_endian(mtu, 4);
  if (only) {  // RFC 4191
    out += "\x18\x03" + big_endian(only->bits, 1) + std::string(1, '\0');
    out += big_endian(router_seconds, 4);
    out += bytes_of(only->first);
  }
  return out;
}

std::string dhcp6_answer(std::string_view packet, const ipv6& address) {
  if (packet.size() < head_bytes) return {};
  const auto kind = static_cast<std::uint8_t>(packet[0]);
  const auto options = packet.substr(head_bytes);
  const auto client = find_option6(options, client_duid);
  const bool is_supported = kind == solicit || (kind >= request6 && kind <= rebind) ||
                            kind == release || kind == decline || kind == information_request;
  if (!is_supported || (!client && kind != information_request)) return {};
  if (const auto target = find_option6(options, server_duid); target && *target != server)
    return {};
  const bool is_rapid = kind == solicit && find_option6(options, rapid_commit);
  std::string out(1, static_cast<char>(kind == solicit && !is_rapid ? advertise : reply));
  out += packet.substr(1, 3);
  if (client) add_option6(out, client_duid, *client);
  add_option6(out, server_duid, server);
  if (is_rapid) add_option6(out, rapid_commit, {});
  if (kind == confirm || kind == release || kind == decline) {
    add_option6(out, status, status_of(packet, address));
  } else if (const auto set = find_option6(options, address_set);
             set && set->size() >= set_head_bytes) {
    add_option6(out, address_set, build_ia_na(*set, address));
  }
  return out;
}

}  // namespace blixard::network
