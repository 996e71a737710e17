#include "runtime/stats/history.hpp"

#include <algorithm>

namespace blixard::stats {
namespace {

constexpr float gap = std::numeric_limits<float>::quiet_NaN();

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

}  // namespace blixard::stats
