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
double vcpus_given(const measured_vm& m) { return m.stats.vcpus(); }
double memory_given(const measured_vm& m) { return static_cast<double>(m.stats.memory_bytes()); }

double disk_given(const measured_vm& m) {
  return m.stats.disk_bytes() == 0 ? unknown : static_cast<double>(m.stats.disk_bytes());
}

double is_well(const measured_vm& m) {
  if (m.vm->health() == pb::HEALTH_WELL) return 1;
  return m.vm->health() == pb::HEALTH_UNWELL ? 0 : unknown;
}

/// A disk that was never used has no copy, and lacks none.
bool has_copies(const pb::Vm& vm) { return can_be_copied(vm) && !vm.disks(0).copies().empty(); }

double copies_wanted(const measured_vm& m) {
  return has_copies(*m.vm) ? std::max(m.vm->spec().copies(), 1U) : unknown;
}

double copies_in_sync(const measured_vm& m) {
  if (!has_copies(*m.vm)) return unknown;
  return static_cast<double>(std::ranges::count_if(m.vm->disks(0).copies(), is_good));
}

struct vm_family {
  std::string_view name;  // a counter ends in _total
  double (*value)(const measured_vm&);
  std::string_view help;
};
constexpr std::array vm_families{
    vm_family{"blixard_vm_running", is_running, "1 while the VM is in the phase running."},
    vm_family{"blixard_vm_well", is_well,
              "1: it passes its health check. 0: it has failed it, and not passed it since."},
    vm_family{"blixard_vm_vcpus", vcpus_given, "Processors that the VM was given."},
    vm_family{"blixard_vm_cpu_seconds_total", measured<pb::Figure::CPU>,
              "Processor time that the VM has used."},
    vm_family{"blixard_vm_memory_size_bytes", memory_given, "Memory that the VM was given."},
    vm_family{"blixard_vm_host_memory_bytes", measured<pb::Figure::HOST_MEMORY>,
              "Memory of the host that the VM takes."},
    vm_family{"blixard_vm_guest_memory_bytes", measured<pb::Figure::GUEST_MEMORY>,
              "Memory that the guest uses and could not free, as it says itself."},
    vm_family{"blixard_vm_disk_size_bytes", disk_given, "Size of all disks of the VM."},
    vm_family{"blixard_vm_disk_stored_bytes", measured<pb::Figure::DISK_STORED>,
              "Space that the disks of the VM take on its host."},
    vm_family{"blixard_vm_disk_read_bytes_total", measured<pb::Figure::DISK_READ>,
              "Bytes that the host has read from its storage for the VM."},
    vm_family{"blixard_vm_disk_written_bytes_total", measured<pb::Figure::DISK_WRITE>,
              "Bytes that the host has written to its storage for the VM."},
    vm_family{"blixard_vm_disk_copies_wanted", copies_wanted,
              "Nodes that are to have the disks of the VM."},
    vm_family{"blixard_vm_disk_copies_in_sync", copies_in_sync,
              "Nodes that have the disks of the VM with every write."},
    vm_family{"blixard_vm_network_received_bytes_total", measured<pb::Figure::NETWORK_IN>,
              "Bytes that the VM has received on all its links."},
    vm_family{"blixard_vm_network_sent_bytes_total", measured<pb::Figure::NETWORK_OUT>,
              "Bytes that the VM has sent on all its links."}};

struct file_system_family {
  std::string_view name;
  std::uint64_t (pb::GuestFileSystem::*value)() const;
  std::string_view help;
};
constexpr std::array file_system_families{
    file_system_family{"blixard_vm_filesystem_used_bytes", &pb::GuestFileSystem::used_bytes,
                       "Used space of a file system in the guest, as its agent says."},
    file_system_family{"blixard_vm_filesystem_size_bytes", &pb::GuestFileSystem::size_bytes,
                       "Used and available space of a file system in the guest."}};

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

/// `mount`: empty where it is about the whole VM.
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
