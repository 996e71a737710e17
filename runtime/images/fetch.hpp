// A file from other nodes that have it, in pieces, over a connection of its own: heartbeats and the
// log do not wait behind it. What is there already is not asked for again; the hash decides.
#pragma once

#include <memory>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/images/files.hpp"

namespace blixard::net {
class tls_credentials;
}

namespace blixard::images {

struct fetch_source {
  std::string hash;
  std::uint64_t bytes = 0;
  std::vector<endpoint> nodes;  // that have it; not empty
  cluster_id cluster;
  std::shared_ptr<net::tls_credentials> tls;  // null: without TLS
};

/// Fills the file at `path`, which has its hash afterwards. Errors: as of the nodes; conflict where
/// they sent something else (the file is gone then); as system_error; unavailable.
[[nodiscard]] checked fetch(const fetch_source& from, const std::string& path,
                            const progress_fn& progress);

}  // namespace blixard::images
