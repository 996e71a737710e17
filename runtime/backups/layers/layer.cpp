#include "runtime/backups/layers/layer.hpp"

#include <algorithm>
#include <functional>

#include "runtime/base/text/names.hpp"

namespace blixard::backups {
namespace {

constexpr int index_bases_max = 2;

template <class Items, class Key = std::identity>
bool is_ascending(const Items& all, Key key = {}) {
  return std::ranges::adjacent_find(all, std::ranges::greater_equal{}, key) == all.end();
}

bool is_valid_disk(const pb::BackupIndex::Disk& disk, std::uint32_t generation) {
  const auto is_valid_piece = [&](const pb::BackupIndex::Piece& piece) {
    const auto& layers = piece.generations();
    return piece.number() < piece_count_of(disk.bytes()) && !layers.empty() &&
           layers.size() <= piece_layers_max && layers.size() == piece.ranges_size() &&
           is_ascending(layers) && *layers.rbegin() <= generation &&
           std::ranges::max(piece.ranges()) <= piece_ranges;
  };
  return disk.bases_size() <= index_bases_max &&
         is_ascending(disk.pieces(), &pb::BackupIndex::Piece::number) &&
         std::ranges::all_of(disk.pieces(), is_valid_piece);
}

}  // namespace

std::string disk_directory(const std::string& disk) {
  return disk.empty() ? "disk" : "disk-" + disk;
}

std::string lane_directory(const std::string& disk, std::uint32_t lane) {
  return disk_directory(disk) + "/" + std::to_string(lane);
}

std::string piece_directory(const std::string& disk, std::uint32_t piece) {
  return lane_directory(disk, piece % lane_count) + "/" + std::to_string(piece);
}

std::string layer_file(const std::string& disk, std::uint32_t piece, std::uint32_t generation) {
  return piece_directory(disk, piece) + "/" + hex_digits(~std::uint64_t{generation}).substr(8);
}

std::uint64_t layer_bytes(const pb::BackupIndex::Disk& disk) {
  std::uint64_t out = 0;
  for (const auto& piece : disk.pieces())
    for (const auto ranges : piece.ranges()) out += layer_bytes(ranges);
  return out;
}

std::optional<pb::BackupIndex> parse_index(const std::string& bytes) {
  pb::BackupIndex out;
  const auto is_valid = [&](const auto& disk) { return is_valid_disk(disk, out.generation()); };
  if (out.ParseFromString(bytes) && out.generation() != 0 && out.generation() != UINT32_MAX &&
      std::ranges::all_of(out.disks(), is_valid))
    return out;
  return std::nullopt;
}

const pb::BackupIndex::Disk* find_disk(const pb::BackupIndex& index, const std::string& name) {
  const auto found = std::ranges::find(index.disks(), name, &pb::BackupIndex::Disk::name);
  return found == index.disks().end() ? nullptr : &*found;
}

}  // namespace blixard::backups
