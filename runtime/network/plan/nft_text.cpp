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

std::string port_range_text(const pb::PortRange& range) {
  // Some nft releases reject a range such as "80-80", and with it the whole table.
  return std::to_string(range.first()) +
         (range.last() == range.first() ? "" : "-" + std::to_string(range.last()));
}

std::string port_match(const pb::Rule& rule, const std::string& icmp) {
  std::string ports;
  for (const auto& range : rule.ports())
    ports += (ports.empty() ? "" : ", ") + port_range_text(range);
  if (!ports.empty()) return rule.protocol() + " dport { " + ports + " } ";
  if (rule.protocol() == "any") return {};
  return "meta l4proto " + (rule.protocol() == "icmp" ? icmp : rule.protocol()) + " ";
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
