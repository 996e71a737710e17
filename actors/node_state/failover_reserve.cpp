#include "actors/node_state/failover_reserve.hpp"

#include <ctime>
#include <utility>

#include "runtime/net/io/loop.hpp"
#include "runtime/state/rules/cluster/survey.hpp"

namespace blixard::actors {
namespace {

constexpr std::uint64_t survey_slice_ns = 1'000'000;
constexpr std::uint64_t pause_per_work = 100;
constexpr std::size_t inline_survey_max = 32;  // applies to both VMs and nodes

/// Returns this thread's CPU time, so that being preempted on a busy host does not lengthen the
/// pause.
std::uint64_t thread_cpu_ns() noexcept {
  timespec t{};
  ::clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
  return static_cast<std::uint64_t>(t.tv_sec * 1'000'000'000 + t.tv_nsec);
}

}  // namespace

std::shared_ptr<const state::survey> survey_for_status(const survey_input& q) {
  auto latest = q.into->load();
  const bool is_small =
      q.of.vms.size() <= inline_survey_max && q.of.nodes->nodes.size() <= inline_survey_max;
  if (!is_small || (latest && latest->is_current_for(q.of))) return latest;
  const auto made = std::make_shared<state::survey>(q.of, q.index);
  while (made->proceed()) {
  }
  return made;
}

failover_reserve::failover_reserve(metrics::registry& registry)
    : without_reserve_(registry.gauge<metrics::metric::vms_without_reserve>()) {}

void failover_reserve::request(const survey_input& q) {
  if (is_surveying() || net::monotonic_ns() < next_survey_ns_) return;
  current_survey_ = std::make_shared<state::survey>(q.of, q.index);
  destination_ = q.into;
  spent_ns_ = 0;
}

void failover_reserve::run_slice() {
  if (!is_surveying()) return;
  const auto used_ns = thread_cpu_ns();
  const auto until_ns = net::monotonic_ns() + survey_slice_ns;
  bool more = current_survey_->proceed();
  while (more && net::monotonic_ns() < until_ns) more = current_survey_->proceed();
  spent_ns_ += thread_cpu_ns() - used_ns;
  if (more) return;
  without_reserve_.set(current_survey_->vms_without_reserve());
  destination_->store(std::exchange(current_survey_, nullptr));
  next_survey_ns_ = net::monotonic_ns() + pause_per_work * spent_ns_;
}

}  // namespace blixard::actors
