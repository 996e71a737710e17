// The first contact with a target, which creates its catalog (catalog.hpp).
//
// `restic init` is not atomic: each of several writes a key file of its own, and the last `config`
// wins. restic then takes the first key that the passphrase opens, which may not open `config`.
// Nodes of different clusters share nothing but the target, so the target has to decide the race:
//
//   a directory   init beside the catalog ─► rename, which only one node can do
//   a server      init with a passphrase of this node ─► remove the other keys ─► change the
//                 passphrase to the real one
//
// On a server, only the node that wrote `config` last can open the repository, so it alone takes
// the last two steps. The others wait for that. If it is interrupted, its next contact continues.
#pragma once

#include <chrono>
#include <string>
#include <tl/expected.hpp>

#include "runtime/backups/targets/store.hpp"

namespace blixard::backups {

struct contact_settings {
  bool may_create = false;
  /// Differs between all nodes of all clusters. A node may create only one catalog at a time.
  std::string node = {};
  std::chrono::milliseconds retry_delay{1000};
  bool is_dry_run = false;  // without `may_create`: the result says whether that would create it
};

/// How often a contact looks at a catalog that another node may be creating. It is less patient if
/// it has not seen the target empty, because then its passphrase is probably wrong.
inline constexpr int contact_attempts_max = 30;
inline constexpr int passphrase_attempts_max = 4;

/// Checks that the target is writable with its secrets. Returns true if the catalog was created by
/// this call.
[[nodiscard]] tl::expected<bool, failure> contact(const backup_target& target,
                                                  const contact_settings& how,
                                                  const restic_options& options);

/// Returns true if the target is a directory on the file system of the data directory or of a pool.
[[nodiscard]] bool is_local_target(const backup_target& target, const std::string& data_dir);

}  // namespace blixard::backups
