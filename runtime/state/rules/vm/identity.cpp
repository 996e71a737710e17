#include "runtime/state/rules/vm/identity.hpp"

#include <algorithm>
#include <deque>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "messages/domain/identity.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/rules/cluster/networks.hpp"

namespace blixard::state {
namespace {

std::string_view network_of_card(const pb::NicSpec& card) {
  return card.network().empty() ? default_network : std::string_view{card.network()};
}

vm_id who_shows(const fleet& all, const std::string& uuid) {
  if (const auto given = all.by<address_book>().with_given_uuid(uuid)) return given;
  const auto made = all.by<disk_index>().with_machine(uuid);
  return made && all.vm(made)->spec().uuid().empty() ? made : vm_id{};
}

/// Returns false and sets the error in `answer` if `what` belongs to a VM other than `vm`.
bool is_nobody_elses(const at_work& w, const pb::Vm& vm, vm_id owner, const std::string& what,
                     pb::Answer& answer) {
  if (!owner || owner.value() == vm.id()) return true;
  const auto other = w.vms_and_nodes.vm(owner);
  const bool is_seen = w.tables.of_caller.sees(other->spec().tenant());
  refuse(
      answer, errc::already_exists,
      (is_seen ? "VM " + quote(other->spec().name()) : "a VM of another tenant") + " has " + what,
      "choose a different one, or omit it");
  return false;
}

bool refuse_identity(pb::Answer& answer, std::string why) {
  refuse(answer, errc::invalid_argument, std::move(why));
  return false;
}

bool give_macs(const at_work& w, pb::Vm& vm, pb::Answer& answer) {
  for (const auto& card : vm.spec().nics()) {
    if (card.mac().empty()) continue;
    const auto text = hex_of(card.mac().substr(0, 2 * mac_bytes), ":");
    if (const auto why = why_no_mac(card.mac()); !why.empty())
      return refuse_identity(answer, text + " " + std::string{why});
    const auto owner = w.vms_and_nodes.by<address_book>().with_mac(card.mac());
    if (!is_nobody_elses(w, vm, owner, "the MAC address " + text, answer)) return false;
    for (auto& nic : *vm.mutable_nics()) {
      if (nic.network() != network_of_card(card)) continue;
      if (nic.made_mac().empty()) nic.set_made_mac(nic.mac());
      nic.set_mac(card.mac());
    }
  }
  std::set<std::string_view> seen;
  for (const auto& nic : vm.nics())
    if (!seen.insert(nic.mac()).second)
      return refuse_identity(
          answer, "two NICs of the VM would have the MAC address " + hex_of(nic.mac(), ":"));
  return true;
}

}  // namespace

bool give_identity(const at_work& w, pb::Vm& vm, pb::Answer& answer) {
  if (w.level() < identity_level) return true;
  if (!give_macs(w, vm, answer)) return false;
  const auto& uuid = vm.spec().uuid();
  if (uuid.empty()) return true;
  if (vm.spec().backend() == pb::BACKEND_PROCESS)
    return refuse_identity(answer, "a process cannot have a machine UUID");
  if (!is_machine_uuid(uuid))
    return refuse_identity(answer, "the UUID is not a valid machine UUID");
  return is_nobody_elses(w, vm, who_shows(w.vms_and_nodes, uuid), "the UUID " + uuid_text(uuid),
                         answer);
}

void leave_identity_to_others(const at_work& w, pb::VmSpec& spec) {
  if (w.level() < identity_level) return;
  for (auto& card : *spec.mutable_nics())
    if (w.vms_and_nodes.by<address_book>().with_mac(card.mac())) card.clear_mac();
  if (!spec.uuid().empty() && who_shows(w.vms_and_nodes, spec.uuid())) spec.clear_uuid();
}

void carry_macs(const pb::VmSpec& before, pb::VmSpec& to) {
  const auto on_same = [](const pb::VmSpec& among, const pb::NicSpec& card) {
    return std::ranges::find(among.nics(), network_of_card(card), network_of_card);
  };
  const auto is_placed = [&](const std::string& mac) {
    return !mac.empty() && std::ranges::find(to.nics(), mac, &pb::NicSpec::mac) != to.nics().end();
  };
  std::deque<std::string> moving;
  for (const auto& card : before.nics())
    if (on_same(to, card) == to.nics().end()) moving.push_back(card.mac());
  for (auto& card : *to.mutable_nics()) {
    std::string mac;
    if (const auto was = on_same(before, card); was != before.nics().end()) {
      mac = was->mac();
    } else if (!moving.empty()) {
      mac = std::move(moving.front());
      moving.pop_front();
    }
    if (card.mac().empty() && !is_placed(mac)) card.set_mac(mac);
  }
}

}  // namespace blixard::state
