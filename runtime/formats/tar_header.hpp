// Reads and writes the 512-byte header that precedes each entry of a tar archive. Pure. The
// callers walk the archive themselves, because some can seek and others read a stream.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace blixard::formats {

struct tar_header {
  static constexpr std::size_t name_max_bytes = 100;
  /// Larger sizes are rejected, so that sums of sizes and offsets cannot overflow.
  static constexpr std::uint64_t entry_max_bytes = std::uint64_t{1} << 62U;

  char type = '0';  // 'x': pax records for the next entry; 'L': GNU's long name for the next entry
  std::string name;
  std::uint64_t bytes = 0;  // without the padding to whole sectors

  [[nodiscard]] bool is_file() const noexcept { return type == '0' || type == '\0'; }
  friend bool operator==(const tar_header&, const tar_header&) = default;
};

/// Returns true for a block of zeroes, which ends an archive.
[[nodiscard]] bool is_tar_end(std::string_view block);
/// Returns nullopt unless `block` is a whole header with the right checksum.
[[nodiscard]] std::optional<tar_header> parse_tar_header(std::string_view block);
/// Returns a GNU header with the mode 0600 and the owner root. It truncates a long name.
[[nodiscard]] std::string encode_tar_header(const tar_header& header, std::uint64_t time_s);

/// The attributes that extension entries set for the next entry.
struct tar_attributes {
  std::string name;
  std::optional<std::uint64_t> bytes;  // POSIX tar stores sizes of 8 GiB or more here
  bool is_sparse = false;

  /// Reads pax records such as "20 size=10737418240\n", up to the first malformed one.
  void add_pax_records(std::string_view text);
};

}  // namespace blixard::formats
