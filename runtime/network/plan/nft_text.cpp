#include "runtime/network/plan/nft_text.hpp"

#include <array>
#include <string_view>

#include "runtime/network/plan/cloud_metadata.hpp"

namespace blixard::network {
namespace {

template <std::size_t N>
std::string joined(const std::array<std::string_view, N>& all) {
  std::string out;
  for (const auto one : all) (out += out.empty() ? "" : ", ") += one;
  return out;
}

}  // namespace

std::string format_set(const std::string& name, const std::string& type,
                       const std::set<std::string>& elements) {
  return format_collection("set", name, type, elements, [](const auto& one) { return one; });
}

std::string format_link_set(const std::string& name, const std::set<std::string>& links) {
  return format_collection("set", name, "ifname", links,
                           [](const auto& one) { return "\"" + one + "\""; });
}

std::string format_chain(const std::string& name, const std::string& rules) {
  return "  chain " + name + " {\n" + rules + "  }\n";
}

std::string port_range_text(std::uint32_t first, std::uint32_t last) {
  // Some nft releases reject a range such as "80-80", and with it the whole table.
  return std::to_string(first) + (last == first ? "" : "-" + std::to_string(last));
}

std::string protocol_match(const std::string& protocol, const std::string& icmp) {
  if (protocol == "any") return {};
  return "meta l4proto " + (protocol == "icmp" ? icmp : protocol) + " ";
}

std::string block_metadata4(const host& here, const std::string& only) {
  const auto begin = "    " + only + "ip daddr ";
  const auto& router = here.cloud_router;
  return begin + "{ " + joined(cloud_services4) + " } drop\n" +
         (router.empty() ? "" : begin + router + " tcp dport { 80, 8080 } drop\n");
}

std::string block_metadata6(const std::string& only) {
  return "    " + only + "ip6 daddr { " + joined(cloud_services6) + " } drop\n";
}

}  // namespace blixard::network
