// Formats VMs as JSON. Each key is computed separately, so that a list computes only the keys that
// its caller has asked for.
#include <algorithm>
#include <array>
#include <set>
#include <span>

#include "messages/domain/firmware.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/vm_defaults.hpp"
#include "messages/domain/vm_health.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_screen.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/cluster/stats.hpp"
#include "runtime/cli/commands/data/data_safety.hpp"
#include "runtime/cli/commands/data/policy.hpp"
#include "runtime/cli/commands/stacks/object_settings.hpp"
#include "runtime/cli/commands/vm/firmware.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/commands/vm/next_start.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/vm_cpu.hpp"
#include "runtime/cli/commands/vm/vm_devices.hpp"
#include "runtime/cli/commands/vm/vm_health.hpp"
#include "runtime/cli/commands/vm/vm_job.hpp"
#include "runtime/cli/commands/vm/vm_migrate.hpp"
#include "runtime/cli/commands/vm/vm_network.hpp"
#include "runtime/cli/commands/vm/vm_windows.hpp"
#include "runtime/cli/commands/vm/warm.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/format_helpers.hpp"
#include "runtime/cli/core/shapes.hpp"
#include "runtime/cli/core/suspension.hpp"

namespace blixard::cli {
namespace {

json events_json(const google::protobuf::RepeatedPtrField<pb::VmEvent>& events) {
  json out = json::array();
  for (const auto& e : events)
    out.push_back(
        {{"index", e.index()}, {"time_ms", e.time_ms()}, {"text", e.text()}, {"who", e.who()}});
  return out;
}

json ports_json(const google::protobuf::RepeatedPtrField<pb::PortForward>& ports) {
  json out = json::array();
  for (const auto& p : ports) out.push_back({{"host", p.host()}, {"guest", p.guest()}});
  return out;
}

json runs_as_json(const pb::Vm& vm) {
  if (!vm.has_runs_as()) return nullptr;
  const auto& has = vm.runs_as();
  return {{"vcpus", has.vcpus()},
          {"memory_bytes", has.memory_bytes()},
          {"ports", ports_json(has.ports())}};
}

json placement_json(const pb::Placement& p) {
  json require = json::array();
  for (const auto& c : p.constraints()) require.push_back(constraint_text(c));
  return {{"require", std::move(require)}, {"max_per_node", max_per_node_of(p)}};
}

json vm_disks_json(const google::protobuf::RepeatedPtrField<pb::Disk>& disks) {
  json out = json::array();
  for (const auto& d : disks) {
    if (is_firmware(d)) continue;
    json replicas = json::array();
    for (const auto& c : d.copies()) replicas.push_back(replica_json(shown_replica(c)));
    out.push_back({{"id", uuid_text(d.id())},
                   {"name", d.name()},
                   {"bytes", d.bytes()},
                   {"pool", d.image().empty() ? shown_pool(d.pool()) : ""},
                   {"image", d.image()},
                   {"format", d.format()},
                   {"io", limits_json(d.io())},
                   {"copies", std::move(replicas)},
                   {"leaving", d.leaving()},
                   {"live_move", d.has_live_move() ? live_move_json(d.live_move()) : json{}},
                   {"backup", !d.skips_backup()},
                   {"guest_bytes", d.guest_bytes() == 0 ? json{} : json(d.guest_bytes())}});
  }
  return out;
}

template <class Repeated>
json array_of(const Repeated& items) {
  return std::vector(items.begin(), items.end());
}

struct computed_key {
  std::string_view name;
  json (*value_of)(const pb::Vm&) = nullptr;
};

/// The values that are not simply those of settings. vm_keys() adds each setting's `json_key`.
const computed_key computed_keys[] = {
    {"name", [](const pb::Vm& vm) -> json { return vm.spec().name(); }},
    {"tenant", [](const pb::Vm& vm) -> json { return vm.spec().tenant(); }},
    {"id", [](const pb::Vm& vm) -> json { return vm.id(); }},
    {"generation", [](const pb::Vm& vm) -> json { return vm.generation(); }},
    {"desired", [](const pb::Vm& vm) -> json { return shown_desired(vm); }},
    {"phase", [](const pb::Vm& vm) -> json { return shown_phase(vm); }},
    {"node", [](const pb::Vm& vm) -> json { return vm.node(); }},
    {"backend",
     [](const pb::Vm& vm) -> json {
       return backend_name(vm.backend() != pb::BACKEND_AUTO ? vm.backend() : vm.spec().backend());
     }},
    {"pid", [](const pb::Vm& vm) -> json { return vm.pid(); }},
    {"reason", [](const pb::Vm& vm) -> json { return vm.reason(); }},
    {"accelerator", [](const pb::Vm& vm) -> json { return vm.accelerator(); }},
    {"cpu", [](const pb::Vm& vm) -> json { return cpu_json(vm); }},
    {"firmware", [](const pb::Vm& vm) -> json { return firmware_id(vm); }},
    {"labels", [](const pb::Vm& vm) -> json { return labels_json(vm.spec().labels()); }},
    {"preemptible", [](const pb::Vm& vm) -> json { return !vm.spec().not_preemptible(); }},
    {"placement", [](const pb::Vm& vm) -> json { return placement_json(vm.spec().placement()); }},
    {"restarts", [](const pb::Vm& vm) -> json { return vm.restarts(); }},
    {"crashes", [](const pb::Vm& vm) -> json { return vm.crashes(); }},
    {"phase_ms", [](const pb::Vm& vm) -> json { return vm.phase_ms(); }},
    {"created_index", [](const pb::Vm& vm) -> json { return vm.created_index(); }},
    {"created_ms", [](const pb::Vm& vm) -> json { return vm.created_ms(); }},
    {"rejected", [](const pb::Vm& vm) -> json { return rejected_json(vm.rejected()); }},
    {"fix", [](const pb::Vm& vm) -> json { return vm.fix(); }},
    {"gave_up", [](const pb::Vm& vm) -> json { return array_of(vm.gave_up()); }},
    {"retry_ms", [](const pb::Vm& vm) -> json { return vm.retry_ms(); }},
    {"events", [](const pb::Vm& vm) -> json { return events_json(vm.events()); }},
    {"uuid", [](const pb::Vm& vm) -> json { return guest_uuid(vm.spec(), uuid_text(vm.uuid())); }},
    {"ports", [](const pb::Vm& vm) -> json { return ports_json(vm.spec().ports()); }},
    {"env", [](const pb::Vm& vm) -> json { return labels_json(vm.spec().process().env()); }},
    {"restart",
     [](const pb::Vm& vm) -> json {
       return {{"backoff_max_seconds", vm.spec().restart().backoff_max_seconds()}};
     }},
    {"job", [](const pb::Vm& vm) -> json { return job_json(vm); }},
    {"health", [](const pb::Vm& vm) -> json { return health_json(vm); }},
    {"stop_timeout_seconds", [](const pb::Vm& vm) -> json { return stop_timeout_of(vm.spec()); }},
    {"screen", [](const pb::Vm& vm) -> json { return has_screen(vm.spec()); }},
    {"on_host_stop",
     [](const pb::Vm& vm) -> json { return host_stop_name(vm.spec().on_host_stop()); }},
    {"saved_memory", [](const pb::Vm& vm) -> json { return suspension_json(vm); }},
    {"warm", [](const pb::Vm& vm) -> json { return warm_json(vm); }},
    {"tpm", [](const pb::Vm& vm) -> json { return tpm_name(vm); }},
    {"windows", [](const pb::Vm& vm) -> json { return windows_json(vm); }},
    {"misplaced_replicas", [](const pb::Vm& vm) -> json { return rejected_json(vm.misplaced()); }},
    {"to_trash", [](const pb::Vm& vm) -> json { return vm.has_trashing(); }},
    {"move_to", [](const pb::Vm& vm) -> json { return vm.move_to(); }},
    {"move", [](const pb::Vm& vm) -> json { return migration_json(vm); }},
    {"last_move", [](const pb::Vm& vm) -> json { return last_migration_json(vm); }},
    {"first_boot", [](const pb::Vm& vm) -> json { return first_boot_json(vm.spec()); }},
    {"runs_as", [](const pb::Vm& vm) -> json { return runs_as_json(vm); }},
    {"next_start", [](const pb::Vm& vm) -> json { return next_start_json(vm); }},
    {"disks", [](const pb::Vm& vm) -> json { return vm_disks_json(vm.disks()); }},
    {"devices",
     [](const pb::Vm& vm) -> json {
       return {{"reason", vm.devices_reason()}};
     }},
    {"traces", [](const pb::Vm& vm) -> json { return array_of(vm.traces()); }},
    {"nics", [](const pb::Vm& vm) -> json { return nics_json(vm); }},
    {"publish", [](const pb::Vm& vm) -> json { return published_json(vm.spec().publish()); }},
    {"joining", [](const pb::Vm& vm) -> json { return array_of(vm.joining()); }},
    {"policies", [](const pb::Vm& vm) -> json { return policies_json(vm); }},
    {"disks_reason", [](const pb::Vm& vm) -> json { return vm.disks_reason(); }},
    {"reported_addresses",
     [](const pb::Vm& vm) -> json { return array_of(vm.reported_addresses()); }},
    {"revision", [](const pb::Vm& vm) -> json { return vm.meta().revision(); }},
    {"stack", [](const pb::Vm& vm) -> json { return vm.meta().stack(); }},
    {"task",
     [](const pb::Vm& vm) -> json {
       return vm.workflow() == 0 ? json(nullptr) : json(vm.workflow());
     }},
    {"unaccepted",
     [](const pb::Vm& vm) -> json {
       return std::vector(vm.unaccepted().begin(), vm.unaccepted().end());
     }},
};

struct vm_key : computed_key {
  std::vector<const model::vm_setting*> settings = {};  // its value, or members of its value
};

const std::vector<vm_key>& vm_keys() {
  static const auto all = [] {
    std::vector<vm_key> out;
    for (const auto& key : computed_keys) out.push_back({key});
    for (const auto& setting : model::vm_settings()) {
      const auto name = setting.json_key.substr(0, setting.json_key.find('.'));
      if (name.empty()) continue;
      if (!std::ranges::contains(out, name, &vm_key::name)) out.push_back({{name}});
      std::ranges::find(out, name, &vm_key::name)->settings.push_back(&setting);
    }
    return out;
  }();
  return all;
}

json key_json(const pb::Vm& vm, const vm_key& key) {
  auto out = key.value_of != nullptr ? key.value_of(vm) : json{};
  for (const auto* setting : key.settings) {
    const auto rest = setting->json_key.substr(key.name.size());
    (rest.empty() ? out : out[std::string{rest.substr(1)}]) = setting_json(*setting, vm.spec());
  }
  return out;
}

/// Appends the keys directly, because inserting into an ordered object searches all earlier ones.
json keys_json(const pb::Vm& vm, std::span<const vm_key> keys) {
  auto out = json::object();
  auto& members = out.get_ref<json::object_t&>();
  members.reserve(keys.size());
  for (const auto& key : keys) members.emplace_back(key.name, key_json(vm, key));
  return out;
}

}  // namespace

json vm_json(const pb::Vm& vm) { return keys_json(vm, vm_keys()); }

std::function<json(const pb::Vm&)> vm_renderer(const invocation* list) {
  if (list == nullptr || list->fields.empty()) return vm_json;
  const std::set<std::string_view> wanted(list->fields.begin(), list->fields.end());
  std::vector<vm_key> keys;
  for (const auto& key : vm_keys())
    if (wanted.contains(key.name)) keys.push_back(key);
  if (keys.size() != wanted.size()) return vm_json;  // the error lists all keys
  return [keys](const pb::Vm& vm) { return keys_json(vm, keys); };
}

}  // namespace blixard::cli
