#include "tests/sim/stories/file.hpp"

#include <algorithm>

namespace blixard::sim::stories {

replication::expectation file::stored(std::uint64_t at) const {
  const auto changes = since.find(list.mark);
  const auto state = changes == since.end() ? written::maybe : changes->second.at(at);
  return {state == written::yes ? 0 : list.sums.at(at), state == written::no,
          state == written::yes};
}

std::optional<replication::anomaly> file::anomaly_at(std::uint64_t at) const {
  if (replication::expectation{list.sums.at(at)}.is_met_by(sum_of(data.at(at)))) return {};
  return replication::anomaly{at, sum_of(data.at(at)), stored(at)};
}

block_sum file::required_by(const file& local, std::uint64_t at) const {
  const auto changes = since.find(local.list.mark);
  const bool is_unchanged = changes != since.end() && changes->second.at(at) == written::no;
  return is_unchanged ? local.stored(at).required() : 0;
}

void file::write(std::uint64_t at, const block& from) {
  for (std::size_t i = 0; i < from.size(); ++i)
    if (from[i] != bad_sector) data.at(at)[i] = from[i];
  for (auto& [mark, changes] : since) changes.at(at) = written::yes;
}

bool file::repair(std::uint64_t at, const block& from, replication::repair fix) {
  const auto required = stored(at).required();
  auto& old = data.at(at);
  if (sum_of(from) == replication::unreadable_sum ||
      !may_repair(fix, stored(at), sum_of(old), sum_of(from)))
    return false;
  auto next = old;
  for (std::size_t i = 0; i < next.size(); ++i)
    if (next[i] == bad_sector) next[i] = from[i];
  if ((fix.damaged != replication::unreadable_sum || required != 0) && next != from)
    saved.emplace_back(at, std::exchange(next, from));
  if (sum_of(next) == stored(at).sum)
    old = next;
  else if (next != old)
    write(at, next);
  return true;
}

void file::receive(std::uint64_t at, const block& from, bool saves) {
  if (!saves || !repair(at, from, {replication::any_content})) write(at, from);
}

void file::receive_checksums(const file& from) {
  if (from.list.mark != 0) list = from.list;
}

void file::grow(std::uint64_t size) {
  if (size <= bytes) return;
  bytes = size;
  since.clear();
}

void file::crash() {
  for (auto& [mark, changes] : since) std::ranges::replace(changes, written::no, written::maybe);
}

}  // namespace blixard::sim::stories
