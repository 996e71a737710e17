// Fuzzes a guest's DHCPv6 requests. The reply must have well-formed options, and no address other
// than the guest's own.
#include "runtime/network/services/dhcp6.hpp"

#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {
namespace {

constexpr std::size_t head_bytes = 4;
constexpr unsigned address_set = 3;
constexpr unsigned one_address = 5;

unsigned two_bytes(std::string_view from) {
  return static_cast<unsigned>(static_cast<std::uint8_t>(from[0])) << 8U |
         static_cast<std::uint8_t>(from[1]);
}

/// Checks that `rest` is a sequence of complete options whose addresses all equal `mine`.
void check_options(std::string_view rest, std::string_view mine) {
  while (!rest.empty()) {
    CHECK(rest.size() >= 4);
    const auto size = two_bytes(rest.substr(2));
    CHECK(rest.size() >= 4 + size);
    const auto value = rest.substr(4, size);
    if (two_bytes(rest) == address_set) check_options(value.substr(12), mine);
    if (two_bytes(rest) == one_address) CHECK(value.starts_with(mine));
    rest.remove_prefix(4 + size);
  }
}

std::string question(char kind, std::string_view options) {
  return kind + std::string{"xyz"} + std::string{options};
}

}  // namespace

void one(input in) {
  const auto asked = whole(in.rest());
  const auto mine = *parse_ipv6("fd12::a4d:105");
  const auto answer = network::dhcp6_answer(asked.text(), mine);
  if (answer.empty()) return;
  CHECK(answer.size() >= head_bytes);
  CHECK(answer[0] == 2 || answer[0] == 7);
  CHECK(answer.substr(1, 3) == asked.text().substr(1, 3));
  check_options(std::string_view{answer}.substr(head_bytes),
                {reinterpret_cast<const char*>(mine.data()), mine.size()});
}

std::vector<std::string> examples() {
  const std::string client{"\0\1\0\2me", 6};
  const std::string addresses = std::string{"\0\3\0\14", 4} + "abcd" + std::string(8, '\0');
  const std::string at_once{"\0\16\0\0", 4};
  return {question(1, client + addresses), question(1, client + at_once + addresses),
          question(3, client + addresses), question(4, client + addresses), question(11, "")};
}

}  // namespace blixard::fuzz
