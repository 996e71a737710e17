// The drives and other devices of a VM and the limits of disks: their flags, and how they are shown
// (INTERNAL).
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

inline constexpr flag_spec cdrom{.name = "--cdrom",
                                 .value = "IMAGE",
                                 .help = "a CD drive with this image in it; none: an empty drive",
                                 .kind = completes::listed,
                                 .repeated = true,
                                 .choices = "image"};
inline constexpr flag_spec other_cdrom{
    .name = "--cdrom",
    .value = "IMAGE",
    .help = "what is in its CD drives from now on, in their order; none: nothing",
    .kind = completes::listed,
    .repeated = true,
    .choices = "image"};
inline constexpr flag_spec eject{.name = "--eject", .help = "take all CDs out of its drives"};
inline constexpr flag_spec no_cdrom{.name = "--no-cdrom", .help = "remove its CD drives"};
inline constexpr flag_spec boot{.name = "--boot",
                                .value = "FIRST",
                                .help = "where it looks for a system first [disk]",
                                .kind = completes::choice,
                                .choices = "disk|cdrom"};
inline constexpr flag_spec watchdog{.name = "--watchdog",
                                    .help = "a watchdog device, which resets a guest that hangs"};
inline constexpr flag_spec no_watchdog{.name = "--no-watchdog", .help = "undo --watchdog"};
inline constexpr flag_spec return_memory{.name = "--return-memory",
                                         .help = "memory that its guest frees is free on the host"};
inline constexpr flag_spec no_return_memory{.name = "--no-return-memory",
                                            .help = "undo --return-memory"};
inline constexpr flag_spec device{.name = "--device",
                                  .value = "NAME",
                                  .help = "a USB or PCI device that nodes have under this name",
                                  .kind = completes::name,
                                  .repeated = true};
inline constexpr flag_spec no_device{.name = "--no-device",
                                     .help = "give back all devices of its node"};
inline constexpr flag_spec iops{
    .name = "--iops", .value = "N", .help = "at most N reads and writes a second; 0: any [0]"};
inline constexpr flag_spec bandwidth{
    .name = "--bandwidth",
    .value = "SIZE",
    .help = "at most so much read and written a second; 0: any [0]"};

}  // namespace device_flag

/// Of `vm create`: members of earlier releases do not know one of its flags.
[[nodiscard]] bool has_device_flags(const invocation& i);

namespace build {

/// Only what is given.
[[nodiscard]] checked fill_limits(const invocation& i, pb::IoLimits& io);
[[nodiscard]] checked fill_devices(const invocation& i, pb::VmSpec& spec);
/// Which fields `vm set` gives anew, and that it ejects.
[[nodiscard]] checked name_devices(const invocation& i, pb::VmSet& set);

}  // namespace build

/// Adds the flags by which a VM that is there lacks what was asked for.
void add_differing_devices(const pb::VmSpec& asked, const pb::VmSpec& there,
                           std::vector<std::string_view>& flags);

/// "500 operations and 20M a second"; empty: there is no limit.
[[nodiscard]] std::string limits_text(const pb::IoLimits& io);
[[nodiscard]] json limits_json(const pb::IoLimits& io);
void add_devices(const pb::Vm& vm, text_fields& to);
[[nodiscard]] json devices_json(const pb::Vm& vm);
/// What its next start brings; empty: nothing.
[[nodiscard]] std::string next_devices_text(const pb::Vm& vm);
void add_next_devices(const pb::Vm& vm, json& to);

[[nodiscard]] std::string devices_text(const pb::Node& node);
[[nodiscard]] json devices_json(const pb::Node& node);

/// "iso", or that of its first file.
[[nodiscard]] std::string format_of(const pb::Image& image);
/// A line about a CD; empty: it is none.
[[nodiscard]] std::string cd_text(const pb::Image& image);
/// Null: it is none.
[[nodiscard]] json cd_json(const pb::Image& image);

}  // namespace blixard::cli
