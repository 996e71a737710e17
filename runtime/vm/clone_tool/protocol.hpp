// What a node and the keeper in a guest say to each other. Both run on x86-64, so it is plain
// bytes. A template keeps the keeper of the release that has made it: who changes `order` raises
// `version`.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

namespace blixard::clone_tool {

inline constexpr std::uint32_t version = 1;
inline constexpr std::size_t links_max = 16;

/// In the guest's memory, and gone once its programs go on.
inline constexpr const char* directory = "/dev/.blixard";
/// A named pipe, which takes an `order`.
inline constexpr const char* orders_path = "/dev/.blixard/orders";
/// Empty until the order is carried out. Then, written at once: `done`, or what has failed.
inline constexpr const char* answer_path = "/dev/.blixard/answer";
inline constexpr const char* done = "done";
inline constexpr std::size_t answer_max_bytes = 512;

using mac_address = std::array<std::uint8_t, 6>;

/// Addresses are as in packets, and all zero where the node does not know them.
struct link {
  mac_address mac{};
  std::array<std::uint8_t, 4> address{};
  std::array<std::uint8_t, 16> address6{};
  std::array<char, 70> network{};
};

enum class verb : std::uint32_t { hold = 1, release = 2, renew = 3 };

/// Texts end with a zero.
struct order {
  std::uint32_t its_version = version;
  verb what = verb::release;
  std::uint32_t hold_ms = 0;
  std::uint32_t link_count = 0;
  std::uint64_t unix_ms = 0;  // 0: nor is there entropy
  std::array<std::uint8_t, 32> entropy{};
  std::array<char, 40> machine_id{};
  std::array<char, 40> instance_id{};  // as cloud-init will be told at the next boot
  std::array<char, 72> hostname{};
  std::array<link, links_max> links{};
};
static_assert(sizeof(order) == 208 + links_max * 96, "nothing stands between its parts");
static_assert(sizeof(order) <= 4096, "a pipe keeps it in one piece");

}  // namespace blixard::clone_tool
