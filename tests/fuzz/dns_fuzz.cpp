// Fuzzes a guest's DNS queries. The answer must repeat the parsed question in full.
#include "runtime/network/services/dns.hpp"

#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {

void one(input in) {
  const auto asked = whole(in.rest());
  const auto packet = asked.text();
  const auto question = network::parse_question(packet);
  if (!question) return;
  CHECK(question->end <= packet.size());
  CHECK(question->name.size() <= 2 * std::size_t{255});
  auto answer = network::dns_answer(packet, *question, network::dns_code::no_error, {0x0a4d0105});
  CHECK(answer.substr(0, 2) == packet.substr(0, 2));
  CHECK(network::truncate_for_udp(std::string(70'000, 'x'), packet, *question).size() <=
        question->size_max);
  (void)network::is_refusal(packet);
  answer[2] = '\1';  // change the flags so that the answer parses as a query
  answer[3] = '\0';
  const auto again = network::parse_question(answer);
  CHECK(again && again->name == question->name && again->type == question->type);
}

std::vector<std::string> examples() {
  const std::string head{"ab\1\0\0\1\0\0\0\0\0\0", 12};
  return {head + std::string{"\2db\2vm\10internal\0\0\1\0\1", 21},
          head + std::string{"\7EXAMPLE\3org\0\0\34\0\1", 17}, head + std::string{"\0\0\1\0\1", 5},
          head + std::string{"\300\14\0\1\0\1", 6},
          std::string{"ab\1\0\0\1\0\0\0\0\0\1", 12} +
              std::string{"\2db\0\0\1\0\1\0\0\51\20\0\0\0\200\0\0\0", 19}};
}

}  // namespace blixard::fuzz
