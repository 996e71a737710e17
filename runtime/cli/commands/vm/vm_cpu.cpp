#include "runtime/cli/commands/vm/vm_cpu.hpp"

#include <vector>

#include "messages/machines.hpp"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/commands/vm/firmware.hpp"

namespace blixard::cli {
namespace {

bool runs_as_process(const pb::Vm& vm) {
  return vm.backend() == pb::BACKEND_PROCESS || vm.spec().backend() == pb::BACKEND_PROCESS;
}

bool has_started_guest(const pb::Vm& vm) {
  return vm.has_started_as() && vm.node() != 0 && vm.phase() != pb::PHASE_SCHEDULED;
}

const pb::Machine& machine_of(const pb::Vm& vm) {
  return has_started_guest(vm) ? vm.started_as() : vm.machine();
}

/// Returns the value of --cpu. A VM created by an early release has no machine record and behaves
/// as with `--cpu host`.
std::string requested_cpu(const pb::Vm& vm) {
  if (!vm.spec().cpu().empty()) return vm.spec().cpu();
  return std::string{vm.has_machine() ? auto_cpu : host_cpu};
}

std::string model_in(const pb::Machine& machine) {
  return machine.cpu().empty() ? std::string{host_cpu} : machine.cpu();
}

/// Returns true if the CPU model is not chosen yet, because the VM has never been placed.
bool is_cpu_undecided(const pb::Vm& vm) {
  return vm.node() == 0 && vm.has_machine() && vm.machine().cpu().empty() &&
         vm.spec().cpu() != host_cpu;
}

}  // namespace

std::string cpu_text(const pb::Vm& vm) {
  if (runs_as_process(vm)) return {};
  if (is_cpu_undecided(vm)) return requested_cpu(vm);
  const auto& has = machine_of(vm);
  auto out = printable(model_in(has));
  if (!has.cpu_without().empty()) out += " without TSX";
  for (const auto& flag : has.cpu_flags()) out += " +" + printable(flag);
  if (!has.type().empty()) out += ", machine " + printable(has.type());
  if (requested_cpu(vm) == host_cpu && has.cpu().empty())
    return out + "; live migration requires `--cpu auto`";
  if (requested_cpu(vm) == auto_cpu && has.cpu().empty() && vm.machine().cpu().empty() &&
      has_started_guest(vm))
    return out + "; its node supports no named model, so it cannot migrate live";
  return vm.spec().cpu().empty() ? out : out + "; --cpu " + printable(vm.spec().cpu());
}

json cpu_json(const pb::Vm& vm) {
  if (runs_as_process(vm)) return nullptr;
  return {{"wanted", requested_cpu(vm)},
          {"model", is_cpu_undecided(vm) ? std::string{} : model_in(machine_of(vm))},
          {"machine", machine_of(vm).type()}};
}

std::string next_cpu_text(const pb::Vm& vm) {
  if (!has_started_guest(vm) || vm.started_as().cpu() == vm.machine().cpu()) return {};
  return "CPU " + printable(model_in(vm.machine())) + " instead of " +
         printable(model_in(vm.started_as()));
}

const google::protobuf::RepeatedPtrField<std::string>& cpu_models_of(const pb::QemuOffer& qemu) {
  return qemu.cpus_without_tsx().empty() ? qemu.cpus() : qemu.cpus_without_tsx();
}

json qemu_json(const pb::Node& node) {
  if (!node.has_qemu()) return nullptr;
  const auto& has = node.qemu();
  const auto& models = cpu_models_of(has);
  return {{"version", has.version()},
          {"firmware", firmware_ids(has)},
          {"tpm", has.swtpm()},
          {"confined", has.confines()},
          {"unconfined_reason", has.why_unconfined()},
          {"cpus", json(std::vector(models.begin(), models.end()))},
          {"machines", json(std::vector(has.types().begin(), has.types().end()))}};
}

}  // namespace blixard::cli
