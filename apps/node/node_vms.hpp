// Derives the VM supervisor's options from the node's settings, and routes its reports to the VM
// actor.
#pragma once

#include "actors/links.hpp"
#include "runtime/base/config/config.hpp"
#include "runtime/disks/io/detached_replicator.hpp"
#include "runtime/disks/io/receiver.hpp"
#include "runtime/disks/pools/pool_manager.hpp"
#include "runtime/vm/supervisor.hpp"

namespace blixard::apps {

/// `links` must outlive the supervisor, and may be filled in later.
[[nodiscard]] vm::supervisor_options vm_options(const node_config& config,
                                                const actors::links& links);

[[nodiscard]] std::unique_ptr<disks::detached_replicator> make_detached_replicator(
    const node_config& config, std::shared_ptr<net::tls_credentials> tls,
    const actors::links& links);

[[nodiscard]] disks::pool_manager::settings pool_settings(const node_config& config,
                                                          disks::mender_fn mender,
                                                          std::function<void()> on_files_changed);
/// `pools` must outlive the receiver.
[[nodiscard]] disks::receiver::settings receiver_settings(const node_config& config,
                                                          disks::pool_manager& pools);

/// Returns vm::supervisor_options::off_since_ms. Call it before the lease is opened.
[[nodiscard]] std::int64_t off_since_ms(const std::string& lease_path);

/// The replicator must exist when the result is called.
[[nodiscard]] disks::mender_fn mender_of(
    const std::unique_ptr<disks::detached_replicator>& replicator);

}  // namespace blixard::apps
