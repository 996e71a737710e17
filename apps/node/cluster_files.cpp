#include "apps/node/cluster_files.hpp"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <vector>

#include "apps/node/node_disk.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/consensus/member/startup.hpp"
#include "runtime/consensus/member/surviving_state.hpp"
#include "runtime/consensus/storage/store.hpp"

namespace blixard::apps {
namespace {

constexpr std::array state_file_names{"/node.json", "/meta", "/wal", "/snap", "/peers.json"};

bool is_there(const std::string& path) { return ::access(path.c_str(), F_OK) == 0; }

tl::expected<std::string, error> name_as_former(const std::string& dir, const std::string& from) {
  int number = 1;
  const auto numbered = [&] { return dir + "/former-" + std::to_string(number); };
  while (is_there(numbered())) ++number;
  if (auto synced = sync_path(from); !synced) return tl::unexpected(synced.error());
  if (::rename(from.c_str(), numbered().c_str()) != 0)
    return tl::unexpected(system_error("cannot rename " + from + " to " + numbered()));
  return sync_path(dir).map(numbered);
}

}  // namespace

tl::expected<std::string, error> set_cluster_files_aside(const std::string& dir, with_keys keys) {
  storage::posix_file_system files;
  const auto lock = files.lock(dir + "/LOCK");
  if (!lock)
    return tl::unexpected(make_error(errc::conflict, lock.error().message, "stop the node first"));
  const auto to = dir + half_moved_name;
  if (auto made = make_directory(to).and_then([&] { return sync_path(dir); }); !made)
    return tl::unexpected(made.error());
  std::vector<std::string> names{state_file_names.begin(), state_file_names.end()};
  names.insert(names.end(), {"/peer-keys", "/lease", "/status"});
  if (keys == with_keys::yes) names.emplace_back("/tls");
  for (const auto& name : names)
    if (::rename((dir + name).c_str(), (to + name).c_str()) != 0 && errno != ENOENT)
      return tl::unexpected(system_error("cannot move " + dir + name + " to " + to));
  if (auto synced = sync_path(dir); !synced) return tl::unexpected(synced.error());
  return name_as_former(dir, to);
}

tl::expected<std::string, error> copy_cluster_files(const std::string& dir) {
  namespace fs = std::filesystem;
  const auto to = dir + "/former.copy";
  std::error_code failed;
  fs::remove_all(to, failed);  // an interrupted copy
  fs::create_directory(to, failed);
  for (const char* name : state_file_names)
    if (!failed && is_there(dir + name))
      fs::copy(dir + name, to + name, fs::copy_options::recursive, failed);
  if (failed) {
    const auto why = system_error("cannot copy the log to " + to, failed.value());
    fs::remove_all(to, failed);
    return tl::unexpected(why);
  }
  for (const auto& entry : fs::recursive_directory_iterator{to, failed})
    if (auto synced = sync_path(entry.path()); !synced) return tl::unexpected(synced.error());
  return name_as_former(dir, to);
}

bool has_cluster_files(const std::string& dir) {
  return is_there(dir + "/node.json") || is_there(dir + "/meta") ||
         !names_in(dir + "/snap").empty() || are_cluster_files_half_moved(dir);
}

bool are_cluster_files_half_moved(const std::string& dir) {
  return is_there(dir + half_moved_name);
}

bool are_cluster_files_damaged(const std::string& dir) {
  if (are_cluster_files_half_moved(dir)) return true;
  if (!is_there(dir + "/node.json")) return has_cluster_files(dir);
  storage::posix_file_system files;
  const auto found = storage::store::examine(files, dir);
  if (!found) return found.error().code == storage::storage_errc::corrupt;
  if (found->corrupt && !found->corrupt->repairable) return true;
  if (found->snap.empty()) return false;
  const auto loaded = consensus::load_state(found->snap.data);
  return !loaded && loaded.error().code != errc::unsupported;
}

bool is_empty_cluster(const std::string& dir, node_id self) {
  if (std::ranges::any_of(load_peers(dir), [&](const auto& member) { return member.id != self; }))
    return false;
  storage::posix_file_system files;
  auto found = storage::store::examine(files, dir);
  if (!found || found->corrupt) return false;
  const auto left = consensus::replay(std::move(*found));
  if (!left) return false;
  pb::Query images;
  images.mutable_image_list();
  const auto& state = left->machine;
  return state.size().keys + state.size().vms == 0 && state.disks_after({}, 1).empty() &&
         state.answer_own(images).images().items().empty();
}

}  // namespace blixard::apps
