// Starts from the memory of a snapshot: a guest that has booted once goes on, or is copied.
//
//   snapshot create --memory ─► Image.memory: what it fits
//   vm create --image, snapshot restore ─► Vm.warm: PLANNED ─► its node's report ─► WARM
//                                                      └─ anything does not fit ──► COLD, and why
//
// A memory belongs to disks of one moment. So it is planned only together with disks that begin as
// the same snapshot, and for one start: the plan ends when a guest has run, and wherever one may
// have. Booting is always right, so what does not fit is no error. The state compares what it
// knows, so that a command can say so at once; the node has the last word (runtime/vm).
#pragma once

#include <cstdint>
#include <vector>

#include "messages/schema/cluster.pb.h"
#include "runtime/state/placement/placement.hpp"
#include "runtime/state/tables/tables.hpp"

namespace blixard::state {

/// From there on a snapshot can have its guest's memory.
inline constexpr std::uint32_t warm_level = 2;

/// Of a new snapshot with a memory: adds what the cluster knows of its VM. False: the answer says
/// why it is of no use.
[[nodiscard]] bool describe_memory(const at_work& w, pb::Image& image, pb::Answer& answer);

/// The cards of a new VM of that spec. Where it names no network, they are on those of the VM whose
/// memory the image has.
[[nodiscard]] std::vector<pb::NicSpec> cards_of(const pb::VmSpec& spec, const pb::Image* image);
/// What the spec leaves open becomes as the VM had it whose memory the image has, if it has one.
void take_template(const at_work& w, pb::VmSpec& spec, const pb::Image& image);

enum class warmth : bool { if_it_fits, cold };

/// The VM's disks have just begun as that image: says what its next start begins from. False: it is
/// a new VM, and the answer says why it cannot be a copy.
[[nodiscard]] bool plan_warm_start(const at_work& w, pb::Vm& vm, const pb::Image& image,
                                   warmth wanted, pb::Answer& answer);
/// The VM is about to be given to that node: its start becomes cold if anything has changed.
void check_warm_start(const at_work& w, pb::Vm& vm, node_id node);

/// Of the candidates that can run the VM's memory the best one; or one that has the files, and is
/// not much fuller. None: no candidate can, or no memory is planned.
[[nodiscard]] node_id with_memory(const at_work& w, const pb::Vm& vm, const pb::Decision& decision,
                                  const plan_options& options);

/// What a report says of the VM's start. True: the VM was stored anew.
[[nodiscard]] bool hear_of_warm_start(const at_work& w, const pb::Vm& vm,
                                      const pb::VmReport::One& one);

}  // namespace blixard::state
