#include "runtime/base/text/ipv6.hpp"

#include <arpa/inet.h>

namespace blixard {

std::optional<ipv6> parse_ipv6(std::string_view text) {
  ipv6 out{};
  if (::inet_pton(AF_INET6, std::string{text}.c_str(), out.data()) != 1) return std::nullopt;
  return out;
}

std::string to_text(const ipv6& address) {
  std::array<char, INET6_ADDRSTRLEN> text{};
  ::inet_ntop(AF_INET6, address.data(), text.data(), text.size());
  return text.data();
}

std::string unique_local_range(std::uint64_t bits) {
  ipv6 out{0xfd};
  for (unsigned i = 1; i <= 5; ++i) out.at(i) = static_cast<std::uint8_t>(bits >> (40 - 8 * i));
  return to_text(out) + "/48";
}

std::string ipv6_for(std::string_view range, ipv4 address) {
  auto out = parse_ipv6(range.substr(0, range.find('/')));
  if (!out) return {};
  for (unsigned i = 0; i < 4; ++i)
    out->at(12 + i) = static_cast<std::uint8_t>(address >> (24 - 8 * i));
  return to_text(*out);
}

std::string ipv6_for(std::string_view range, const ipv4_range& subnet) {
  const auto first = ipv6_for(range, subnet.first);
  return first.empty() ? first : first + "/" + std::to_string(96 + prefix_of(subnet));
}

}  // namespace blixard
