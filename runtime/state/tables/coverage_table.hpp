// What policies have done for each VM (policies.hpp), with what is derived from that: who is next,
// who is in trouble, and how many are as they should be. So nobody has to look through the rows.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "runtime/state/tables/named_table.hpp"

namespace blixard::state {

const rule_set& coverage_rules();

class coverage_table {
 public:
  using rows = named_table<pb::Cover, &pb::Cover::key, coverage_rules>;
  /// The time of its last good run, and its key: who has gone without for the longest is first.
  /// Those whose last attempt has used up its time are behind all others.
  using place = std::pair<std::int64_t, std::string>;
  /// Of the VMs of one policy.
  struct tally {
    pb::Policy::Counts counts;
    std::set<std::string> troubled;  // keys
  };

  [[nodiscard]] const pb::Cover* find(std::string_view key) const { return rows_.find(key); }
  [[nodiscard]] const rows::tree& items() const noexcept { return rows_.items(); }
  void put(pb::Cover row);
  void erase(const std::string& key);

  /// Those for which a run is under way or still to begin.
  [[nodiscard]] const std::set<place>& line() const noexcept { return line_; }
  [[nodiscard]] const tally& of(std::string_view policy) const;

  // What every table has (table.hpp).
  using copy = rows::copy;
  [[nodiscard]] copy frozen() const { return rows_.frozen(); }
  [[nodiscard]] restored restore(const pb::SnapshotRecord& record);
  [[nodiscard]] hash128 sum() const noexcept { return rows_.sum(); }
  [[nodiscard]] hash128 sum_from_scratch() const { return rows_.sum_from_scratch(); }
  [[nodiscard]] std::uint64_t stored_bytes() const noexcept { return rows_.stored_bytes(); }
  [[nodiscard]] static std::vector<const rule_set*> rule_sets() { return rows::rule_sets(); }

 private:
  void count(const pb::Cover& row, bool is_there);

  rows rows_;
  std::set<place> line_;
  std::map<std::string, tally, std::less<>> tallies_;
};

[[nodiscard]] std::string cover_key(std::string_view policy, std::uint64_t vm);
[[nodiscard]] pb::Cover::Standing standing_of(const pb::Cover& row) noexcept;
/// It is late or failing, or its last test has failed.
[[nodiscard]] bool is_troubled(const pb::Cover& row) noexcept;

}  // namespace blixard::state
