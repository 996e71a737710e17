#include "runtime/network/plan/flows.hpp"

#include <arpa/inet.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_conntrack.h>
#include <linux/netlink.h>

#include <vector>

#include "runtime/network/plan/netlink.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {
namespace {

constexpr std::uint16_t conntrack_message_type(unsigned message) {
  return static_cast<std::uint16_t>(NFNL_SUBSYS_CTNETLINK << 8U | message);
}

/// One direction of a flow.
struct direction {
  explicit direction(std::string_view tuple) {
    const attributes parts{tuple};
    const attributes ip{parts.find(CTA_TUPLE_IP)};
    const attributes protocol_part{parts.find(CTA_TUPLE_PROTO)};
    const bool is_4 = !ip.find(CTA_IP_V4_SRC).empty();
    from = ip.find(is_4 ? CTA_IP_V4_SRC : CTA_IP_V6_SRC);
    to = ip.find(is_4 ? CTA_IP_V4_DST : CTA_IP_V6_DST);
    protocol = protocol_part.number<std::uint8_t>(CTA_PROTO_NUM);
    from_port = ntohs(protocol_part.number<std::uint16_t>(CTA_PROTO_SRC_PORT));
    to_port = ntohs(protocol_part.number<std::uint16_t>(CTA_PROTO_DST_PORT));
  }
  std::string from, to;
  std::uint8_t protocol = 0;
  std::uint16_t from_port = 0, to_port = 0;
};

/// Returns the attributes that identify the entry in a delete request.
std::string flow_key(const nfgenmsg& head, const attributes& all) {
  std::string out{raw_bytes(head)};
  for (const unsigned part : {CTA_TUPLE_ORIG | NLA_F_NESTED, +CTA_ID, +CTA_ZONE})
    if (const auto value = all.find(part & NLA_TYPE_MASK); !value.empty())
      out += attribute(static_cast<std::uint16_t>(part), value);
  return out;
}

}  // namespace

std::size_t delete_flows(const std::function<bool(const flow&)>& should_delete) {
  netlink kernel{NETLINK_NETFILTER};
  std::vector<std::string> keys_to_delete;
  const nfgenmsg every_family{};
  // An interrupted dump is acceptable, because new entries were created under the current firewall.
  (void)kernel.list(conntrack_message_type(IPCTNL_MSG_CT_GET), raw_bytes(every_family),
                    [&](const kernel_message& m) {
                      const auto head = read_as<nfgenmsg>(m.body);
                      const attributes all{m.body.substr(std::min(m.body.size(), sizeof head))};
                      const direction original{all.find(CTA_TUPLE_ORIG)};
                      const direction reply{all.find(CTA_TUPLE_REPLY)};
                      if (should_delete({.protocol = original.protocol,
                                         .from = original.from,
                                         .to = original.to,
                                         .to_port = original.to_port,
                                         .reply_from = reply.from,
                                         .reply_to = reply.to,
                                         .reply_from_port = reply.from_port}))
                        keys_to_delete.push_back(flow_key(head, all));
                    });
  std::size_t deleted = 0;
  for (const auto& one : keys_to_delete)
    if (kernel.command(conntrack_message_type(IPCTNL_MSG_CT_DELETE), one) == 0) ++deleted;
  return deleted;
}

std::uint64_t refused_flows(const char* counter) {
  std::uint64_t all = 0;
  for (const char* family : {"ip", "ip6"}) {
    const auto listed =
        run_tool({find_tool("nft"), "--json", "list", "counter", family, "blixard", counter});
    all += value_at<std::uint64_t>(nlohmann::json::parse(listed.output, nullptr, false),
                                   "/nftables/1/counter/packets");
  }
  return all;
}

}  // namespace blixard::network
