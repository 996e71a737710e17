#include "runtime/formats/qcow2.hpp"

#include <algorithm>

namespace blixard::formats {
namespace {

constexpr std::uint64_t cluster_bits_min = 9;
constexpr std::uint64_t cluster_bits_max = 21;

/// Reads the extensions from `at` on. As in QEMU, the last one of a type counts.
void read_extensions(std::string_view bytes, std::uint64_t at, qcow2_header& to) {
  while (at + 8 <= bytes.size()) {
    const auto type = big(bytes, at, 4);
    const auto size = big(bytes, at + 4, 4);
    if (type == 0 || size > bytes.size() - at - 8) return;
    to.extensions[type] = bytes.substr(at + 8, size);
    at += 8 + (size + 7) / 8 * 8;
  }
}

}  // namespace

std::optional<qcow2_header> parse_qcow2_header(const readable& file) {
  constexpr std::uint64_t dirty_or_corrupt = 3;
  constexpr std::uint64_t external_data = 4;
  constexpr std::uint64_t known_features = 0x1f;
  const auto head = file.read(0, sector_bytes);
  if (!head.starts_with(qcow2_magic)) return std::nullopt;
  const auto version = big(head, 4, 4);
  const auto bits = big(head, 20, 4);
  const auto features = version >= 3 ? big(head, 72, 8) : 0;
  qcow2_header out{
      .version = version,
      .disk_bytes = big(head, 24, 8),
      .cluster_bytes = bits >= cluster_bits_min && bits <= cluster_bits_max ? 1U << bits : 0,
      .l1_at = big(head, 40, 8),
      .l1_bytes = big(head, 36, 4) * 8,
      .snapshots = big(head, 60, 4),
      .is_encrypted = big(head, 32, 4) != 0,
      .needs_repair = (features & dirty_or_corrupt) != 0,
      .has_unknown_features = version > 3 || (features & ~known_features) != 0};
  const auto name_at = big(head, 8, 8);
  if (const auto size = big(head, 16, 4); name_at != 0 && size != 0) {
    if (size <= qcow2_header::name_max_bytes) out.backing = file.read(name_at, size);
    out.has_damaged_name = out.backing.size() != size;
    if (out.has_damaged_name) out.backing.clear();
  }
  // QEMU reads extensions up to the backing file's name, or else to the end of the first cluster.
  const auto end = name_at != 0 ? std::min(name_at, out.cluster_bytes) : out.cluster_bytes;
  read_extensions(file.read(0, end), version >= 3 ? big(head, 100, 4) : 72, out);
  const auto extension = [&](std::uint64_t type) {
    return out.extensions.contains(type) ? out.extensions.at(type) : std::string{};
  };
  out.backing_format = extension(0xE2792ACA);
  if ((features & external_data) != 0) out.data_file = extension(0x44415441);  // "DATA"
  return out;
}

std::string first_qcow2_cluster(const readable& file, std::size_t max_bytes) {
  constexpr std::uint64_t offset_bits = 0x00ff'ffff'ffff'fe00;
  constexpr std::uint64_t compressed = std::uint64_t{1} << 62U;
  const auto header = parse_qcow2_header(file);
  if (!header) return {};
  const auto table = big(file.read(header->l1_at, 8), 0, 8) & offset_bits;
  if (table == 0) return {};
  const auto first = big(file.read(table, 8), 0, 8);
  if ((first & compressed) != 0 || (first & offset_bits) == 0) return {};
  return file.read(first & offset_bits, std::min<std::uint64_t>(max_bytes, header->cluster_bytes));
}

}  // namespace blixard::formats
