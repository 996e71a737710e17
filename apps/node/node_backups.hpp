// Creates the node's backup service and connects it to the image store, the lease and the Raft log.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "actors/links.hpp"
#include "runtime/backups/targets/service.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/images/image_store.hpp"

namespace blixard::apps {

/// `to`, `info` and `image_store` must outlive the service's threads.
[[nodiscard]] std::unique_ptr<backups::service> make_backup_service(
    const node_config& config, const actors::links& to, const actors::shared_info& info,
    images::image_store& image_store);

}  // namespace blixard::apps
