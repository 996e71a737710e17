// Where a device is that a host gives to VMs, as `lsusb` and `lspci -D` say it. Pure.
//
//   usb:0529:0001                    by its vendor and product, wherever it is plugged in
//   usb:1-2.3                        whatever is plugged in there: bus 1, port 2, port 3 of a hub
//   pci:0000:03:00.0+0000:03:00.1    the functions of one card; the domain 0000 may be left out
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard {

/// Its texts are in small letters, as Linux has them in /sys.
struct device_address {
  enum class kind : std::uint8_t { usb_product, usb_port, pci } is = kind::usb_product;
  std::string vendor;  // four hexadecimal digits each
  std::string product;
  std::string bus;
  std::string port;                    // "2.3"
  std::vector<std::string> functions;  // "0000:03:00.0", 1 to 8
};

/// Errors: errc::invalid_argument, with what a right one looks like.
[[nodiscard]] tl::expected<device_address, error> parse_device_address(std::string_view text);
/// The same for all ways to write it.
[[nodiscard]] std::string to_string(const device_address& address);
/// Whether both name one device, or one function of a card.
[[nodiscard]] bool overlap(const device_address& a, const device_address& b);

}  // namespace blixard
