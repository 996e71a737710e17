// What the procedures about images need of the noun (INTERNAL to the command line).
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/names.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// What `image add` asks a node for; without an upload yet.
[[nodiscard]] tl::expected<pb::ImageImport, error> image_to_add(const invocation& i);

[[nodiscard]] json image_json(const pb::Image& image);

/// VM@NAME is a snapshot of the command's tenant, TENANT/VM@NAME one of that tenant. Nothing: the
/// text is neither.
[[nodiscard]] std::optional<snapshot_name> snapshot_meant(const invocation& i,
                                                          std::string_view text);

[[nodiscard]] std::unique_ptr<procedure> make_image_add(const procedure_plan& plan);

}  // namespace blixard::cli
