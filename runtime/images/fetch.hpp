// Downloads an image file from other nodes in chunks. It uses a separate connection, so that
// heartbeats and log replication are not delayed. A partial file is resumed, and its digest, if it
// has one, verifies the result.
//
// A node with a replica of a snapshot's disk makes the file from that replica instead, and
// downloads only the ranges that have changed since the snapshot's mark.
#pragma once

#include <memory>
#include <string>
#include <tl/expected.hpp>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/base/text/endpoint.hpp"
#include "runtime/images/copy_limit.hpp"
#include "runtime/images/files.hpp"

namespace blixard::net {
class tls_credentials;
}

namespace blixard::images {

struct fetch_source {
  std::string hash;
  std::uint64_t bytes = 0;
  std::vector<endpoint> nodes;  // the nodes that have the file; must not be empty
  cluster_id cluster;
  std::shared_ptr<net::tls_credentials> tls;  // null if the cluster has no TLS
  digest_kind kind = digest_kind::sha256;     // of the checksum
  std::string checksum = {};  // for a file whose `hash` is an id; empty if it has none
  copy_limit* limit = nullptr;
};

/// Downloads the file to `path` and verifies its hash. Errors: those that the nodes return;
/// conflict if they sent wrong data (if the checksum differs, the file is deleted and the sender is
/// told); unavailable; those of system_error.
[[nodiscard]] checked fetch(const fetch_source& from, const std::string& path,
                            const progress_fn& progress);

/// Like fetch(), but starts from the replica in `directory`. Without the mark, all data is
/// compared. A partial file is useless.
[[nodiscard]] checked fetch_with_replica(const fetch_source& from, const std::string& directory,
                                         std::uint64_t mark, const std::string& path,
                                         const progress_fn& progress);

}  // namespace blixard::images
