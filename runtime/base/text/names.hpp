// Validates, sorts and formats the names of VMs, nodes, tenants and snapshots.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace blixard {

/// Returns true for a DNS label: 1 to 63 characters from a-z, 0-9 and '-', with no '-' at either
/// end. The replicated state machine validates names with this function, so changing it requires a
/// new feature level (runtime/state/core/level.hpp).
[[nodiscard]] bool is_dns_label(std::string_view text) noexcept;

inline constexpr std::string_view dns_label_hint =
    "a name is 1 to 63 of a-z, 0-9 and '-', with no '-' at either end";
/// Returns dns_label_hint. If lower-casing `text` and replacing its dots, spaces and underscores
/// gives a valid name, the hint starts by suggesting that name.
[[nodiscard]] std::string label_hint(std::string_view text);

/// A snapshot name that is qualified by its VM, so that different VMs can use the same snapshot
/// name: "db@before", or "acme/db@before" outside the default tenant.
struct snapshot_name {
  std::string tenant;
  std::string vm;
  std::string name;

  /// Returns nullopt if `text` is not a qualified name. An unqualified snapshot name is a DNS
  /// label, like any image name.
  [[nodiscard]] static std::optional<snapshot_name> parse(std::string_view text);
  [[nodiscard]] std::string text() const;
};

/// The DNS domain in which VMs resolve each other: db.vm.internal, or just db if the guest has this
/// search domain.
inline constexpr std::string_view vm_domain = "vm.internal";

/// The tenant that applies when a request specifies none.
inline constexpr std::string_view default_tenant = "default";
[[nodiscard]] constexpr std::string_view tenant_or_default(std::string_view tenant) noexcept {
  return tenant.empty() ? default_tenant : tenant;
}

/// Formats a random id as 16 hex digits, the form in which ids are always shown and stored. Some
/// JSON parsers lose precision on 64-bit numbers, and long decimal numbers are hard to compare.
[[nodiscard]] std::string hex_digits(std::uint64_t id);

/// Compares names in natural order: runs of digits as numbers (p2 before p10), everything else byte
/// by byte. Names that differ only in leading zeros are compared byte by byte, which makes the
/// order total.
[[nodiscard]] bool natural_less(std::string_view a, std::string_view b) noexcept;

/// Builds a short list of names for a prompt or a message: "a, b", or "a, b, c, d, e and 7 more".
class name_list {
 public:
  void add(const std::string& name);
  [[nodiscard]] bool empty() const noexcept { return count_ == 0; }
  [[nodiscard]] std::string text() const;

 private:
  std::size_t count_ = 0;
  std::size_t more_ = 0;
  std::string text_;
};

}  // namespace blixard
