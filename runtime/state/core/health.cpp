#include "runtime/state/core/health.hpp"

#include <algorithm>
#include <string>
#include <utility>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/limits.hpp"
#include "runtime/describe/text.hpp"

namespace blixard::state {
namespace {

using health_check = pb::HealthCheck;

tl::unexpected<error> bad_check(std::string message, std::string hint = {}) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

/// The path is inserted into an HTTP request without escaping.
bool is_request_path(const std::string& path) {
  return path.starts_with('/') &&
         std::ranges::all_of(path, [](char c) { return c > ' ' && c < 0x7f; });
}

bool is_unhealthy_reason(const pb::Why& why) noexcept {
  return why.code() == pb::Why::UNWELL || why.code() == pb::Why::NEVER_WELL;
}

void clear_health(pb::Vm& vm) {
  vm.clear_health();
  vm.clear_health_why();
  vm.clear_health_ms();
}

}  // namespace

tl::expected<void, error> check_health(const pb::VmSpec& spec) {
  if (!spec.has_health()) return {};
  const auto& c = spec.health();
  if (c.kind() == health_check::NONE || !health_check::Kind_IsValid(c.kind()))
    return bad_check("the VM has no health check",
                     "add one with --health http:80/path, tcp:5432, agent or exec:CMD");
  const bool has_port = c.kind() == health_check::HTTP || c.kind() == health_check::TCP;
  if (has_port && (c.port() == 0 || c.port() > UINT16_MAX))
    return bad_check("the port of a health check must be between 1 and 65535");
  if (!has_port && spec.backend() == pb::BACKEND_PROCESS)
    return bad_check("the process backend has no guest agent to run this health check",
                     "check a port instead: --health tcp:PORT or http:PORT/path");
  if (std::max(c.path().size(), c.command().size()) > health_limits::text_bytes)
    return bad_check("the path or command of a health check is limited to " +
                     std::to_string(health_limits::text_bytes) + " bytes");
  if (c.kind() == health_check::HTTP && !is_request_path(c.path()))
    return bad_check("path " + describe::quote(c.path()) + " is not valid in an HTTP request",
                     "start it with '/', and write %20 for a space");
  if (c.kind() == health_check::EXEC &&
      (c.command().empty() || c.command().find('\0') != std::string::npos))
    return bad_check("the command of a health check is empty or contains a zero byte");
  if (c.interval_seconds() > health_limits::interval_seconds ||
      c.timeout_seconds() > health_limits::timeout_seconds ||
      c.threshold() > health_limits::threshold || c.boot_seconds() > health_limits::boot_seconds)
    return bad_check(
        "the interval, timeout, boot time or threshold of the health check is too large",
        "see `help vm create`");
  return {};
}

void change_health(pb::VmSpec& to, const pb::VmSet& request) {
  const auto& fields = request.fields();
  if (std::ranges::find(fields, std::uint32_t{pb::VmSpec::kHealthFieldNumber}) != fields.end())
    to.clear_health();
  if (!request.spec().has_health()) return;
  auto& check = *to.mutable_health();
  if (request.spec().health().kind() != health_check::NONE) {
    check.clear_port();
    check.clear_path();
    check.clear_command();
  }
  check.MergeFrom(request.spec().health());
}

void reset_health_if_check_changed(const pb::Vm& before, pb::Vm& vm, const moment& now) {
  if (now.level < health_level || is_same_probe(before.spec().health(), vm.spec().health())) return;
  clear_health(vm);
  // The new generation invalidates reports about the old check and makes the node report again.
  if (vm.phase() == pb::PHASE_RUNNING) vm.set_generation(vm.generation() + 1);
}

void apply_health_report(pb::Vm& vm, const moment& now, const pb::VmReport::One& report) {
  if (now.level < health_level || !has_health_check(vm.spec())) return;
  // The report that first marked the VM unhealthy may have been replaced by a newer one.
  const bool ended_unhealthy = is_unhealthy_reason(report.why());
  const auto health = ended_unhealthy ? pb::HEALTH_UNWELL : report.health();
  auto why = ended_unhealthy ? report.why() : report.health_why();
  why.clear_then();
  const bool is_undecided = health == pb::HEALTH_UNKNOWN || health == pb::HEALTH_STARTING;
  const bool counts = health == pb::HEALTH_UNWELL ? vm.phase() != pb::PHASE_STOPPED
                                                  : vm.phase() == pb::PHASE_RUNNING;
  if (!counts || !pb::Health_IsValid(health) || why.ByteSizeLong() > limits::reason_max_bytes ||
      (is_undecided && vm.health() == pb::HEALTH_UNWELL))
    return;
  if (health != vm.health()) {
    vm.set_health(health);
    vm.set_health_ms(now.time_ms);
    if (health == pb::HEALTH_WELL)
      emit_observation(vm, now, describe::make_reason(pb::Why::WELL));
    else if (!is_undecided && why.code() != pb::Why::NOTHING)
      emit_observation(vm, now, why);
  }
  if (why.code() == pb::Why::NOTHING)
    vm.clear_health_why();
  else
    *vm.mutable_health_why() = std::move(why);
}

void update_health_for_phase(pb::Vm& vm) {
  if (vm.phase() == pb::PHASE_STOPPED || vm.health() != pb::HEALTH_UNWELL) clear_health(vm);
}

std::optional<std::int64_t> healthy_since_ms(const pb::Vm& vm) noexcept {
  if (!is_running_healthy(vm)) return std::nullopt;
  return vm.health() == pb::HEALTH_WELL ? vm.health_ms() : vm.phase_ms();
}

}  // namespace blixard::state
