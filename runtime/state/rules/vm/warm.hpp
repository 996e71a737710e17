// Warm starts: a VM starts from the memory saved in a snapshot instead of booting. Either the
// original VM resumes, or a clone starts from the same memory.
//
//   snapshot create --memory ─► Image.memory: the configuration that the memory requires
//   vm create --image, snapshot restore ─► Vm.warm: PLANNED ─► node report ─► WARM
//                                                      └─ any mismatch ─────► COLD, with a reason
//
// Saved memory is consistent only with the disks of the same moment. A warm start is therefore
// planned only when the disks are created from the same snapshot, and only for one start: the plan
// ends as soon as a guest has run or may have run. Booting is always safe, so a mismatch is not an
// error. The state machine checks what it can, so that the command can report a cold start
// immediately; the node makes the final decision (runtime/vm).
#pragma once

#include <cstdint>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// If a new snapshot includes memory, records the configuration of its source VM in Image.memory.
/// Returns false and sets the error in `answer` if the memory files are invalid or the VM is
/// deleted.
[[nodiscard]] bool record_memory_config(const command_context& w, pb::Image& image,
                                        pb::Answer& answer);

/// Returns the NICs of a new VM with this spec. If the spec names no network and the image has
/// saved memory, the NICs use the networks of the image's source VM.
[[nodiscard]] std::vector<pb::NicSpec> nic_specs_of(const pb::VmSpec& spec, const pb::Image* image);
/// If the image has saved memory, fills the unset fields of the spec from the image's source VM.
void inherit_from_saved_memory(const command_context& w, pb::VmSpec& spec, const pb::Image& image);

enum class start_mode : bool { warm_if_possible, cold };

/// Decides whether the next start is warm or cold. Call it right after the VM's disks were set to
/// be created from `image`. Returns false and sets the error in `answer` if the VM is new and the
/// saved memory was not prepared for cloning.
[[nodiscard]] bool plan_warm_start(const command_context& w, pb::Vm& vm, const pb::Image& image,
                                   start_mode wanted, pb::Answer& answer);
/// Call it before the VM is assigned to `node`. Turns a planned warm start into a cold one if the
/// snapshot, the spec, the disks or the node no longer match.
void check_warm_start(const command_context& w, pb::Vm& vm, node_id node);

/// Returns the best candidate that can resume the saved memory, but prefers one that already has
/// the memory files and is not much fuller. Returns no node if no candidate qualifies or no warm
/// start is planned.
[[nodiscard]] node_id node_for_warm_start(const command_context& w, const pb::Vm& vm,
                                          const pb::Decision& decision,
                                          const plan_options& options);

/// Records from a node's report whether the start was warm or cold. Returns true if the stored VM
/// was changed.
[[nodiscard]] bool apply_warm_start_report(const command_context& w, const pb::Vm& vm,
                                           const pb::VmReport::One& report);

}  // namespace blixard::state
