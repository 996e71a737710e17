// See warm.hpp.
#include "runtime/state/rules/vm/warm.hpp"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "messages/domain/firmware.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/vm_pending.hpp"
#include "messages/domain/vm_screen.hpp"
#include "messages/domain/vm_warm.hpp"
#include "messages/limits.hpp"
#include "messages/machines.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/sha256.hpp"
#include "runtime/model/vm_settings.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/placement/mobility.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/network/networks.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

/// How much lower a node's score (its free share) may be if it already has the memory files. This
/// is more than for disk images, because fetching the memory takes as long as many warm starts.
constexpr double memory_locality_margin = 0.25;

const pb::Image* find_memory_snapshot(const command_context& w, const pb::Vm& vm) {
  const auto* image =
      image_named(std::get<image_table>(w.tables.all), vm.warm().image(), vm.spec().tenant());
  return image != nullptr && has_saved_memory(*image) ? image : nullptr;
}

bool is_of_same_tenant(const pb::VmSpec& spec, const pb::Image& image) {
  return tenant_or_default(spec.tenant()) == tenant_of(image);
}

// ---------------------------------------------------------------- compatibility checks

/// Hashes the user name and the SSH keys; returns 0 if there are none. Secrets are excluded,
/// because viewers can see the hash.
std::uint64_t hash_of_logins(const pb::FirstBoot& boot) {
  if (boot.user().empty() && boot.ssh_keys().empty()) return 0;
  std::vector<std::string> keys(boot.ssh_keys().begin(), boot.ssh_keys().end());
  std::ranges::sort(keys);
  std::string all = boot.user();
  for (const auto& key : keys) all += "\n" + key;
  return hash_text(all);
}

constexpr std::string_view static_mark = "static ";

/// Returns the NIC's entry for pb::SavedMemory.addresses.
std::string saved_address_of(const pb::Nic& nic) {
  return has_lan_address(nic) ? std::string{static_mark} + nic.address() + " " + nic.address6()
                              : nic.address();
}

std::vector<std::uint64_t> disk_sizes_of(const pb::Vm& vm) {
  std::vector<std::uint64_t> out;
  for (const auto& disk : vm.disks())
    if (!is_firmware(disk)) out.push_back(disk.bytes());
  std::ranges::sort(out);
  return out;
}

std::uint32_t firmware_number(const pb::VmSpec& spec) {
  return static_cast<std::uint32_t>(is_uefi(spec) ? spec.firmware() : pb::FIRMWARE_BIOS);
}

/// Calls `f(setting, field of pb::SavedMemory)` for each setting with warm_rule::saved.
template <class F>
void each_saved_setting(F f) {
  for (const auto& setting : model::vm_settings())
    if (setting.warm == model::warm_rule::saved)
      f(setting, pb::SavedMemory::descriptor()->FindFieldByName(std::string{setting.field}));
}

/// Returns WARM_SPEC_DIFFERS with the flags in which the VM differs from the VM whose memory was
/// saved, or an empty reason. `itself` is true for the original VM and false for a clone.
/// The state stores the flags, so their order and spelling must not change.
reason warm_spec_mismatch(const pb::Vm& vm, const pb::SavedMemory& memory, bool itself) {
  const auto& spec = vm.spec();
  auto out = make_reason(reason::WARM_SPEC_DIFFERS);
  const auto require_same = [&](bool same, std::string_view flag) {
    if (!same) out.add_names(std::string{flag});
  };
  require_same(spec.vcpus() == memory.vcpus(), "--vcpus");
  require_same(spec.memory_bytes() == memory.memory_bytes(), "--memory");
  require_same(spec.cpu() == memory.cpu(), "--cpu");
  const auto sizes = disk_sizes_of(vm);
  require_same(std::ranges::equal(sizes, memory.disk_bytes()),
               std::cmp_equal(sizes.size(), memory.disk_bytes_size()) ? "--disk" : "its disks");
  require_same(spec.qemu().kernel() == memory.kernel(), "--kernel");
  require_same(spec.qemu().initrd() == memory.initrd(), "--initrd");
  require_same(spec.qemu().append() == memory.append(), "--append");
  require_same(firmware_number(spec) == memory.firmware(), "--firmware");
  require_same(has_screen(spec) == memory.screen(), "--screen");
  each_saved_setting([&](const auto& setting, const auto* saved) {
    require_same(field_as_text(spec, setting.path().field) == field_as_text(memory, saved),
                 setting.flag);
  });
  require_same(std::ranges::equal(spec.cdroms(), memory.cdroms()), "--cdrom");
  require_same(spec.devices().empty(), "--device");
  require_same(!spec.tpm(), "--tpm");
  // A bridged NIC is configured without an MTU, so it is not the same device as a routed one.
  require_same(std::ranges::equal(vm.nics(), memory.addresses(),
                                  [](const pb::Nic& nic, const std::string& saved) {
                                    return is_on_lan(nic) != parse_ipv4(saved).has_value();
                                  }),
               "--network");
  // A guest gets a static address only when it boots.
  const auto is_static = [](const std::string& saved) { return saved.starts_with(static_mark); };
  require_same(itself || (std::ranges::none_of(vm.nics(), has_lan_address) &&
                          std::ranges::none_of(memory.addresses(), is_static)),
               "--ip");
  if (itself && vm.nics_size() == memory.networks_size()) {  // the guest keeps its old addresses
    require_same(std::ranges::equal(vm.nics(), memory.addresses(), {}, saved_address_of), "--ip");
    require_same(std::ranges::equal(vm.nics(), memory.macs(), {}, &pb::Nic::mac), "--mac");
  }
  // A guest receives these settings only when it boots.
  const auto& boot = spec.first_boot();
  const auto logins = hash_of_logins(boot);
  require_same(itself || logins == 0 || logins == memory.logins(), "--user or --ssh-key");
  require_same(itself || boot.password_hash().empty(), "--password-hash");
  require_same(itself || boot.user_data().empty(), "--user-data");
  require_same(itself || boot.network_config().empty(), "--network-config");
  require_same(memory.first_boot() || boot.hostname().empty(), "--hostname");
  return out.names().empty() ? reason{} : out;
}

/// Returns why the node cannot resume the saved memory, or an empty reason if it can.
reason warm_node_mismatch(const pb::Node& node, const pb::SavedMemory& memory,
                          std::uint32_t level) {
  const auto other = [&](std::string_view what, std::string_view saved, std::string_view here) {
    return make_reason(reason::WARM_HOST_DIFFERS, {node.id()}, {what, saved, here});
  };
  const auto& offer = node.qemu();
  const auto& machine = memory.machine();
  if (!memory.accelerator().empty() && node.accelerator() != memory.accelerator())
    return other("accelerator", memory.accelerator(), node.accelerator());
  if (!memory.qemu().empty() && offer.version() != memory.qemu())
    return other("QEMU", memory.qemu(), offer.version());
  if (!machine.cpu().empty() &&
      (!has_model_of(node, machine, level) || offer.address_bits() < machine.address_bits()))
    return other("processor", machine.cpu(), {});
  if (const auto flag = missing_cpu_flag(machine, node, level); !flag.empty())
    return other("CPU flag", flag, {});
  const bool has_version = !machine.type().empty() && machine.type() != microvm_type;
  if (has_version && !std::ranges::contains(offer.types(), machine.type()))
    return other("machine", machine.type(), {});
  return {};
}

// ---------------------------------------------------------------- the plan

/// Sets the final step and clears the fields that only a planned warm start needs.
void end_plan(pb::WarmStart& start, pb::WarmStart::Step step) {
  start.set_step(step);
  start.clear_memory();
  start.clear_ram();
  start.clear_devices();
  start.clear_bases();
}

void fall_back_to_cold(pb::Vm& vm, const moment& now, const reason& why) {
  auto& start = *vm.mutable_warm();
  end_plan(start, pb::WarmStart::COLD);
  *start.mutable_why() = why;
  emit_event(vm, now, because(make_reason(reason::BEGINS_COLD, {}, {start.image()}), why));
}

reason not_cloneable_reason(const pb::SavedMemory& memory) {
  return because(make_reason(reason::WARM_NOT_COPIED), memory.unprepared());
}

void refuse_warm_clone(const command_context& w, const pb::Image& image, pb::Answer& answer) {
  refuse(answer, errc::unsupported,
         "snapshot " + quote(image.name()) + ": " +
             describe::sentence_for(not_cloneable_reason(image.memory()), w.level()),
         "--cold boots a clone of its disks; or start qemu-guest-agent in VM " +
             image.source().vm() + ", and take the snapshot again");
}

/// Returns true if, according to the state, no guest has written to the disks. Files on another
/// node may have been written without a report, so they count as used. `node` checks its own files.
bool has_fresh_disks(const pb::Vm& vm, node_id node) {
  const auto is_fresh = [&](const pb::Disk& disk) {
    return disk.format().empty() && (disk.copies().empty() || vm.node() == node.value());
  };
  return std::ranges::all_of(vm.disks(), is_fresh) &&
         std::ranges::equal(vm.disks(), vm.warm().bases(), {}, &pb::Disk::base);
}

reason warm_start_obstacle(const command_context& w, const pb::Vm& vm, node_id node) {
  const auto& start = vm.warm();
  const auto* image = find_memory_snapshot(w, vm);
  if (image == nullptr || image->memory_files(ram_file).hash() != start.ram())
    return make_reason(reason::WARM_IS_GONE);
  if (auto why = warm_spec_mismatch(with_start_spec(vm), start.memory(), start.itself());
      why.code() != reason::NOTHING)
    return why;
  if (!has_fresh_disks(vm, node)) return make_reason(reason::WARM_DISK_USED);
  return warm_node_mismatch(*w.vms_and_nodes.inventory().find(node)->info, start.memory(),
                            w.level());
}

}  // namespace

bool record_memory_config(const command_context& w, pb::Image& image, pb::Answer& answer) {
  if (w.level() < warm_level || (!image.has_memory() && image.memory_files().empty())) return true;
  const auto is_file = [](const pb::ImageFile& f) {
    return f.hash().size() == sha256::bytes && f.bytes() != 0;
  };
  if (!has_saved_memory(image) || !image.has_source() || image.passing() ||
      !std::ranges::all_of(image.memory_files(), is_file)) {
    refuse(answer, errc::invalid_argument,
           "the memory of " + quote(image.name()) + " has no files, or unusable ones");
    return false;
  }
  const auto vm = w.vms_and_nodes.vm(vm_id{image.source().vm_id()});
  if (!vm) {
    refuse(answer, errc::conflict,
           "VM " + quote(image.source().vm()) + " was deleted while its memory was being saved");
    return false;
  }
  const auto& spec = vm->spec();
  auto& memory = *image.mutable_memory();
  if (memory.has_unprepared()) *memory.mutable_unprepared() = bounded_reason(memory.unprepared());
  std::vector<std::uint64_t> sizes;
  for (const auto& file : image.files())
    if (!is_firmware(file)) sizes.push_back(file.disk_bytes());
  std::ranges::sort(sizes);
  memory.mutable_disk_bytes()->Assign(sizes.begin(), sizes.end());
  memory.clear_networks();
  memory.clear_macs();
  memory.clear_addresses();
  for (const auto& nic : vm->nics()) {
    memory.add_networks(nic.network());
    memory.add_macs(nic.mac());
    memory.add_addresses(saved_address_of(nic));
  }
  *memory.mutable_cdroms() = spec.cdroms();
  memory.set_screen(has_screen(spec));
  each_saved_setting([&](const auto& setting, const auto* saved) {
    set_from_text(memory, saved, field_as_text(spec, setting.path().field));
  });
  memory.set_cpu(spec.cpu());
  memory.set_copies(spec.copies());
  memory.set_kernel(spec.qemu().kernel());
  memory.set_initrd(spec.qemu().initrd());
  memory.set_append(spec.qemu().append());
  memory.set_firmware(firmware_number(spec));
  memory.set_first_boot(spec.has_first_boot());
  memory.set_logins(hash_of_logins(spec.first_boot()));
  return true;
}

std::vector<pb::NicSpec> nic_specs_of(const pb::VmSpec& spec, const pb::Image* image) {
  std::vector<pb::NicSpec> nic_specs(spec.nics().begin(), spec.nics().end());
  if (image == nullptr || !has_saved_memory(*image) || !is_of_same_tenant(spec, *image) ||
      std::ranges::any_of(nic_specs,
                          [](const pb::NicSpec& nic_spec) { return !nic_spec.network().empty(); }))
    return nic_specs;
  const auto& networks = image->memory().networks();
  if (networks.size() == 1 && networks[0] == default_network) return nic_specs;
  for (std::size_t n = 0; const auto& network : networks) {
    if (n == nic_specs.size()) nic_specs.emplace_back();
    nic_specs[n++].set_network(network);
  }
  return nic_specs;
}

void inherit_from_saved_memory(const command_context& w, pb::VmSpec& spec, const pb::Image& image) {
  if (w.level() < warm_level || !has_saved_memory(image)) return;
  const auto& memory = image.memory();
  if (spec.vcpus() == 0) spec.set_vcpus(memory.vcpus());
  if (spec.memory_bytes() == 0) spec.set_memory_bytes(memory.memory_bytes());
  if (spec.cpu().empty()) spec.set_cpu(memory.cpu());
  if (spec.copies() == 0) spec.set_copies(memory.copies());
  if (!spec.has_screen() && may_have_screen(spec)) spec.set_screen(memory.screen());
  each_saved_setting([&](const auto& setting, const auto* saved) {
    if (!model::is_set(spec, setting.path()))
      set_from_text(spec, setting.path().field, field_as_text(memory, saved));
  });
  if (spec.cdroms().empty() && is_of_same_tenant(spec, image))
    *spec.mutable_cdroms() = memory.cdroms();
  const auto nic_specs = nic_specs_of(spec, &image);
  spec.mutable_nics()->Assign(nic_specs.begin(), nic_specs.end());
}

bool plan_warm_start(const command_context& w, pb::Vm& vm, const pb::Image& image,
                     start_mode wanted, pb::Answer& answer) {
  if (w.level() < warm_level) return true;
  vm.clear_warm();
  if (!has_saved_memory(image)) return true;
  const auto& memory = image.memory();
  auto& start = *vm.mutable_warm();
  start.set_image(image.name());
  start.set_itself(vm.id() == image.source().vm_id());
  start.set_planned_index(w.applied.value());
  auto why = wanted == start_mode::cold ? make_reason(reason::WARM_NOT_WANTED)
             : !is_of_same_tenant(vm.spec(), image)
                 ? make_reason(reason::WARM_OF_OTHER_TENANT)
                 : warm_spec_mismatch(vm, memory, start.itself());
  if (why.code() == reason::NOTHING && !start.itself() && !memory.prepared()) {
    if (vm.id() == 0) {
      refuse_warm_clone(w, image, answer);
      return false;
    }
    why = not_cloneable_reason(memory);
  }
  if (why.code() != reason::NOTHING) {
    fall_back_to_cold(vm, w.now(), why);
    return true;
  }
  *start.mutable_memory() = memory;
  start.set_ram(image.memory_files(ram_file).hash());
  start.set_devices(image.memory_files(devices_file).hash());
  for (const auto& disk : vm.disks()) start.add_bases(disk.base());
  // An empty seed would add a drive that the saved guest does not have.
  if (!memory.first_boot() && vm.spec().first_boot().ByteSizeLong() == 0)
    vm.mutable_spec()->clear_first_boot();
  if (vm.has_machine()) {
    auto& machine = *vm.mutable_machine();
    machine.set_cpu(memory.machine().cpu());
    if (w.level() >= no_tsx_level) *machine.mutable_cpu_without() = memory.machine().cpu_without();
    machine.set_address_bits(memory.machine().address_bits());
    if (memory.machine().type() != microvm_type) machine.set_type(memory.machine().type());
  }
  return true;
}

void check_warm_start(const command_context& w, pb::Vm& vm, node_id node) {
  if (w.level() < warm_level || !should_start_warm(vm)) return;
  const auto why = warm_start_obstacle(w, vm, node);
  if (why.code() == reason::NOTHING) return;
  // Like every clone that boots, the VM needs a seed to get its own identity.
  if (!vm.warm().itself()) vm.mutable_spec()->mutable_first_boot();
  fall_back_to_cold(vm, w.now(), why);
}

node_id node_for_warm_start(const command_context& w, const pb::Vm& vm,
                            const pb::Decision& decision, const plan_options& options) {
  const auto strategy = vm.spec().placement().strategy();
  const auto* image = should_start_warm(vm) ? find_memory_snapshot(w, vm) : nullptr;
  if (image == nullptr || !options.locations.empty() || decision.candidates().empty() ||
      strategy == pb::STRATEGY_ROUND_ROBIN || strategy == pb::STRATEGY_MANUAL)
    return {};
  const auto& in = w.vms_and_nodes.inventory();
  const auto& holders = image->memory_files(ram_file).nodes();
  // A score below 0 marks a node that the VM should avoid.
  const auto top = decision.candidates(0).score();
  const auto wanted = top >= 0 ? 0.0 : top - memory_locality_margin;
  const pb::NodeScore* best = nullptr;
  for (const auto& c : decision.candidates()) {
    const node_id node{c.node()};
    if (c.score() < wanted ||
        (best != nullptr && c.score() < best->score() - memory_locality_margin))
      break;
    if (!fits(in, vm.spec(), node, options) ||
        warm_node_mismatch(*in.find(node)->info, vm.warm().memory(), in.level).code() !=
            reason::NOTHING)
      continue;
    if (std::ranges::find(holders, c.node()) != holders.end()) return node;
    if (best == nullptr) best = &c;
  }
  return best == nullptr ? node_id{} : node_id{best->node()};
}

bool apply_warm_start_report(const command_context& w, const pb::Vm& vm,
                             const pb::VmReport::One& report) {
  // A new process is a later start, to which the warm start no longer applies.
  if (w.level() >= kept_memory_level && vm.warm().step() == pb::WarmStart::WARM &&
      report.pid() != 0 && report.pid() != vm.pid()) {
    pb::Vm next = vm;
    next.clear_warm();
    w.vms_and_nodes.put_vm(std::move(next));
    return true;
  }
  if (w.level() < warm_level || !should_start_warm(vm)) return false;
  const bool is_about_plan =
      report.has_warm() && report.warm().planned_index() == vm.warm().planned_index();
  const bool has_run = report.phase() == pb::PHASE_RUNNING || report.phase() == pb::PHASE_PAUSED ||
                       report.finished();
  const bool is_cold = is_about_plan && !report.warm().warm();
  // Wait until the guest runs: a clone whose memory is loaded can still fail to get its own
  // identity.
  if (!is_cold && !has_run) return false;
  pb::Vm next = vm;
  if (is_about_plan && !is_cold) {
    end_plan(*next.mutable_warm(), pb::WarmStart::WARM);
    emit_event(
        next, w.now(),
        make_reason(reason::BEGAN_WARM, {vm.warm().itself() ? 1U : 0U}, {vm.warm().image()}));
  } else {
    const bool has_why = is_cold && report.warm().why().code() != reason::NOTHING;
    fall_back_to_cold(
        next, w.now(),
        has_why ? bounded_reason(report.warm().why()) : make_reason(reason::WARM_NOT_TRIED));
  }
  w.vms_and_nodes.put_vm(std::move(next));
  return true;
}

}  // namespace blixard::state
