#include "runtime/images/files.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <ctime>
#include <filesystem>
#include <sstream>

#include "messages/domain/file_ids.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/guard/shared/files.hpp"

namespace blixard::images {
namespace {

namespace fs = std::filesystem;

constexpr const char* owner_name = "owner";
constexpr std::size_t hash_bytes = sha256::bytes;
/// The modification time of a restored backup, until it is written to as a disk.
constexpr timespec unaltered_time{.tv_sec = 1'000'000'000, .tv_nsec = 0};

std::uint64_t reserve_of(const struct statvfs& info) {
  return disks::reserve_of(info.f_blocks * info.f_frsize);
}

error cancelled() { return make_error(errc::unavailable, "the node is stopping", "try again"); }

unique_fd open_to_read(const std::string& path) {
  return unique_fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
}

}  // namespace

// ------------------------------------------------------------------ hashes

std::string hash_of_hex(std::string_view hex) {
  return hex.size() == 2 * hash_bytes ? hex_decode(hex) : std::string{};
}

std::string random_id() {
  return hex_decode(hex_digits(random_bits()) + hex_digits(random_bits()));
}

checked add_file(digest& hash, int fd, file_extent part, const progress_fn& progress) {
  // A larger buffer would be mapped again for each part of a fetch.
  std::string buffer(fetch_chunk_bytes, '\0');
  for (data_extents all{fd, part}; const auto data = all.next();) {
    if (!hash.add_zeroes_until(data->begin, progress)) return tl::unexpected(cancelled());
    for (auto [at, end] = *data; at < end;) {
      const auto chunk = std::span{buffer}.first(std::min(fetch_chunk_bytes, end - at));
      if (auto ok = read_at(fd, at, std::as_writable_bytes(chunk), "cannot read an image"); !ok)
        return ok;
      hash.add({chunk.data(), chunk.size()});
      at += chunk.size();
      if (!progress(at)) return tl::unexpected(cancelled());
    }
  }
  return hash.add_zeroes_until(part.end, progress) ? checked{} : tl::unexpected(cancelled());
}

tl::expected<std::string, error> hash_file(const std::string& path, const progress_fn& progress,
                                           digest_kind kind) {
  digest hash{kind};
  const auto fd = open_to_read(path);
  if (!fd) return tl::unexpected(system_error("cannot read " + path));
  return add_file(hash, fd.get(), {0, size_of(path)}, progress).map([&] { return hash.end(); });
}

// ------------------------------------------------------------------ content

checked make_empty(const std::string& path, std::uint64_t size) {
  const unique_fd out{::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
  if (!out || ::ftruncate(out.get(), static_cast<off_t>(size)) != 0)
    return tl::unexpected(system_error("cannot create " + path));
  return {};
}

std::uint64_t size_of(const std::string& path) {
  struct stat info {};
  return ::stat(path.c_str(), &info) == 0 ? static_cast<std::uint64_t>(info.st_size) : 0;
}

/// A sparse disk may be larger than the free space, but not larger than the whole file system.
checked check_fits(const std::string& directory, const std::string& shown, std::uint64_t total,
                   std::uint64_t takes) {
  struct statvfs info {};
  if (::statvfs(directory.c_str(), &info) != 0)
    return tl::unexpected(system_error("cannot get the free space of " + directory));
  const std::uint64_t all = std::uint64_t{info.f_blocks} * info.f_frsize;
  if (total <= all) return check_free_space(directory, takes);
  return tl::unexpected(make_error(errc::disk_full,
                                   shown + " needs " + format_size(total) +
                                       ", but the file system of " + directory + " holds only " +
                                       format_size(all),
                                   "check that this is the right file; `qemu-img convert -O qcow2` "
                                   "shrinks a mostly empty disk"));
}

std::uint64_t usable_bytes_in(const std::string& directory) {
  struct statvfs info {};
  if (::statvfs(directory.c_str(), &info) != 0) return 0;
  const std::uint64_t free = info.f_bavail * info.f_frsize;
  return free - std::min(free, reserve_of(info));
}

checked check_free_space(const std::string& directory, std::uint64_t bytes) {
  struct statvfs info {};
  if (::statvfs(directory.c_str(), &info) != 0)
    return tl::unexpected(system_error("cannot get the free space of " + directory));
  if (info.f_bavail * info.f_frsize >= bytes + reserve_of(info)) return {};
  return tl::unexpected(make_error(errc::disk_full, "not enough free space in " + directory,
                                   "delete images or disks, or use another node"));
}

// ------------------------------------------------------------------ store

checked store::start() const { return make_directory(directory_); }

bool store::is_backup_file(std::string_view hash) noexcept { return hash.size() != hash_bytes; }

std::string store::path_of(std::string_view hash) const {
  return is_backup_file(hash) ? temporary("backup", hex_encode(hash))
                              : directory_ + "/" + hex_encode(hash);
}

std::string store::directory_in(const std::string& pool) const {
  const auto path = disks::pool_root(data_dir_, pool) + "/images";
  return disks::check_pool(data_dir_, pool) && make_directory(path) ? path : directory_;
}

std::string store::temporary(std::string_view kind, std::string_view id,
                             const std::string& pool) const {
  return (pool.empty() ? directory_ : directory_in(pool)) + "/" + std::string{kind} + "-" +
         std::string{id};
}

std::string store::unpacked_prefix() { return "raw-" + std::to_string(vm::boot_id_hash()) + "-"; }

/// The file is not synced, so its name contains the boot id and it is not reused after a reboot.
std::string store::unpacked_path_of(std::string_view hash) const {
  return directory_ + "/" + unpacked_prefix() + hex_encode(hash);
}

bool store::has(std::string_view hash) const {
  return !hash.empty() && ::access(path_of(hash).c_str(), R_OK) == 0;
}

bool store::is_altered(std::string_view hash) const {
  struct stat info {};
  return kind_of_file(hash) == file_kind::restored && ::stat(path_of(hash).c_str(), &info) == 0 &&
         info.st_mtime != unaltered_time.tv_sec;
}

checked store::place(const std::string& temporary, std::string_view hash) const {
  const auto sync = [&](const fs::path& path) {
    return is_backup_file(hash) ? checked{} : sync_path(path);
  };
  const auto directory = fs::path{temporary}.parent_path();
  const auto path = directory / fs::path{path_of(hash)}.filename();
  if (kind_of_file(hash) == file_kind::restored)
    ::utimensat(AT_FDCWD, temporary.c_str(), std::array{unaltered_time, unaltered_time}.data(), 0);
  if (auto synced = sync(temporary); !synced) return synced;
  // If the process crashed before the next save_owned(), nobody would delete the file.
  const auto owner = directory_ + "/" + owner_name;
  if (const unique_fd list{::open(owner.c_str(), O_WRONLY | O_APPEND | O_CLOEXEC)};
      list && !is_backup_file(hash))
    (void)write_at(list.get(), 0, hex_encode(hash) + "\n", owner);  // O_APPEND ignores the offset
  if (::rename(temporary.c_str(), path.c_str()) != 0)
    return tl::unexpected(system_error("cannot rename " + temporary));
  if (directory == directory_) return sync(directory);
  return sync(directory)
      .and_then([&] { return sync(directory.parent_path()); })
      .and_then([&] { return link(path); })
      .and_then([&] { return sync(directory_); });
}

checked store::link(const fs::path& in_pool) const {
  const auto fresh = temporary("link", hex_digits(random_bits()));
  if (::symlink(in_pool.lexically_relative(directory_).c_str(), fresh.c_str()) == 0 &&
      ::rename(fresh.c_str(), (directory_ / in_pool.filename()).c_str()) == 0)
    return {};
  return tl::unexpected(system_error("cannot link " + in_pool.string()));
}

/// A pool may have the file without a link, if it was stored again in another place.
void store::remove(std::string_view hash) const {
  const fs::path path = path_of(hash);
  std::error_code ignored;
  for (const auto& pool : disks::linked_pools(data_dir_))
    fs::remove(fs::path{disks::pool_root(data_dir_, pool)} / "images" / path.filename(), ignored);
  fs::remove(path, ignored);
}

std::vector<fs::path> store::entries() const {
  auto pools = disks::linked_pools(data_dir_);
  pools.emplace_back();
  std::vector<fs::path> out;
  for (const auto& pool : pools) {
    const fs::path directory = disks::pool_root(data_dir_, pool) + "/images";
    for (const auto& name : names_in(directory)) out.push_back(directory / name);
  }
  return out;
}

std::vector<std::string> store::hashes() const {
  std::vector<std::string> out;
  for (const auto& name : names_in(directory_))
    if (auto hash = hash_of_hex(name); !hash.empty()) out.push_back(std::move(hash));
  return out;
}

std::vector<std::string> store::restore_links() const {
  std::vector<std::string> out;
  for (const auto& path : entries())
    if (auto hash = hash_of_hex(path.filename().string());
        !hash.empty() && path.parent_path() != directory_ && !has(hash) && link(path))
      out.push_back(std::move(hash));
  return out;
}

std::set<std::string> store::owned_by(std::uint64_t cluster) const {
  constexpr std::size_t owner_file_max_bytes = 64 * limits::MiB;
  std::istringstream lines{
      read_file(directory_ + "/" + owner_name, owner_file_max_bytes).value_or("")};
  std::set<std::string> out;
  std::string line;
  if (!std::getline(lines, line) || line != hex_digits(cluster)) return out;
  while (std::getline(lines, line)) out.insert(hash_of_hex(line));
  return out;
}

checked store::save_owned(std::uint64_t cluster, const std::set<std::string>& hashes) const {
  std::string text = hex_digits(cluster) + "\n";
  for (const auto& hash : hashes) text += hex_encode(hash) + "\n";
  return write_file(directory_ + "/" + owner_name, text, false);
}

void store::touch_backups() const {
  for (const auto& path : entries())
    if (path.filename().string().starts_with("backup-"))
      ::utimensat(AT_FDCWD, path.c_str(), nullptr, AT_SYMLINK_NOFOLLOW);
}

void store::clear_unfinished(
    const std::function<bool(std::string_view name)>& is_from_this_boot) const {
  constexpr std::array<std::string_view, 3> unfinished_prefixes{"making-", "job-", "saved-"};
  constexpr std::array<std::string_view, 2> per_boot_prefixes{"upload-", "raw-"};
  const auto begins_with_any = [](std::string_view name, const auto& all) {
    return std::ranges::any_of(all, [&](std::string_view one) { return name.starts_with(one); });
  };
  for (const auto& path : entries()) {
    const auto name = path.filename().string();
    if (begins_with_any(name, unfinished_prefixes) ||
        (begins_with_any(name, per_boot_prefixes) && !is_from_this_boot(name)))
      ::unlink(path.c_str());
  }
}

void store::tidy(std::int64_t older_than_s) const {
  const auto now = host_time_ms() / 1000;
  const auto is_duplicate = [this](const fs::path& path, const std::string& hash) {
    std::error_code unknown;
    return path.parent_path() != directory_ && !fs::equivalent(path, path_of(hash), unknown) &&
           !unknown && has(hash);
  };
  for (const auto& path : entries()) {
    const auto name = path.filename().string();
    const auto hash = hash_of_hex(name);
    if (hash.empty() ? name == owner_name || name.starts_with("job-") : !is_duplicate(path, hash))
      continue;
    // Backup files can be as large as disks, so they expire sooner. A reading client keeps them
    // alive through touch_backups().
    const auto wait = name.starts_with("backup-") ? older_than_s / 6 : older_than_s;
    if (struct stat info{};
        ::lstat(path.c_str(), &info) == 0 && now - std::max(info.st_mtime, info.st_ctime) > wait)
      ::unlink(path.c_str());
  }
}

}  // namespace blixard::images
