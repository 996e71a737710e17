// Plans `vm import` (internal to the CLI). From a source and the flags, it derives the VM's spec,
// the files to upload, how the node assembles them into disks, and the report for the user. It does
// no I/O.
#pragma once

#include <cstdint>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/text/ip_address.hpp"
#include "runtime/cli/core/commands.hpp"
#include "runtime/imports/source.hpp"

namespace blixard::cli {

struct import_plan {
  pb::VmSpec spec;                    // without its image
  pb::ForeignVm disks;                // for ImageImport.foreign
  std::vector<imports::layer> files;  // indexed by pb::ForeignFile.place
  pb::ImportReport report;            // if it lists problems, the plan may be incomplete
  struct source_address {
    int nic = 0;
    ip_address address;
    std::string row;  // its item in the report
  };
  std::vector<source_address> addresses;  // for keep_addresses()
};

/// Flags override the source's settings. Fails with invalid_argument if a flag is invalid.
[[nodiscard]] tl::expected<import_plan, error> plan_import(const invocation& i,
                                                           const imports::source& from);

/// Assigns the source's static addresses to those NICs whose network is a LAN with that subnet.
void keep_addresses(import_plan& plan, const pb::NetworkItems& networks);

}  // namespace blixard::cli
