// See mobility.hpp.
#include "runtime/state/mobility.hpp"

#include <algorithm>
#include <string>

#include "messages/machines.hpp"
#include "messages/vm_copies.hpp"
#include "runtime/state/level.hpp"
#include "runtime/state/reach.hpp"
#include "runtime/state/reasons.hpp"

namespace blixard::state {
namespace {

bool lists(const google::protobuf::RepeatedPtrField<std::string>& names, const std::string& name) {
  return std::find(names.begin(), names.end(), name) != names.end();
}

bool has_network(const pb::Node& node) { return reach_of(node).who != pb::Node::REACH_NONE; }

/// What holds wherever it goes.
reason why_never_live(const pb::Vm& vm, const pb::Node& from) {
  if (vm.backend() == pb::BACKEND_PROCESS || vm.spec().backend() == pb::BACKEND_PROCESS)
    return make_reason(reason::COLD_PROCESS);
  const bool runs = vm.phase() == pb::PHASE_RUNNING || vm.phase() == pb::PHASE_PAUSED;
  if (!runs || vm.desired() == pb::DESIRED_STOPPED) return make_reason(reason::COLD_NOT_RUNNING);
  if (!vm.disks().empty() && !is_copied(vm)) return make_reason(reason::COLD_ONE_COPY);
  const auto& ports = (vm.has_runs_as() ? vm.runs_as() : vm.spec()).ports();
  if (!ports.empty() && !has_network(from))
    return make_reason(reason::COLD_RESTRICTED, {from.id()});
  if (vm.started_as().cpu().empty())
    return make_reason(reason::COLD_HOST_CPU, {vm.machine().cpu().empty() ? 0U : 1U});
  return {};
}

reason why_not_the_same(const pb::Machine& has, const pb::Node& from, const pb::Node& to) {
  const auto& here = from.qemu();
  const auto& there = to.qemu();
  if (from.accelerator() != to.accelerator())
    return make_reason(reason::COLD_ACCELERATOR, {from.id(), to.id()},
                       {from.accelerator(), to.accelerator()});
  if (here.vendor() != there.vendor())
    return make_reason(reason::COLD_VENDOR, {from.id(), to.id()}, {here.vendor(), there.vendor()});
  if (!lists(there.cpus(), has.cpu()))
    return make_reason(reason::COLD_NO_CPU, {to.id()}, {has.cpu()});
  if (there.address_bits() < has.address_bits())
    return make_reason(reason::COLD_ADDRESS_BITS,
                       {to.id(), there.address_bits(), has.address_bits()});
  const bool has_version = has.type() != microvm_type;
  if (has_version && !lists(there.types(), has.type()))
    return make_reason(reason::COLD_NO_TYPE, {to.id()}, {has.type(), there.version()});
  if (!has_version && here.version() != there.version())
    return make_reason(reason::COLD_OTHER_QEMU, {from.id(), to.id()},
                       {here.version(), there.version()});
  return {};
}

}  // namespace

reason why_not_live(const pb::Vm& vm, const pb::Node& from, const pb::Node& to,
                    std::uint32_t level) {
  if (level < machines_level) return make_reason(reason::COLD_BY_LEVEL);
  if (auto why = why_never_live(vm, from); why.code() != reason::NOTHING) return why;
  if (!to.has_qemu()) return make_reason(reason::COLD_NO_QEMU, {to.id()});
  if (!vm.nics().empty() && has_network(from) != has_network(to))
    return has_network(to) ? make_reason(reason::COLD_NO_NETWORK, {from.id(), to.id()})
                           : make_reason(reason::COLD_NO_NETWORK, {to.id(), from.id()});
  return why_not_the_same(vm.started_as(), from, to);
}

}  // namespace blixard::state
