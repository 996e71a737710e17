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

constexpr std::uint64_t guest_sees_ms = 1000;  // what it was given, by then

/// What a guest may have and not use: how it is asked for them, and told.
struct spare_kind {
  const char* list;
  const char* set;
  const char* argument;
  const char* id;
};
constexpr std::array spare_kinds{
    spare_kind{"guest-get-vcpus", "guest-set-vcpus", "vcpus", "logical-id"},
    spare_kind{"guest-get-memory-blocks", "guest-set-memory-blocks", "mem-blks", "phys-index"}};

/// To use those of the list that it does not; empty: it uses all.
std::string use_rest(const std::string& list, const spare_kind& of) {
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

/// What the VM's spec says, as far as that is its QEMU's.
machine_size resize_hook::wanted() const {
  const auto& spec = vm_.wanted->spec();
  machine_size out{.vcpus = spec.vcpus(), .memory_bytes = spec.memory_bytes(), .forwards = {}};
  if (vm_.is_qemu() && !vm_.has_links())  // else the node forwards them
    for (const auto& p : spec.ports())
      out.forwards.push_back(text_of_forward(
          {static_cast<std::uint16_t>(p.host()), static_cast<std::uint16_t>(p.guest())}));
  return out;
}

machine_size resize_hook::present() const {
  return {vm_.plan.vcpus, vm_.plan.memory_bytes, vm_.plan.forwards};
}

void resize_hook::settle() {
  if (!vm_.wanted || !vm_.is_up() || changing_ || vm_.is_leaving || vm_.wanted->outgrown() ||
      vm_.wanted->has_suspension() || vm_.wanted->set_index() <= vm_.plan.set_index)
    return;
  if (vm_.is_qemu()) {
    if (qemu_.is_ready() && vm_.plan.vcpus_max != 0) change_machine();
    return;
  }
  // Its limits are all that it has; one that uses its memory would die of less.
  auto size = wanted();
  size.memory_bytes = std::max(size.memory_bytes, vm_.plan.memory_bytes);
  is_now(vm_.wanted->set_index(), size);
}

void resize_hook::change_machine() {
  changing_ = true;
  const auto has = present();
  const auto wants = wanted();
  // Room for what comes is there before it: also for a supervisor that begins meanwhile.
  auto most = has;
  most.vcpus = std::max(has.vcpus, std::min(wants.vcpus, vm_.plan.vcpus_max));
  most.memory_bytes =
      std::max(has.memory_bytes, std::min(wants.memory_bytes, vm_.plan.memory_max_bytes));
  is_now(vm_.plan.set_index, most);
  resize(qemu_.executor(), has, wants, {vm_.plan.vcpus_max, vm_.plan.memory_max_bytes, {}},
         [this, index = vm_.wanted->set_index()](const machine_size& size) {
           changing_ = false;
           if (!qemu_.is_ready()) return;  // what it has is asked anew
           use_all_ms_ = vm_.now_ms + guest_sees_ms;
           is_now(index, size);
         });
}

void resize_hook::is_now(std::uint64_t set_index, const machine_size& size) {
  vm_.plan.set_index = set_index;
  vm_.plan.vcpus = size.vcpus;
  vm_.plan.memory_bytes = size.memory_bytes;
  vm_.plan.forwards = size.forwards;
  if (!vm_.state.cgroup.empty()) set_limits(vm_.state.cgroup, bounds_of(vm_.plan));
  vm_.keep_plan();
}

/// Where something of the spec that it has taken over waits for its next start.
void resize_hook::describe(pb::VmReport_One& report) const {
  if (!vm_.wanted || vm_.wanted->outgrown() || vm_.plan.set_index < vm_.wanted->set_index()) return;
  if (vm_.plan.vcpus == 0) return;                       // its start is not planned yet
  if (vm_.is_qemu() && vm_.plan.vcpus_max == 0) return;  // started by an earlier version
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

/// A guest may leave new processors and memory alone until somebody in it says otherwise.
void resize_hook::on_time() {
  if (!use_all_ms_ || vm_.now_ms < *use_all_ms_) return;
  use_all_ms_.reset();
  if (agent_.channel().holds_guest())
    use_all_ms_ = vm_.now_ms + guest_sees_ms;
  else
    for (std::size_t kind = 0; kind < spare_kinds.size(); ++kind) use_all(kind);
}

void resize_hook::use_all(std::size_t kind) {
  agent_.ask({.command = spare_kinds.at(kind).list}, [this, kind](const agent_answer& list) {
    const auto& of = spare_kinds.at(kind);
    if (const auto order = list ? use_rest(*list, of) : std::string{}; !order.empty())
      agent_.ask({.command = of.set, .arguments = order}, [](const agent_answer&) {});
  });
}

}  // namespace blixard::vm
