#include "runtime/consensus/raft/log_size.hpp"

namespace blixard::raft {

void log_meter::appended(log_index index, std::uint64_t bytes) {
  while (!marks_.empty() && marks_.back().index > index) marks_.pop_back();
  if (marks_.empty() || index.value() >= marks_.back().index.value() + mark_entries_ ||
      total_ - marks_.back().before >= mark_bytes_)
    marks_.push_back({index, total_});
  total_ += bytes;
}

log_index log_meter::reach(std::uint64_t bytes) const noexcept {
  const auto fits = [&](const mark& m) { return total_ - m.before <= bytes; };
  const auto it = std::ranges::find_if(marks_, fits);
  if (it != marks_.end()) return it->index;
  return marks_.empty() ? log_index{} : marks_.back().index.plus(mark_entries_);
}

void log_meter::compacted(log_index first) {
  while (marks_.size() > 1 && marks_[1].index <= first) marks_.pop_front();
}

std::uint64_t payload_meter::added_by(const slice& payload) noexcept {
  const buffer* const owner = payload.owner().get();
  if (owner != nullptr && owner->capacity() == payload.size()) return payload.size();
  const bool same_buffer = owner == last_ && payload.data() >= end_;
  last_ = owner;
  end_ = payload.data() + payload.size();
  if (owner == nullptr) return payload.size();
  return same_buffer ? 0 : owner->capacity();
}

log_index first_to_keep(log_index taken, std::span<const peer_status> peers,
                        const log_retention& keep) noexcept {
  const auto back = [&](std::uint64_t entries) {
    return log_index{taken.value() - std::min(taken.value(), entries)};
  };
  log_index needed = back(keep.always);
  for (const auto& p : peers) {
    if (!p.recent_active && !p.pending_snapshot) continue;  // may be offline indefinitely
    if (p.state == progress_state::probe && !p.match) continue;
    needed = std::min(needed, std::max(p.match, p.pending_snapshot));
  }
  return std::max(needed, back(std::max(keep.most, keep.always))).next();
}

shortened_log shorten(const status& s, const log_meter& bytes, const log_info& own,
                      const log_limits& limits) {
  const bool peer_needs_snapshot = std::ranges::any_of(s.peers, [&](const peer_status& p) {
    return p.id != own.self && p.recent_active && !p.pending_snapshot && p.match.next() < s.first;
  });
  shortened_log out{.first = bytes.reach(limits.most_bytes),
                    .snapshot_needed = peer_needs_snapshot && own.sendable.next() < s.first};
  if (!peer_needs_snapshot) {  // otherwise keep the entries that follow the snapshot being sent
    const auto enough = std::clamp(own.snapshot_bytes, limits.least_bytes, limits.most_bytes);
    const auto needed =
        first_to_keep(own.applied, s.peers, {.always = 0, .most = limits.keep.most});
    out.first = std::max(out.first, std::min(bytes.reach(enough), needed));
  }
  out.first = std::min(out.first, own.applied.next());
  return out;
}

}  // namespace blixard::raft
