// Loads a node's certificate at startup: either a user-supplied one, or one from the cluster's
// certificate authority (CA) in DIR/tls.
#pragma once

#include <functional>

#include "actors/links.hpp"
#include "apps/node/node_disk.hpp"
#include "runtime/base/os/stop_signals.hpp"

namespace blixard::apps {

/// Reads the certificate files without changing them. Returns null if the node has no TLS. Fails
/// with exit code 14.
[[nodiscard]] start_result<tls_ptr> read_certificate(const node_config& config,
                                                     net::tls_credentials::event_fn on_event = {});
/// Returns true if startup would sign a new certificate for the node before reading it.
[[nodiscard]] bool signs_certificate(const node_config& config);
/// Signs a certificate if necessary, reads it, and logs later reloads of the files.
[[nodiscard]] start_result<tls_ptr> load_certificate(const node_config& config);

/// Waits until the cluster has stored its CA and the join token that `init` printed, for at most 10
/// s. Calls `send_ticks` periodically in the meantime.
void wait_for_authority(const actors::shared_info& info, const stop_signals& signals,
                        const std::function<void()>& send_ticks);

}  // namespace blixard::apps
