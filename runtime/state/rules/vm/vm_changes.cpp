#include "runtime/state/rules/vm/vm_changes.hpp"

#include <algorithm>
#include <array>

#include "messages/domain/vm_replicas.hpp"
#include "runtime/state/core/health.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/rules/vm/devices.hpp"
#include "runtime/state/rules/vm/firmware.hpp"
#include "runtime/state/rules/vm/identity.hpp"
#include "runtime/state/rules/vm/jobs.hpp"
#include "runtime/state/rules/vm/tpm_and_windows.hpp"

namespace blixard::state {
namespace {

using spec = pb::VmSpec;

constexpr std::array<std::uint32_t, 8> changeable{
    spec::kVcpusFieldNumber,          spec::kMemoryBytesFieldNumber,       spec::kLabelsFieldNumber,
    spec::kPriorityFieldNumber,       spec::kRestartFieldNumber,           spec::kPortsFieldNumber,
    spec::kNotPreemptibleFieldNumber, spec::kStopTimeoutSecondsFieldNumber};

/// Fields that can also be changed from set_all_level on.
constexpr std::array<std::uint32_t, 10> changeable_from_set_all{
    spec::kFirmwareFieldNumber,  spec::kCpuFieldNumber,     spec::kAfterFieldNumber,
    spec::kQemuFieldNumber,      spec::kCopiesFieldNumber,  spec::kCopyLagSecondsFieldNumber,
    spec::kNicsFieldNumber,      spec::kPublishFieldNumber, spec::kHealthFieldNumber,
    spec::kOnHostStopFieldNumber};

constexpr std::array<std::uint32_t, 3> tpm_and_windows_fields{
    spec::kTpmFieldNumber, spec::kOsFieldNumber, spec::kHardwareFieldNumber};
constexpr std::array<std::uint32_t, 2> job_spec_fields{spec::kTtlSecondsFieldNumber,
                                                       spec::kOnExitFieldNumber};
constexpr std::array<std::uint32_t, 5> device_spec_fields{
    spec::kCdromsFieldNumber, spec::kCdromFirstFieldNumber, spec::kWatchdogFieldNumber,
    spec::kDevicesFieldNumber, spec::kReturnsMemoryFieldNumber};

template <class Fields>
bool has_field(const Fields& fields, int field) {
  return std::ranges::find(fields, static_cast<std::uint32_t>(field)) != fields.end();
}

// Predicates for list items that have the same key, so that one replaces the other.
constexpr auto same_key = [](const auto& a, const auto& b) { return a.key() == b.key(); };
constexpr auto same_host = [](const auto& a, const auto& b) { return a.host() == b.host(); };
constexpr auto same_port = [](const auto& a, const auto& b) {
  return a.host() == b.host() && a.udp() == b.udp();
};

/// Each of `items` replaces the item in `to` that has the same key, or is appended.
template <class Items, class Same>
void put(Items& to, const Items& items, Same same) {
  for (const auto& item : items) {
    const auto it = std::find_if(to.begin(), to.end(),
                                 [&](const auto& existing) { return same(existing, item); });
    (it == to.end() ? *to.Add() : *it) = item;
  }
}

template <class Items, class Same>
void drop(Items& from, const Items& items, Same same) {
  const auto is_dropped = [&](const auto& existing) {
    return std::any_of(items.begin(), items.end(),
                       [&](const auto& item) { return same(existing, item); });
  };
  from.erase(std::remove_if(from.begin(), from.end(), is_dropped), from.end());
}

void merge_restart(pb::RestartPolicy& to, const pb::RestartPolicy& from, bool is_given) {
  if (is_given || from.when() != pb::RESTART_ON_FAILURE) to.set_when(from.when());
  if (from.has_max_restarts()) to.set_max_restarts(from.max_restarts());
  if (from.backoff_seconds() != 0) to.set_backoff_seconds(from.backoff_seconds());
  if (from.backoff_max_seconds() != 0) to.set_backoff_max_seconds(from.backoff_max_seconds());
}

/// Constraints are appended instead of replaced by key, because one label can have several (for
/// example, two excluded zones).
void change_placement(spec& vm_spec, const pb::VmSet& request) {
  using p = pb::Placement;
  const auto& from = request.spec().placement();
  if (request.placement().empty() && from.constraints().empty() &&
      !request.without().has_placement())
    return;
  auto& to = *vm_spec.mutable_placement();
  const auto given = [&](int field) { return has_field(request.placement(), field); };
  if (given(p::kStrategyFieldNumber)) to.set_strategy(from.strategy());
  if (given(p::kNodeFieldNumber)) to.set_node(from.node());
  if (given(p::kAntiAffinityGroupFieldNumber))
    to.set_anti_affinity_group(from.anti_affinity_group());
  if (given(p::kMaxPerNodeFieldNumber)) to.set_max_per_node(from.max_per_node());
  if (given(p::kSoftFieldNumber)) to.set_soft(from.soft());
  if (given(p::kSpreadFieldNumber)) to.set_spread(from.spread());
  if (given(p::kConstraintsFieldNumber)) to.clear_constraints();
  drop(*to.mutable_constraints(), request.without().placement().constraints(), same_key);
  to.mutable_constraints()->MergeFrom(from.constraints());
}

void change_first_boot(spec& vm_spec, const pb::VmSet& request) {
  using f = pb::FirstBoot;
  if (request.first_boot().empty()) return;
  auto& to = *vm_spec.mutable_first_boot();
  const auto& from = request.spec().first_boot();
  for (const auto field : request.first_boot()) switch (static_cast<int>(field)) {
      case f::kHostnameFieldNumber:
        to.set_hostname(from.hostname());
        break;
      case f::kUserFieldNumber:
        to.set_user(from.user());
        break;
      case f::kSshKeysFieldNumber:
        *to.mutable_ssh_keys() = from.ssh_keys();
        break;
      case f::kPasswordHashFieldNumber:
        to.set_password_hash(from.password_hash());
        break;
      case f::kUserDataFieldNumber:
        to.set_user_data(from.user_data());
        break;
      case f::kSshPasswordFieldNumber:
        to.set_ssh_password(from.ssh_password());
        break;
      default:
        break;
    }
}

/// Changes the kernel and its arguments. The initrd is always replaced or removed with the kernel.
void change_boot(spec& to, const pb::VmSet& request) {
  const auto& from = request.spec().qemu();
  const auto& removed = request.without().qemu();
  if (to.has_qemu() && !removed.kernel().empty()) {
    to.mutable_qemu()->clear_kernel();
    to.mutable_qemu()->clear_initrd();
  }
  if (to.has_qemu() && !removed.append().empty()) to.mutable_qemu()->clear_append();
  const bool is_given = has_field(request.fields(), spec::kQemuFieldNumber);
  if (is_given || !from.kernel().empty()) {
    to.mutable_qemu()->set_kernel(from.kernel());
    to.mutable_qemu()->set_initrd(from.initrd());
  }
  if (is_given || !from.append().empty()) to.mutable_qemu()->set_append(from.append());
}

void change_command(spec& to, const pb::VmSet& request) {
  const auto& from = request.spec().process();
  const auto& removed = request.without().process().env();
  if (from.argv().empty() && from.env().empty() && removed.empty()) return;
  auto& process = *to.mutable_process();
  if (!from.argv().empty()) *process.mutable_argv() = from.argv();
  drop(*process.mutable_env(), removed, same_key);
  put(*process.mutable_env(), from.env(), same_key);
}

void change_set_all_fields(spec& to, const pb::VmSet& request) {
  const auto& from = request.spec();
  const auto is_given = [&](int field) { return has_field(request.fields(), field); };
  if (is_given(spec::kCopiesFieldNumber)) to.set_copies(from.copies());
  if (is_given(spec::kCopyLagSecondsFieldNumber)) to.set_copy_lag_seconds(from.copy_lag_seconds());
  if (is_given(spec::kFirmwareFieldNumber)) {
    to.set_firmware(from.firmware());
    // If the firmware disk was the only disk, the replica count no longer applies.
    if (disk_bytes_of(to) == 0 && !wants_firmware_disk(to) && from.copies() == 0) to.clear_copies();
  }
  // A replica lag has no meaning with a single replica.
  if (to.copies() <= 1 && from.copy_lag_seconds() == 0) to.clear_copy_lag_seconds();
  if (is_given(spec::kCpuFieldNumber)) to.set_cpu(from.cpu());
  if (is_given(spec::kOnHostStopFieldNumber)) to.set_on_host_stop(from.on_host_stop());
  if (is_given(spec::kAfterFieldNumber)) *to.mutable_after() = from.after();
  if (is_given(spec::kNicsFieldNumber)) *to.mutable_nics() = from.nics();
  if (is_given(spec::kPublishFieldNumber)) to.clear_publish();
  drop(*to.mutable_publish(), request.without().publish(), same_port);
  put(*to.mutable_publish(), from.publish(), same_port);
  if (from.has_screen()) to.set_screen(from.screen());
  change_tpm_and_windows(to, request);
  change_placement(to, request);
  change_first_boot(to, request);
  change_boot(to, request);
  change_command(to, request);
  change_devices(to, request);
  change_health(to, request);
}

}  // namespace

std::optional<std::uint32_t> first_immutable_field(const pb::VmSet& request, std::uint32_t level) {
  for (const auto field : request.fields()) {
    const bool changes =
        has_field(changeable, static_cast<int>(field)) ||
        (level >= tpm_level && has_field(tpm_and_windows_fields, static_cast<int>(field))) ||
        (level >= devices_level && has_field(device_spec_fields, static_cast<int>(field))) ||
        (level >= jobs_level && has_field(job_spec_fields, static_cast<int>(field))) ||
        (level >= set_all_level && has_field(changeable_from_set_all, static_cast<int>(field)));
    if (!changes) return field;
  }
  return std::nullopt;
}

spec changed_spec(const spec& before, const pb::VmSet& request, std::uint32_t level) {
  const auto& from = request.spec();
  const auto is_given = [&](int field) { return has_field(request.fields(), field); };
  spec to = before;
  if (from.vcpus() != 0) to.set_vcpus(from.vcpus());
  if (from.memory_bytes() != 0) to.set_memory_bytes(from.memory_bytes());
  if (from.has_priority()) to.set_priority(from.priority());
  if (from.not_preemptible() || is_given(spec::kNotPreemptibleFieldNumber))
    to.set_not_preemptible(from.not_preemptible());
  if (from.stop_timeout_seconds() != 0) to.set_stop_timeout_seconds(from.stop_timeout_seconds());
  if (from.has_restart())
    merge_restart(*to.mutable_restart(), from.restart(), is_given(spec::kRestartFieldNumber));
  if (is_given(spec::kLabelsFieldNumber)) to.clear_labels();
  if (is_given(spec::kPortsFieldNumber)) to.clear_ports();
  if (level >= set_all_level) {
    drop(*to.mutable_labels(), request.without().labels(), same_key);
    drop(*to.mutable_ports(), request.without().ports(), same_host);
  }
  put(*to.mutable_labels(), from.labels(), same_key);
  put(*to.mutable_ports(), from.ports(), same_host);
  if (level >= set_all_level) change_set_all_fields(to, request);
  if (level >= jobs_level) change_job(to, request);
  if (level >= identity_level && is_given(spec::kNicsFieldNumber)) preserve_macs(before, to);
  return to;
}

}  // namespace blixard::state
