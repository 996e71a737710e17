// DNS (RFC 1035) as far as a VM's node speaks it: one question about a name, with addresses as the
// answer. What is no VM's name goes on to a real server as it came. Pure.
//
// Who asks with the OPT record (RFC 6891) hears it again: without it resolvers take a server for an
// old one, and one day ask it no more.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "runtime/base/text/ipv6.hpp"

namespace blixard::network {

struct dns_question {
  std::string name;  // small letters, without the last dot
  std::uint16_t type = 0;
  bool is_internet = true;     // its class; others know nothing of VMs
  std::size_t end = 0;         // of the question in the packet
  std::size_t size_max = 512;  // of an answer by UDP
  bool has_options = false;    // the OPT record, and what it says:
  std::uint8_t version = 0;
  bool wants_signatures = false;
};

enum class dns_code : std::uint8_t { fine = 0, failed = 2, no_such_name = 3, refused = 5 };

/// Nothing for what is no query with one question.
[[nodiscard]] std::optional<dns_question> parse_question(std::string_view packet);

/// With those addresses that were asked for (A, AAAA).
[[nodiscard]] std::string dns_answer(std::string_view packet, const dns_question& q, dns_code code,
                                     const std::vector<ipv4>& addresses = {},
                                     const std::vector<ipv6>& addresses6 = {});

/// The answer itself, or where UDP has no room for it, the word that it is to be had by TCP.
[[nodiscard]] std::string fitted(std::string_view answer, std::string_view packet,
                                 const dns_question& q);

/// The server does not want to, or cannot: another one may know. (That there is no such name is an
/// answer.)
[[nodiscard]] bool is_refusal(std::string_view answer);

}  // namespace blixard::network
