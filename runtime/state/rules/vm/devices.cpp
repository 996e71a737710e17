// See devices.hpp.
#include "runtime/state/rules/vm/devices.hpp"

#include <algorithm>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "messages/domain/firmware.hpp"
#include "messages/domain/image_holders.hpp"
#include "messages/domain/levels.hpp"
#include "messages/domain/vm_devices.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/state/core/level.hpp"
#include "runtime/state/core/reasons.hpp"
#include "runtime/state/core/text.hpp"
#include "runtime/state/core/vm_files.hpp"
#include "runtime/state/placement/feasibility.hpp"
#include "runtime/state/rules/data/images.hpp"
#include "runtime/state/rules/vm/allowed.hpp"
#include "runtime/state/rules/vm/spec.hpp"
#include "runtime/state/rules/vm/vm_set.hpp"
#include "runtime/state/tables/namesakes.hpp"
#include "runtime/state/tables/required_permissions.hpp"

namespace blixard::state {
namespace {

tl::unexpected<error> invalid_devices(std::string message, std::string hint = {}) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

/// Formats a command for a hint, such as "`vm stop web`".
std::string device_hint_command(const pb::VmSpec& vm, std::string_view verb,
                                std::string_view flag = {}) {
  return "`vm " + std::string{verb} + " " + vm.name() +
         (vm.tenant() == default_tenant ? "" : " --tenant " + vm.tenant()) +
         (flag.empty() ? "" : " " + std::string{flag}) + "`";
}

/// Returns why node `n` cannot provide the device, or an empty reason if it can. `holder` is the VM
/// as the inventory currently counts it (its own reservation is not a conflict), or null.
reason device_obstacle(const inventory& in, const node_usage& n, const std::string& device,
                       const pb::Vm* holder) {
  const auto& offered = n.info->devices();
  if (std::ranges::find(offered, device, &pb::HostDevice::name) == offered.end())
    return make_reason(reason::LACKS_DEVICE, {}, {device});
  const bool is_held_by_vm = holder != nullptr && reserved_node_of(*holder) == n.id &&
                             std::ranges::count(holder->spec().devices(), device) != 0;
  const bool is_free = in.group_count(device_name(device), n.id) <= (is_held_by_vm ? 1U : 0U);
  return is_free ? reason{} : make_reason(reason::DEVICE_TAKEN, {}, {device});
}

reason first_device_obstacle(const inventory& in, const node_usage& n, const pb::VmSpec& spec,
                             const pb::Vm* holder) {
  for (const auto& device : spec.devices())
    if (auto why = device_obstacle(in, n, device, holder); why.code() != reason::NOTHING)
      return why;
  return {};
}

/// Searches the nodes in `locations`, or all nodes if `locations` is empty.
template <class Locations>
bool some_node_has_devices(const inventory& in, const Locations& locations, const pb::VmSpec& spec,
                           const pb::Vm* holder) {
  bool found = false;
  in.nodes.for_each_from(node_id{}, [&](const node_usage& n) {
    found = !n.info->removed() &&
            (locations.empty() || std::ranges::count(locations, n.id.value()) != 0) &&
            first_device_obstacle(in, n, spec, holder).code() == reason::NOTHING;
    return !found;
  });
  return found;
}

/// Handles a change to the host devices of a stopped VM. Refuses the change if no eligible node has
/// the devices free, and unassigns the VM if its current node cannot provide them.
bool check_node_for_devices(const command_context& w, const pb::Vm& old, pb::Vm& next,
                            pb::Answer& answer) {
  const auto& in = w.vms_and_nodes.inventory();
  const auto* node = in.find(node_id{old.node()});
  const auto why = node == nullptr ? reason{} : first_device_obstacle(in, *node, next.spec(), &old);
  if (next.spec().devices().empty() || (node != nullptr && why.code() == reason::NOTHING))
    return true;
  const auto locations = locations_of(next, in);
  if (!some_node_has_devices(in, locations, next.spec(), &old)) {
    refuse(
        answer, errc::unplaceable,
        std::string{"no node"} + (locations.empty() ? "" : " with a replica of its disk") +
            " has the host devices for VM " + quote(old.spec().name()) + " free",
        locations.empty()
            ? "`node show NODE` lists a node's devices"
            : "`node show NODE` lists a node's devices; migrate the VM to a suitable node first");
    return false;
  }
  if (node != nullptr)
    leave_unsuitable_node(w, next, because(make_reason(reason::MAY_NOT_STAY, {old.node()}), why));
  return true;
}

/// Makes a VM without an operating system boot from its first bootable CD. Prefers UEFI if the CD
/// supports both kinds of firmware, so that the installed system uses UEFI too.
bool decide_cd_boot(const command_context& w, pb::VmSpec& spec, pb::Answer& answer) {
  spec.clear_boots_from_cd();
  if (spec.boots_own_disk()) return true;
  const pb::Image* incompatible = nullptr;
  for (const auto& name : spec.cdroms()) {
    const auto* image = find_readable_image(w, name, spec.tenant());
    if (image == nullptr || !(image->cd().bios() || image->cd().uefi())) continue;
    if (spec.firmware() == pb::FIRMWARE_UNKNOWN && image->cd().uefi())
      spec.set_firmware(pb::FIRMWARE_UEFI);
    if (is_uefi(spec) ? image->cd().uefi() : image->cd().bios()) {
      spec.set_boots_from_cd(true);
      spec.set_boots_own_disk(true);
      return true;
    }
    incompatible = image;
  }
  if (incompatible == nullptr) return true;
  refuse(answer, errc::unsupported,
         "image " + quote(incompatible->name()) + " boots only with " +
             (is_uefi(spec) ? "a BIOS" : "UEFI"),
         is_uefi(spec) ? "use --firmware bios" : "use --firmware uefi");
  return false;
}

/// If a VM that has booted its node's Linux kernel is set to boot from a CD, marks it as having its
/// own operating system. The system that the CD installs then still boots after the CD is ejected.
void update_cd_boot(const command_context& w, pb::VmSpec& spec) {
  if (spec.boots_own_disk() || !may_boot_cd(spec)) return;
  for (const auto& name : spec.cdroms())
    if (const auto* image = find_readable_image(w, name, spec.tenant());
        image != nullptr && (is_uefi(spec) ? image->cd().uefi() : image->cd().bios())) {
      spec.set_boots_from_cd(true);
      spec.set_boots_own_disk(true);
    }
}

void drop_unavailable_devices(const command_context& w, pb::VmSpec& spec) {
  for (auto& name : *spec.mutable_cdroms())
    if (const auto* image = find_readable_image(w, name, spec.tenant());
        image == nullptr || !image->has_cd() || (w.level() >= adoption_level && is_lost(*image)))
      name.clear();
  if (!spec.devices().empty() &&
      !some_node_has_devices(w.vms_and_nodes.inventory(), std::set<std::uint64_t>{}, spec, nullptr))
    spec.clear_devices();
}

/// Fills in Vm.media with the files of the images in the VM's drives. Returns false and sets the
/// error in `answer` if an image does not exist or is not a CD.
bool load_drives(const command_context& w, pb::Vm& vm, pb::Answer& answer) {
  google::protobuf::RepeatedPtrField<pb::Medium> had;
  had.Swap(vm.mutable_media());
  for (const auto& name : vm.spec().cdroms()) {
    if (name.empty() || std::ranges::count(vm.media(), name, &pb::Medium::image) != 0) continue;
    // Keep a CD that is already in a drive: an admin may have inserted an image that this caller is
    // not allowed to see.
    if (const auto kept = std::ranges::find(had, name, &pb::Medium::image); kept != had.end()) {
      *vm.add_media() = *kept;
      continue;
    }
    const auto* image = find_readable_image(w, name, vm.spec().tenant());
    if (image == nullptr) {
      if (w.level() < tenant_names_level)
        refuse(answer, errc::not_found, "there is no image " + quote(name), "see `image list`");
      else
        refuse_image_for_vm(w, name, answer);
      return false;
    }
    if (!image->has_cd()) {
      refuse(answer, errc::invalid_argument, "image " + quote(name) + " is a disk, not a CD",
             "a CD drive requires an image in iso format: see `image list`");
      return false;
    }
    if (!check_not_lost(w, *image, answer)) return false;
    auto& medium = *vm.add_media();
    medium.set_image(name);
    medium.set_hash(image->files(0).hash());
  }
  return true;
}

}  // namespace

tl::expected<void, error> check_limits(const pb::IoLimits& io) {
  if (io.iops() > device_limits::iops)
    return invalid_devices("--iops is " + std::to_string(io.iops()) + ", at most " +
                           std::to_string(device_limits::iops));
  if (io.bandwidth() == 0 || (io.bandwidth() >= device_limits::bandwidth_min &&
                              io.bandwidth() <= device_limits::bandwidth_max))
    return {};
  return invalid_devices("--bandwidth is " + format_size(io.bandwidth()) + ", must be " +
                             format_size(device_limits::bandwidth_min) + " to " +
                             format_size(device_limits::bandwidth_max),
                         "the value is in bytes per second, such as 100M; 0 removes the limit");
}

bool has_devices(const pb::VmSpec& spec) {
  return !spec.cdroms().empty() || spec.watchdog() || !spec.devices().empty() ||
         spec.returns_memory() || spec.cdrom_first() || is_limited(spec.io());
}

tl::expected<void, error> check_devices(const pb::VmSpec& spec) {
  if (spec.backend() == pb::BACKEND_PROCESS && has_devices(spec))
    return invalid_devices("a process has no drives, disks or other devices",
                           "these flags require the qemu backend");
  if (spec.cdroms_size() > device_limits::drives)
    return invalid_devices("a VM can have at most " + std::to_string(device_limits::drives) +
                           " CD drives");
  if (spec.devices_size() > device_limits::of_host)
    return invalid_devices("a VM can have at most " + std::to_string(device_limits::of_host) +
                           " host devices");
  std::set<std::string_view> named;
  for (const auto& device : spec.devices()) {
    if (!is_dns_label(device)) return invalid_devices("device " + quote(device) + name_rule);
    if (!named.insert(device).second)
      return invalid_devices("device " + quote(device) + " is given twice");
  }
  if (!spec.devices().empty() && spec.on_host_stop() == pb::HOST_STOP_SUSPEND)
    return invalid_devices("a VM with a host device cannot be suspended",
                           "use --on-host-stop migrate or --on-host-stop shutdown");
  return check_limits(spec.io());
}

// ---------------------------------------------------------------- new and undeleted VMs

bool set_up_vm_devices(const command_context& w, const pb::Image& image, pb::Vm& vm,
                       pb::Answer& answer) {
  if (w.level() < devices_level) return true;
  if (image.passing()) drop_unavailable_devices(w, *vm.mutable_spec());
  return load_drives(w, vm, answer) &&
         (image.passing() || decide_cd_boot(w, *vm.mutable_spec(), answer));
}

bool eject_deleted_cds(const command_context& w, pb::Vm& vm) {
  auto& media = *vm.mutable_media();
  const int had = media.size();
  for (int i = had; i-- > 0;) {
    const std::string name = media[i].image();
    const auto is_same = [&](const pb::Image& cd) { return cd.files(0).hash() == media[i].hash(); };
    if (!namesakes_in(std::get<image_table>(w.tables.all), name, is_same).empty()) continue;
    std::ranges::replace(*vm.mutable_spec()->mutable_cdroms(), name, std::string{});
    if (vm.next().has_devices())
      std::ranges::replace(*vm.mutable_next()->mutable_devices()->mutable_cdroms(), name,
                           std::string{});
    media.DeleteSubrange(i, 1);
  }
  return media.size() != had;
}

bool check_not_in_drive(const command_context& w, const pb::Image& image, pb::Answer& answer) {
  // If another tenant has the same file under that name, its VMs keep their CD.
  const auto is_twin = [&image](const pb::Image& other) {
    return &other != &image && other.files(0).hash() == image.files(0).hash();
  };
  const bool has_twin =
      !namesakes_in(std::get<image_table>(w.tables.all), image.name(), is_twin).empty();
  std::vector<vm_id> users;
  for (const auto id : w.vms_and_nodes.by<image_index>().in_drive(image))
    if (!has_twin || w.vms_and_nodes.vm(id)->spec().tenant() == tenant_of(image))
      users.push_back(id);
  if (users.empty()) return true;
  const auto user = w.vms_and_nodes.vm(*users.begin());
  const auto in_use = "image " + quote(image.name()) + " is in use: ";
  const auto more = users.size() == 1 ? "" : " and " + std::to_string(users.size() - 1) + " more";
  if (w.tables.caller_permissions.sees(user->spec().tenant()))
    refuse(answer, errc::invalid_state,
           in_use + "it is in a drive of VM " + quote(user->spec().name()) + more,
           device_hint_command(user->spec(), "set", "--eject") + " ejects it");
  else
    refuse(answer, errc::invalid_state, in_use + "it is in a drive of another tenant's VM");
  return false;
}

// ---------------------------------------------------------------- vm set, disk set

void change_limits(pb::IoLimits& to, const pb::IoLimits& given) {
  to.MergeFrom(given);
  if (to.iops() == 0) to.clear_iops();
  if (to.bandwidth() == 0) to.clear_bandwidth();
}

bool apply_device_changes(const command_context& w, const pb::Vm& old, const pb::VmSpec& before,
                          pb::Vm& next, pb::Answer& answer) {
  // A guest that resumes from saved or migrated memory would not notice that the CD has changed.
  if (!std::ranges::equal(before.cdroms(), next.spec().cdroms()) &&
      !check_allowed(operation::set_cd, old, w.level(), answer))
    return false;
  if (!load_drives(w, next, answer)) return false;
  update_cd_boot(w, *next.mutable_spec());
  return std::ranges::equal(before.devices(), next.spec().devices()) ||
         (check_hardware_may_change(old, w.level(), answer) &&
          check_node_for_devices(w, old, next, answer));
}

void defer_device_changes(const pb::VmSpec& current, pb::VmSpec& requested, pb::VmNext& later) {
  if (current.cdroms_size() == requested.cdroms_size() &&
      current.watchdog() == requested.watchdog() &&
      current.cdrom_first() == requested.cdrom_first() &&
      current.returns_memory() == requested.returns_memory())
    return;
  auto& deferred = *later.mutable_devices();
  *deferred.mutable_cdroms() = requested.cdroms();
  deferred.set_watchdog(requested.watchdog());
  deferred.set_cdrom_first(requested.cdrom_first());
  deferred.set_returns_memory(requested.returns_memory());
  while (requested.cdroms_size() > current.cdroms_size()) requested.mutable_cdroms()->RemoveLast();
  while (requested.cdroms_size() < current.cdroms_size()) requested.add_cdroms();
  requested.set_watchdog(current.watchdog());
  requested.set_cdrom_first(current.cdrom_first());
  requested.set_returns_memory(current.returns_memory());
}

// ---------------------------------------------------------------- reports

bool apply_device_report(const command_context& w, const pb::Vm& vm,
                         const pb::VmReport::One& report) {
  if (w.level() < devices_level) return false;
  const bool has_fired = report.watchdog_ms() != 0 && report.watchdog_ms() != vm.watchdog_ms();
  auto why = bounded(report.devices_reason(), limits::reason_max_bytes);
  if (!has_fired && why == vm.devices_reason()) return false;
  pb::Vm next = vm;
  next.set_devices_reason(std::move(why));
  if (has_fired) {
    next.set_watchdog_ms(report.watchdog_ms());
    emit_observation(next, w.now(), make_reason(reason::WATCHDOG_FIRED));
    begin_outage(next, w.now(), make_reason(reason::WATCHDOG_FIRED), w.time_ms);
  }
  w.vms_and_nodes.put_vm(std::move(next));
  return true;
}

}  // namespace blixard::state
