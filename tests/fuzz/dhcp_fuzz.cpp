// Fuzzes a guest's DHCP requests. The guest must get its own address or none, and other senders
// must get no reply.
#include "runtime/network/services/dhcp.hpp"

#include "tests/fuzz/fuzz.hpp"

namespace blixard::fuzz {
namespace {

constexpr std::size_t address_at = 16;
constexpr std::size_t mac_at = 28;
constexpr std::size_t options_at = 240;

network::lease offered() {
  return {.mac = "\x02\xbb\x0a\x4d\x01\x05",
          .address = 0x0a4d0105,
          .subnet = {0x0a4d0000, 0x0a4dffff},
          .gateway = 0x0a4d0001,
          .mtu = 1450,
          .hostname = "db"};
}

/// Returns true if `rest` is a sequence of complete options followed by the end option.
bool is_list_of_options(std::string_view rest) {
  while (!rest.empty() && rest.front() != '\xff') {
    if (rest.size() < 2) return false;
    const std::size_t size = 2 + static_cast<std::uint8_t>(rest[1]);
    if (rest.size() < size) return false;
    rest.remove_prefix(size);
  }
  return !rest.empty();
}

std::string question(std::string_view options) {
  return std::string{
             "\x01\x01\x06\x00"
             "abcd",
             8} +
         std::string(20, '\0') + offered().mac + std::string(202, '\0') + "\x63\x82\x53\x63" +
         std::string{options};
}

}  // namespace

void one(input in) {
  const auto asked = whole(in.rest());
  const auto mine = offered();
  const auto answer = network::dhcp_answer(asked.text(), mine);
  if (answer.empty()) return;
  CHECK(asked.text().substr(mac_at, 6) == mine.mac);
  CHECK(answer.substr(4, 4) == asked.text().substr(4, 4));
  (void)network::dhcp_destination(asked.text(), answer);
  const auto given = answer.substr(address_at, 4);
  CHECK(given == "\x0a\x4d\x01\x05" || given == std::string(4, '\0'));
  CHECK(is_list_of_options(std::string_view{answer}.substr(options_at)));
}

std::vector<std::string> examples() {
  return {question("\x35\x01\x01\xff"), question("\x35\x01\x03\x32\x04\x0a\x4d\x01\x05\xff"),
          question("\x35\x01\x08\xff"), question("\x35\x01\x03\x36\x04\x0a\x4d\x00")};
}

}  // namespace blixard::fuzz
