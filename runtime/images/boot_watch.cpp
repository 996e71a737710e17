#include "runtime/images/boot_watch.hpp"

#include <algorithm>
#include <utility>

#include "messages/domain/restores.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/vm/host/host.hpp"

namespace blixard::images {

boot_watch::boot_watch(const pb::TestWishes& options)
    : seconds_(options.seconds() == 0 ? test_limits::usual_seconds : options.seconds()),
      expected_{options.expect()} {
  if (options.expect().empty()) expected_ = {"login:", vm::default_guest_ready};
}

void boot_watch::add_output(std::string_view printed) {
  tail_ += printed;
  for (const auto& text : expected_)
    if (found_.empty() && tail_.find(text) != std::string::npos) found_ = text;
  tail_.erase(0, tail_.size() - std::min(tail_.size(), test_limits::expect_bytes));
}

std::optional<pb::BackupTest> boot_watch::verdict(const pb::Vm& vm, std::uint64_t now_ms) {
  using test = pb::BackupTest;
  using describe::make_reason;
  using describe::reason;
  if (!runs_since_ms_ && vm.pid() != 0) runs_since_ms_ = now_ms;
  const auto ran_ms = now_ms - runs_since_ms_.value_or(now_ms);
  const auto make_result = [ran_ms](test::Verdict what, reason why) {
    test out;
    out.set_verdict(what);
    out.set_seconds(static_cast<std::uint32_t>(ran_ms / 1000));
    *out.mutable_why() = std::move(why);
    return out;
  };
  if (!found_.empty())
    return make_result(test::PASSED, make_reason(reason::TEXT_APPEARED, {}, {found_}));
  if (vm.health() == pb::HEALTH_WELL)
    return make_result(test::PASSED, make_reason(reason::AGENT_ANSWERED));

  reason why = vm.why();
  why.clear_then();
  const bool is_host_problem = why.code() == reason::NOT_UP || why.code() == reason::LEASE_ENDED ||
                               why.code() == reason::NODE_SILENT ||
                               why.code() == reason::STANDS_STILL;
  if (why.code() == reason::FINISHED || vm.phase() == pb::PHASE_FAILED) {
    const bool has_run = runs_since_ms_ || vm.booted() || why.code() == reason::FINISHED;
    return make_result(has_run && !is_host_problem ? test::FAILED : test::NOT_TRIED,
                       describe::because(make_reason(reason::ENDED_IN_TEST), why));
  }
  if (vm.desired() != pb::DESIRED_RUNNING)
    return make_result(test::NOT_TRIED, describe::verbatim_reason("the test VM was stopped"));
  const bool is_late =
      runs_since_ms_ ? ran_ms >= seconds_ * std::uint64_t{1000} : now_ms >= starts_within_ms;
  const bool had_full_timeout =
      runs_since_ms_ && vm.pid() != 0 && vm.phase() != pb::PHASE_PAUSED && !is_host_problem;
  if (is_late && had_full_timeout)
    return make_result(test::FAILED,
                       make_reason(reason::NO_SIGN_OF_LIFE, {seconds_}, {expected_[0]}));
  if (is_late || vm.phase() == pb::PHASE_PENDING)
    return make_result(test::NOT_TRIED, describe::because(make_reason(reason::ENDED_IN_TEST), why));
  return std::nullopt;
}

}  // namespace blixard::images
