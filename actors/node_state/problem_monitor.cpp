#include "actors/node_state/problem_monitor.hpp"

#include <algorithm>
#include <array>
#include <utility>

#include "actors/node_state/status.hpp"
#include "actors/post.hpp"
#include "messages/domain/alerts.hpp"
#include "runtime/base/os/clocks.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/net/tls/tls_credentials.hpp"

namespace blixard::actors {
namespace {

constexpr std::uint64_t search_interval_ns = 950'000'000;  // every fourth tick

std::uint64_t used_cpu_ns() { return time_of(CLOCK_THREAD_CPUTIME_ID); }

}  // namespace

problem_job::problem_job(const state::machine& m, state::node_knowledge known)
    : input(m.contents(), std::move(known)) {}

void problem_job::run() {
  const auto began_ns = used_cpu_ns();
  found = std::make_shared<const state::problem_list>(state::find_problems(input));
  spent_ns += used_cpu_ns() - began_ns;
  is_done.store(true, std::memory_order_release);
}

problem_monitor::problem_monitor(const links& to, const shared_info& info,
                                 const state::machine& machine)
    : to_(to), info_(info), machine_(machine) {
  for (std::size_t i = 0; i < alert_kinds::all.size(); ++i)
    gauges_.push_back(
        info.registry->gauge<metrics::metric::problems>(static_cast<metrics::problem_kind>(i)));
}

void problem_monitor::tick(std::uint64_t vms_without_room) {
  vms_without_room_ = vms_without_room;
  collect();
  if (!job_ && monotonic_ns() >= next_search_ns_) begin_search();
  log_changes();
}

const state::problem_list* problem_monitor::for_status() {
  collect();
  if (!job_ && is_small_) begin_search();
  return latest();
}

void problem_monitor::begin_search() {
  if (info_.witness) return;
  const auto began_ns = used_cpu_ns();
  job_ = std::make_shared<problem_job>(
      machine_, state::node_knowledge{.observer = current_node_view(info_),
                                      .self = info_.self,
                                      .has_leader = static_cast<bool>(info_.flags->leader()),
                                      .has_tls = info_.tls != nullptr,
                                      .ca_ends = info_.tls ? info_.tls->ca_not_after() : 0,
                                      .vms_without_room = vms_without_room_,
                                      .replicas_after_ms = info_.replica_timeout_ms,
                                      .now_ms = unix_time_ms(),
                                      .previous = latest_});
  job_->spent_ns = used_cpu_ns() - began_ns;
  next_search_ns_ = monotonic_ns() + search_interval_ns;
  is_small_ = job_->input.is_small();
  if (!is_small_) return post(to_.planner, problems_request{job_});
  job_->run();
  collect();
}

void problem_monitor::collect() {
  if (!job_ || !job_->is_done.load(std::memory_order_acquire)) return;
  const auto job = std::exchange(job_, nullptr);
  latest_ = job->found;
  next_search_ns_ = std::max(next_search_ns_, monotonic_ns() + 100 * job->spent_ns);
  std::array<std::uint64_t, alert_kinds::all.size()> counts{};
  for (const auto& [key, problem] : latest_->all)
    if (!problem.has_silence() && !latest_->unlisted.contains(key))
      ++counts.at(static_cast<std::size_t>(
          std::ranges::find(alert_kinds::all, problem.kind(), &alert_kind::name) -
          alert_kinds::all.begin()));
  for (std::size_t i = 0; i < counts.size(); ++i) gauges_[i].set(counts[i]);
}

/// The leader logs all problems, and the others their own.
void problem_monitor::log_changes() {
  if (!latest_) return;
  const logger log;
  std::erase_if(logged_, [&](const std::string& key) {
    if (latest_->all.contains(key)) return false;
    log.about("problem " + key).info("it is over");
    return true;
  });
  const auto now_ms = unix_time_ms();
  const bool leads = info_.flags->is_leader();
  for (const auto& [key, problem] : latest_->all) {
    if (logged_.size() == logged_max) break;
    if ((leads || problem.node() == info_.self.value()) &&
        now_ms - problem.since_ms() >= logged_after_ms && !latest_->unlisted.contains(key) &&
        logged_.insert(key).second)
      log.about("problem " + key)
          .write(problem.severity() == pb::SEVERITY_INFO ? log_level::info : log_level::warn,
                 problem.text());
  }
}

}  // namespace blixard::actors
