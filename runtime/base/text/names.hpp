// Names that people give to VMs, nodes and tenants, and those that they are shown.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace blixard {

/// True for a DNS label: 1 to 63 of a-z, 0-9 and '-', no '-' at either end.
/// The replicated state refuses other names by it: a change needs a level
/// (runtime/state/core/level.hpp).
[[nodiscard]] bool is_dns_label(std::string_view text) noexcept;

inline constexpr std::string_view dns_label_hint =
    "a name is 1 to 63 of a-z, 0-9 and '-', with no '-' at either end";
/// The same, with the nearest name in front where dots, blanks and underscores are what is wrong.
[[nodiscard]] std::string label_hint(std::string_view text);

/// A snapshot that is named with its VM, so that each VM may have one of that name: "db@before",
/// or "acme/db@before" of a tenant that is not the usual one.
struct snapshot_name {
  std::string tenant;
  std::string vm;
  std::string name;

  /// Nothing: the text is no such name. A plain one is a DNS label, as that of any image.
  [[nodiscard]] static std::optional<snapshot_name> parse(std::string_view text);
  [[nodiscard]] std::string text() const;
};

/// VMs find each other there: db.vm.internal, or db where that is searched.
inline constexpr std::string_view vm_domain = "vm.internal";

/// The tenant of who names none.
inline constexpr std::string_view default_tenant = "default";
[[nodiscard]] constexpr std::string_view tenant_or_default(std::string_view tenant) noexcept {
  return tenant.empty() ? default_tenant : tenant;
}

/// A random id as it is shown and stored everywhere: 16 hex digits. 64 bits do not survive every
/// reader of JSON numbers, and decimal digits cannot be compared by eye.
[[nodiscard]] std::string hex_digits(std::uint64_t id);

/// The order that people expect of names: runs of digits count as numbers (p2 before p10), the rest
/// by bytes. Names that differ in leading zeros alone are in order of bytes, so it is a total
/// order.
[[nodiscard]] bool natural_less(std::string_view a, std::string_view b) noexcept;

/// Names for a question or a note: "a, b", or "a, b, c, d, e and 7 more".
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
