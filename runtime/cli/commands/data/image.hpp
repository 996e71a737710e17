// The parts of the `image` commands that procedures and other commands use (internal to the CLI).
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tl/expected.hpp>

#include "messages/domain/provenance.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/names.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"

namespace blixard::cli {

/// Builds the import request of `image add`, without an upload id.
[[nodiscard]] tl::expected<pb::ImageImport, error> image_to_add(const invocation& i);

[[nodiscard]] json image_json(const pb::Image& image);

/// Parses VM@NAME as a snapshot in the command's tenant, or TENANT/VM@NAME as a snapshot in that
/// tenant. Returns nullopt for any other text.
[[nodiscard]] std::optional<snapshot_name> parse_snapshot_arg(const invocation& i,
                                                              std::string_view text);

[[nodiscard]] std::unique_ptr<procedure> make_image_add(const procedure_plan& plan);

/// Returns the space that deleting the image would free on its first node.
[[nodiscard]] std::uint64_t space_of(const pb::Image& image);

/// Adds what made a snapshot or a backup to its JSON. `Copy` is as for is_suspect().
template <class Copy>
[[nodiscard]] json with_provenance(json out, const Copy& copy) {
  out["blixard_version"] = copy.provenance().blixard();
  out["qemu_version"] = copy.provenance().qemu();
  out["vm_stopped"] = copy.stopped();
  out["suspect"] = is_suspect(copy);
  return out;
}

}  // namespace blixard::cli
