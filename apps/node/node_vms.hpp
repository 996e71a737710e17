// What a node's supervisor is told by its settings, and whom it reports to.
#pragma once

#include "actors/links.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::apps {

/// `links` outlive the supervisor, and may be filled in later.
[[nodiscard]] vm::supervisor_options vm_options(const node_config& config,
                                                const actors::links& links);

}  // namespace blixard::apps
