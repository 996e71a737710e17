#include "runtime/cli/commands/vm/vm_devices.hpp"

#include <algorithm>
#include <array>

#include "messages/domain/vm_devices.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"

namespace blixard::cli {
namespace {

constexpr std::string_view empty_drive = "none";

/// A field of the spec, with the flag that replaces it and the flag that clears it.
struct device_field {
  std::string_view flag;
  std::string_view opposite;
  int field;
};
constexpr std::array device_fields{
    device_field{"--cdrom", "--no-cdrom", pb::VmSpec::kCdromsFieldNumber},
    device_field{"--boot", {}, pb::VmSpec::kCdromFirstFieldNumber},
    device_field{"--watchdog", "--no-watchdog", pb::VmSpec::kWatchdogFieldNumber},
    device_field{"--return-memory", "--no-return-memory", pb::VmSpec::kReturnsMemoryFieldNumber},
    device_field{"--device", "--no-device", pb::VmSpec::kDevicesFieldNumber}};

bool has_limit_flags(const invocation& i) { return i.has("--iops") || i.has("--bandwidth"); }

using repeated_names = google::protobuf::RepeatedPtrField<std::string>;

std::string names_text(const repeated_names& names) {
  std::string out;
  for (const auto& name : names)
    out += (out.empty() ? "" : ", ") + (name.empty() ? std::string{empty_drive} : printable(name));
  return out;
}

json names_json(const repeated_names& names) {
  return json(std::vector(names.begin(), names.end()));
}

const char* boot_device_name(bool cdrom_first) { return cdrom_first ? "cdrom" : "disk"; }

}  // namespace

bool has_device_flags(const invocation& i) {
  return has_limit_flags(i) ||
         std::ranges::any_of(device_fields, [&](const device_field& f) { return i.has(f.flag); });
}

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
    return refuse("--bandwidth must be from " + format_size(device_limits::bandwidth_min) + " to " +
                      format_size(device_limits::bandwidth_max),
                  "the unit is bytes per second, such as 100M; 0 removes the limit");
  io.set_bandwidth(*bytes);
  return {};
}

build::checked build::fill_devices(const invocation& i, pb::VmSpec& spec) {
  if (i.has("--cdrom")) spec.clear_cdroms();
  for (const auto& name : i.values("--cdrom")) {
    if (!is_dns_label(name))
      return refuse("--cdrom: " + build::quoted(name) + " is not the name of an image",
                    "add the file as an image first: see `help image add`");
    spec.add_cdroms(name == empty_drive ? std::string{} : name);
  }
  for (const auto& name : i.values("--device")) {
    if (!is_dns_label(name))
      return refuse("--device: " + build::quoted(name) + " is not the name of a device",
                    "devices are named in the node settings; `node show NODE` lists them");
    spec.add_devices(name);
  }
  if (const auto first = i.value("--boot")) spec.set_cdrom_first(*first == "cdrom");
  if (i.has("--watchdog")) spec.set_watchdog(true);
  if (i.has("--return-memory")) spec.set_returns_memory(true);
  return has_limit_flags(i) ? fill_limits(i, *spec.mutable_io()) : checked{};
}

build::checked build::mark_device_fields(const invocation& i, pb::VmSet& set) {
  for (const auto& [flag, opposite, field] : device_fields) {
    if (i.has(flag) && i.has(opposite))
      return refuse(std::string{flag} + " and " + std::string{opposite} + " cannot be combined",
                    "use only one of them");
    if (i.has(flag) || i.has(opposite)) set.add_fields(static_cast<std::uint32_t>(field));
  }
  if (!i.has("--eject")) return {};
  if (i.has("--cdrom"))
    return refuse("--cdrom and --eject cannot be combined", "to change the CD, use only --cdrom");
  set.mutable_without()->add_cdroms("any");
  return {};
}

void add_differing_devices(const pb::VmSpec& requested, const pb::VmSpec& existing,
                           std::vector<std::string_view>& flags) {
  const auto add = [&flags](std::string_view flag, bool is_requested, bool matches) {
    if (is_requested && !matches) flags.push_back(flag);
  };
  // An empty drive also matches, because an installer CD is usually ejected after use.
  const auto is_in_drive = [](const std::string& wanted, const std::string& has) {
    return has.empty() || has == wanted;
  };
  add("--cdrom", !requested.cdroms().empty(),
      std::ranges::equal(requested.cdroms(), existing.cdroms(), is_in_drive));
  add("--boot", requested.cdrom_first(), existing.cdrom_first());
  add("--watchdog", requested.watchdog(), existing.watchdog());
  add("--return-memory", requested.returns_memory(), existing.returns_memory());
  add("--device", !requested.devices().empty(),
      std::ranges::is_permutation(requested.devices(), existing.devices()));
  add("--iops", requested.io().has_iops(), requested.io().iops() == existing.io().iops());
  add("--bandwidth", requested.io().has_bandwidth(),
      requested.io().bandwidth() == existing.io().bandwidth());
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
  if (!spec.cdroms().empty())
    to.add("cdrom",
           names_text(spec.cdroms()) + (spec.cdrom_first() ? "; boots from CD first" : ""));
  auto others = spec.devices();
  if (spec.watchdog()) others.Add("watchdog");
  if (spec.returns_memory()) others.Add("memory balloon");
  to.add("devices", names_text(others));
  to.add("devices pending", printable(vm.devices_reason()));
}

json devices_json(const pb::Vm& vm) {
  const auto& spec = vm.spec();
  return {{"cdroms", names_json(spec.cdroms())},   {"boot", boot_device_name(spec.cdrom_first())},
          {"watchdog", spec.watchdog()},           {"return_memory", spec.returns_memory()},
          {"of_host", names_json(spec.devices())}, {"reason", vm.devices_reason()}};
}

std::string next_devices_text(const pb::Vm& vm) {
  if (!vm.next().has_devices()) return {};
  const auto& has = vm.spec();
  const auto& pending = vm.next().devices();
  repeated_names out;
  const auto drives = pending.cdroms_size();
  if (drives != has.cdroms_size())
    out.Add(drives == 0 ? std::string{"no CD drive"}
                        : std::to_string(drives) + (drives == 1 ? " CD drive (" : " CD drives (") +
                              names_text(pending.cdroms()) + ")");
  if (pending.cdrom_first() != has.cdrom_first())
    out.Add(pending.cdrom_first() ? "boot from CD first" : "boot from disk first");
  if (pending.watchdog() != has.watchdog())
    out.Add(pending.watchdog() ? "a watchdog" : "no watchdog");
  if (pending.returns_memory() != has.returns_memory())
    out.Add(pending.returns_memory() ? "a memory balloon" : "no memory balloon");
  return names_text(out);
}

void add_next_devices(const pb::Vm& vm, json& to) {
  if (!vm.next().has_devices()) return;
  const auto& has = vm.spec();
  const auto& pending = vm.next().devices();
  if (pending.cdroms_size() != has.cdroms_size()) to["cdroms"] = names_json(pending.cdroms());
  if (pending.cdrom_first() != has.cdrom_first())
    to["boot"] = boot_device_name(pending.cdrom_first());
  if (pending.watchdog() != has.watchdog()) to["watchdog"] = pending.watchdog();
  if (pending.returns_memory() != has.returns_memory())
    to["return_memory"] = pending.returns_memory();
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
