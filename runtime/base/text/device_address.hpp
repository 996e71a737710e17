// Parses the address of a host device that is passed through to VMs, in the notation of `lsusb` and
// `lspci -D`. Does no I/O.
//
//   usb:0529:0001                    the device with this vendor and product id, on any port
//   usb:1-2.3                        any device on this port: bus 1, port 2, port 3 of a hub
//   pci:0000:03:00.0+0000:03:00.1    the functions of one card; the domain 0000 is optional
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard {

/// All strings are lower case, as in /sys.
struct device_address {
  enum class kind : std::uint8_t { usb_product, usb_port, pci } type = kind::usb_product;
  std::string vendor;  // `vendor` and `product` have four hex digits each
  std::string product;
  std::string bus;
  std::string port;                    // "2.3"
  std::vector<std::string> functions;  // 1 to 8 entries such as "0000:03:00.0"
};

/// Errors: errc::invalid_argument, with examples of valid addresses.
[[nodiscard]] tl::expected<device_address, error> parse_device_address(std::string_view text);
/// Returns the canonical form, which is the same for all spellings of an address.
[[nodiscard]] std::string to_string(const device_address& address);
/// Returns true if both addresses are the same, or have a PCI function in common.
[[nodiscard]] bool overlap(const device_address& a, const device_address& b);

}  // namespace blixard
