#include "runtime/consensus/controllers/controllers.hpp"

#include <utility>

#include "messages/proto.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::consensus {
namespace {

constexpr std::uint64_t ask_again_ticks = 20;

}  // namespace

void controllers::tick(const role& r, const registration::moment& at) {
  const auto& state = replica_.state();
  auto& self = replica_.registration();
  if (++ticks_ % ask_again_ticks == 0) places_.ask_again();
  if (!r.witness && r.leader) {
    say(duty::registers, self.register_node(state, at), at);
    say(duty::tells_disk, self.disk_report(state, at), at);
  }
  expiries_.follow(state, static_cast<bool>(r.leader), {at.unix_ms, at.now_ns});
  if (!r.leads) return;
  say(duty::raises_level, self.level(state, r.vouched, at), at);
  if (auto vms = places_.due(state, at.unix_ms, at.now_ns); !vms.empty()) to_.place(std::move(vms));
  for (auto& command : copies_.due(state, at.unix_ms, at.now_ns))
    say(duty::places_copies, std::move(command), at);
  for (auto& command : upkeep_.due(state, at.unix_ms, at.now_ns))
    say(duty::places_copies, std::move(command), at);
  for (auto& command : expiries_.due(state, {at.unix_ms, at.now_ns}))
    say(duty::places_copies, std::move(command), at);
  for (auto& command : policies_.due(state, at.unix_ms, at.now_ns))
    say(duty::places_copies, std::move(command), at);
  for (auto& command : disks_.due(state, at.unix_ms, at.now_ns))
    say(duty::places_copies, std::move(command), at);
}

void controllers::changed(const vm_update& vms) {
  for (const auto& vm : vms.list) {
    places_.changed(vm_id{vm.id});
    expiries_.changed(vm_id{vm.id});
  }
  if (vms.nodes) places_.from_the_top();
}

void controllers::say(duty why, slice command, const registration::moment& at) {
  pb::Command said;
  if (!command.empty() && parse(said, command) && pace_.admits(said, at.now_ns))
    to_.propose(why, std::move(command));
}

}  // namespace blixard::consensus
