// Which VMs of this node wait with their start for others (`--after`).
#pragma once

namespace blixard::consensus {

class start_order {};

}  // namespace blixard::consensus
