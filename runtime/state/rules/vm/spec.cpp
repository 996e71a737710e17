// Validates a VM's spec and fills in its defaults. validate() and fill_defaults() are declared in
// placement.hpp.
#include <algorithm>
#include <cctype>
#include <set>
#include <string_view>

#include "messages/domain/levels.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/limits.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/names.hpp"
#include "runtime/describe/reasons.hpp"
#include "runtime/model/vm_settings.hpp"
#include "runtime/state/core/health.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/replicas.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/rules/vm/devices.hpp"
#include "runtime/state/rules/vm/firmware.hpp"
#include "runtime/state/rules/vm/jobs.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/rules/vm/start_after.hpp"
#include "runtime/state/rules/vm/suspension.hpp"
#include "runtime/state/rules/vm/tpm_and_windows.hpp"

namespace blixard::state {
namespace {

tl::unexpected<error> invalid(std::string message, std::string hint = {}) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

using checked = tl::expected<void, error>;

checked check_sizes(const pb::VmSpec& s, std::uint32_t level) {
  if (s.vcpus() > spec_limits::vcpus)
    return invalid("vcpus is " + std::to_string(s.vcpus()) + ", at most " +
                   std::to_string(spec_limits::vcpus));
  if (s.memory_bytes() < spec_limits::memory_min || s.memory_bytes() > spec_limits::memory_max)
    return invalid("memory is " + size_text(s.memory_bytes(), level) + ", must be " +
                   size_text(spec_limits::memory_min, level) + " to " +
                   size_text(spec_limits::memory_max, level));
  if (s.disk_bytes() > spec_limits::disk_max)
    return invalid("disk is " + size_text(s.disk_bytes(), level) + ", at most " +
                   size_text(spec_limits::disk_max, level));
  if (s.priority() > spec_limits::priority)
    return invalid("priority is " + std::to_string(s.priority()) + ", must be 0 to 1000");
  return {};
}

checked check_spec_labels(const pb::VmSpec& s) {
  if (s.labels_size() > spec_limits::labels) return invalid("too many labels, at most 64");
  for (const auto& l : s.labels())
    if (l.key().empty() || l.key().size() + l.value().size() > spec_limits::label_bytes)
      return invalid("label " + quote(l.key()) + " is empty or longer than 1 KiB");
  return {};
}

checked check_backend(const pb::VmSpec& s) {
  if (!pb::Backend_IsValid(s.backend())) return invalid("unknown backend");
  if (s.backend() == pb::BACKEND_PROCESS && s.process().argv().empty())
    return invalid("the process backend needs a command", "give --command \"...\"");
  if (s.ports_size() > spec_limits::ports) return invalid("too many ports, at most 64");
  std::set<std::uint32_t> ports;
  for (const auto& p : s.ports()) {
    if (p.host() == 0 || p.host() > 65535 || p.guest() == 0 || p.guest() > 65535)
      return invalid("ports are 1 to 65535");
    if (!ports.insert(p.host()).second)
      return invalid("port " + std::to_string(p.host()) + " of the host is forwarded twice");
  }
  return {};
}

checked check_placement(const pb::Placement& p) {
  if (!pb::Strategy_IsValid(p.strategy())) return invalid("unknown placement strategy");
  if (p.strategy() == pb::STRATEGY_MANUAL && p.node() == 0)
    return invalid("the manual strategy needs a node", "give --node N");
  if (p.constraints_size() > spec_limits::labels)
    return invalid("too many constraints, at most 64");
  for (const auto& c : p.constraints())
    if (c.key().empty()) return invalid("a placement constraint has no label key");
  if (!p.anti_affinity_group().empty() && !is_dns_label(p.anti_affinity_group()))
    return invalid("anti-affinity group " + quote(p.anti_affinity_group()) + name_rule);
  return {};
}

// ---------------------------------------------------------------- from feature level 1 on

bool has_nul(std::string_view s) noexcept { return s.find('\0') != std::string_view::npos; }

checked check_path(const char* what, const std::string& path) {
  if (path.empty() || (path.front() == '/' && !has_nul(path))) return {};
  return invalid(std::string{what} + " " + quote(path) + " is not an absolute path",
                 "give the whole path that it has on the nodes, beginning with '/'");
}

checked check_images(const pb::QemuImage& q) {
  if (q.backing_images_size() > spec_limits::backing_images)
    return invalid("too many backing images, at most 16");
  for (const auto& backing : q.backing_images())
    if (auto ok = check_path("backing image", backing); !ok) return ok;
  if (has_nul(q.append())) return invalid("the kernel's arguments have a zero byte");
  return check_path("kernel", q.kernel())
      .and_then([&] { return check_path("initrd", q.initrd()); })
      .and_then([&] { return check_path("disk image", q.disk_image()); });
}

checked check_host_stop(const pb::VmSpec& s) {
  if (!pb::OnHostStop_IsValid(s.on_host_stop())) return invalid("unknown --on-host-stop");
  if (s.on_host_stop() == pb::HOST_STOP_SUSPEND && s.backend() == pb::BACKEND_PROCESS)
    return invalid("the memory of a process cannot be saved",
                   "--on-host-stop suspend requires the qemu backend");
  return {};
}

/// Rejects a command that execve() would refuse or truncate on every node.
checked check_command(const pb::ProcessImage& p) {
  std::size_t all = 0;
  const auto check = [&](const char* what, std::string_view text, std::size_t bytes) -> checked {
    all += bytes + 1 + sizeof(char*);
    if (has_nul(text)) return invalid(std::string{what} + " " + quote(text) + " has a zero byte");
    if (bytes <= spec_limits::argument_bytes) return {};
    return tl::unexpected(make_error(errc::too_large,
                                     std::string{what} + " " + quote(text) + " has " +
                                         std::to_string(bytes) + " bytes, and Linux allows 131071",
                                     "put it into a file"));
  };
  for (const auto& argument : p.argv())
    if (auto ok = check("argument", argument, argument.size()); !ok) return ok;
  for (const auto& v : p.env()) {
    if (v.key().empty() || v.key().find('=') != std::string::npos)
      return invalid("an environment variable cannot be named " + quote(v.key()));
    const auto bytes = v.key().size() + 1 + v.value().size();
    auto ok = check("variable", v.key(), bytes).and_then([&] {
      return has_nul(v.value()) ? invalid("variable " + quote(v.key()) + " has a zero byte")
                                : checked{};
    });
    if (!ok) return ok;
  }
  if (all <= spec_limits::arguments_bytes) return {};
  return tl::unexpected(make_error(errc::too_large,
                                   "the command and its environment take " + std::to_string(all) +
                                       " bytes, at most " +
                                       std::to_string(spec_limits::arguments_bytes),
                                   "put long lists into a file"));
}

checked check_times(const pb::VmSpec& s) {
  constexpr auto max_seconds =
      decltype(limits::vm_stop_timeout){limits::vm_stop_timeout_max}.count();
  if (s.stop_timeout_seconds() > max_seconds)
    return invalid("the stop timeout is " + std::to_string(s.stop_timeout_seconds()) +
                   " s, at most " + std::to_string(max_seconds));
  if (!pb::RestartWhen_IsValid(s.restart().when()))
    return invalid("unknown restart policy", "always, on-failure or never");
  return {};
}

/// A process writes into its work directory, and a --disk-image is the user's own file. Neither can
/// be replicated.
bool spec_allows_replicas(const pb::VmSpec& s) noexcept {
  return s.backend() != pb::BACKEND_PROCESS && s.qemu().disk_image().empty();
}

checked check_replica_settings(const pb::VmSpec& s, std::uint32_t level) {
  constexpr std::uint32_t lag_max = 300;
  if (s.copy_lag_seconds() > lag_max)
    return invalid(spec_wording(level, "--replica-lag is ", "copies may be ") +
                   std::to_string(s.copy_lag_seconds()) +
                   spec_wording(level, " s, at most ", " s behind, at most ") +
                   std::to_string(lag_max));
  if (s.copy_lag_seconds() != 0 && s.copies() <= 1)
    return invalid(spec_wording(level, "--replica-lag requires more than one replica",
                                "there is no other copy that could be behind"),
                   spec_wording(level, "omit --replica-lag", "leave --copy-lag out"));
  if (s.copies() <= 1) return {};
  if (s.copies() > replicas_max)
    return invalid(spec_wording(level, "--replicas is ", "copies is ") +
                   std::to_string(s.copies()) + ", at most " + std::to_string(replicas_max));
  if (s.disk_bytes() == 0 && s.image().empty() &&
      !(level >= firmware_level && wants_firmware_disk(s)))
    return invalid(
        spec_wording(level, "there is no disk to replicate", "there is no disk to be copied"),
        spec_wording(level, "add --disk SIZE, or omit --replicas",
                     "give --disk SIZE, or leave --copies out"));
  if (spec_allows_replicas(s)) return {};
  return invalid(s.backend() == pb::BACKEND_PROCESS
                     ? spec_wording(level, "the data of a process cannot be replicated",
                                    "what a process writes is on its node alone")
                     : spec_wording(level, "a --disk-image file cannot be replicated",
                                    "a disk image of your own is on its node alone"),
                 spec_wording(level, "omit --replicas", "leave --copies out"));
}

checked check_order_and_spread(const pb::VmSpec& s) {
  const auto& p = s.placement();
  if (!p.spread().empty() && p.anti_affinity_group().empty())
    return invalid("only the VMs of an anti-affinity group can be spread",
                   "add --anti-affinity GROUP");
  if (p.spread().size() > spec_limits::label_bytes)
    return invalid("the label to spread by is longer than 1 KiB");
  if (s.after_size() > after_max_names)
    return invalid("--after can name at most " + std::to_string(after_max_names) + " VMs");
  for (const auto& name : s.after())
    if (!is_dns_label(name))
      return invalid("the VM to start after, " + quote(name) + "," + name_rule);
  return {};
}

checked check_cpu(const pb::VmSpec& s) {
  if (s.cpu().empty()) return {};
  if (s.backend() == pb::BACKEND_PROCESS)
    return invalid("a process always uses the CPU of its host", "omit --cpu");
  const auto is_plain = [](unsigned char c) { return std::isalnum(c) != 0 || c == '-'; };
  if (s.cpu().size() <= limits::name_max_bytes && std::ranges::all_of(s.cpu(), is_plain)) return {};
  return invalid(quote(s.cpu()) + " is not a valid CPU model name",
                 "`node show NODE` lists a node's CPU models");
}

checked check_rules_above_level_0(const pb::VmSpec& s, std::uint32_t level) {
  if (level == 0) return {};
  return check_images(s.qemu())
      .and_then([&] { return check_command(s.process()); })
      .and_then([&] { return check_times(s); })
      .and_then([&] { return check_replica_settings(s, level); })
      .and_then([&] { return level < firmware_level ? checked{} : check_firmware(s); })
      .and_then([&] { return level < devices_level ? checked{} : check_devices(s); })
      .and_then([&] { return level < start_order_level ? checked{} : check_order_and_spread(s); })
      .and_then([&] { return level < health_level ? checked{} : check_health(s); })
      .and_then([&] { return level < machines_level ? checked{} : check_cpu(s); })
      .and_then([&] { return level < tpm_level ? checked{} : check_tpm_and_windows(s); })
      .and_then([&] { return level < suspension_level ? checked{} : check_host_stop(s); })
      .and_then([&] { return level < jobs_level ? checked{} : check_job(s); })
      .and_then([&] { return check_first_boot(s, level); });
}

}  // namespace

std::string spec_wording(std::uint32_t level, const char* today, const char* released) {
  return level < codes_level ? released : today;
}

std::uint32_t default_replica_count(const pb::VmSpec& spec) noexcept {
  return spec_allows_replicas(spec) ? 2 : 1;
}

void fill_defaults(pb::VmSpec& s, std::uint32_t level) {
  s.set_tenant(std::string{tenant_or_default(s.tenant())});
  if (level >= tpm_level) fill_tpm_and_windows(s);
  model::fill_setting_defaults(s, level);
  if (s.restart().backoff_max_seconds() == 0) s.mutable_restart()->set_backoff_max_seconds(300);
  if (level >= health_level && s.has_health()) fill_health_defaults(*s.mutable_health());
  // A command implies the process backend; a kernel or a disk image implies QEMU.
  if (s.backend() == pb::BACKEND_AUTO) {
    if (!s.qemu().kernel().empty() || !s.qemu().disk_image().empty() ||
        (level != 0 && !s.image().empty()))
      s.set_backend(pb::BACKEND_QEMU);
    else if (!s.process().argv().empty())
      s.set_backend(pb::BACKEND_PROCESS);
    else if (level >= devices_level && has_devices(s))
      s.set_backend(pb::BACKEND_QEMU);
  }
  const bool has_firmware_disk = level >= firmware_level && wants_firmware_disk(s);
  if (has_firmware_disk && s.backend() == pb::BACKEND_AUTO) s.set_backend(pb::BACKEND_QEMU);
  if (level != 0 && s.copies() == 0 && (s.disk_bytes() != 0 || has_firmware_disk))
    s.set_copies(default_replica_count(s));
}

tl::expected<void, error> validate(const pb::VmSpec& s, std::uint32_t level) {
  if (!is_dns_label(s.name())) return invalid("name " + quote(s.name()) + name_rule);
  if (!is_dns_label(s.tenant())) return invalid("tenant " + quote(s.tenant()) + name_rule);
  if (s.desired() != pb::DESIRED_RUNNING && s.desired() != pb::DESIRED_STOPPED)
    return invalid("a VM is created running or stopped");
  return check_sizes(s, level)
      .and_then([&] { return check_spec_labels(s); })
      .and_then([&] { return check_backend(s); })
      .and_then([&] { return check_placement(s.placement()); })
      .and_then([&] { return check_rules_above_level_0(s, level); });
}

}  // namespace blixard::state
