// What a source and the flags of `vm import` come to: the VM, the files to upload and what a node
// makes of them, and the report that says so. Pure (INTERNAL).
#pragma once

#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/commands.hpp"
#include "runtime/imports/source.hpp"

namespace blixard::cli {

struct import_plan {
  pb::VmSpec spec;                    // without its image
  pb::ForeignVm disks;                // as ImageImport has them
  std::vector<imports::layer> files;  // by pb::ForeignFile.place
  pb::ImportReport report;            // with a problem, the rest may be incomplete
};

/// The flags go before what the source says. Errors: invalid_argument, of the flags.
[[nodiscard]] tl::expected<import_plan, error> plan_import(const invocation& i,
                                                           const imports::source& from);

}  // namespace blixard::cli
