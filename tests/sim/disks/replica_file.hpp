// A copy of a VM's disk as a host has it: what its cache says, what is on the disk, and the stamp
// beside it. A disk has cells, two for each range, and a cell holds the number of the write that it
// is from.
#pragma once

#include <cstdint>
#include <map>
#include <vector>

#include "runtime/disks/replication/relay.hpp"
#include "tests/sim/dice.hpp"

namespace blixard::sim::disks {

/// Numbers of writes grow; 0: never written.
using record = std::uint64_t;
inline constexpr std::uint64_t cells_per_range = 2;
inline constexpr unsigned noise_shift = 40;  // above all numbers of writes

struct replica_file {
  explicit replica_file(std::size_t cells) : cached(cells), durable(cells) {}

  std::vector<record> cached;
  std::vector<record> durable;
  replication::stamp stamp;
  bool is_original = true;  // the stamp was written for this very file

  /// Bytes that have rotted: a cell reads as something else for as long as it holds that write.
  struct flaw {
    record of = 0;
    std::uint64_t noise = 0;
  };
  std::map<std::size_t, flaw> flaws;  // by cell

  [[nodiscard]] std::vector<record> read(std::size_t first, std::size_t count) const {
    const auto begin = cached.begin() + std::ptrdiff_t(first);
    std::vector<record> out{begin, begin + std::ptrdiff_t(count)};
    for (auto f = flaws.lower_bound(first); f != flaws.end() && f->first < first + count; ++f)
      if (cached[f->first] == f->second.of) out[f->first - first] |= f->second.noise << noise_shift;
    return out;
  }
  /// What was read elsewhere, as it was read.
  void write(std::size_t first, const std::vector<record>& what) {
    for (const auto r : what) {
      cached[first] = r & ((record{1} << noise_shift) - 1);
      flaws.erase(first);
      if (r != cached[first]) flaws[first] = {.of = cached[first], .noise = r >> noise_shift};
      ++first;
    }
  }

  void sync() { durable = cached; }
  /// Of what was not synced, any part is there.
  void lose_power(dice& chance) {
    for (std::size_t i = 0; i < cached.size(); ++i)
      if (cached[i] != durable[i] && chance.one_in(2)) cached[i] = durable[i];
    sync();
  }
  [[nodiscard]] replication::stamp says(bool believes_copies) const {
    return is_original || believes_copies ? stamp : replication::stamp{};
  }
};

}  // namespace blixard::sim::disks
