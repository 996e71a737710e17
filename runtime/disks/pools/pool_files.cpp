#include "runtime/disks/pools/pool_files.hpp"

#include <fcntl.h>
#include <linux/fs.h>
#include <mntent.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <filesystem>
#include <memory>
#include <sstream>
#include <string_view>

#include "messages/domain/error_details.hpp"
#include "messages/generation.hpp"
#include "messages/unique_fd.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/saved_blocks.hpp"

namespace blixard::disks {
namespace {

using pool_result = tl::expected<void, error>;

constexpr std::string_view pool_link_prefix = "../pools/";
constexpr const char* pool_marker = "/pool";
/// Marks both directories of a disk that is changing pools. The one without a link is obsolete.
constexpr const char* switching_marker = "/switching";

struct file_system_type {
  std::uint32_t magic;
  const char* name;
  bool is_network = false;
};
/// FUSE counts as a network file system, because GlusterFS, CephFS and sshfs use it.
constexpr auto file_system_types = std::to_array<file_system_type>({
    {0xEF53, "ext4"},
    {0x58465342, "xfs"},
    {0x9123683E, "btrfs"},
    {0x2FC12FC1, "zfs"},
    {0xF2F52010, "f2fs"},
    {0xCA451A4E, "bcachefs"},
    {0x01021994, "tmpfs"},
    {0x794C7630, "overlay"},
    {0x6969, "nfs", true},
    {0xFF534D42, "cifs", true},
    {0xFE534D42, "smb", true},
    {0x00C36400, "ceph", true},
    {0x65735546, "fuse", true},
    {0x01021997, "9p", true},
    {0x0BD00BD0, "lustre", true},
    {0x01161970, "gfs2", true},
    {0x7461636F, "ocfs2", true},
    {0x6B414653, "afs", true},
});

/// Serialises the changes to the links in DATA/disks.
struct link_lock : directory_lock {
  explicit link_lock(const std::string& data_dir) : directory_lock(data_dir + "/disks") {
    settle_disk_entries(data_dir);
  }
};

bool is_reachable(const std::string& path) { return ::access(path.c_str(), F_OK) == 0; }

std::string link_target_of(const std::string& path) {
  std::error_code no_link;
  return std::filesystem::read_symlink(path, no_link).string();
}

pool_result make_link(const std::string& target, const std::string& path) {
  if (::symlink(target.c_str(), path.c_str()) == 0) return {};
  return tl::unexpected(system_error("cannot create the link " + path));
}

/// ZFS 2.1 has no RENAME_NOREPLACE. Even without the check, only an empty directory is replaced.
pool_result rename_to_unused(const std::string& directory, const std::string& to) {
  if (!has_entry(to)) return rename_entry(directory, to);
  return tl::unexpected(system_error("cannot rename " + directory + " to " + to, EEXIST));
}

std::string disk_link_target(const std::string& pool, const std::string& disk) {
  return std::string{pool_link_prefix} + pool + "/disks/" + disk;
}

pool_result move_to_trash(const std::string& root, const std::string& disk) {
  return rename_entry(root + "/disks/" + disk, new_trash_path(root)).and_then([&] {
    return sync_path(root + "/trash");
  });
}

/// A recovered or restored cluster keeps the high bits of its id, and so keeps its pools.
std::string root_prefix_of(cluster_id cluster) {
  std::ostringstream out;
  out << "blixard-" << std::hex << (cluster.value() >> generation_bits) << "-node";
  return out.str();
}

std::string root_name_of(const pool_address& pool) {
  return root_prefix_of(pool.cluster) + to_string(pool.node) + '-' + pool.name;
}

/// The node cleans up its own directories, and would delete a pool inside them.
pool_result check_outside_of_node(const std::string& data_dir, const std::string& directory) {
  const auto resolved = [](const std::string& path) {
    std::error_code missing;
    return std::filesystem::weakly_canonical(path + "/", missing) / "";
  };
  auto pools = linked_pools(data_dir);
  pools.emplace_back();
  for (const auto& pool : pools)
    if (const auto own = resolved(pool_root(data_dir, pool)).string();
        !own.empty() && resolved(directory).string().starts_with(own))
      return tl::unexpected(make_error(errc::invalid_argument,
                                       directory + " is inside the node's own directory " + own));
  return {};
}

pool_result create_root(const std::string& root, const pool_address& pool) {
  for (const char* name : {"", "/disks", "/trash"})
    if (auto made = make_directory(root + name); !made) {
      if (made.error().code == errc::permission_denied)
        made.error().message += "; the node's user must own " + pool.directory;
      return made;
    }
  const auto text = "This directory holds the disks of the Blixard pool '" + pool.name +
                    "' on node " + to_string(pool.node) + " of cluster " + to_string(pool.cluster) +
                    ".\n";
  return write_file(root + pool_marker, text, true).and_then([&] {
    return sync_path(pool.directory);
  });
}

/// Restores missing links, and removes what an interrupted switch_disk() has left behind.
pool_result link_disks(const std::string& data_dir, const std::string& pool) {
  const auto root = pool_root(data_dir, pool);
  const link_lock lock{data_dir};
  for (const auto& disk : names_in(root + "/disks")) {
    if (uuid_of(disk).empty()) continue;
    const auto link = data_dir + "/disks/" + disk;
    pool_result done;
    if (!has_entry(link))
      done = make_link(disk_link_target(pool, disk), link);
    else if (pool_of_disk(data_dir, disk) == pool)
      (void)::unlink((link + switching_marker).c_str());
    else if (is_reachable(root + "/disks/" + disk + switching_marker) && is_reachable(link))
      done = move_to_trash(root, disk);
    if (!done) return done;
  }
  return sync_path(data_dir + "/disks");
}

/// A removed replica leaves its saved blocks behind. They must not decide the pool of the next one.
pool_result move_saved_blocks(const std::string& data_dir, const std::string& disk,
                              const std::string& pool) {
  const auto from = data_dir + "/disks/" + disk;
  const auto must_move = [&] {
    return pool_of_disk(data_dir, disk) != pool && has_only_saved_blocks(from);
  };
  if (!must_move()) return {};
  const auto lock = take_lock(from + "/lock");
  if (!lock) return tl::unexpected(lock.error());
  if (!must_move()) return {};
  const moving_lock staging{data_dir};
  const auto moving = pool_root(data_dir, pool) + "/moving";
  return check_pool(data_dir, pool)
      .and_then([&] { return make_directory(moving); })
      .and_then([&] { return make_directory(moving + "/" + disk); })
      .and_then([&] { return copy_saved_blocks(from, moving + "/" + disk); })
      .and_then([&] { return switch_disk(data_dir, disk, pool); });
}

}  // namespace

std::string pool_root(const std::string& data_dir, const std::string& pool) {
  return pool.empty() ? data_dir : data_dir + "/pools/" + pool;
}

std::vector<std::string> linked_pools(const std::string& data_dir) {
  auto names = names_in(data_dir + "/pools");
  std::erase_if(names, [](const std::string& name) { return name.ends_with(".tmp"); });
  return names;
}

pool_result check_pool(const std::string& data_dir, const std::string& pool) {
  const auto root = pool_root(data_dir, pool);
  if (pool.empty() || is_reachable(root + pool_marker)) return {};
  const auto subject = "pool '" + pool + "' is ";
  if (link_target_of(root).empty())
    return tl::unexpected(make_error(errc::unavailable, subject + "not set up on this node"));
  return tl::unexpected(make_error(errc::unavailable,
                                   subject + "unavailable: " + missing_root_text(root), {},
                                   {.cause = error_cause::pool_not_mounted}));
}

std::string missing_root_text(const std::string& root) {
  return link_target_of(root) + " is missing; is its file system mounted?";
}

bool has_pool_failed(const std::string& data_dir, const std::string& pool) {
  const unique_fd marker{
      ::open((pool_root(data_dir, pool) + pool_marker).c_str(), O_RDONLY | O_CLOEXEC)};
  return !marker && (errno == EIO || errno == EUCLEAN);
}

pool_result attach_pool(const std::string& data_dir, const pool_address& pool, bool may_create) {
  const auto root = (std::filesystem::path{pool.directory} / root_name_of(pool)).string();
  const bool exists = is_reachable(root + pool_marker);
  if (exists || may_create)
    if (auto local = check_local_directory(pool.directory); !local) return local;
  if (!exists && may_create)
    if (auto created = check_outside_of_node(data_dir, pool.directory)
                           .and_then([&] { return check_mounted(pool.directory); })
                           .and_then([&] { return create_root(root, pool); });
        !created)
      return created;
  for (const char* name : {"/disks", "/pools"})
    if (auto made = make_directory(data_dir + name); !made) return made;
  if (const auto link = pool_root(data_dir, pool.name); link_target_of(link) != root) {
    (void)::unlink((link + ".tmp").c_str());
    auto linked = make_link(root, link + ".tmp")
                      .and_then([&] { return rename_entry(link + ".tmp", link); })
                      .and_then([&] { return sync_path(data_dir + "/pools"); })
                      .and_then([&] { return sync_path(data_dir); });
    if (!linked) return linked;
  }
  return check_pool(data_dir, pool.name).and_then([&] { return link_disks(data_dir, pool.name); });
}

void detach_pool(const std::string& data_dir, const std::string& pool) {
  const auto link = pool_root(data_dir, pool);
  const link_lock lock{data_dir};
  for (const char* name : {"/disks", "/trash", "/moving", "/images", "/backup"})
    if (!names_in(link + name).empty()) return;
  for (const char* name : {pool_marker, "/disks", "/trash", "/moving", "/images", "/backup"})
    (void)std::remove((link + name).c_str());
  (void)::rmdir(link_target_of(link).c_str());
  (void)::unlink(link.c_str());
}

std::string pool_of_disk(const std::string& data_dir, const std::string& disk) {
  const auto target = link_target_of(data_dir + "/disks/" + disk);
  if (!target.starts_with(pool_link_prefix)) return {};
  const auto begin = pool_link_prefix.size();
  return target.substr(begin, target.find('/', begin) - begin);
}

pool_result check_disk_reachable(const std::string& data_dir, const std::string& disk) {
  const auto pool = pool_of_disk(data_dir, disk);
  return has_entry(pool_root(data_dir, pool)) ? check_pool(data_dir, pool) : pool_result{};
}

pool_result place_disk(const std::string& data_dir, const std::string& disk,
                       const std::string& pool) {
  const auto link = data_dir + "/disks/" + disk;
  if (is_reachable(link)) return move_saved_blocks(data_dir, disk, pool);
  if (pool.empty() && !has_entry(link)) return {};
  const link_lock lock{data_dir};
  if (is_reachable(link)) return {};
  if (auto ok = check_disk_reachable(data_dir, disk); !ok) return ok;
  if (auto ok = check_pool(data_dir, pool); !ok) return ok;
  (void)::unlink(link.c_str());  // its pool was replaced or removed
  if (pool.empty()) return {};
  const auto all = pool_root(data_dir, pool) + "/disks";
  return make_directory(all + "/" + disk)
      .and_then([&] { return sync_path(all); })
      .and_then([&] { return make_link(disk_link_target(pool, disk), link); })
      .and_then([&] { return sync_path(data_dir + "/disks"); });
}

pool_result switch_disk(const std::string& data_dir, const std::string& disk,
                        const std::string& pool) {
  const link_lock lock{data_dir};
  const auto link = data_dir + "/disks/" + disk;
  const auto old_pool = pool_of_disk(data_dir, disk);
  const auto root = pool_root(data_dir, pool);
  const auto staged = root + "/moving/" + disk;
  for (const auto& directory : {link, staged})
    if (auto marked = write_file(directory + switching_marker, {}, true); !marked) return marked;
  // What takes the place of DATA/disks/UUID.
  const auto waiting = data_dir + "/moving/" + (pool.empty() ? disk : "link");
  pool_result done;
  if (!pool.empty())
    done = make_directory(data_dir + "/moving")
               .and_then([&] { return rename_entry(staged, root + "/disks/" + disk); })
               .and_then([&] { return sync_path(root + "/disks"); })
               .and_then([&] { return make_link(disk_link_target(pool, disk), waiting); });
  if (done) done = replace_disk_entry(data_dir, disk, waiting);
  if (!done) {
    if (!pool.empty() && !has_entry(staged)) (void)move_to_trash(root, disk);
    return done;
  }
  if (auto synced = sync_path(data_dir + "/disks"); !synced) return synced;
  if (has_entry(waiting)) (void)rename_entry(waiting, new_trash_path(data_dir));
  if (!old_pool.empty()) (void)move_to_trash(pool_root(data_dir, old_pool), disk);
  (void)::unlink((link + switching_marker).c_str());
  return {};
}

pool_result discard_disk(const std::string& data_dir, const std::string& disk) {
  const link_lock lock{data_dir};
  if (auto ok = check_disk_reachable(data_dir, disk); !ok) return ok;
  const auto link = data_dir + "/disks/" + disk;
  if (const auto pool = pool_of_disk(data_dir, disk); !pool.empty() && is_reachable(link))
    if (auto moved = move_to_trash(pool_root(data_dir, pool), disk); !moved) return moved;
  return rename_entry(link, new_trash_path(data_dir));
}

pool_result discard_replica(const std::string& data_dir, const std::string& disk) {
  const auto directory = data_dir + "/disks/" + disk + "/";
  if (saved_sets_in(directory).empty()) return discard_disk(data_dir, disk);
  const auto root = pool_root(data_dir, pool_of_disk(data_dir, disk));
  auto names = names_in(directory);
  std::ranges::sort(names, {}, [](const std::string& name) { return name == "lock"; });
  for (const auto& name : names)
    if (!is_for_saved_blocks(name))
      if (auto moved = rename_entry(directory + name, new_trash_path(root)); !moved) return moved;
  return sync_path(directory);
}

pool_result rename_disk(const std::string& data_dir, const std::string& disk,
                        const std::string& new_id) {
  const auto pool = pool_of_disk(data_dir, disk);
  const auto all = pool_root(data_dir, pool) + "/disks/";
  auto done = rename_to_unused(all + disk, all + new_id).and_then([&] { return sync_path(all); });
  if (!done || pool.empty()) return done;
  (void)::unlink((data_dir + "/disks/" + disk).c_str());
  return link_disks(data_dir, pool);
}

std::vector<std::string> other_roots(const std::string& data_dir, const std::string& directory) {
  auto names = names_in(directory);
  std::erase_if(names, [&](const std::string& name) {
    return !name.starts_with("blixard-") || !is_reachable(directory + "/" + name + pool_marker);
  });
  for (const auto& pool : linked_pools(data_dir))
    std::erase(names, std::filesystem::path{link_target_of(pool_root(data_dir, pool))}.filename());
  std::ranges::sort(names);
  for (auto& name : names) name.insert(0, directory + "/");
  return names;
}

node_id node_of_root(const std::string& root, cluster_id cluster) {
  const auto name = std::filesystem::path{root}.filename().string();
  const auto prefix = root_prefix_of(cluster);
  return node_id{name.starts_with(prefix) ? std::strtoull(&name[prefix.size()], nullptr, 10) : 0};
}

pool_result take_over_disk(const std::string& data_dir, const std::string& pool,
                           const std::string& directory, const std::string& disk) {
  const std::filesystem::path from{directory};
  if (is_reachable(data_dir + "/disks/" + disk))
    return tl::unexpected(make_error(errc::conflict, "this node has " + disk + " already"));
  const auto all = pool_root(data_dir, pool) + "/disks/";
  return rename_to_unused(directory, all + disk)
      .and_then([&] { return sync_path(all); })
      .and_then([&] { return sync_path(from.parent_path()); })
      .and_then([&] { return link_disks(data_dir, pool); });
}

pool_result check_local_directory(const std::string& directory) {
  const auto system = file_system_of(directory);
  if (!system) return tl::unexpected(system.error());
  if (!system->is_network) return {};
  return tl::unexpected(make_error(
      errc::unsupported, directory + " is on a network file system (" + system->type +
                             "), where a write could arrive after its VM has failed over"));
}

pool_result check_mounted(const std::string& directory, const char* table) {
  const auto close = [](FILE* file) { ::endmntent(file); };
  const std::unique_ptr<FILE, decltype(close)> file{::setmntent(table, "re")};
  std::error_code ignored;
  const auto path = std::filesystem::weakly_canonical(directory, ignored).string() + "/";
  std::array<char, 4096> line{};
  for (mntent entry{};
       file && ::getmntent_r(file.get(), &entry, line.data(), line.size()) != nullptr;) {
    const auto point = std::filesystem::canonical(entry.mnt_dir, ignored).string();
    struct statx status {};
    if (entry.mnt_dir[0] == '/' && !point.empty() && path.starts_with(point + "/") &&
        ::statx(AT_FDCWD, point.c_str(), 0, 0, &status) == 0 &&
        (status.stx_attributes_mask & ~status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0)
      return tl::unexpected(make_error(
          errc::invalid_state, point + " is in " + table + ", but is not mounted: mount it first"));
  }
  return {};
}

tl::expected<file_system, error> file_system_of(const std::string& directory) {
  struct statfs system {};
  struct stat status {};
  if (::statfs((directory + "/.").c_str(), &system) != 0 || ::stat(directory.c_str(), &status) != 0)
    return tl::unexpected(system_error("cannot use " + directory));
  const auto* type = std::ranges::find(file_system_types, static_cast<std::uint32_t>(system.f_type),
                                       &file_system_type::magic);
  const bool is_known = type != file_system_types.end();
  const auto block_bytes = static_cast<std::uint64_t>(system.f_frsize);
  return file_system{
      .type = is_known ? type->name : "other",
      .is_network = is_known && type->is_network,
      .is_read_only = (system.f_flags & ST_RDONLY) != 0,
      .device = status.st_dev,
      .free_bytes = system.f_bavail * block_bytes,
      .total_bytes = (system.f_blocks - system.f_bfree + system.f_bavail) * block_bytes};
}

bool has_reflinks(const std::string& directory) {
  const auto unnamed = [&] {
    return unique_fd{::open(directory.c_str(), O_TMPFILE | O_RDWR | O_CLOEXEC, 0600)};
  };
  const auto from = unnamed();
  const auto to = unnamed();
  return from && to && ::ioctl(to.get(), FICLONE, from.get()) == 0;
}

}  // namespace blixard::disks
