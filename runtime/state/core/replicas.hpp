// Which copies of a VM's disks are good, and who may say so.
//
// The node that runs the VM is the only one that writes, so it alone knows which copies have every
// write (runtime/disks/replication/README.md); what it decides holds once the entry is applied.
// Each entry names the generation that it is about and raises it: of two that contradict each other
// the first holds, and the other is refused.
//
//                     out                 rewrite
//        in sync ───────────► out ──────────────────► rewritten
//           ▲                  │ in sync (it had everything)  │ in sync
//           └──────────────────┴─────────────────────────────┘
//
// A VM starts from a copy in sync and from no other one. At least one stays in sync, whatever is
// asked for.
#pragma once

#include <cstdint>
#include <string>
#include <tl/expected.hpp>

#include "messages/domain/vm_replicas.hpp"
#include "messages/errc.hpp"
#include "messages/ids.hpp"
#include "messages/schema/cluster.pb.h"

namespace blixard::state {

/// Nodes that may have a VM's disks.
inline constexpr std::uint32_t copies_max = 3;

/// What the node that runs the VM has decided. Errors leave the VM as it was: conflict (another
/// generation, another node runs it), invalid_state (it would have no good copy any more, or the
/// copy is not in a state for that).
[[nodiscard]] tl::expected<void, error> change_copies(pb::Vm& vm, const pb::CopiesChange& change,
                                                      std::int64_t now_ms);

/// The copy on that node is gone, which nobody's stamp says. False, and the VM is as it was: no
/// other one is good.
bool take_copy_out(pb::Vm& vm, node_id node, std::int64_t now_ms);

/// The VM's cluster was made of an older state of another one: which copy has become the newest
/// since the copies have to show. `generation` lies behind all that the other one may have given
/// out.
void doubt_copies(pb::Vm& vm, std::uint64_t generation);

/// A node gets a copy, which is out until it has been brought up to date, or has none any more.
/// Errors: as above.
[[nodiscard]] tl::expected<void, error> place_copy(pb::Vm& vm, const pb::CopyPlace& request,
                                                   std::int64_t now_ms);

}  // namespace blixard::state
