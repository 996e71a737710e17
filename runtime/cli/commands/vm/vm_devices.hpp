// Formats a VM's CD drives and other devices, and parses and formats disk I/O limits (internal to
// the CLI).
#pragma once

#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

/// The I/O limit flags of `disk set`.
namespace device_flag {

inline constexpr flag_spec iops{.name = "--iops",
                                .value = "N",
                                .help = "maximum disk operations per second; 0 means no limit",
                                .kind = completes::number,
                                .by_default = "0"};
inline constexpr flag_spec bandwidth{
    .name = "--bandwidth",
    .value = "SIZE",
    .help = "maximum disk throughput per second, such as 100M; 0 means no limit",
    .by_default = "0"};

}  // namespace device_flag

namespace build {

/// Parses --iops and --bandwidth, and changes only the limits whose flags are given.
[[nodiscard]] checked fill_limits(const invocation& i, pb::IoLimits& io);

}  // namespace build

/// Returns text such as "500 operations and 20M per second". Empty if there is no limit.
[[nodiscard]] std::string limits_text(const pb::IoLimits& io);
[[nodiscard]] json limits_json(const pb::IoLimits& io);
void add_devices(const pb::Vm& vm, text_fields& to);
/// Describes the CD drives of the VM's next start. Empty if their number does not change.
[[nodiscard]] std::string next_drives_text(const pb::Vm& vm);

[[nodiscard]] std::string devices_text(const pb::Node& node);
[[nodiscard]] json devices_json(const pb::Node& node);

/// Returns "iso" for a CD image, otherwise the format of the image's first file.
[[nodiscard]] std::string format_of(const pb::Image& image);
/// Returns a line that describes a CD image. Empty for other images.
[[nodiscard]] std::string cd_text(const pb::Image& image);
/// Returns null if the image is not a CD.
[[nodiscard]] json cd_json(const pb::Image& image);

}  // namespace blixard::cli
