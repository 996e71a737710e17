#include "tests/sim/disks/memory.hpp"

#include <algorithm>
#include <string>

#include "tests/sim/failure.hpp"

namespace blixard::sim::disks {

record memory::begins(std::size_t first, std::size_t count) {
  ++last_;
  for (auto i = first; i < first + count; ++i) {
    cells_[i].possible.push_back(last_);
    if (lag_ != 0) cells_[i].written.push_back(last_);
  }
  return last_;
}

void memory::given(record number) {
  if (number == 0) {
    ++flushes_;
    return;
  }
  if (epochs_.size() <= number) epochs_.resize(number + 1, UINT64_MAX);
  epochs_[number] = flushes_;
}

void memory::done(std::size_t first, std::size_t count, record number, us since, us now) {
  last_acknowledged_ = now;
  for (auto i = first; i < first + count; ++i) {
    cells_[i].done = cells_[i].acknowledged = number;
    cells_[i].done_since = since;
  }
}

std::vector<record> memory::all_done() const {
  std::vector<record> all;
  all.reserve(cells_.size());
  for (const auto& c : cells_) all.push_back(c.done);
  return all;
}

void memory::synced(const std::vector<record>& what, us now) {
  last_acknowledged_ = now;
  for (std::size_t i = 0; i < cells_.size(); ++i) {
    auto& c = cells_[i];
    if (what[i] == c.acknowledged) c.acknowledged_and_synced = what[i];
    if (what[i] <= c.synced) continue;
    c.synced = what[i];
    if (lag_ != 0) c.was_synced.push_back({what[i], now});
    std::erase_if(c.possible, [&](record r) { return r < c.synced; });
  }
}

/// Returns how many flushes the relay had received before this write. Writes of earlier guests
/// count as epoch 0.
std::uint64_t memory::epoch_of(record r) const {
  return r < first_ ? 0 : r < epochs_.size() ? epochs_[r] : UINT64_MAX;
}

/// A lagging replica must look like a disk that lost power at most `lag_` ago: if it has a write
/// from after a flush, it has all writes from before that flush.
void memory::check_late(const replica_file& file) const {
  std::uint64_t newest = 0;
  for (const auto r : file.cached) newest = std::max(newest, epoch_of(r));
  for (std::size_t i = 0; i < cells_.size(); ++i) {
    const auto there = file.cached[i];
    const auto text = "cell " + std::to_string(i) + " has write " + std::to_string(there);
    for (const auto r : cells_[i].written)
      if (r > there && epoch_of(r) < newest)
        throw failure("lagging replicas keep write order",
                      text + ", not " + std::to_string(r) + ", which is from before a flush");
    for (const auto& s : cells_[i].was_synced)
      if (s.number > there && s.at + lag_ < last_acknowledged_)
        throw failure("replica lag is bounded",
                      text + ", not " + std::to_string(s.number) + ", acknowledged " +
                          std::to_string((last_acknowledged_ - s.at) / 1'000) +
                          " ms before the end");
  }
}

void memory::check(const replica_file& file, us power_lost, node_id on) const {
  if (lag_ != 0 && on != ran_on_ && !closed_) return check_late(file);
  for (std::size_t i = 0; i < cells_.size(); ++i) {
    const auto& c = cells_[i];
    const auto there = file.cached[i];
    const auto text = "cell " + std::to_string(i) + " has write " + std::to_string(there);
    if (there < c.synced || file.durable[i] < c.synced)
      throw failure("no synced write is lost",
                    text + " (on the disk " + std::to_string(file.durable[i]) +
                        "), but the last synced write is " + std::to_string(c.synced));
    if (there < c.done && power_lost < c.done_since)
      throw failure("no write is lost",
                    text + ", but the last acknowledged write is " + std::to_string(c.done));
    if (std::ranges::count(c.possible, there) == 0)
      throw failure("no old write comes back",
                    text + ", which was overwritten or never written there");
  }
}

void memory::repaired(std::size_t at, record value) {
  auto& c = cells_[at];
  if (c.done >= first_ || value < c.acknowledged_and_synced)
    throw failure("a repair loses no write", "cell " + std::to_string(at) + " has write " +
                                                 std::to_string(value) + " in place of " +
                                                 std::to_string(c.done));
  c.possible.push_back(c.done = value);
  c.synced = std::min(c.synced, value);
}

void memory::restart(const replica_file& file, us now, node_id on) {
  ran_on_ = on;
  closed_ = false;
  first_ = last_ + 1;
  last_acknowledged_ = now;
  for (std::size_t i = 0; i < cells_.size(); ++i) {
    auto& c = cells_[i];
    c.possible = {file.durable[i], file.cached[i]};
    c.done = file.cached[i];
    c.acknowledged_and_synced = std::min(c.acknowledged_and_synced, c.done);
    c.done_since = now;
    c.written.clear();
    c.was_synced.clear();
    // Writes that a lagging replica lacks are lost permanently.
    if (lag_ != 0) c.synced = std::min(c.synced, file.durable[i]);
  }
}

}  // namespace blixard::sim::disks
