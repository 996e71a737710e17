#include "runtime/stats/exposition.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <string_view>

#include "messages/domain/vm_replicas.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::stats {
namespace {

template <kind Kind>
double measured(const measured_vm& m) {
  if (!is_rate(Kind)) return now_of(m.stats, Kind);
  for (const auto& one : m.stats.figures())
    if (one.kind() == Kind && one.has_total()) return one.total();
  return unknown;
}

double is_running(const measured_vm& m) { return m.vm->phase() == pb::PHASE_RUNNING ? 1 : 0; }
double assigned_vcpus(const measured_vm& m) { return m.stats.vcpus(); }
double assigned_memory(const measured_vm& m) { return static_cast<double>(m.stats.memory_bytes()); }

double assigned_disk(const measured_vm& m) {
  return m.stats.disk_bytes() == 0 ? unknown : static_cast<double>(m.stats.disk_bytes());
}

double is_healthy(const measured_vm& m) {
  if (m.vm->health() == pb::HEALTH_WELL) return 1;
  return m.vm->health() == pb::HEALTH_UNWELL ? 0 : unknown;
}

/// A disk that was never used has no replicas, and does not count as missing any.
bool has_replicas(const pb::Vm& vm) {
  return can_be_replicated(vm) && !vm.disks(0).copies().empty();
}

double replicas_wanted(const measured_vm& m) {
  return has_replicas(*m.vm) ? std::max(m.vm->spec().copies(), 1U) : unknown;
}

double replicas_in_sync(const measured_vm& m) {
  if (!has_replicas(*m.vm)) return unknown;
  return static_cast<double>(std::ranges::count_if(m.vm->disks(0).copies(), is_in_sync));
}

struct vm_family {
  std::string_view name;  // names ending in _total are counters
  double (*value)(const measured_vm&);
  std::string_view help;
};
constexpr std::array vm_families{
    vm_family{"blixard_vm_running", is_running, "1 if the VM is running, otherwise 0."},
    vm_family{
        "blixard_vm_well", is_healthy,
        "1 if the VM is healthy, 0 if it has failed its health check and not passed it since."},
    vm_family{"blixard_vm_vcpus", assigned_vcpus, "Number of vCPUs assigned to the VM."},
    vm_family{"blixard_vm_cpu_seconds_total", measured<pb::Figure::CPU>,
              "CPU time used by the VM."},
    vm_family{"blixard_vm_memory_size_bytes", assigned_memory, "Memory assigned to the VM."},
    vm_family{"blixard_vm_host_memory_bytes", measured<pb::Figure::HOST_MEMORY>,
              "Host memory used by the VM."},
    vm_family{
        "blixard_vm_guest_memory_bytes", measured<pb::Figure::GUEST_MEMORY>,
        "Memory in use in the guest, excluding reclaimable memory, as reported by the guest."},
    vm_family{"blixard_vm_disk_size_bytes", assigned_disk, "Total size of the VM's disks."},
    vm_family{"blixard_vm_disk_stored_bytes", measured<pb::Figure::DISK_STORED>,
              "Host storage used by the VM's disks."},
    vm_family{"blixard_vm_disk_read_bytes_total", measured<pb::Figure::DISK_READ>,
              "Bytes read from host storage for the VM."},
    vm_family{"blixard_vm_disk_written_bytes_total", measured<pb::Figure::DISK_WRITE>,
              "Bytes written to host storage for the VM."},
    vm_family{"blixard_vm_disk_copies_wanted", replicas_wanted,
              "Configured number of replicas of the VM's disks."},
    vm_family{"blixard_vm_disk_copies_in_sync", replicas_in_sync,
              "Number of in-sync replicas of the VM's disks."},
    vm_family{"blixard_vm_network_received_bytes_total", measured<pb::Figure::NETWORK_IN>,
              "Bytes received by the VM on all network interfaces."},
    vm_family{"blixard_vm_network_sent_bytes_total", measured<pb::Figure::NETWORK_OUT>,
              "Bytes sent by the VM on all network interfaces."}};

struct file_system_family {
  std::string_view name;
  std::uint64_t (pb::GuestFileSystem::*value)() const;
  std::string_view help;
};
constexpr std::array file_system_families{
    file_system_family{"blixard_vm_filesystem_used_bytes", &pb::GuestFileSystem::used_bytes,
                       "Used space of a guest file system, as reported by the guest agent."},
    file_system_family{"blixard_vm_filesystem_size_bytes", &pb::GuestFileSystem::size_bytes,
                       "Size of a guest file system: used plus available space."}};

void add_head(std::string& out, std::string_view name, std::string_view help) {
  out.append("# HELP ").append(name).append(" ").append(help).append("\n# TYPE ").append(name);
  out.append(name.ends_with("_total") ? " counter\n" : " gauge\n");
}

void add_label(std::string& out, std::string_view name, std::string_view value) {
  out.append(name).append("=\"");
  for (const char c : value) {
    if (c == '\\' || c == '"' || c == '\n') out += '\\';
    out += c == '\n' ? 'n' : c;
  }
  out += '"';
}

/// `mount` is empty for a metric about the whole VM.
void add_sample(std::string& out, std::string_view name, const pb::VmFigures& vm,
                std::string_view mount, double value) {
  add_label(out.append(name), "{tenant", vm.tenant());
  add_label(out, ",vm", vm.name());
  if (!mount.empty()) add_label(out, ",mountpoint", mount);
  std::array<char, 32> text{};
  const auto* end =
      std::to_chars(text.begin(), text.end(), value, std::chars_format::general, 15).ptr;
  out.append("} ").append(text.data(), static_cast<std::size_t>(end - text.data())).append("\n");
}

}  // namespace

std::string exposition_of(const std::vector<measured_vm>& vms) {
  std::string out;
  for (const auto& family : vm_families) {
    add_head(out, family.name, family.help);
    for (const auto& m : vms)
      if (const auto value = family.value(m); is_known(value))
        add_sample(out, family.name, m.stats, {}, value);
  }
  for (const auto& family : file_system_families) {
    add_head(out, family.name, family.help);
    for (const auto& m : vms)
      for (const auto& one : m.stats.file_systems())
        add_sample(out, family.name, m.stats, one.mount(),
                   static_cast<double>((one.*family.value)()));
  }
  return out;
}

}  // namespace blixard::stats
