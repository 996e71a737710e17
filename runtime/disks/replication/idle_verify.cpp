// See idle_work.hpp.
#include <algorithm>
#include <utility>

#include "runtime/disks/replication/idle_work.hpp"

namespace blixard::replication {
namespace {

class idle_scan {
 public:
  using result = idle_files::result<>;

  idle_scan(idle_files& files, const idle_task& task, std::vector<node_id> others)
      : files_(files),
        task_(task),
        others_(std::move(others)),
        found_(files.self(), others_, task.is_suspended) {}

  tl::expected<proposal, error> run() {
    files_.expect({});
    return find_unsettled()
        .and_then([this] { return files_.begin_checksums(others_); })
        .and_then([this] { return scan_all(); })
        .and_then([this] { return conclude(); })
        .map([this] {
          proposal out{.what = change::verify, .verify = task_.rules.verify};
          found_.write_result(task_.rules, out);
          return out;
        });
  }

 private:
  result find_unsettled() {
    for (const auto node : task_.rules.open ? others_ : std::vector<node_id>{}) {
      const auto changed = files_.changes(node);
      if (!changed) return tl::unexpected(changed.error());
      unsettled_ = merged(unsettled_, changed->value_or(range_runs{}));
    }
    return {};
  }

  result scan_all() {
    const auto compared = others_.empty() ? std::vector{files_.self()} : others_;
    for (std::uint64_t at = 0; at < files_.ranges();) {
      if (std::ranges::any_of(compared, [this](node_id node) { return found_.is_full(node); })) {
        for (const auto node : compared) found_.cut_short(node);
        break;
      }
      const auto count = std::min<std::uint64_t>(compare_ranges_max, files_.ranges() - at);
      const auto next = scan_batch({at, static_cast<std::uint32_t>(count)});
      if (!next) return tl::unexpected(next.error());
      at = *next;
    }
    return {};
  }

  /// Returns the next range to scan.
  // NOLINTNEXTLINE(misc-no-recursion): one level, to narrow down a failed read
  idle_files::result<std::uint64_t> scan_batch(range_run r) {
    const auto sums = files_.read(r, others_);
    if (!sums) return tl::unexpected(sums.error());
    const auto has_failed = [](const auto& all) { return all.front() == unreadable_sum; };
    if (r.count > 1 && std::ranges::any_of(std::span{sums->of}.subspan(1), has_failed)) {
      for (auto range = r.first; range < r.end(); ++range)
        if (auto done = scan_batch({range, 1}); !done) return done;
      return r.end();
    }
    found_.note_doubts(sums->anomalies);
    auto agreed = sums->of.front();
    for (std::uint32_t i = 0; i < r.count; ++i) {
      const auto stored = expectation_of(sums->anomalies, r.first + i);
      const auto differs = [&](const auto& all) { return all[i] != agreed[i]; };
      if (std::ranges::any_of(sums->of, differs)) agreed[i] = 0;
      if (agreed[i] != 0 && stored.required() == 0) continue;
      block_versions seen{{task_.index, r.first + i}, {{files_.self(), sums->of[0][i]}}};
      seen.expect(stored);
      for (std::size_t n = 0; n < others_.size(); ++n)
        seen.all.push_back({others_[n], sums->of[n + 1][i]});
      if (auto done = settle(seen); !done) return tl::unexpected(done.error());
    }
    files_.add_checksums(r.first, agreed, sums->next - r.end());
    return sums->next;
  }

  result settle(block_versions& seen) {
    const auto range = seen.block.index;
    for (auto& v : std::span{seen.all}.subspan(1)) {
      const auto required = files_.look_up(v.node, range);
      if (!required) return tl::unexpected(required.error());
      v.required = *required;
    }
    const auto is_flawed = [](const auto& v) { return !expectation{v.required}.is_met_by(v.sum); };
    if (std::ranges::any_of(unsettled_, [range](auto r) { return range - r.first < r.count; }) &&
        std::ranges::none_of(seen.all, is_flawed) && !task_.rules.lists_difference_in(seen.block)) {
      found_.add_unsettled(seen);
      return {};
    }
    return carry_out(found_.add(seen, range, task_.rules));
  }

  result carry_out(std::span<const repair_step> steps) {
    for (const auto& step : steps) {
      const auto is_done = files_.repair(step);
      if (!is_done) return tl::unexpected(is_done.error());
      if (*is_done) found_.repaired(step);
    }
    return {};
  }

  result conclude() {
    result done;
    for (const auto node : others_)
      if (done && found_.local_wins(task_.rules)) done = carry_out(found_.repairs_by_default(node));
    if (!done || !found_.may_keep_checksums(task_.rules)) return done;
    files_.keep_checksums();
    for (const auto node : others_)
      if (done) done = files_.send_checksums(node);
    return done;
  }

  idle_files& files_;
  const idle_task& task_;
  const std::vector<node_id> others_;
  tally found_;
  range_runs unsettled_;  // where the last guest may have left unacknowledged writes
};

}  // namespace

tl::expected<proposal, error> verify_idle_disk(idle_files& files, const idle_task& task) {
  std::vector<node_id> others;
  auto skipped = make_error(errc::unavailable, "no other replica matches the cluster's record");
  for (const auto& c : task.rules.replicas) {
    if (c.node == files.self() || c.state != replica_state::in_sync || c.address.empty()) continue;
    if (const auto mark = files.open(c.node); !mark)
      skipped = mark.error();
    else if (proves(*mark, c))
      others.push_back(c.node);
  }
  if (others.empty() && !task.rules.may_be_alone) return tl::unexpected(skipped);
  return idle_scan{files, task, std::move(others)}.run();
}

}  // namespace blixard::replication
