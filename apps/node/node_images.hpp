// Creates the node's image store and connects it to the Raft log.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "actors/links.hpp"
#include "apps/node/duplicate_check.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/images/image_store.hpp"

namespace blixard::apps {

/// Completes the settings with the configuration and the links to the cluster. `to` must outlive
/// the store.
[[nodiscard]] std::unique_ptr<images::image_store> make_image_store(
    const node_config& config, const actors::links& to, images::image_store::settings s);

}  // namespace blixard::apps
