#include "apps/admin/restore_source.hpp"

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "messages/byte_limits.hpp"
#include "messages/limits.hpp"
#include "runtime/backups/targets/catalog.hpp"
#include "runtime/backups/targets/store.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/target_request.hpp"

namespace blixard::apps {
namespace {

/// Allows for events, sessions and nodes in addition to the data that clients may store.
constexpr std::uint64_t state_file_max_bytes = 4 * limits::state_max_bytes;

/// If the target holds several clusters, the user must choose one.
tl::expected<pb::StoredBackup, error> choose_backup(std::vector<pb::StoredBackup> all,
                                                    const restore_source& from,
                                                    const std::optional<error>& unread) {
  std::erase_if(all, [&](const pb::StoredBackup& one) {
    return !one.good() || !backups::is_within(one, from.before_ms, from.cluster);
  });
  if (all.empty())
    return tl::unexpected(
        make_error(errc::not_found,
                   from.url + " has no backup of the state of " +
                       (from.cluster.empty() ? "a cluster" : "that cluster") +
                       (from.before_ms == 0 ? "" : " from before " + format_utc(from.before_ms)),
                   "you can still restore its VMs into a new cluster: see "
                   "`blixard help backup restore`"));
  std::map<std::uint64_t, std::int64_t> newest;
  for (const auto& one : all) newest[one.store().cluster()] = one.taken_ms();
  if (newest.size() > 1) {
    std::string list;
    for (const auto& [cluster, taken_ms] : newest)
      list += (list.empty() ? "" : ", ") + hex_digits(cluster) + " (" + format_utc(taken_ms) + ")";
    return tl::unexpected(make_error(errc::conflict,
                                     from.url + " has backups of several clusters: " + list,
                                     "choose one with --cluster ID"));
  }
  const auto found = backups::find_backup(all, from.taken).map_error([&](error e) {
    e.hint = "the oldest backup is from " + format_utc(all.front().taken_ms()) +
             ", the newest from " + format_utc(all.back().taken_ms());
    return e;
  });
  if (!found) return found;
  return describe::check_choice(*found, all, from.taken, unread).map([&] { return *found; });
}

}  // namespace

tl::expected<backup_target, error> target_of(const restore_source& from) {
  cli::invocation typed;
  typed.flags = {{"--from", {from.url}}, {"--secrets", {from.secrets}}};
  return cli::target_of(typed, "--from").and_then([](const pb::BackupTarget& named) {
    return parse_target(named.url(), named.secrets());
  });
}

tl::expected<std::int64_t, error> parse_before(const std::string& text) {
  cli::invocation typed;
  typed.flags = {{"--before", {text}}};
  return cli::backup_choice_of(typed).map([](const auto& choice) { return choice.before_ms(); });
}

tl::expected<fetched_state, error> fetch_state(const backup_target& target,
                                               const restore_source& from) {
  std::optional<error> unread;
  auto all = backups::backups_of(target, {}, {}, {}, {}, &unread);
  if (!all) return tl::unexpected(static_cast<const error&>(all.error()));
  const auto one = choose_backup(std::move(*all), from, unread);
  if (!one) return tl::unexpected(one.error());

  std::error_code ignored;
  std::string directory = std::filesystem::temp_directory_path(ignored) / "blixard-restore.XXXXXX";
  if (::mkdtemp(directory.data()) == nullptr)
    return tl::unexpected(system_error("cannot create " + directory));
  const auto file = directory + "/" + backups::state_file;
  const auto read = [&]() -> tl::expected<fetched_state, error> {
    const auto dumped = backups::store{target, one->store().path()}.dump(
        *one, backups::state_file, file, state_file_max_bytes);
    if (!dumped) return tl::unexpected(static_cast<const error&>(dumped.error()));
    storage::posix_file_system fs;
    auto state = consensus::read_backup(fs, file);
    if (!state) return tl::unexpected(make_error(errc::invalid_state, state.error().message));
    return fetched_state{std::move(*state), one->taken_ms()};
  };
  auto out = read();
  std::filesystem::remove_all(directory, ignored);
  return out;
}

}  // namespace blixard::apps
