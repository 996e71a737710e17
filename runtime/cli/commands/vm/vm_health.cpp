#include "runtime/cli/commands/vm/vm_health.hpp"

#include <cstdint>
#include <string_view>

#include "messages/domain/health_defaults.hpp"
#include "messages/domain/vm_health.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::cli {
namespace {

build::checked fill_check(std::string_view text, pb::HealthCheck& check) {
  const auto colon = text.find(':');
  const auto kind = text.substr(0, colon);
  const auto rest = colon == std::string_view::npos ? std::string_view{} : text.substr(colon + 1);
  const auto slash = kind == "http" ? rest.find('/') : std::string_view::npos;
  const auto port = parse_unsigned(rest.substr(0, slash), UINT16_MAX).value_or(0);
  check.clear_port();
  check.clear_path();
  check.clear_command();
  if (text == "agent") {
    check.set_kind(pb::HealthCheck::AGENT);
  } else if (kind == "exec" && !rest.empty()) {
    check.set_kind(pb::HealthCheck::EXEC);
    check.set_command(std::string{rest});
  } else if ((kind == "http" || kind == "tcp") && port != 0) {
    check.set_kind(kind == "tcp" ? pb::HealthCheck::TCP : pb::HealthCheck::HTTP);
    check.set_port(static_cast<std::uint32_t>(port));
    if (kind == "http")
      check.set_path(slash == std::string_view::npos ? "/" : std::string{rest.substr(slash)});
  } else {
    return build::refuse("--health: " + build::quoted(text) + " is not a valid health check",
                         "such as http:80/path, tcp:5432, agent or 'exec:pg_isready -q'");
  }
  return {};
}

/// Parses a duration flag, rounding up to whole seconds, and passes the value to `set`.
template <class Set>
build::checked put_health_time(const invocation& i, std::string_view flag,
                               std::uint32_t max_seconds, Set set) {
  const auto text = i.value(flag);
  if (!text) return {};
  const auto ms = parse_duration_ms(*text);
  if (!ms) return build::at_flag(flag, ms.error());
  if (*ms == 0 || *ms > std::uint64_t{max_seconds} * 1000)
    return build::refuse(std::string{flag} + " must be from 1 to " + std::to_string(max_seconds) +
                         " s");
  set(static_cast<std::uint32_t>((*ms + 999) / 1000));
  return {};
}

/// Formats the check in the syntax of --health.
std::string health_flag_value(const pb::HealthCheck& check) {
  if (check.kind() == pb::HealthCheck::EXEC) return "exec:" + check.command();
  if (check.kind() == pb::HealthCheck::AGENT) return "agent";
  return (check.kind() == pb::HealthCheck::TCP ? "tcp:" : "http:") + std::to_string(check.port()) +
         check.path();
}

}  // namespace

build::checked build::fill_health(const invocation& i, pb::VmSpec& spec) {
  auto check = spec.health();
  const auto threshold = number_flag(i, health_threshold.name, {1, health_limits::threshold}, 0);
  if (!threshold) return tl::unexpected(threshold.error());
  if (*threshold != 0) check.set_threshold(static_cast<std::uint32_t>(*threshold));
  const auto text = i.value(health_flag.name);
  auto ok = text ? fill_check(*text, check) : checked{};
  if (ok)
    ok = put_health_time(i, health_interval.name, health_limits::interval_seconds,
                         [&](auto s) { check.set_interval_seconds(s); });
  if (ok)
    ok = put_health_time(i, health_timeout.name, health_limits::timeout_seconds,
                         [&](auto s) { check.set_timeout_seconds(s); });
  if (ok)
    ok = put_health_time(i, health_boot.name, health_limits::boot_seconds,
                         [&](auto s) { check.set_boot_seconds(s); });
  if (!ok || check.ByteSizeLong() == 0) return ok;
  if (i.has(no_health.name))
    return refuse("--no-health cannot be combined with other health check flags");
  *spec.mutable_health() = check;
  return {};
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
