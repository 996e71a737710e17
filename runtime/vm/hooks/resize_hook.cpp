#include "runtime/vm/hooks/resize_hook.hpp"

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/guard/process/cgroup.hpp"
#include "runtime/vm/qemu/qemu.hpp"

namespace blixard::vm {
namespace {

/// Time for the guest to detect hot-plugged resources.
constexpr std::uint64_t guest_detects_ms = 1000;

/// The agent commands that list one kind of resource and bring it online.
struct resource_kind {
  const char* list;
  const char* set;
  const char* argument;
  const char* id;
};
constexpr std::array resource_kinds{
    resource_kind{"guest-get-vcpus", "guest-set-vcpus", "vcpus", "logical-id"},
    resource_kind{"guest-get-memory-blocks", "guest-set-memory-blocks", "mem-blks", "phys-index"}};

/// Returns the arguments that bring the offline items in `list` online. Empty if all are online.
std::string online_arguments(const std::string& list, const resource_kind& of) {
  using nlohmann::json;
  const auto all = json::parse(list, nullptr, false);
  json rest = json::array();
  if (!all.is_array()) return {};
  for (const auto& one : all)
    if (one.is_object() && one.contains(of.id) && one.value("online", json{}) == false)
      rest.push_back({{of.id, one[of.id]}, {"online", true}});
  return rest.empty() ? std::string{} : json{{of.argument, rest}}.dump();
}

}  // namespace

/// Returns the settings in the VM's spec that can be changed at run time.
machine_size resize_hook::wanted() const {
  const auto& spec = vm_.wanted->spec();
  machine_size out{.vcpus = spec.vcpus(), .memory_bytes = spec.memory_bytes(), .forwards = {}};
  if (vm_.is_qemu() && !vm_.has_links())  // otherwise the node forwards the ports
    for (const auto& p : spec.ports())
      out.forwards.push_back(text_of_forward(
          {static_cast<std::uint16_t>(p.host()), static_cast<std::uint16_t>(p.guest())}));
  return out;
}

machine_size resize_hook::present() const {
  return {vm_.plan.vcpus, vm_.plan.memory_bytes, vm_.plan.forwards};
}

void resize_hook::reconcile() {
  if (!vm_.wanted || !vm_.is_up() || changing_ || vm_.is_migrating_out || vm_.wanted->outgrown() ||
      vm_.wanted->has_suspension() || vm_.wanted->set_index() <= vm_.plan.set_index)
    return;
  if (vm_.is_qemu()) {
    if (qemu_.is_ready() && vm_.plan.vcpus_max != 0) change_machine();
    return;
  }
  // A process has only cgroup limits. Never lower the memory limit, which could kill the process.
  auto size = wanted();
  size.memory_bytes = std::max(size.memory_bytes, vm_.plan.memory_bytes);
  record_size(vm_.wanted->set_index(), size);
}

void resize_hook::change_machine() {
  changing_ = true;
  const auto has = present();
  const auto wants = wanted();
  // Raise and record the limits before the hot-plug, so that they also hold if the node restarts.
  auto most = has;
  most.vcpus = std::max(has.vcpus, std::min(wants.vcpus, vm_.plan.vcpus_max));
  most.memory_bytes =
      std::max(has.memory_bytes, std::min(wants.memory_bytes, vm_.plan.memory_max_bytes));
  record_size(vm_.plan.set_index, most);
  resize(qemu_.executor(), has, wants, {vm_.plan.vcpus_max, vm_.plan.memory_max_bytes, {}},
         [this, index = vm_.wanted->set_index()](const machine_size& size) {
           changing_ = false;
           if (!qemu_.is_ready()) return;  // the resize is repeated after reconnecting
           online_ms_ = vm_.now_ms + guest_detects_ms;
           record_size(index, size);
         });
}

void resize_hook::record_size(std::uint64_t set_index, const machine_size& size) {
  vm_.plan.set_index = set_index;
  vm_.plan.vcpus = size.vcpus;
  vm_.plan.memory_bytes = size.memory_bytes;
  vm_.plan.forwards = size.forwards;
  if (!vm_.state.cgroup.empty()) set_limits(vm_.state.cgroup, bounds_of(vm_.plan));
  vm_.save_plan();
}

/// Reports the current size if part of the applied spec has to wait for the next start.
void resize_hook::add_to_report(pb::VmReport_One& report) const {
  if (!vm_.wanted || vm_.wanted->outgrown() || vm_.plan.set_index < vm_.wanted->set_index()) return;
  if (vm_.plan.vcpus == 0) return;  // the start has not been planned yet
  auto wants = wanted();
  auto has = present();
  std::ranges::sort(wants.forwards);
  std::ranges::sort(has.forwards);
  if (has == wants) return;
  auto& runs_as = *report.mutable_runs_as();
  runs_as.set_vcpus(has.vcpus);
  runs_as.set_memory_bytes(has.memory_bytes);
  if (has.forwards == wants.forwards) {
    *runs_as.mutable_ports() = vm_.wanted->spec().ports();
    return;
  }
  for (const auto& text : has.forwards) {
    const auto port = forward_in(text);
    runs_as.add_ports()->set_host(port.host);
    runs_as.mutable_ports()->rbegin()->set_guest(port.guest);
  }
}

/// Brings new vCPUs and memory online, because some guests do not do so automatically.
void resize_hook::on_time() {
  if (!online_ms_ || vm_.now_ms < *online_ms_) return;
  online_ms_.reset();
  if (agent_.channel().holds_guest())
    online_ms_ = vm_.now_ms + guest_detects_ms;
  else
    for (std::size_t kind = 0; kind < resource_kinds.size(); ++kind) bring_online(kind);
}

void resize_hook::bring_online(std::size_t kind) {
  agent_.submit(
      {.command = resource_kinds.at(kind).list}, [this, kind](const agent_response& list) {
        const auto& of = resource_kinds.at(kind);
        if (const auto order = list ? online_arguments(*list, of) : std::string{}; !order.empty())
          agent_.submit({.command = of.set, .arguments = order}, [](const agent_response&) {});
      });
}

}  // namespace blixard::vm
