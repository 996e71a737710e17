// See idle_work.hpp.
#include <algorithm>

#include "runtime/disks/replication/idle_work.hpp"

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
    proposal found;
    flaws_.report(files_.self(), task_.to, found);
    return done.map([&found] { return found; });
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
    if (run.count > short_ranges || task_.only_reads || task_.rules.has_differences())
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
  bool repair_source(range_run batch, const idle_files::checksums& sums) {
    const auto before = flaws_.repaired;
    for (const auto& one : sums.anomalies)
      if (const auto fix = repair_for(one)) repair_block({task_.index, one.range}, *fix);
    for (const auto& d : task_.rules.differences)
      if (const auto fix = repair_for(d); fix && d.block - batch.first < batch.count &&
                                          sums.of[0][d.block - batch.first] == d.first)
        repair_block(d.id(), *fix);
    return flaws_.repaired != before;
  }

  void repair_block(block_id block, repair fix) {
    for (const auto& c : idle_suppliers(task_.rules, files_.self(), block, fix))
      if (const auto mark = files_.open(c.node);
          mark && proves(*mark, c) && files_.repair({block, c.node, files_.self(), fix}) == true) {
        ++flaws_.repaired;
        return;
      }
  }

  /// The target is complete only while the task just reads (idle_replicas.cpp).
  result note_flaws(std::span<const anomaly> all) {
    for (const auto& one : all) {
      has_unreadable_ = has_unreadable_ || one.sum == unreadable_sum;
      flaws_.add(one, {task_.index, one.range});
    }
    if (flaws_.allows_copy(task_.only_reads)) return {};
    return tl::unexpected(make_error(errc::internal, source_is_damaged));
  }

  result copy(const difference& seen, const idle_files::checksums& sums) {
    if (seen.first == seen.second && seen.first != unreadable_sum) return {};
    const auto stored = expectation_of(sums.anomalies, seen.block);
    auto how = treatment_of(task_.rules, seen, stored, false);
    if (may_be_only_good_version(task_.rules, seen.id(), flaws_.damage.contains(seen.block), false))
      how = std::max(how, treatment::save);
    if (is_target_new_ && how == treatment::save) how = treatment::overwrite;
    return how == treatment::leave ? result{} : files_.copy(task_.to, seen.block, how);
  }

  idle_files& files_;
  const idle_task& task_;
  source_flaws flaws_;
  bool is_target_new_ = false;
  bool has_unreadable_ = false;
};

}  // namespace

tl::expected<proposal, error> copy_idle_disk(idle_files& files, const idle_task& task) {
  return idle_copy{files, task}.run();
}

}  // namespace blixard::replication
