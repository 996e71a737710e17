// See mobility.hpp.
#include "runtime/state/placement/mobility.hpp"

#include <algorithm>
#include <string>
#include <vector>

#include "messages/domain/firmware.hpp"
#include "messages/domain/labels.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/limits.hpp"
#include "messages/machines.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/network_status.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"

namespace blixard::state {
namespace {

constexpr int cpu_flags_max = 32;

bool lists(const google::protobuf::RepeatedPtrField<std::string>& names, const std::string& name) {
  return std::find(names.begin(), names.end(), name) != names.end();
}

/// Returns true if a CPU model that is chosen on this node has TSX taken out.
bool takes_out_tsx(const pb::QemuOffer& offer, std::uint32_t level) {
  return level >= no_tsx_level && !offer.cpus_without_tsx().empty();
}

const auto& models_of(const pb::QemuOffer& offer, bool without_tsx) {
  return without_tsx ? offer.cpus_without_tsx() : offer.cpus();
}

const auto& models_to_choose(const pb::Node& node, std::uint32_t level) {
  return models_of(node.qemu(), takes_out_tsx(node.qemu(), level));
}

bool has_network(const pb::Node& node) { return reach_of(node).who != pb::Node::REACH_NONE; }

/// Returns true if --cpu auto cannot give the VM a named model on this node.
bool lacks_any_model(const pb::Vm& vm, const pb::Node& node, std::uint32_t level) {
  return level >= cpu_flags_level && vm.has_machine() && vm.spec().cpu().empty() &&
         !node.qemu().types().empty() && node.qemu().cpus().empty();
}

/// Returns a reason that prevents live migration to any node.
reason vm_cold_reason(const pb::Vm& vm, const pb::Node& from, std::uint32_t level) {
  if (vm.backend() == pb::BACKEND_PROCESS || vm.spec().backend() == pb::BACKEND_PROCESS)
    return make_reason(reason::COLD_PROCESS);
  const bool runs = vm.phase() == pb::PHASE_RUNNING || vm.phase() == pb::PHASE_PAUSED;
  if (!runs || vm.desired() == pb::DESIRED_STOPPED) return make_reason(reason::COLD_NOT_RUNNING);
  if (!vm.spec().devices().empty())
    return make_reason(reason::COLD_DEVICE, {}, {vm.spec().devices(0)});
  if (!vm.disks().empty() && !is_replicated(vm)) return make_reason(reason::COLD_ONE_COPY);
  const auto& ports = (vm.has_runs_as() ? vm.runs_as() : vm.spec()).ports();
  if (!ports.empty() && !has_network(from))
    return make_reason(reason::COLD_RESTRICTED, {from.id()});
  if (vm.started_as().cpu().empty() && lacks_any_model(vm, from, level))
    return make_reason(reason::COLD_HOST_CPU, {2U});
  if (vm.started_as().cpu().empty())
    return make_reason(reason::COLD_HOST_CPU, {vm.machine().cpu().empty() ? 0U : 1U});
  if (vm.live()) return {};
  return vm.has_not_live() ? vm.not_live() : make_reason(reason::COLD_NOT_RUNNING);
}

reason incompatibility_reason(const pb::Machine& has, const pb::Node& from, const pb::Node& to,
                              std::uint32_t level) {
  const auto& here = from.qemu();
  const auto& there = to.qemu();
  if (from.accelerator() != to.accelerator())
    return make_reason(reason::COLD_ACCELERATOR, {from.id(), to.id()},
                       {from.accelerator(), to.accelerator()});
  if (here.vendor() != there.vendor())
    return make_reason(reason::COLD_VENDOR, {from.id(), to.id()}, {here.vendor(), there.vendor()});
  if (!has_model_of(to, has, level))
    return make_reason(reason::COLD_NO_CPU, {to.id()}, {has.cpu()});
  if (there.address_bits() < has.address_bits())
    return make_reason(reason::COLD_ADDRESS_BITS,
                       {to.id(), there.address_bits(), has.address_bits()});
  const bool has_version = !has.type().empty() && has.type() != microvm_type;
  if (has_version && !lists(there.types(), has.type()))
    return make_reason(reason::COLD_NO_TYPE, {to.id()}, {has.type(), there.version()});
  if (!has_version && here.version() != there.version())
    return make_reason(reason::COLD_OTHER_QEMU, {from.id(), to.id()},
                       {here.version(), there.version()});
  return {};
}

bool is_named_model(const std::string& cpu) { return !cpu.empty() && cpu != host_cpu; }

/// Returns the QEMU capabilities of `home` and of all nodes to which the VM could migrate from it,
/// including nodes that are down.
std::vector<const pb::QemuOffer*> peers_of(const inventory& in, const pb::Node& home,
                                           const pb::VmSpec& spec) {
  std::vector<const pb::QemuOffer*> out{&home.qemu()};
  in.nodes.for_each([&](const node_usage& n) {
    const pb::Node& node = *n.info;
    const auto is_met = [&](const pb::Constraint& c) { return satisfies(node.labels(), c); };
    if (!node.removed() && !node.qemu().cpus().empty() && has_cpu(node, spec.cpu(), in.level) &&
        has_firmware(node, spec) && node.accelerator() == home.accelerator() &&
        node.qemu().vendor() == home.qemu().vendor() &&
        n.capacity.memory_bytes >= spec.memory_bytes() &&
        std::ranges::all_of(spec.placement().constraints(), is_met))
      out.push_back(&node.qemu());
  });
  return out;
}

/// Returns the first peer's best option that all peers support, or its best option if they have
/// none in common.
template <class Names>
std::string best_common_option(const std::vector<const pb::QemuOffer*>& peers, Names names_in) {
  const auto& own = names_in(*peers.front());
  for (const auto& name : own)
    if (std::ranges::all_of(peers, [&](const auto* peer) { return lists(names_in(*peer), name); }))
      return name;
  return own.empty() ? std::string{} : own[0];
}

}  // namespace

reason cold_migration_reason(const pb::Vm& vm, const pb::Node& from, const pb::Node& to,
                             std::uint32_t level) {
  if (level < machines_level) return make_reason(reason::COLD_BY_LEVEL);
  if (auto why = vm_cold_reason(vm, from, level); why.code() != reason::NOTHING) return why;
  if (!to.has_qemu()) return make_reason(reason::COLD_NO_QEMU, {to.id()});
  if (!vm.nics().empty() && has_network(from) != has_network(to))
    return has_network(to) ? make_reason(reason::COLD_NO_NETWORK, {from.id(), to.id()})
                           : make_reason(reason::COLD_NO_NETWORK, {to.id(), from.id()});
  // The node may have got or lost KVM since the guest was started.
  if (level >= problems_level && !vm.accelerator().empty() && !to.accelerator().empty() &&
      vm.accelerator() != to.accelerator())
    return make_reason(reason::COLD_ACCELERATOR, {from.id(), to.id()},
                       {vm.accelerator(), to.accelerator()});
  if (auto why = incompatibility_reason(vm.started_as(), from, to, level);
      why.code() != reason::NOTHING)
    return why;
  const auto flag = missing_cpu_flag(vm.started_as(), to, level);
  return flag.empty() ? reason{} : make_reason(reason::COLD_NO_CPU_FLAG, {to.id()}, {flag});
}

bool can_migrate_live(const inventory& in, const pb::Vm& vm, node_id to) {
  const auto& from = *in.find(node_id{vm.node()})->info;
  return cold_migration_reason(vm, from, *in.find(to)->info, in.level).code() == reason::NOTHING;
}

bool can_ever_migrate_live(const pb::Vm& vm, const pb::Node& from, std::uint32_t level) {
  return level >= machines_level && vm_cold_reason(vm, from, level).code() == reason::NOTHING;
}

bool has_cpu(const pb::Node& node, const std::string& wanted, std::uint32_t level) {
  return !is_named_model(wanted) || lists(models_to_choose(node, level), wanted);
}

reason lacks_cpu(const pb::Node& node, const std::string& wanted, std::uint32_t level) {
  auto out = make_reason(reason::LACKS_CPU, {}, {wanted});
  if (const auto& models = models_to_choose(node, level); !models.empty()) out.add_names(models[0]);
  return out;
}

bool has_model_of(const pb::Node& node, const pb::Machine& machine, std::uint32_t level) {
  const bool without_tsx = level >= no_tsx_level && !machine.cpu_without().empty();
  return lists(models_of(node.qemu(), without_tsx), machine.cpu());
}

std::string missing_cpu_flag(const pb::Machine& machine, const pb::Node& node,
                             std::uint32_t level) {
  if (level < cpu_flags_level) return {};
  for (const auto& flag : machine.cpu_flags())
    if (!lists(node.qemu().cpu_flags(), flag)) return flag;
  return {};
}

void fit_machine(const inventory& in, pb::Vm& vm, const moment& now) {
  if (!vm.has_machine() || vm.node() == 0) return;
  const auto& home = *in.find(node_id{vm.node()})->info;
  if (!home.has_qemu()) return;
  const auto& offer = home.qemu();
  const auto& wanted = vm.spec().cpu();
  const pb::Machine had = vm.machine();
  const bool tracks_kvm = now.level >= problems_level && wanted.empty();
  // An emulated run uses the best model that it can, and leaves the one for KVM alone.
  if (tracks_kvm && !has_kvm(home) && !had.cpu().empty() && !vm.has_emulated_cpu()) return;
  const bool has_got_kvm = tracks_kvm && has_kvm(home) && vm.has_emulated_cpu();
  if (tracks_kvm) vm.set_has_emulated_cpu(!has_kvm(home));
  const bool keeps_cpu =
      wanted == host_cpu || (!has_got_kvm && has_model_of(home, had, now.level) &&
                             had.address_bits() <= offer.address_bits());
  const bool keeps_type = lists(offer.types(), had.type());
  // A VM without flags chooses again at each start, because older releases offered none.
  const bool keeps_flags =
      now.level < cpu_flags_level ||
      (had.cpu_flags().empty()
           ? wanted == host_cpu || offer.cpu_flags().empty()
           : wanted != host_cpu && keeps_cpu && missing_cpu_flag(had, home, now.level).empty());
  if (keeps_cpu && keeps_type && keeps_flags) return;
  const auto peers = peers_of(in, home, vm.spec());
  auto& machine = *vm.mutable_machine();
  if (!keeps_cpu) {
    const bool without_tsx = takes_out_tsx(offer, now.level);
    const auto cpus = [&](const pb::QemuOffer& o) -> const auto& {
      return models_of(o, without_tsx);
    };
    machine.clear_cpu_without();
    if (without_tsx)
      for (const auto feature : tsx_features) machine.add_cpu_without(std::string{feature});
    machine.set_cpu(is_named_model(wanted) ? wanted : best_common_option(peers, cpus));
    machine.set_address_bits(
        std::ranges::min(peers, {}, &pb::QemuOffer::address_bits)->address_bits());
  }
  const auto types = [](const pb::QemuOffer& o) -> const auto& { return o.types(); };
  if (!keeps_type) machine.set_type(best_common_option(peers, types));
  if (!keeps_flags) machine.clear_cpu_flags();
  const auto is_unwanted = [&](const std::string& flag) {
    return now.level >= no_tsx_level && is_named_model(wanted) &&
           std::ranges::contains(cryptography_flags, flag);
  };
  if (!keeps_flags && !machine.cpu().empty())
    for (const auto& flag : offer.cpu_flags())
      if (machine.cpu_flags_size() < cpu_flags_max && !is_unwanted(flag) &&
          std::ranges::all_of(peers, [&](const auto* p) { return lists(p->cpu_flags(), flag); }))
        machine.add_cpu_flags(bounded(flag, limits::name_max_bytes));
  if (lacks_any_model(vm, home, now.level))
    emit_event(vm, now, make_reason(reason::GETS_HOST_CPU, {vm.node()}));
  else if ((!had.cpu().empty() && had.cpu() != machine.cpu()) ||
           (!had.type().empty() && had.type() != machine.type()))
    emit_event(vm, now,
               make_reason(reason::GETS_MACHINE, {vm.node()}, {machine.cpu(), machine.type()}));
}

void record_started_machine(pb::Vm& vm, const pb::VmReport::One& report, std::uint32_t level) {
  vm.clear_started_as();
  if (!report.has_started_as()) return;
  auto& has = *vm.mutable_started_as();
  has.set_cpu(bounded(report.started_as().cpu(), limits::name_max_bytes));
  has.set_address_bits(report.started_as().address_bits());
  has.set_type(bounded(report.started_as().type(), limits::name_max_bytes));
  if (level < cpu_flags_level) return;
  for (const auto& flag : report.started_as().cpu_flags())
    if (has.cpu_flags_size() < cpu_flags_max)
      has.add_cpu_flags(bounded(flag, limits::name_max_bytes));
  if (level < no_tsx_level) return;
  for (const auto& feature : report.started_as().cpu_without())
    if (has.cpu_without_size() < cpu_flags_max)
      has.add_cpu_without(bounded(feature, limits::name_max_bytes));
}

bool has_firmware(const pb::Node& node, const pb::VmSpec& spec) noexcept {
  if (spec.firmware() == pb::FIRMWARE_SECURE) return node.qemu().secure_boot();
  return !is_uefi(spec) || node.qemu().uefi();
}

}  // namespace blixard::state
