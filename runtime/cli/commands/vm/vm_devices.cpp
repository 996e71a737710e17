#include "runtime/cli/commands/vm/vm_devices.hpp"

#include <string_view>

#include "messages/domain/vm_devices.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::cli {
namespace {

constexpr std::string_view empty_drive = "none";

using repeated_names = google::protobuf::RepeatedPtrField<std::string>;

std::string names_text(const repeated_names& names) {
  std::string out;
  for (const auto& name : names)
    out += (out.empty() ? "" : ", ") + (name.empty() ? std::string{empty_drive} : printable(name));
  return out;
}

}  // namespace

build::checked build::fill_limits(const invocation& i, pb::IoLimits& io) {
  const auto iops = number_flag(i, "--iops", {0, device_limits::iops}, 0);
  if (!iops) return tl::unexpected(iops.error());
  if (i.has("--iops")) io.set_iops(*iops);
  const auto text = i.value("--bandwidth");
  if (!text) return {};
  const auto bytes = parse_rate(*text);
  if (!bytes) return at_flag("--bandwidth", bytes.error());
  if (*bytes != 0 &&
      (*bytes < device_limits::bandwidth_min || *bytes > device_limits::bandwidth_max))
    return refuse_flag("--bandwidth",
                       "must be from " + format_size(device_limits::bandwidth_min) + " to " +
                           format_size(device_limits::bandwidth_max),
                       "the unit is bytes per second, such as 100M; 0 removes the limit");
  io.set_bandwidth(*bytes);
  return {};
}

// ---------------------------------------------------------------- output

std::string limits_text(const pb::IoLimits& io) {
  if (!is_limited(io)) return {};
  return (io.iops() == 0 ? "" : std::to_string(io.iops()) + " operations") +
         (io.iops() == 0 || io.bandwidth() == 0 ? "" : " and ") +
         (io.bandwidth() == 0 ? "" : format_size(io.bandwidth())) + " per second";
}

json limits_json(const pb::IoLimits& io) {
  return {{"iops", io.iops()}, {"bandwidth", io.bandwidth()}};
}

void add_devices(const pb::Vm& vm, text_fields& to) {
  const auto& spec = vm.spec();
  std::string limited = limits_text(spec.io());
  for (const auto& disk : vm.disks())
    if (is_limited(disk.io()))
      limited += (limited.empty() ? "disk " : "; disk ") +
                 (disk.name().empty() ? spec.name() : disk.name()) + ": " + limits_text(disk.io());
  to.add("disk limits", limited);
  to.add("cdrom", names_text(spec.cdroms()));
  to.add("devices pending", printable(vm.devices_reason()));
}

std::string next_drives_text(const pb::Vm& vm) {
  const auto& drives = vm.next().devices().cdroms();
  if (!vm.next().has_devices() || drives.size() == vm.spec().cdroms_size()) return {};
  if (drives.empty()) return "no CD drive";
  return std::to_string(drives.size()) + (drives.size() == 1 ? " CD drive (" : " CD drives (") +
         names_text(drives) + ")";
}

std::string devices_text(const pb::Node& node) {
  repeated_names out;
  for (const auto& device : node.devices()) out.Add(device.name() + "=" + device.address());
  return names_text(out);
}

json devices_json(const pb::Node& node) {
  json out = json::array();
  for (const auto& device : node.devices())
    out.push_back({{"name", device.name()}, {"address", device.address()}});
  return out;
}

std::string format_of(const pb::Image& image) {
  return image.has_cd() ? "iso" : image.files(0).format();
}

std::string cd_text(const pb::Image& image) {
  if (!image.has_cd()) return {};
  const auto& cd = image.cd();
  const char* starts = cd.bios() && cd.uefi() ? "boots with BIOS or UEFI"
                       : cd.bios()            ? "boots with BIOS"
                       : cd.uefi()            ? "boots with UEFI"
                                              : "does not boot";
  return std::string{"a CD that "} + starts + "; use it with --cdrom" +
         (cd.is_disk_too() ? " or --image\n" : "\n");
}

json cd_json(const pb::Image& image) {
  if (!image.has_cd()) return nullptr;
  return {{"bios", image.cd().bios()},
          {"uefi", image.cd().uefi()},
          {"disk_too", image.cd().is_disk_too()}};
}

}  // namespace blixard::cli
