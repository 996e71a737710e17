#include "runtime/stats/history.hpp"

#include <algorithm>

namespace blixard::stats {
namespace {

constexpr float gap = std::numeric_limits<float>::quiet_NaN();

using series_of = const pb::Figure::Series& (pb::Figure::*)() const;

/// Returns the end of a period's series, which is the same for all statistics. If `into` has none,
/// continues the steps of `other` up to now.
std::int64_t end_of(series_of period, const stat_list& into, const stat_list& other,
                    std::int64_t now_unix_ms) {
  for (const auto& one : into)
    if (!(one.*period)().values().empty()) return (one.*period)().end_ms();
  for (const auto& one : other) {
    const auto& series = (one.*period)();
    const std::int64_t step_ms = series.step_seconds() * std::int64_t{1000};
    if (step_ms == 0 || series.end_ms() <= 0) continue;
    if (series.end_ms() >= now_unix_ms) return series.end_ms();
    return now_unix_ms + step_ms - (now_unix_ms - series.end_ms()) % step_ms;
  }
  return now_unix_ms;
}

/// Returns false if `into` has only gaps afterwards.
bool fill_series(pb::Figure::Series& into, const pb::Figure::Series& other, history::span span,
                 std::int64_t end_ms) {
  if (into.values().empty()) {
    into.set_step_seconds(span.step_seconds);
    into.set_end_ms(end_ms);
    into.mutable_values()->Resize(static_cast<int>(span.steps), gap);
  }
  const auto apart_ms = static_cast<double>(into.end_ms()) - static_cast<double>(other.end_ms());
  const auto shift = std::round(apart_ms / (1000.0 * span.step_seconds)) + other.values_size() -
                     into.values_size();
  for (int i = 0; i < into.values_size() && other.step_seconds() == into.step_seconds(); ++i)
    if (const auto at = i + shift; !is_known(into.values(i)) && at >= 0 && at < other.values_size())
      into.set_values(i, other.values(static_cast<int>(at)));
  return std::ranges::any_of(into.values(), is_known);
}

}  // namespace

void history::add(const values& now, std::uint64_t steady_ms) {
  row gaps;
  gaps.fill(gap);
  if (rows_.empty()) rows_.assign(span_.steps, gaps);
  if (const auto step = steady_ms / step_ms(); step > last_) {
    const auto passed = std::min<std::uint64_t>(step - last_, span_.steps);
    for (std::uint64_t back = 0; back < passed; ++back) rows_[(step - back) % span_.steps] = gaps;
    last_ = step;
    sums_ = counts_ = values{};
  }
  auto& averages = rows_[last_ % span_.steps];
  for (std::size_t k = 0; k < kind_count; ++k) {
    if (!is_known(now[k])) continue;
    sums_[k] += now[k];
    counts_[k] += 1;
    averages[k] = static_cast<float>(sums_[k] / counts_[k]);
  }
}

std::optional<pb::Figure::Series> history::series(kind k, moment now) const {
  if (rows_.empty()) return std::nullopt;
  const auto step = std::max(now.steady_ms / step_ms(), last_);
  pb::Figure::Series out;
  out.set_step_seconds(span_.step_seconds);
  out.set_end_ms(now.unix_ms + static_cast<std::int64_t>((step + 1) * step_ms() - now.steady_ms));
  for (std::uint64_t back = span_.steps; back-- > 0;) {
    const bool is_kept = back <= step && step - back <= last_;
    out.add_values(is_kept ? rows_[(step - back) % span_.steps][k] : gap);
  }
  if (std::ranges::none_of(out.values(), is_known)) return std::nullopt;
  return out;
}

void fill_gaps(stat_list& into, const stat_list& other, std::int64_t now_unix_ms) {
  const auto hour_end_ms = end_of(&pb::Figure::hour, into, other, now_unix_ms);
  const auto day_end_ms = end_of(&pb::Figure::day, into, other, now_unix_ms);
  for (const auto& from : other) {
    const auto found = std::ranges::find(into, from.kind(), &pb::Figure::kind);
    const bool is_new = found == into.end();
    auto& to = is_new ? *into.Add() : *found;
    to.set_kind(from.kind());
    if (!fill_series(*to.mutable_hour(), from.hour(), history::hour, hour_end_ms)) to.clear_hour();
    if (!fill_series(*to.mutable_day(), from.day(), history::day, day_end_ms)) to.clear_day();
    if (is_new && !to.has_day()) into.RemoveLast();
  }
  std::sort(into.pointer_begin(), into.pointer_end(),
            [](const auto* a, const auto* b) { return a->kind() < b->kind(); });
}

}  // namespace blixard::stats
