// See idle_work.hpp.
#include <algorithm>

#include "runtime/base/faults/injected_replication_bugs.hpp"
#include "runtime/disks/replication/idle_work.hpp"
#include "runtime/disks/replication/peer.hpp"

namespace blixard::replication {
namespace {

class idle_copy {
 public:
  using result = idle_files::result<>;

  idle_copy(idle_files& files, const idle_task& task) : files_(files), task_(task) {}

  tl::expected<proposal, error> run() {
    auto own = files_.open(files_.self());
    const auto other = own ? files_.open(task_.to) : own;
    if (!other) return tl::unexpected(other.error());
    is_target_new_ = other->status == stamp::condition::none;
    const bool lacks_stamp = own->status != stamp::condition::complete;
    if (lacks_stamp) *own = {.generation = task_.generation, .status = stamp::condition::complete};
    const auto runs = files_.changes(task_.to);
    if (!runs) return tl::unexpected(runs.error());
    if (const auto bytes = files_.expect(*runs); needs_turn(task_.turn, bytes))
      return proposal{.turn = {bytes, other->status == stamp::condition::complete}};
    result done;
    if (!task_.only_reads)
      done = files_.write_stamp(task_.to, {task_.generation + 1, stamp::condition::inconsistent});
    if (done) done = pass(*runs);
    // A drive that takes a write has bad sectors at worst.
    if (done && (lacks_stamp || has_unreadable_)) done = files_.write_stamp(files_.self(), *own);
    if (done && !task_.only_reads)
      done = files_.send_marks(task_.to)
                 .and_then([this] { return files_.send_checksums(task_.to); })
                 .and_then([&] { return files_.write_stamp(task_.to, *own); });
    return done.map([this] { return found_; });
  }

 private:
  result pass(const std::optional<range_runs>& runs) {
    if (!runs) return pass_over(0, files_.ranges());
    for (const auto& run : *runs)
      if (auto done = pass_over(run); !done) return done;
    return {};
  }

  /// A short run is sent without a comparison, which would cost two round trips, unless the
  /// target's version may have to be kept.
  result pass_over(range_run run) {
    constexpr std::uint32_t short_ranges = 4;
    if (run.count > short_ranges || task_.only_reads || !task_.rules.differences.empty() ||
        task_.rules.has_more_differences)
      return pass_over(run.first, run.end());
    const auto sums = files_.read(run, {});
    if (!sums || !sums->anomalies.empty()) return pass_over(run.first, run.end());
    result done;
    for (auto range = run.first; done && range < run.end(); ++range)
      done = files_.copy(task_.to, range, treatment::overwrite);
    return done;
  }

  result pass_over(std::uint64_t first, std::uint64_t end) {
    const auto others = std::span{&task_.to, task_.only_reads ? 0U : 1U};
    while (first < end) {
      const auto count = std::min<std::uint64_t>(compare_ranges_max, end - first);
      const range_run batch{first, static_cast<std::uint32_t>(count)};
      auto sums = files_.read(batch, others);
      if (sums && repair_source(batch, *sums)) sums = files_.read(batch, others);
      if (!sums) return tl::unexpected(sums.error());
      if (auto done = note_flaws(sums->anomalies); !done) return done;
      for (std::uint32_t i = 0; i < batch.count && !task_.only_reads; ++i)
        if (auto done = copy({task_.index, first + i, sums->of[0][i], sums->of[1][i], {}}, *sums);
            !done)
          return done;
      first = sums->next;
    }
    return {};
  }

  /// Returns true if a block has changed.
  bool repair_source(range_run batch, idle_files::checksums& sums) {
    if (injected(replication_bug::copies_unchecked))
      std::erase_if(sums.anomalies, [](const anomaly& a) { return a.sum != unreadable_sum; });
    const auto before = found_.rewritten;
    for (const auto& one : sums.anomalies)
      if (one.is_damage()) repair_block(one.range, {one.sum, one.stored.required()});
    for (const auto& d : task_.rules.differences)
      if (d.is_proven() && d.block - batch.first < batch.count &&
          sums.of[0][d.block - batch.first] == d.first)
        repair_block(d.block, {d.first, d.second, true});
    return found_.rewritten != before;
  }

  /// If the right checksum is known, a replica that is out of date is as good a source as any.
  void repair_block(std::uint64_t range, repair fix) {
    const block_id block{task_.index, range};
    for (const auto& c : task_.rules.replicas) {
      const bool is_current = c.state == replica_state::in_sync && !task_.rules.open &&
                              !is_recorded_as_damaged(task_.rules, block, c.node);
      if (c.node == files_.self() || c.address.empty() || (fix.intact == 0 && !is_current))
        continue;
      const auto mark = files_.open(c.node);
      if (!mark || (fix.intact == 0 && !proves(*mark, c)) ||
          files_.repair({block, c.node, files_.self(), fix}) != true)
        continue;
      ++found_.rewritten;
      return;
    }
  }

  /// As in relay::may_copy_despite_flaws().
  result note_flaws(std::span<const anomaly> all) {
    for (const auto& one : all) {
      has_unreadable_ = has_unreadable_ || one.sum == unreadable_sum;
      found_.has_doubts = found_.has_doubts || one.is_doubt();
      if (!one.is_damage()) continue;
      if (found_.differences.size() == 2 * differences_max)
        found_.has_more_damage = true;
      else
        for (const auto node : {files_.self(), task_.to})
          found_.differences.push_back(
              {task_.index, one.range, one.sum, one.stored.required(), node});
    }
    if (found_.has_more_damage && task_.only_reads)
      return tl::unexpected(make_error(errc::internal, source_is_damaged));
    return {};
  }

  result copy(const difference& seen, const idle_files::checksums& sums) {
    if (seen.first == seen.second && seen.first != unreadable_sum) return {};
    const auto stored = expectation_of(sums.anomalies, seen.block);
    auto how = treatment_of(task_.rules, seen, stored, false);
    if (task_.rules.has_more_differences) how = std::max(how, treatment::save);
    if (is_target_new_ && how == treatment::save) how = treatment::overwrite;
    return how == treatment::leave ? result{} : files_.copy(task_.to, seen.block, how);
  }

  idle_files& files_;
  const idle_task& task_;
  proposal found_;
  bool is_target_new_ = false;
  bool has_unreadable_ = false;
};

}  // namespace

tl::expected<proposal, error> copy_idle_disk(idle_files& files, const idle_task& task) {
  return idle_copy{files, task}.run();
}

}  // namespace blixard::replication
