// What takes a node's backups, with its ways to the node's images, its lease and the cluster's log.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "actors/links.hpp"
#include "runtime/backups/targets/service.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/images/image_store.hpp"

namespace blixard::apps {

/// `to`, `info` and `image_store` outlive its threads.
[[nodiscard]] std::unique_ptr<backups::service> make_backup_service(
    const node_config& config, const actors::links& to, const actors::shared_info& info,
    images::image_store& image_store,
    std::function<void(const char* level, const std::string& line)> log);

}  // namespace blixard::apps
