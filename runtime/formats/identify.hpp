// Recognises a file by the signature in its first or last bytes. Pure.
//
// Never use this on a file whose format is already known, because a guest can write any signature
// into its raw disk.
#pragma once

#include <cstdint>
#include <string_view>

#include "runtime/formats/bytes.hpp"

namespace blixard::formats {

enum class file_format : std::uint8_t {
  raw,  // no known signature
  cd,
  qcow2,
  qcow,
  vmdk,
  vmdk_descriptor,
  sesparse,
  vhdx,
  vhd,
  vdi,
  qed,
  parallels,
  dmg,
  // Archives and compressed files come last; see is_packed().
  vma,
  tar,
  zip,
  seven_zip,
  rar,
  gzip,
  xz,
  zstd,
  bzip2,
  lz4,
  lzop,
  lzip,
  lzma,
};

struct file_type {
  file_format format = file_format::raw;
  std::string_view description;  // completes the sentence "FILE is ..."

  [[nodiscard]] bool is_packed() const noexcept { return format >= file_format::vma; }
};

[[nodiscard]] file_type identify(const readable& file);
/// Returns true for ISO 9660. A CD can also have a boot sector, or the signature of another format.
[[nodiscard]] bool has_cd_signature(const readable& file);

}  // namespace blixard::formats
