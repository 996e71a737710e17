#include "runtime/consensus/member/leader_clock.hpp"

#include <algorithm>
#include <cstdlib>
#include <string>

#include "messages/domain/levels.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/faults/injected_bugs.hpp"
#include "runtime/state/rules/cluster/clock.hpp"
#include "runtime/state/tables/command_view.hpp"

namespace blixard::consensus {
namespace {

// In renewal intervals:
constexpr std::uint64_t report_expiry = 5;
constexpr std::uint64_t settling_time = 3;  // for all nodes to report, also after a common step
constexpr std::uint64_t handover_pause = 10;

/// The leader's own clock is read without a delay, and can be followed more closely than another.
constexpr std::int64_t own_slack_ms = 1'000;

bool agree(std::int64_t a_ms, std::int64_t b_ms) noexcept {
  return std::abs(a_ms - b_ms) <= clock_report::tolerance_ms;
}

}  // namespace

void leader_clock::lead() {
  readings_.clear();
  view_ = {ctx_.env.known_clock()};
  if (const auto own = ctx_.env.host_clock(); view_.running.epoch == 0 && own.unix_ms != 0)
    view_.running = {ctx_.core.current_term().value(), own.unix_ms - ctx_.env.uptime_ms()};
}

void leader_clock::add(node_id from, const clock_report& report) {
  if (report.unix_ms <= 0 || report.unix_ms > state::time_max_ms) return;
  const auto now_ns = ctx_.env.now_ns();
  auto& one = readings_.try_emplace(from, reading{.agreed_ns = now_ns}).first->second;
  one = {report.unix_ms - ctx_.env.uptime_ms(), report.is_synchronised, now_ns, one.agreed_ns};
}

std::optional<slice> leader_clock::stamped(const slice& command) const {
  if (view_.running.epoch == 0 || ctx_.env.level() < one_clock_level || command.empty() ||
      state::subject_of(frame_kind::command, command) == state::subject::key_write)
    return std::nullopt;
  pb::Command stamp;
  *stamp.mutable_clock() = view_.running.stamp(ctx_.env.uptime_ms());
  // Protobuf merges concatenated messages.
  const auto both = std::string{command.text()} + stamp.SerializeAsString();
  return slice::copy_of(std::as_bytes(std::span{both}));
}

/// Counts the voters, and the learners that report.
std::optional<std::int64_t> leader_clock::time_of_majority() const {
  const auto& members = ctx_.core.configuration();
  auto clocks = members.voters.size();
  std::vector<std::int64_t> all;
  for (const auto& [id, one] : readings_) {
    all.push_back(one.at_boot_ms);
    if (!members.is_voter(id)) ++clocks;
  }
  std::ranges::sort(all);
  const auto needed = std::max<std::size_t>(clocks / 2 + 1, 2);
  for (std::size_t first = 0; first + needed <= all.size(); ++first)
    if (agree(all[first], all[first + needed - 1])) return all[first + needed / 2];
  return std::nullopt;
}

std::optional<leader_clock::right_time> leader_clock::find_right_time() const {
  const auto own_ms = readings_.at(ctx_.core.id()).at_boot_ms;
  if (injected(bug::leader_trusts_its_clock)) return right_time{pb::ClockSet::MAJORITY, own_ms};
  if (const auto most = time_of_majority()) return right_time{pb::ClockSet::MAJORITY, *most};
  if (ctx_.core.configuration().voters.size() > 1 &&
      ctx_.env.now_ns() - ctx_.leading_since_ns < settling_time * ctx_.opts.renew_ns())
    return std::nullopt;
  std::vector<std::int64_t> synchronised;
  std::optional<std::int64_t> unchanged;
  const auto cluster_ms = ctx_.env.unix_ms() - ctx_.env.uptime_ms();
  for (const auto& [id, one] : readings_) {
    if (one.is_synchronised) synchronised.push_back(one.at_boot_ms);
    if (agree(one.at_boot_ms, cluster_ms)) unchanged = one.at_boot_ms;
  }
  std::ranges::sort(synchronised);
  if (!synchronised.empty() && agree(synchronised.front(), synchronised.back()))
    return right_time{pb::ClockSet::NTP, synchronised.front()};
  return right_time{pb::ClockSet::ONE_CLOCK, unchanged.value_or(own_ms)};
}

void leader_clock::tick() {
  if (!ctx_.core.is_leader()) view_ = {};
  if (view_.running.epoch == 0) return;
  const auto now_ns = ctx_.env.now_ns();
  const auto renew_ns = ctx_.opts.renew_ns();
  add(ctx_.core.id(), ctx_.env.host_clock());
  std::erase_if(readings_, [&](const auto& one) {
    return now_ns - one.second.reported_ns > report_expiry * renew_ns;
  });
  view_.agreed.reset();
  view_.errors_ms.clear();
  const auto right = readings_.contains(ctx_.core.id()) ? find_right_time() : std::nullopt;
  if (!right) return;
  for (auto& [id, one] : readings_) {
    if (agree(one.at_boot_ms, right->at_boot_ms))
      one.agreed_ns = now_ns;
    else if (now_ns - one.agreed_ns >= settling_time * renew_ns)
      view_.errors_ms[id] = one.at_boot_ms - right->at_boot_ms;
  }
  const auto own_ms = readings_.at(ctx_.core.id()).at_boot_ms;
  const bool is_own = agree(own_ms, right->at_boot_ms);
  view_.agreed = {right->basis, (is_own ? own_ms : right->at_boot_ms) - view_.running.at_boot_ms,
                  is_own ? own_slack_ms : clock_report::tolerance_ms};
  if (view_.errors_ms.contains(ctx_.core.id()) && now_ns >= next_handover_ns_) hand_over();
}

void leader_clock::hand_over() {
  next_handover_ns_ = ctx_.env.now_ns() + handover_pause * ctx_.opts.renew_ns();
  for (const auto& p : ctx_.status().peers) {
    const auto seen = readings_.find(p.id);
    const bool is_right = seen != readings_.end() && seen->second.agreed_ns == ctx_.env.now_ns();
    if ((!is_right && !injected(bug::hands_over_to_any_clock)) || p.id == ctx_.core.id() ||
        p.learner || p.witness || p.recovering || !p.recent_active ||
        ctx_.hosts.of(p.id).drive.is_slow() || !ctx_.core.is_fit_to_lead(p.id))
      continue;
    if (ctx_.core.transfer(p.id)) ctx_.note(member_event::hands_over, p.id);
    return;
  }
}

}  // namespace blixard::consensus
