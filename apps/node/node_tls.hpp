// The certificate of a node that starts: the users' own, or the cluster's (DIR/tls).
#pragma once

#include <functional>

#include "actors/links.hpp"
#include "apps/node/node_disk.hpp"
#include "runtime/base/os/stop_signals.hpp"

namespace blixard::apps {

/// Reads the files, and changes none. Null: the node has no TLS. Errors: exit code 14.
[[nodiscard]] start_result<tls_ptr> read_certificate(const node_config& config,
                                                     net::tls_credentials::event_fn on_event = {});
/// Whether a start would sign the node's certificate before it reads it.
[[nodiscard]] bool signs_certificate(const node_config& config);
/// Does both, and logs what becomes of the files from then on.
[[nodiscard]] start_result<tls_ptr> load_certificate(const node_config& config);

/// The first node is ready when the word that `init` has printed works. Waits 10 s at most, and
/// calls `hurry` meanwhile.
void wait_for_authority(const actors::shared_info& info, const stop_signals& signals,
                        const std::function<void()>& hurry);

}  // namespace blixard::apps
