#include "runtime/backups/targets/first_contact.hpp"

#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <thread>

#include "runtime/backups/targets/catalog.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/pools/pool_files.hpp"

namespace blixard::backups {
namespace {

/// Returns false if another node has created the catalog first.
tl::expected<bool, failure> create_in_directory(const backup_target& target,
                                                const contact_settings& how,
                                                const restic_options& options) {
  namespace fs = std::filesystem;
  std::error_code ignored;
  if (!fs::is_directory(target.path, ignored))
    return tl::unexpected(
        failure{make_error(errc::not_found, "the directory " + target.path + " does not exist",
                           "mount it on every node, or create it"),
                problem::no_store});
  if (how.is_dry_run)
    return ::access(target.path.c_str(), W_OK) == 0
               ? tl::expected<bool, failure>{true}
               : tl::unexpected(failure{make_error(
                     errc::invalid_state, "the directory " + target.path + " is not writable",
                     "give the user that runs the nodes access to it")});
  const fs::path catalog = repository_of(target, catalog_path);
  const store draft{target, std::string{catalog_path} + ".new-" + how.node, options};
  const fs::path drafted = repository_of(target, draft.path());
  fs::remove_all(drafted, ignored);
  const auto created = draft.create();
  std::error_code refused;
  if (created) fs::rename(drafted, catalog, refused);
  fs::remove_all(drafted, ignored);
  if (!created) return tl::unexpected(created.error());
  if (!refused)
    return sync_path(catalog.parent_path())
        .map([] { return true; })
        .map_error([](const error& why) { return failure{why}; });
  if (fs::exists(catalog / "config", ignored)) return false;
  return tl::unexpected(failure{make_error(
      errc::invalid_state, "cannot create " + catalog.string() + ": " + refused.message(),
      "if that directory exists, move it away: without its file `config` it cannot be read")});
}

/// Returns true if the failure can come from another node that is creating the catalog.
bool suggests_a_race(const failure& f) {
  return f.cause == problem::wrong_passphrase || f.cause == problem::damaged ||
         f.cause == problem::locked || f.cause == problem::other;
}

tl::expected<bool, failure> create_on_server(const backup_target& target, bool is_empty,
                                             const contact_settings& how,
                                             const restic_options& options) {
  if (how.is_dry_run) return true;
  auto own = target;
  own.passphrase += "/" + how.node;
  const store draft{own, catalog_path, options};
  const auto created = is_empty ? draft.create() : store::done{};
  const auto done = draft.keep_only_key_for(target.passphrase);
  if (done) return true;
  if (suggests_a_race(done.error())) return false;
  return tl::unexpected(created ? done.error() : created.error());
}

}  // namespace

tl::expected<bool, failure> contact(const backup_target& target, const contact_settings& how,
                                    const restic_options& options) {
  const store catalog{target, catalog_path, options};
  const bool is_directory = target.type == backup_target::kind::directory;
  int attempts_max = passphrase_attempts_max;
  for (int attempt = 1;; ++attempt) {
    const auto noted = catalog.probe().and_then([&] { return catalog.note({"contact"}); });
    if (noted) return false;
    const bool is_empty = noted.error().cause == problem::no_store;
    if (is_empty) attempts_max = contact_attempts_max;
    if (!(how.may_create || how.is_dry_run) || attempt == attempts_max ||
        (!is_empty && (is_directory || how.is_dry_run || !suggests_a_race(noted.error()))))
      return tl::unexpected(as_target_failure(noted.error(), target));
    auto created = is_directory ? create_in_directory(target, how, options)
                                : create_on_server(target, is_empty, how, options);
    // restic also refuses to begin while another node's `init` is half done.
    const bool may_pass =
        !created && created.error().cause == problem::other && attempt < passphrase_attempts_max;
    if (created ? *created : !may_pass) return created;
    std::this_thread::sleep_for(how.retry_delay);
  }
}

bool is_local_target(const backup_target& target, const std::string& data_dir) {
  if (target.type != backup_target::kind::directory) return false;
  const auto there = disks::file_system_of(target.path);
  auto pools = disks::linked_pools(data_dir);
  pools.emplace_back();
  return there && std::ranges::any_of(pools, [&](const std::string& pool) {
           const auto here = disks::file_system_of(disks::pool_root(data_dir, pool));
           return here && here->device == there->device;
         });
}

}  // namespace blixard::backups
