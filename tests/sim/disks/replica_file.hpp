// A host's replica of the VM's disk: the cached contents, the durable contents and the stamp. A
// disk consists of cells, two per range, and each cell holds the number of the write that last
// changed it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "runtime/disks/replication/relay.hpp"
#include "tests/sim/dice.hpp"

namespace blixard::sim::disks {

/// The number of a write. Numbers increase, and 0 means never written.
using record = std::uint64_t;
using cell_values = std::vector<record>;
inline constexpr std::uint64_t cells_per_range = 2;
inline constexpr unsigned noise_shift = 40;  // noise is stored above the bits of any write number

/// The change map in the memory of the replica's current writer.
struct open_map : replication::change_map {
  using change_map::change_map;
  bool is_saving_intents = false;
  bool is_saving_periods = false;
};

struct replica_file {
  explicit replica_file(std::size_t cells) : cached(cells), durable(cells) {}

  std::vector<record> cached;
  std::vector<record> durable;
  replication::stamp stamp;
  bool is_original = true;  // false if the file was restored, so that the stamp does not apply

  // The change map (marks.cpp)
  std::vector<replication::change_map::period> periods;
  replication::change_map::intents intents;
  std::shared_ptr<open_map> map;  // null without --marks
  /// Loads the map for a new writer.
  void load_map();
  /// Records a write by a remote writer, and saves its intent in the same step.
  void announce(replication::range_run ranges);

  /// Bit rot: the cell reads back with `noise` for as long as it holds write `of`.
  struct flaw {
    record of = 0;
    std::uint64_t noise = 0;
  };
  std::map<std::size_t, flaw> flaws;  // by cell
  std::map<std::size_t, record> bad;  // the cell cannot be read for as long as it holds that write

  // Stored checksums (guard_repairs.cpp)
  struct checksum_list {
    replication::mark_id mark = 0;
    std::map<std::uint64_t, replication::block_sum> sums = {};  // by range
  };
  checksum_list checksums;
  std::map<replication::mark_id, std::set<std::uint64_t>> kept;  // the changes since each mark
  void keep_change(replication::range_run ranges) {
    for (auto& [mark, changed] : kept)
      for (auto range = ranges.first; range < ranges.end(); ++range) changed.insert(range);
  }

  [[nodiscard]] bool can_read(std::size_t first, std::size_t count) const {
    for (auto b = bad.lower_bound(first); b != bad.end() && b->first < first + count; ++b)
      if (cached[b->first] == b->second) return false;
    return true;
  }
  [[nodiscard]] bool has_flaw_in(std::uint64_t range) const {
    return std::ranges::any_of(read(range * cells_per_range, cells_per_range),
                               [](record r) { return r >> noise_shift != 0; });
  }

  [[nodiscard]] std::vector<record> read(std::size_t first, std::size_t count) const {
    const auto begin = cached.begin() + std::ptrdiff_t(first);
    std::vector<record> out{begin, begin + std::ptrdiff_t(count)};
    for (auto f = flaws.lower_bound(first); f != flaws.end() && f->first < first + count; ++f)
      if (cached[f->first] == f->second.of) out[f->first - first] |= f->second.noise << noise_shift;
    return out;
  }
  /// Writes data that was read from another replica, including its bit rot.
  void write(std::size_t first, const std::vector<record>& what) {
    for (const auto r : what) {
      cached[first] = r & ((record{1} << noise_shift) - 1);
      flaws.erase(first);
      bad.erase(first);
      if (r != cached[first]) flaws[first] = {.of = cached[first], .noise = r >> noise_shift};
      ++first;
    }
  }

  void sync() { durable = cached; }
  /// Keeps a random subset of the unsynced writes.
  void lose_power(dice& chance) {
    for (std::size_t i = 0; i < cached.size(); ++i)
      if (cached[i] != durable[i] && chance.one_in(2)) cached[i] = durable[i];
    sync();
  }
  [[nodiscard]] replication::stamp trusted_stamp(bool trusts_restored) const {
    return is_original || trusts_restored ? stamp : replication::stamp{};
  }
};

}  // namespace blixard::sim::disks
