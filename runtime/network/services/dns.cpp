#include "runtime/network/services/dns.hpp"

#include <algorithm>

namespace blixard::network {
namespace {

constexpr std::size_t header_bytes = 12;
constexpr std::size_t label_max_bytes = 63;
constexpr std::size_t name_max_bytes = 255;
constexpr std::size_t record_bytes = 10;  // the fixed fields between a record's name and data
constexpr std::size_t min_answer_bytes = 512;
constexpr std::uint16_t type_a = 1;
constexpr std::uint16_t type_aaaa = 28;
constexpr std::uint16_t type_options = 41;
constexpr std::uint16_t class_in = 1;
constexpr std::uint32_t ttl_seconds = 5;  // short, because a name may soon belong to another VM
constexpr std::uint32_t udp_payload_bytes = 1232;  // advertised UDP size; avoids fragmentation

// Flags in bytes 2 and 3 of the header.
constexpr unsigned is_answer = 0x8000;
constexpr unsigned authoritative = 0x0400;
constexpr unsigned truncated = 0x0200;
constexpr unsigned recursion_desired = 0x0100;
constexpr unsigned recursion_available = 0x0080;
constexpr unsigned code_bits = 0x000F;
// Flags in the OPT record.
constexpr std::uint32_t dnssec_ok = 0x8000;
constexpr std::uint32_t bad_version = 1U << 24U;

std::uint16_t two_bytes(std::string_view from, std::size_t at) {
  return static_cast<std::uint16_t>(static_cast<std::uint8_t>(from[at]) << 8U |
                                    static_cast<std::uint8_t>(from[at + 1]));
}

void append_number(std::string& to, std::uint32_t n, unsigned bytes) {
  for (unsigned shift = bytes * 8; shift != 0; shift -= 8)
    to.push_back(static_cast<char>(n >> (shift - 8)));
}

char to_lower(char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; }

/// Returns the offset after the name that starts at `at`, or the packet's size if the name is
/// unterminated.
std::size_t skip_name(std::string_view packet, std::size_t at) {
  while (at < packet.size()) {
    const std::size_t size = static_cast<std::uint8_t>(packet[at]);
    if (size == 0) return at + 1;
    if (size > label_max_bytes) return at + 2;  // a compression pointer
    at += 1 + size;
  }
  return packet.size();
}

/// Looks for the OPT record among the records that follow the question.
void find_options(std::string_view packet, dns_question& q) {
  auto at = q.end;
  for (int left = two_bytes(packet, 6) + two_bytes(packet, 8) + two_bytes(packet, 10); left > 0;
       --left) {
    at = skip_name(packet, at);
    if (at + record_bytes > packet.size()) return;
    if (two_bytes(packet, at) == type_options) {
      q.has_options = true;
      q.size_max = std::max<std::size_t>(two_bytes(packet, at + 2), min_answer_bytes);
      q.version = static_cast<std::uint8_t>(packet[at + 5]);
      q.wants_signatures = (two_bytes(packet, at + 6) & dnssec_ok) != 0;
      return;
    }
    at += record_bytes + two_bytes(packet, at + 8);
  }
}

/// Builds the header and question section of a response. `flags` are added to the standard flags.
std::string head_of(std::string_view packet, const dns_question& q, unsigned flags,
                    std::size_t records) {
  std::string out{packet.substr(0, 2)};
  append_number(
      out, is_answer | recursion_available | (two_bytes(packet, 2) & recursion_desired) | flags, 2);
  append_number(out, 1, 2);
  append_number(out, static_cast<std::uint32_t>(records), 2);
  append_number(out, 0, 2);
  append_number(out, q.has_options ? 1 : 0, 2);
  out += packet.substr(header_bytes, q.end - header_bytes);
  return out;
}

void add_options(std::string& to, const dns_question& q) {
  if (!q.has_options) return;
  to.push_back('\0');  // the root name
  append_number(to, type_options, 2);
  append_number(to, udp_payload_bytes, 2);
  append_number(to, (q.version == 0 ? 0 : bad_version) | (q.wants_signatures ? dnssec_ok : 0), 4);
  append_number(to, 0, 2);
}

}  // namespace

std::optional<dns_question> parse_question(std::string_view packet) {
  if (packet.size() < header_bytes) return std::nullopt;
  const auto flags = two_bytes(packet, 2);
  const bool is_query = (flags & 0xF800U) == 0;  // QR = 0, opcode QUERY
  if (!is_query || two_bytes(packet, 4) != 1) return std::nullopt;
  dns_question out;
  std::size_t at = header_bytes;
  for (;;) {
    if (at >= packet.size()) return std::nullopt;
    const std::size_t size = static_cast<std::uint8_t>(packet[at++]);
    if (size == 0) break;
    // Reject compression pointers: no earlier name exists to which they could point.
    if (size > label_max_bytes || at + size > packet.size() || out.name.size() > name_max_bytes)
      return std::nullopt;
    if (!out.name.empty()) out.name += '.';
    std::ranges::transform(packet.substr(at, size), std::back_inserter(out.name), to_lower);
    at += size;
  }
  if (at + 4 > packet.size()) return std::nullopt;
  out.type = two_bytes(packet, at);
  out.is_internet = two_bytes(packet, at + 2) == class_in;
  out.end = at + 4;
  find_options(packet, out);
  return out;
}

std::string dns_answer(std::string_view packet, const dns_question& q, dns_code code,
                       const std::vector<ipv4>& addresses, const std::vector<ipv6>& addresses6) {
  std::vector<std::string> found;
  if (q.version != 0) code = dns_code::no_error;  // the OPT record reports BADVERS instead
  if (q.type == type_a && q.version == 0)
    for (const auto a : addresses) append_number(found.emplace_back(), a, 4);
  if (q.type == type_aaaa && q.version == 0)
    for (const auto& a : addresses6) found.emplace_back(a.begin(), a.end());
  const bool is_ours = code == dns_code::no_error || code == dns_code::no_such_name;
  auto out =
      head_of(packet, q, (is_ours ? authoritative : 0) | static_cast<unsigned>(code), found.size());
  for (const auto& address : found) {
    append_number(out, 0xC000U | header_bytes, 2);  // a pointer to the question's name
    append_number(out, q.type, 2);
    append_number(out, class_in, 2);
    append_number(out, ttl_seconds, 4);
    append_number(out, static_cast<std::uint32_t>(address.size()), 2);
    out += address;
  }
  add_options(out, q);
  return out;
}

std::string truncate_for_udp(std::string_view answer, std::string_view packet,
                             const dns_question& q) {
  if (answer.size() <= q.size_max) return std::string{answer};
  auto out = head_of(packet, q, truncated, 0);
  add_options(out, q);
  return out;
}

bool is_refusal(std::string_view answer) {
  if (answer.size() < header_bytes) return true;
  const auto flags = two_bytes(answer, 2);
  switch (flags & code_bits) {
    case 2:  // SERVFAIL
    case 4:  // NOTIMP
    case 5:  // REFUSED
      return true;
    case 0:  // an empty response from a server that is neither authoritative nor recursive
      return two_bytes(answer, 6) == 0 && two_bytes(answer, 10) == 0 &&
             (flags & (authoritative | recursion_available | truncated)) == 0;
    default:
      return false;
  }
}

}  // namespace blixard::network
