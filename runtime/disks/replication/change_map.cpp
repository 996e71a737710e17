#include "runtime/disks/replication/change_map.hpp"

#include <algorithm>
#include <iterator>

#include "runtime/base/faults/injected_replication_bugs.hpp"

namespace blixard::replication {
namespace {

/// A longer write is added to its period directly, which costs no memory for each range.
constexpr std::uint32_t short_write_ranges_max = 1'024;

/// Joins the runs that overlap, or that have a gap of at most `gap` between them.
void join_runs(range_runs& runs, std::uint64_t gap) {
  range_runs out;
  for (const auto& run : runs) {
    if (out.empty() || run.first > out.back().end() + gap)
      out.push_back(run);
    else if (run.end() > out.back().end())
      out.back().count = static_cast<std::uint32_t>(run.end() - out.back().first);
  }
  runs = std::move(out);
}

}  // namespace

range_runs merged(const range_runs& a, const range_runs& b) {
  range_runs out;
  out.reserve(a.size() + b.size());
  std::ranges::merge(a, b, std::back_inserter(out), {}, &range_run::first, &range_run::first);
  join_runs(out, 0);
  if (out.size() <= runs_max) return out;
  std::vector<std::uint64_t> gaps;
  gaps.reserve(out.size());
  for (std::size_t i = 1; i < out.size(); ++i) gaps.push_back(out[i].first - out[i - 1].end());
  const auto widest_joined = gaps.begin() + static_cast<std::ptrdiff_t>(out.size() - runs_max - 1);
  std::ranges::nth_element(gaps, widest_joined);
  join_runs(out, *widest_joined);
  return out;
}

change_map::change_map(std::uint64_t ranges, std::uint32_t region_ranges)
    : ranges_(ranges),
      region_ranges_(region_ranges),
      uncollected_(ranges),
      wanted_((ranges - 1) / region_ranges / 64 + 1),
      durable_(wanted_),
      written_(wanted_),
      written_before_(wanted_) {}

void change_map::restore(std::vector<period> saved, const intents& announced) {
  periods_ = std::move(saved);
  if (periods_.empty() || injected(replication_bug::intents_ignored)) return;
  wanted_ = durable_ = announced;
  range_runs regions;
  for (std::uint64_t first = 0, region = 0; first < ranges_; first += region_ranges_, ++region)
    if ((announced[region / 64] >> (region % 64) & 1) != 0)
      regions.push_back({first, static_cast<std::uint32_t>(
                                    std::min<std::uint64_t>(region_ranges_, ranges_ - first))});
  add_to_last_period(regions);
}

// --- periods

void change_map::add_to_last_period(const range_runs& runs) {
  periods_.back().changed = merged(periods_.back().changed, runs);
}

void change_map::collect_recent_writes() {
  range_runs runs;
  while (!uncollected_.empty()) runs.push_back(uncollected_.take_first(UINT32_MAX));
  if (!runs.empty()) add_to_last_period(runs);
}

std::vector<mark_id> change_map::marks() const {
  std::vector<mark_id> out;
  std::transform(periods_.rbegin(), periods_.rend(), std::back_inserter(out),
                 [](const period& p) { return p.mark; });
  return out;
}

std::optional<range_runs> change_map::changes_since(mark_id mark) {
  collect_recent_writes();
  auto next = std::ranges::find(periods_, mark, &period::mark);
  if (next == periods_.end()) return std::nullopt;
  range_runs out;
  for (; next != periods_.end(); ++next) out = merged(out, next->changed);
  return out;
}

void change_map::set_mark(mark_id mark) {
  collect_recent_writes();
  if (periods_.size() == marks_max) periods_.erase(periods_.begin());
  periods_.push_back({mark, {}});
}

// --- intents

bool change_map::record(range_run ranges) {
  if (periods_.empty()) return true;
  if (ranges.count <= short_write_ranges_max)
    uncollected_.insert(ranges);
  else
    add_to_last_period({ranges});
  bool is_announced = true;
  for (auto region = ranges.first / region_ranges_; region * region_ranges_ < ranges.end();
       ++region) {
    const auto bit = std::uint64_t{1} << (region % 64);
    wanted_[region / 64] |= bit;
    written_[region / 64] |= bit;
    is_announced = is_announced && (durable_[region / 64] & bit) != 0;
  }
  return is_announced || injected(replication_bug::written_before_intent);
}

bool change_map::is_idle() const noexcept {
  return std::ranges::all_of(wanted_, [](std::uint64_t word) { return word == 0; });
}

change_map::intents change_map::begin_intents() {
  // The file may lose the omitted bits at any moment from now on.
  for (std::size_t i = 0; i < wanted_.size(); ++i) durable_[i] &= wanted_[i];
  return wanted_;
}

std::vector<change_map::period> change_map::begin_checkpoint() {
  collect_recent_writes();
  written_before_ = written_;
  std::ranges::fill(written_, 0);
  return periods_;
}

/// Busy regions stay announced, because announcing one again costs a sync.
void change_map::end_checkpoint() noexcept {
  if (injected(replication_bug::intents_cleared_early)) std::ranges::fill(written_, 0);
  for (std::size_t i = 0; i < wanted_.size(); ++i) wanted_[i] = written_before_[i] | written_[i];
}

}  // namespace blixard::replication
