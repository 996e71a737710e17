#include "runtime/backups/layers/refresh_plan.hpp"

#include <map>

namespace blixard::backups {
namespace {

/// Returns 0 for a backup of 0.9.0.
std::uint64_t id_of_layer(const pb::BackupIndex::Disk& disk, const pb::BackupIndex::Piece& piece,
                          int layer) {
  const auto found = disk.generation_ids().find(piece.generations(layer));
  return found == disk.generation_ids().end() ? 0 : found->second;
}

}  // namespace

std::vector<piece_update> plan_refresh(const pb::BackupIndex::Disk* had,
                                       const pb::BackupIndex::Disk& wanted,
                                       const std::set<std::uint32_t>& damaged) {
  const auto& none = pb::BackupIndex::Piece::default_instance();
  struct versions {
    const pb::BackupIndex::Piece* before;
    const pb::BackupIndex::Piece* after;
  };
  std::map<std::uint32_t, versions> pieces;
  for (const auto number : damaged) pieces[number] = {&none, &none};
  if (had != nullptr)
    for (const auto& piece : had->pieces()) pieces[piece.number()] = {&piece, &none};
  for (const auto& piece : wanted.pieces())
    pieces.try_emplace(piece.number(), versions{&none, &none}).first->second.after = &piece;

  std::vector<piece_update> out;
  for (const auto& [number, piece] : pieces) {
    const auto& [before, after] = piece;
    const int known = before->generations_size();
    bool is_prefix = known != 0 && known <= after->generations_size() &&
                     had->bytes() == wanted.bytes() && !damaged.contains(number);
    for (int i = 0; is_prefix && i < known; ++i)
      is_prefix = id_of_layer(wanted, *after, i) != 0 &&
                  id_of_layer(wanted, *after, i) == id_of_layer(*had, *before, i);
    if (number >= piece_count_of(wanted.bytes()) ||
        (is_prefix && known == after->generations_size()))
      continue;
    auto& update = out.emplace_back(piece_update{number, !is_prefix, {}});
    for (int i = after->generations_size(); i-- > (is_prefix ? known : 0);)
      update.layers.push_back({after->generations(i), layer_bytes(after->ranges(i))});
  }
  return out;
}

}  // namespace blixard::backups
