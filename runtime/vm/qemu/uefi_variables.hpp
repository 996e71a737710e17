// A VM's UEFI variables while it is off: read, changed, and written again. Pure.
//
// OVMF keeps them in flash, one behind the other: a variable that changes is marked as deleted and
// added again. What is written here has only those that count. Nothing is signed or checked, as
// the firmware would demand of a guest: who has the file owns the machine.
//
// A firmware disk that lets an imported system start (messages/domain/firmware.hpp) is
//
//   uefi_variables v;
//   v.add_boot_entry(partition, "\\EFI\\debian\\shimx64.efi", "debian");
//   v.bytes()
//
// The keys of secure boot are added by the node before the first start.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::vm {

/// Of the flash, exactly: OVMF looks for its parts at fixed places.
inline constexpr std::size_t uefi_flash_bytes = 540'672;
/// Of these, the first hold the variables. With the rest the firmware tidies them up.
inline constexpr std::size_t uefi_store_bytes = 256 * 1024;

/// The 16 bytes of a GUID as they stand in flash and on disks. Empty: the text is none.
[[nodiscard]] std::string uefi_guid(std::string_view text);

struct uefi_variable {
  std::string owner;  // uefi_guid()
  std::u16string name;
  std::uint32_t attributes = 0;
  std::string proof;  // of the last signed change: count, time and index of the key; or empty
  std::string value;
  friend bool operator==(const uefi_variable&, const uefi_variable&) = default;
};

/// The EFI system partition of a disk.
struct efi_partition {
  std::uint32_t number = 0;  // from 1
  std::uint64_t first_block = 0;
  std::uint64_t blocks = 0;
  /// As on the disk: the 16 bytes of the partition's own GUID, or the 4 of an MBR's signature.
  std::string id;
};

/// What secure boot trusts: to sign what boots, and to sign changes of that list.
enum class key_list : std::uint8_t { db, kek };

class uefi_variables {
 public:
  /// Of the beginning of a firmware disk, `uefi_store_bytes` of it at least.
  /// Errors: errc::invalid_argument, with what is wrong.
  [[nodiscard]] static tl::expected<uefi_variables, error> read(std::string_view flash);
  /// All `uefi_flash_bytes`. Errors: errc::too_large.
  [[nodiscard]] tl::expected<std::string, error> bytes() const;

  [[nodiscard]] const std::vector<uefi_variable>& all() const noexcept { return all_; }
  /// Null: there is none.
  [[nodiscard]] const uefi_variable* find(std::string_view owner, std::u16string_view name) const;
  /// In the place of the one of its owner and name, if there is one.
  void set(uefi_variable variable);

  /// The first of the boot order. `loader` is a path on that partition, with '\' or '/'. Both texts
  /// are UTF-8.
  void add_boot_entry(const efi_partition& partition, std::string_view loader,
                      std::string_view title);

  /// Whether it has a platform key: only then does the firmware check what it starts.
  [[nodiscard]] bool has_keys() const;
  /// All variables of secure boot become those of `other`: none, where that has none.
  void take_keys_of(const uefi_variables& other);
  /// In DER. Hashes on that list are left out.
  [[nodiscard]] std::vector<std::string> certificates(key_list list) const;
  /// Adds one of Microsoft's certificates, in DER, unless it is there.
  void trust(key_list list, std::string_view certificate);

 private:
  std::vector<uefi_variable> all_;
};

}  // namespace blixard::vm
