// The parts of the `vm` commands that other commands use (internal to the CLI).
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

namespace build {
result vm_create(const invocation& i, const request_context& c);
result vm_set(const invocation& i, const request_context& c);
result vm_list(const invocation& i, const request_context& c);
/// Parses --port and adds the forwarded ports to `spec`.
[[nodiscard]] checked add_ports(const invocation& i, pb::VmSpec& spec);
}  // namespace build

/// Format a VM as one line (vm_line), in full (vm_text), or as a row of a table (vms_text).
[[nodiscard]] std::string vm_line(const pb::Vm& vm, const node_names& names);
[[nodiscard]] std::string vm_text(const pb::Vm& vm, const node_names& names);
[[nodiscard]] std::string vms_text(const pb::VmItems& items, const invocation& list,
                                   std::size_t columns);
[[nodiscard]] json vm_json(const pb::Vm& vm);
/// Returns a function like vm_json() that computes only the keys in `list->fields`, if it names any
/// and all of them exist. `list` may be null.
[[nodiscard]] std::function<json(const pb::Vm&)> vm_renderer(const invocation* list);

/// Returns true for the temporary images that `backup restore` and `vm import` create. Their names
/// are "backup-" or "import-" followed by 16 hex digits.
[[nodiscard]] bool is_temporary_image(std::string_view image);

/// Returns the procedure for `vm create`, or null if one request is enough. Several names, --like
/// and --if-missing require the procedure (vm_create.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_vm_creation(const procedure_plan& plan);
/// Returns the procedure for `vm set`, which applies the changes and reports those that wait for
/// the VM's next start (vm_set.cpp).
[[nodiscard]] std::unique_ptr<procedure> make_vm_update(const procedure_plan& plan);

[[nodiscard]] std::string disks_text(const disk_items& disks, const invocation& inv,
                                     std::size_t columns);
[[nodiscard]] json disks_json(const disk_items& disks);

/// Answers a command that has changed the VM: vm_line(), after what `vm set` has changed, or before
/// how to log in to a new VM.
[[nodiscard]] std::string vm_change_text(const pb::Vm& vm, const invocation& inv);
/// Returns the warnings about a VM that the command has created or changed.
[[nodiscard]] std::vector<std::string> vm_change_warnings(const pb::Vm& vm, const invocation& inv);

}  // namespace blixard::cli
