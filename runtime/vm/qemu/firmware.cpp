#include "runtime/vm/qemu/firmware.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <cstdint>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/formats/identify.hpp"
#include "runtime/formats/partitions.hpp"
#include "runtime/formats/qcow2.hpp"

namespace blixard::vm {

pb::Firmware firmware_of(std::string_view head) {
  const auto disk = formats::in_memory(head);
  if (!formats::has_boot_signature(disk)) return pb::FIRMWARE_NONE;
  const bool has_code = head[0] != '\0';
  auto table = formats::partitions_of(disk);
  if (!table.is_gpt) table = formats::partitions_of(disk, 4096);   // some images use 4 KiB blocks
  if (table.is_unreadable && !has_code) return pb::FIRMWARE_UEFI;  // let UEFI report what it finds
  const auto has = [&](bool formats::partition::*flag) {
    return std::ranges::any_of(table.partitions, flag);
  };
  if (!has(&formats::partition::is_efi_system))
    return has_code ? pb::FIRMWARE_BIOS : pb::FIRMWARE_NONE;
  // A CD with boot code is a hybrid ISO.
  const bool is_for_bios =
      !table.is_gpt || has(&formats::partition::is_for_bios) || formats::has_cd_signature(disk);
  return has_code && is_for_bios ? pb::FIRMWARE_BOTH : pb::FIRMWARE_UEFI;
}

std::string head_of_disk(const std::string& path, std::string_view format) {
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  const auto read = [&](std::uint64_t at, std::size_t size) {
    return read_text_at(fd.get(), at, size, {}).value_or("");
  };
  if (format == "raw") return read(0, firmware_head_bytes);
  // Guest writes are never compressed.
  return formats::first_qcow2_cluster({UINT64_MAX, read}, firmware_head_bytes);
}

}  // namespace blixard::vm
