// The protocol between a node and the clone tool in a guest. Both run on x86-64, so a request is a
// raw struct. A template contains the clone tool of the release that created it, so increment
// `version` whenever you change `order`.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

namespace blixard::clone_tool {

inline constexpr std::uint32_t version = 1;
inline constexpr std::size_t links_max = 16;

/// The tool's directory. It is in the guest's RAM, and its files are removed at the thaw.
inline constexpr const char* directory = "/dev/.blixard";
/// A named pipe to which the node writes an `order`.
inline constexpr const char* orders_path = "/dev/.blixard/orders";
/// Empty until the request has been executed. Then holds `done` or an error, from a single write.
inline constexpr const char* answer_path = "/dev/.blixard/answer";
/// Lists the frozen cgroups, so that another instance can thaw them if the tool dies.
inline constexpr const char* frozen_path = "/dev/.blixard/frozen";
inline constexpr const char* done = "done";
/// Printed instead of `done` after thawing the processes that a dead instance had frozen.
inline constexpr const char* recovered = "the clone tool died";
inline constexpr std::size_t answer_max_bytes = 512;

using mac_address = std::array<std::uint8_t, 6>;

/// A NIC. Addresses are in network byte order, and all zero if the node does not know them.
struct link {
  mac_address mac{};
  std::array<std::uint8_t, 4> address{};
  std::array<std::uint8_t, 16> address6{};
  std::array<char, 70> network{};
};

enum class verb : std::uint32_t { hold = 1, release = 2, renew = 3 };

/// A request to the tool. Strings are null-terminated.
struct order {
  std::uint32_t its_version = version;
  verb what = verb::release;
  std::uint32_t hold_ms = 0;
  std::uint32_t link_count = 0;
  std::uint64_t unix_ms = 0;  // 0 means that neither the time nor `entropy` is set
  std::array<std::uint8_t, 32> entropy{};
  std::array<char, 40> machine_id{};
  std::array<char, 40> instance_id{};  // the id that cloud-init will read at the next boot
  std::array<char, 72> hostname{};
  std::array<link, links_max> links{};
};
static_assert(sizeof(order) == 208 + links_max * 96, "the struct has no padding");
static_assert(sizeof(order) <= 4096, "it can be written to a pipe atomically");

}  // namespace blixard::clone_tool
