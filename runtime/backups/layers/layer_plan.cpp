#include "runtime/backups/layers/layer_plan.hpp"

#include <algorithm>
#include <numeric>
#include <span>

#include "messages/domain/firmware.hpp"

namespace blixard::backups {
namespace {

using index_disk = pb::BackupIndex::Disk;
using index_piece = pb::BackupIndex::Piece;

constexpr std::uint32_t limit_steps = 16;

replication::range_run ranges_of_piece(std::uint32_t piece, std::uint64_t disk_bytes) {
  const auto first = std::uint64_t{piece} * piece_ranges;
  const auto left = disks::range_count_of(disk_bytes) - first;
  return {first, static_cast<std::uint32_t>(std::min<std::uint64_t>(left, piece_ranges))};
}

/// A piece has at most 24 to 39 layers, and the later ones 0.5 to 1.4 times the data of the first.
bool is_due_for_rebase(const index_piece& piece) {
  const auto step = piece.number() * 7 % limit_steps;
  const auto later = std::accumulate(piece.ranges().begin() + 1, piece.ranges().end(), 0U);
  return piece.ranges_size() + limit_steps > piece_layers_max + step ||
         later * limit_steps > piece.ranges(0) * (limit_steps / 2 + step);
}

void add_layer(const layer_plan& plan, index_piece& piece, std::uint32_t generation) {
  piece.add_generations(generation);
  piece.add_ranges(
      static_cast<std::uint32_t>(std::ranges::count(plan.header_of(piece), data_range)));
}

void plan_pieces(layer_plan& plan, const index_disk& former, std::uint32_t generation) {
  auto old = former.pieces().begin();
  for (std::uint32_t number = 0; number < piece_count_of(plan.disk.bytes()); ++number) {
    const auto ranges = ranges_of_piece(number, plan.disk.bytes());
    const bool had_layers = old != former.pieces().end() && old->number() == number;
    auto piece = had_layers ? *old++ : index_piece{};
    if (plan.data.lacks(ranges) == ranges.count) continue;
    piece.set_number(number);
    if (!had_layers || plan.changed.lacks(ranges) != ranges.count) {
      add_layer(plan, piece, generation);
      if (is_due_for_rebase(piece)) {
        piece.clear_generations();
        piece.clear_ranges();
        add_layer(plan, piece, generation);
      }
    }
    *plan.disk.add_pieces() = std::move(piece);
  }
}

/// Sets `plan.changed`. Returns the base that it was derived from, or null if none is usable.
const pb::BackupIndex::Base* find_changes(const disks::disk_view& view, const index_disk& former,
                                          layer_plan& plan) {
  for (const auto& base : former.bases()) {
    auto changed = view.changes_since(base.mark());
    const std::span differing{base.differing().data(),
                              static_cast<std::size_t>(base.differing_size())};
    if (!changed || !changed->insert_words(differing)) continue;
    plan.changed = std::move(*changed);
    return &base;
  }
  return nullptr;
}

std::string why_unusable(const disks::view_source& disk, const index_disk* former) {
  const auto label = disk.name.empty() ? "its disk" : "disk '" + disk.name + "'";
  if (former == nullptr || former->id() != disk.id) return label + " is new";
  if (former->bytes() != disk.bytes) return label + " has grown";
  if (disk.connect && disk.map_directory.empty())
    return "the VM has one replica and no --track-changes, so its writes are not tracked";
  return "the writes to " + label + " since the previous backup were not all tracked on this node";
}

}  // namespace

std::string layer_plan::header_of(const index_piece& piece) const {
  const bool is_first = piece.generations_size() == 1;
  const auto ranges = ranges_of_piece(piece.number(), disk.bytes());
  std::string out(piece_ranges, unchanged_range);
  for (std::uint32_t i = 0; i < ranges.count; ++i)
    if (const auto at = ranges.first + i; is_first ? data.contains(at) : changed.contains(at))
      out[i] = data.contains(at) ? data_range : zero_range;
  return out;
}

layer_plan plan_layers(const disks::disk_view& view, bool is_stopped,
                       const pb::BackupIndex& parent) {
  const auto& source = view.source();
  layer_plan plan{
      {}, view.data_ranges(), replication::range_set{disks::range_count_of(source.bytes)}};
  plan.disk.set_name(source.name);
  plan.disk.set_id(source.id);
  plan.disk.set_bytes(source.bytes);
  if (source.mark != 0) plan.disk.add_bases()->set_mark(source.mark);

  const auto* former = find_disk(parent, source.name);
  const bool is_same =
      former != nullptr && former->id() == source.id && former->bytes() == source.bytes;
  const auto* used = is_same ? find_changes(view, *former, plan) : nullptr;
  if (used == nullptr && parent.generation() != 0 && source.name != firmware_disk_name)
    plan.why_full = why_unusable(source, former);
  if (used != nullptr && (is_stopped || source.mark == 0)) {
    auto& earlier = *plan.disk.add_bases() = *former->bases().rbegin();
    if (const auto words = plan.changed.words(); !words.empty()) {
      earlier.set_mark(used->mark());
      earlier.mutable_differing()->Assign(words.begin(), words.end());
    }
  }
  plan_pieces(plan, used != nullptr ? *former : index_disk::default_instance(),
              parent.generation() + 1);
  return plan;
}

std::vector<disks::mark_id> marks_of(const pb::BackupIndex& parent) {
  std::vector<disks::mark_id> out;
  for (const auto& disk : parent.disks())
    for (const auto& base : disk.bases())
      if (std::ranges::count(out, base.mark()) == 0) out.push_back(base.mark());
  return out;
}

}  // namespace blixard::backups
