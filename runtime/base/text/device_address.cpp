#include "runtime/base/text/device_address.hpp"

#include <algorithm>
#include <optional>
#include <utility>

namespace blixard {
namespace {

constexpr std::size_t card_functions_max = 8;
constexpr std::size_t usb_tiers_max = 7;

/// In `pattern`, 'x' matches a hexadecimal digit and 'o' matches an octal digit.
bool matches_pattern(std::string_view text, std::string_view pattern) {
  return std::ranges::equal(text, pattern, [](char c, char wanted) {
    if (wanted == 'x') return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f');
    return wanted == 'o' ? c >= '0' && c <= '7' : c == wanted;
  });
}

std::vector<std::string> split_at(std::string_view text, char separator) {
  std::vector<std::string> out(1);
  for (const char c : text) {
    if (c == separator)
      out.emplace_back();
    else
      out.back() += c;
  }
  return out;
}

/// Returns true for 1 to 999 without leading zeros.
bool is_small_number(const std::string& text) {
  return !text.empty() && text.size() <= 3 && text.front() != '0' &&
         text.find_first_not_of("0123456789") == std::string::npos;
}

std::optional<device_address> usb_address(std::string_view text) {
  device_address out;
  if (matches_pattern(text, "xxxx:xxxx")) {
    out.vendor = text.substr(0, 4);
    out.product = text.substr(5);
    // QEMU treats vendor id 0 as "any vendor".
    return out.vendor == "0000" ? std::nullopt : std::optional{out};
  }
  const auto parts = split_at(text, '-');
  if (parts.size() != 2 || !is_small_number(parts[0])) return std::nullopt;
  const auto tiers = split_at(parts[1], '.');
  if (tiers.size() > usb_tiers_max || !std::ranges::all_of(tiers, is_small_number))
    return std::nullopt;
  out.type = device_address::kind::usb_port;
  out.bus = parts[0];
  out.port = parts[1];
  return out;
}

std::optional<device_address> pci_address(std::string_view text) {
  device_address out;
  out.type = device_address::kind::pci;
  for (auto& one : split_at(text, '+')) {
    if (matches_pattern(one, "xx:xx.o")) one.insert(0, "0000:");
    if (!matches_pattern(one, "xxxx:xx:xx.o") || std::ranges::count(out.functions, one) != 0)
      return std::nullopt;
    out.functions.push_back(std::move(one));
  }
  return out.functions.size() <= card_functions_max ? std::optional{out} : std::nullopt;
}

}  // namespace

tl::expected<device_address, error> parse_device_address(std::string_view text) {
  std::string lowercase{text};
  for (auto& c : lowercase)
    if (c >= 'A' && c <= 'Z') c = static_cast<char>(c - 'A' + 'a');
  const auto found = lowercase.starts_with("usb:")   ? usb_address(lowercase.substr(4))
                     : lowercase.starts_with("pci:") ? pci_address(lowercase.substr(4))
                                                     : std::nullopt;
  if (found) return *found;
  return tl::unexpected(make_error(
      errc::invalid_argument, "\"" + std::string{text} + "\" is not the address of a device",
      "such as usb:0529:0001 (see lsusb), usb:1-2 (bus and port) or pci:0000:03:00.0 (see lspci)"));
}

std::string to_string(const device_address& address) {
  if (address.type == device_address::kind::usb_product)
    return "usb:" + address.vendor + ":" + address.product;
  if (address.type == device_address::kind::usb_port)
    return "usb:" + address.bus + "-" + address.port;
  std::string out;
  for (const auto& one : address.functions) out += (out.empty() ? "pci:" : "+") + one;
  return out;
}

bool overlap(const device_address& a, const device_address& b) {
  return to_string(a) == to_string(b) ||
         std::ranges::find_first_of(a.functions, b.functions) != a.functions.end();
}

}  // namespace blixard
