#include "runtime/cli/commands/vm/vm_health.hpp"

#include "messages/domain/vm_health.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::cli {

/// Formats the check in the syntax of --health.
std::string health_flag_value(const pb::HealthCheck& check) {
  if (check.kind() == pb::HealthCheck::EXEC) return "exec:" + check.command();
  if (check.kind() == pb::HealthCheck::AGENT) return "agent";
  return (check.kind() == pb::HealthCheck::TCP ? "tcp:" : "http:") + std::to_string(check.port()) +
         check.path();
}

std::string health_label(pb::Health health) {
  if (health == pb::HEALTH_WELL) return "healthy";
  if (health == pb::HEALTH_UNWELL) return "unhealthy";
  return std::string{health_name(health)};
}

std::string health_text(const pb::Vm& vm) {
  if (vm.health() == pb::HEALTH_UNKNOWN) return {};
  return health_label(vm.health()) + " since " + format_utc(vm.health_ms());
}

std::string health_check_text(const pb::VmSpec& spec) {
  if (!has_health_check(spec)) return {};
  const auto& c = spec.health();
  return quote_word(health_flag_value(c)) + ", every " + std::to_string(c.interval_seconds()) +
         " s, timeout " + std::to_string(c.timeout_seconds()) + " s, threshold " +
         std::to_string(c.threshold()) + ", " + std::to_string(c.boot_seconds()) + " s to boot";
}

json health_json(const pb::Vm& vm) {
  if (!has_health_check(vm.spec())) return nullptr;
  const auto& c = vm.spec().health();
  const auto state = health_name(vm.health());
  return {{"state", state.empty() ? "unknown" : std::string{state}},
          {"since_ms", vm.health_ms()},
          {"reason", vm.health_reason()},
          {"check", health_flag_value(c)},
          {"interval_seconds", c.interval_seconds()},
          {"timeout_seconds", c.timeout_seconds()},
          {"threshold", c.threshold()},
          {"boot_seconds", c.boot_seconds()}};
}

}  // namespace blixard::cli
