// The subset of DNS (RFC 1035) that a node serves: queries with one question, answered with
// addresses. Queries for names outside the VM domain are forwarded unchanged to an upstream server.
// Pure.
//
// If a query has an OPT record (RFC 6891), the response has one too. Resolvers treat a server
// without it as obsolete and may stop using it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/text/ipv6.hpp"

namespace blixard::network {

struct dns_question {
  std::string name;  // lower case, without the trailing dot
  std::uint16_t type = 0;
  bool is_internet = true;     // class IN; VM names exist only in this class
  std::size_t end = 0;         // offset of the end of the question in the packet
  std::size_t size_max = 512;  // maximum size of a UDP response, in bytes
  bool has_options = false;    // the query has an OPT record, with the two fields below
  std::uint8_t version = 0;
  bool wants_signatures = false;
};

enum class dns_code : std::uint8_t { no_error = 0, failed = 2, no_such_name = 3, refused = 5 };

/// Returns nullopt unless the packet is a query with exactly one question.
[[nodiscard]] std::optional<dns_question> parse_question(std::string_view packet);

/// Builds a response with the addresses of the requested type (A or AAAA).
[[nodiscard]] std::string dns_answer(std::string_view packet, const dns_question& q, dns_code code,
                                     const std::vector<ipv4>& addresses = {},
                                     const std::vector<ipv6>& addresses6 = {});

/// Returns `answer` if it fits the client's UDP limit, or else a truncated response that makes the
/// client retry over TCP.
[[nodiscard]] std::string truncate_for_udp(std::string_view answer, std::string_view packet,
                                           const dns_question& q);

/// Returns true if the server refused or failed, so that the next server should be tried. NXDOMAIN
/// counts as a valid answer.
[[nodiscard]] bool is_refusal(std::string_view answer);

}  // namespace blixard::network
