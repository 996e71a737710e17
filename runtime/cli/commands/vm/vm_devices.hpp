// The flags for a VM's CD drives, other devices and disk I/O limits, and the functions that parse
// and format them (internal to the CLI).
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

namespace device_flag {

inline constexpr flag_spec cdrom{
    .name = "--cdrom",
    .value = "IMAGE",
    .help = "add a CD drive with this ISO image, or `none` for an empty drive",
    .kind = completes::listed,
    .repeated = true,
    .choices = "image"};
inline constexpr flag_spec set_cdrom{
    .name = "--cdrom",
    .value = "IMAGE",
    .help = "ISO image for each CD drive, in drive order, or `none` for an empty drive",
    .kind = completes::listed,
    .repeated = true,
    .choices = "image"};
inline constexpr flag_spec eject{.name = "--eject", .help = "eject all CDs"};
inline constexpr flag_spec no_cdrom{.name = "--no-cdrom", .help = "remove all CD drives"};
inline constexpr flag_spec boot{.name = "--boot",
                                .value = "FIRST",
                                .help = "device to boot from first [disk]",
                                .kind = completes::choice,
                                .choices = "disk|cdrom"};
inline constexpr flag_spec watchdog{
    .name = "--watchdog", .help = "add a watchdog device that resets the VM if the guest hangs"};
inline constexpr flag_spec no_watchdog{.name = "--no-watchdog",
                                       .help = "remove the watchdog device"};
inline constexpr flag_spec return_memory{
    .name = "--return-memory",
    .help = "return memory that the guest frees to the host (balloon device)"};
inline constexpr flag_spec no_return_memory{.name = "--no-return-memory",
                                            .help = "stop returning freed memory to the host"};
inline constexpr flag_spec device{
    .name = "--device",
    .value = "NAME",
    .help = "pass through the host USB or PCI device that has this name in the node settings",
    .kind = completes::name,
    .repeated = true};
inline constexpr flag_spec no_device{.name = "--no-device",
                                     .help = "remove all passthrough devices"};
inline constexpr flag_spec iops{.name = "--iops",
                                .value = "N",
                                .help = "maximum disk operations per second; 0 means no limit [0]"};
inline constexpr flag_spec bandwidth{
    .name = "--bandwidth",
    .value = "SIZE",
    .help = "maximum disk throughput per second, such as 100M; 0 means no limit [0]"};

}  // namespace device_flag

/// Returns true if `vm create` has a device or I/O limit flag. Nodes of earlier releases do not
/// support these flags.
[[nodiscard]] bool has_device_flags(const invocation& i);

namespace build {

/// Both functions change only the fields whose flags are given.
[[nodiscard]] checked fill_limits(const invocation& i, pb::IoLimits& io);
[[nodiscard]] checked fill_devices(const invocation& i, pb::VmSpec& spec);
/// Adds to `set` the device fields that `vm set` replaces, and the request to eject CDs.
[[nodiscard]] checked mark_device_fields(const invocation& i, pb::VmSet& set);

}  // namespace build

/// Adds to `flags` the device flags whose requested values differ from the existing VM.
void add_differing_devices(const pb::VmSpec& requested, const pb::VmSpec& existing,
                           std::vector<std::string_view>& flags);

/// Returns text such as "500 operations and 20M per second". Empty if there is no limit.
[[nodiscard]] std::string limits_text(const pb::IoLimits& io);
[[nodiscard]] json limits_json(const pb::IoLimits& io);
void add_devices(const pb::Vm& vm, text_fields& to);
[[nodiscard]] json devices_json(const pb::Vm& vm);
/// Lists the device changes that take effect at the VM's next start. Empty if there are none.
[[nodiscard]] std::string next_devices_text(const pb::Vm& vm);
void add_next_devices(const pb::Vm& vm, json& to);

[[nodiscard]] std::string devices_text(const pb::Node& node);
[[nodiscard]] json devices_json(const pb::Node& node);

/// Returns "iso" for a CD image, otherwise the format of the image's first file.
[[nodiscard]] std::string format_of(const pb::Image& image);
/// Returns a line that describes a CD image. Empty for other images.
[[nodiscard]] std::string cd_text(const pb::Image& image);
/// Returns null if the image is not a CD.
[[nodiscard]] json cd_json(const pb::Image& image);

}  // namespace blixard::cli
