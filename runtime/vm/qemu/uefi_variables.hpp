// Reads, modifies and writes the UEFI variables of a stopped VM. Pure.
//
// OVMF stores variables sequentially in flash; it changes a variable by marking it as deleted and
// appending a new one. The output of this class contains only the current variables. Unlike the
// firmware, it neither requires nor checks signatures, because access to the file implies ownership
// of the machine.
//
// To create a firmware disk (messages/domain/firmware.hpp) that boots an imported system:
//
//   uefi_variables v;
//   v.add_boot_entry(partition, "\\EFI\\debian\\shimx64.efi", "debian");
//   v.bytes()
//
// The node adds the secure boot keys before the first start.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::vm {

/// The exact size of the flash. OVMF expects its regions at fixed offsets.
inline constexpr std::size_t uefi_flash_bytes = 540'672;
/// The size of the variable store at the start of the flash. The firmware uses the rest to compact
/// the store.
inline constexpr std::size_t uefi_store_bytes = 256 * 1024;

/// Returns the 16 bytes of a GUID as stored in flash and on disk, or an empty string if `text` is
/// invalid.
[[nodiscard]] std::string uefi_guid(std::string_view text);

struct uefi_variable {
  std::string owner;  // from uefi_guid()
  std::u16string name;
  std::uint32_t attributes = 0;
  std::string proof;  // counter, time and key index of the last signed change; or empty
  std::string value;
  friend bool operator==(const uefi_variable&, const uefi_variable&) = default;
};

/// The EFI system partition of a disk.
struct efi_partition {
  std::uint32_t number = 0;  // starts at 1
  std::uint64_t first_block = 0;
  std::uint64_t blocks = 0;
  /// In on-disk form: the partition's 16-byte GUID, or the 4-byte MBR signature.
  std::string id;
};

/// The secure boot certificate lists: `db` signs boot loaders, and `kek` signs changes to `db`.
enum class key_list : std::uint8_t { db, kek };

class uefi_variables {
 public:
  /// Parses the start of a firmware disk, which must have at least `uefi_store_bytes`. Errors:
  /// errc::invalid_argument, with the cause.
  [[nodiscard]] static tl::expected<uefi_variables, error> read(std::string_view flash);
  /// Returns the complete flash content (`uefi_flash_bytes`). Errors: errc::too_large.
  [[nodiscard]] tl::expected<std::string, error> bytes() const;

  [[nodiscard]] const std::vector<uefi_variable>& all() const noexcept { return all_; }
  /// Returns null if there is no such variable.
  [[nodiscard]] const uefi_variable* find(std::string_view owner, std::u16string_view name) const;
  /// Adds a variable, or replaces the one with the same owner and name.
  void set(uefi_variable variable);

  /// Adds an entry at the front of the boot order. `loader` is a path on the partition, with '\' or
  /// '/' as separator. Both strings are UTF-8.
  void add_boot_entry(const efi_partition& partition, std::string_view loader,
                      std::string_view title);

  /// Returns true if a platform key is set. Only then does the firmware check signatures.
  [[nodiscard]] bool has_keys() const;
  /// Replaces all secure boot variables with those of `other`, which may have none.
  void copy_keys_from(const uefi_variables& other);
  /// Returns the list's certificates in DER format. Hash entries are skipped.
  [[nodiscard]] std::vector<std::string> certificates(key_list list) const;
  /// Adds one of Microsoft's certificates, in DER format, unless the list already has it.
  void trust(key_list list, std::string_view certificate);

 private:
  std::vector<uefi_variable> all_;
};

}  // namespace blixard::vm
