// Parses the header of a qcow2 image (docs/interop/qcow2.txt in QEMU). Pure. It reports the names
// of other files, and never opens them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "runtime/formats/bytes.hpp"

namespace blixard::formats {

inline constexpr std::string_view qcow2_magic = "QFI\xfb";

struct qcow2_header {
  static constexpr std::size_t name_max_bytes = 1023;

  std::uint64_t version = 0;  // the other fields are meaningful only for versions 2 and 3
  std::uint64_t disk_bytes = 0;
  std::uint64_t cluster_bytes = 0;  // 0 if the header's value is invalid
  std::uint64_t l1_at = 0;
  std::uint64_t l1_bytes = 0;
  std::uint64_t snapshots = 0;
  bool is_encrypted = false;
  bool needs_repair = false;  // QEMU has marked it as dirty or corrupt
  bool has_unknown_features = false;
  bool has_damaged_name = false;  // the backing file's name is too long, or outside the file
  std::string backing;            // empty if there is no backing file
  std::string backing_format;
  /// The external data file. Its name is empty if the header leaves it to QEMU's command line.
  std::optional<std::string> data_file;
  std::map<std::uint64_t, std::string> extensions;  // by type

  /// QEMU treats an image that ends before its L1 table as an empty disk.
  [[nodiscard]] bool fits(std::uint64_t file_bytes) const noexcept {
    return l1_bytes <= file_bytes && l1_at <= file_bytes - l1_bytes;
  }
};

/// Returns nullopt unless the file starts with qcow2_magic.
[[nodiscard]] std::optional<qcow2_header> parse_qcow2_header(const readable& file);

/// Returns up to `max_bytes` of the disk's first cluster. Returns an empty string if the file does
/// not contain that cluster uncompressed.
[[nodiscard]] std::string first_qcow2_cluster(const readable& file, std::size_t max_bytes);

}  // namespace blixard::formats
