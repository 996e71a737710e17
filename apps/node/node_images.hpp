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

/// `to` must outlive the store.
[[nodiscard]] std::unique_ptr<images::image_store> make_image_store(
    const node_config& config, const tls_ptr& tls, const actors::links& to,
    images::snapshot_fn snapshot, images::targets_fn targets,
    std::function<void(const char* level, const std::string& line)> log);

}  // namespace blixard::apps
