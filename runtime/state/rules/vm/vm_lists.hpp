// Listings of VMs and of VM names. A listing is produced in steps, from a view of the state taken
// when it began.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "messages/schema/cluster.pb.h"
#include "runtime/describe/reasons.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// Prepares VMs for the caller of a listing. A result is valid until the next call of its function.
class vm_presenter {
 public:
  vm_presenter(const fleet& all, list_options options);

  [[nodiscard]] bool is_visible(const pb::Vm& vm) const {
    return options_.caller_permissions.sees(vm.spec().tenant());
  }
  /// Returns the VM, corrected by what the answering node knows about the VM's node.
  [[nodiscard]] const pb::Vm& shown(const pb::Vm& vm);
  /// Serializes the VM without its events, which only `vm show` returns.
  [[nodiscard]] std::string_view encode(const pb::Vm& vm);

 private:
  const std::shared_ptr<const inventory> inventory_;
  const describe::namer nodes_;
  const list_options options_;
  pb::Vm corrected_, described_;
  std::string serialized_, encoded_;
};

[[nodiscard]] std::unique_ptr<listing> list_vms(const machine::tables& t, const pb::Query& query,
                                                const list_options& options);
[[nodiscard]] std::unique_ptr<listing> search_vms(const machine::tables& t, const pb::Query& query,
                                                  const list_options& options);
[[nodiscard]] std::unique_ptr<listing> list_vm_names(const machine::tables& t,
                                                     const std::string& prefix,
                                                     const permissions& caller);

}  // namespace blixard::state
