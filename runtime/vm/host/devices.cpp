#include "runtime/vm/host/devices.hpp"

#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "messages/domain/vm_devices.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/uuid.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/device_address.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/guard/shared/qemu_names.hpp"

namespace blixard::vm {
namespace {

namespace fs = std::filesystem;
using nlohmann::json;

constexpr const char* see_manual = "see \"Pass through a USB or PCI device\" in the manual";

/// Returns the path of a CD image, or an empty string if the drive has no image.
std::string file_in_drive(const pb::Vm& vm, const std::string& image, const std::string& data_dir) {
  const auto medium = std::ranges::find(vm.media(), image, &pb::Medium::image);
  return medium == vm.media().end() ? std::string{} : path_of_medium(data_dir, medium->hash());
}

// ------------------------------------------------------------------ passthrough devices

/// Returns an empty string if the file does not exist.
std::string read_first_line(const fs::path& file) {
  const auto text = read_file(file.string()).value_or(std::string{});
  return text.substr(0, text.find('\n'));
}

tl::expected<void, error> check_open(const std::string& name, const std::string& file) {
  if (::access(file.c_str(), R_OK | W_OK) == 0) return {};
  auto why = system_error("device " + name + ": cannot open " + file);
  why.hint = see_manual;
  return tl::unexpected(std::move(why));
}

tl::expected<void, error> check_usb(const std::string& name, const device_address& at,
                                    const std::string& root) {
  const auto three_digits = [](const std::string& n) {
    return std::string(3 - std::min<std::size_t>(n.size(), 3), '0') + n;
  };
  std::error_code failed;
  for (fs::directory_iterator it{root + "/sys/bus/usb/devices", failed}, end; it != end;
       it.increment(failed)) {
    const auto& one = it->path();
    const bool is_it = at.type == device_address::kind::usb_port
                           ? one.filename() == at.bus + "-" + at.port
                           : read_first_line(one / "idVendor") == at.vendor &&
                                 read_first_line(one / "idProduct") == at.product;
    if (is_it)
      return check_open(name, root + "/dev/bus/usb/" +
                                  three_digits(read_first_line(one / "busnum")) + "/" +
                                  three_digits(read_first_line(one / "devnum")));
  }
  return {};
}

/// Returns an empty string if the PCI function is in no IOMMU group.
std::string iommu_group_of(const std::string& function, const std::string& root) {
  std::error_code absent;
  return fs::read_symlink(root + "/sys/bus/pci/devices/" + function + "/iommu_group", absent)
      .filename();
}

tl::expected<void, error> check_function(const std::string& name, const std::string& function,
                                         const std::string& root) {
  const auto reject = [&](errc code, const std::string& why, std::string hint) {
    return tl::unexpected(make_error(code, "device " + name + ": " + why, std::move(hint)));
  };
  const fs::path directory = root + "/sys/bus/pci/devices/" + function;
  std::error_code absent;
  if (!fs::exists(directory, absent))
    return reject(errc::not_found, "this host has no PCI device " + function, "see lspci -D");
  const auto group = iommu_group_of(function, root);
  if (group.empty())
    return reject(errc::unsupported, "this host has no IOMMU for " + function,
                  "turn on VT-d or AMD-Vi in its firmware, and boot it with intel_iommu=on");
  // Some cards use a variant of vfio-pci with a different name.
  const auto driver = fs::read_symlink(directory / "driver", absent).filename().string();
  if (driver.find("vfio") == std::string::npos)
    return reject(errc::invalid_state,
                  function + " has " + (driver.empty() ? "no driver" : "the driver " + driver) +
                      ", not vfio-pci",
                  "driverctl set-override " + function + " vfio-pci");
  return check_open(name, root + "/dev/vfio/" + group);
}

/// Checks the memlock limit. A PCI device can write anywhere in guest memory, so all of it is
/// locked.
tl::expected<void, error> check_locked_memory(const std::string& name, std::uint64_t bytes) {
  rlimit most{};
  if (::getrlimit(RLIMIT_MEMLOCK, &most) != 0 || most.rlim_cur > bytes) return {};
  return tl::unexpected(
      make_error(errc::permission_denied,
                 "device " + name + ": the node may not lock all of the VM's memory (LimitMEMLOCK)",
                 see_manual));
}

// ------------------------------------------------------------------ run-time changes

/// Extracts "disk-scratch" from "disk-scratch" or
/// "/machine/peripheral/disk-scratch/virtio-backend".
std::string device_in(std::string_view qdev) {
  constexpr std::string_view named = "/machine/peripheral/";
  if (qdev.starts_with(named)) qdev.remove_prefix(named.size());
  return std::string{qdev.substr(0, qdev.find('/'))};
}

/// Changes or ejects a CD. The user's request overrides a tray that the guest has locked.
void change_medium(const std::string& drive, const std::string& file, const json& inserted,
                   std::vector<file_command>& steps) {
  const auto name = file.empty() ? file : fdset_path(file);
  if (inserted.value("file", json("")) == name) return;
  json what{{"id", drive}, {"force", true}};
  if (!file.empty())
    what.update({{"filename", name}, {"format", "raw"}, {"read-only-mode", "read-only"}});
  steps.push_back({file.empty() ? "eject" : "blockdev-change-medium",
                   what.dump(),
                   {passed_file::kind::readable, file}});
}

/// Sets a disk's I/O limit. It applies to the guest device only, not to replication or snapshots.
/// Devices in one throttle group share their limit.
void change_limit(const std::string& qdev, const desired_block_state& desired, const json& inserted,
                  std::vector<file_command>& steps) {
  const auto own = desired.own.find(device_in(qdev));
  const auto limit = own == desired.own.end() ? desired.shared : own->second;
  const std::string group = own == desired.own.end() ? "shared" : own->first;
  const bool is_free = limit.iops == 0 && limit.bandwidth == 0;
  if (inserted.value("iops", json{}) == limit.iops &&
      inserted.value("bps", json{}) == limit.bandwidth &&
      (is_free || inserted.value("group", json{}) == group))
    return;
  const json what{{"id", qdev},   {"group", group},         {"iops", limit.iops}, {"iops_rd", 0},
                  {"iops_wr", 0}, {"bps", limit.bandwidth}, {"bps_rd", 0},        {"bps_wr", 0}};
  steps.push_back({"block_set_io_throttle", what.dump()});
}

}  // namespace

std::string path_of_medium(const std::string& data_dir, std::string_view hash) {
  return fs::absolute(data_dir + "/images/" + hex_encode(hash)).lexically_normal().string();
}

tl::expected<void, error> check_host_device(const std::string& name, const std::string& address,
                                            const std::string& root) {
  const auto at = parse_device_address(address);
  if (!at) return tl::unexpected(at.error());
  if (at->type != device_address::kind::pci) return check_usb(name, *at, root);
  for (const auto& function : at->functions)
    if (auto ok = check_function(name, function, root); !ok) return ok;
  return {};
}

void allow_host_device(confinement_plan& plan, const std::string& address,
                       const std::string& root) {
  const auto at = parse_device_address(address);
  if (!at) return;
  plan.readable.insert(plan.readable.end(), {"/sys/bus", "/sys/class", "/sys/devices"});
  if (at->type != device_address::kind::pci) {
    // A USB device gets a new file each time that it is plugged in.
    plan.has_usb = true;
    plan.readable.emplace_back("/run/udev/data");
    plan.writable.emplace_back("/dev/bus/usb");
    return;
  }
  plan.writable.emplace_back("/dev/vfio/vfio");
  for (const auto& function : at->functions)
    if (const auto group = iommu_group_of(function, root); !group.empty())
      plan.writable.push_back("/dev/vfio/" + group);
}

tl::expected<qemu_devices, error> devices_of(const pb::Vm& vm, const launch_context& context) {
  const auto& spec = vm.spec();
  qemu_devices out;
  for (const auto& image : spec.cdroms())
    out.drives.push_back(file_in_drive(vm, image, context.data_dir));
  out.drives_first = spec.cdrom_first();
  out.watchdog = spec.watchdog();
  out.returns_memory = spec.returns_memory();
  for (const auto& name : spec.devices()) {
    if (context.devices == nullptr || !context.devices->contains(name))
      return tl::unexpected(make_error(errc::not_found, "this node has no device " + name));
    const auto& address = context.devices->at(name);
    auto ok = check_host_device(name, address);
    if (ok && address.starts_with("pci:")) ok = check_locked_memory(name, spec.memory_bytes());
    if (!ok) return tl::unexpected(ok.error());
    out.of_host.push_back(address);
  }
  return out;
}

std::optional<desired_block_state> desired_block_state_of(const pb::Vm& vm,
                                                          const std::string& data_dir) {
  const auto& shared = vm.spec().io();
  // The VM may have started with the drives of `next` before the cluster has recorded that start.
  const auto drives = std::max(vm.spec().cdroms_size(), cdroms_of(vm).size());
  if (drives == 0 && !vm.spec().has_io() && std::ranges::none_of(vm.disks(), &pb::Disk::has_io))
    return std::nullopt;
  desired_block_state out;
  for (const auto& image : cdroms_of(vm))
    out.drives.emplace_back(file_in_drive(vm, image, data_dir));
  out.drives.resize(static_cast<std::size_t>(drives), std::string{});
  out.shared = {shared.iops(), shared.bandwidth()};
  for (const auto& disk : vm.disks()) {
    if (!is_limited(disk.io())) continue;
    auto io = shared;
    io.MergeFrom(disk.io());
    const std::string device = !disk.name().empty()   ? device_of_disk(uuid_text(disk.id()))
                               : disk.image().empty() ? "disk-scratch"
                                                      : "disk-disk0";
    out.own[device] = {io.iops(), io.bandwidth()};
  }
  return out;
}

std::vector<file_command> steps_to_apply(const desired_block_state& desired,
                                         std::string_view blocks) {
  std::vector<file_command> out;
  for (const auto& block : json::parse(blocks, nullptr, false)) {
    if (!block.is_object() || !block.value("qdev", json{}).is_string()) continue;
    const auto qdev = block["qdev"].get<std::string>();
    const auto inserted = block.value("inserted", json::object());
    if (!inserted.is_object()) continue;
    const auto device = device_in(qdev);
    if (device.starts_with("disk-") && device != "disk-seed" && !inserted.empty())
      change_limit(qdev, desired, inserted, out);
    for (std::size_t i = 0; i < desired.drives.size(); ++i)
      if (const auto& file = desired.drives[i]; file && device == id_of_drive(i))
        change_medium(device, *file, inserted, out);
  }
  return out;
}

}  // namespace blixard::vm
