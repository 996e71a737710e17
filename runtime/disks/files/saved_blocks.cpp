#include "runtime/disks/files/saved_blocks.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <filesystem>
#include <tuple>
#include <utility>

#include "messages/domain/saved_blocks.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/disks/files/disk_entries.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::disks {
namespace {

constexpr const char* set_prefix = "overwritten.";
constexpr const char* set_list_prefix = "overwritten-list.";
constexpr const char* unsaved_name = "overwritten.unsaved";
constexpr const char* since_suffix = ".since";
constexpr std::int64_t same_set_within_ms = 600'000;

std::int64_t modified_ms(const struct stat& file) {
  return file.st_mtim.tv_sec * 1000 + file.st_mtim.tv_nsec / 1'000'000;
}

unique_fd open_or_create(const std::string& directory, const std::string& name) {
  return unique_fd{::open((directory + "/" + name).c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600)};
}

std::string list_of_set(const std::string& directory, const std::string& set) {
  return directory + "/" + set_list_prefix + set.substr(set.find('.') + 1);
}

/// Errors: not_found if the set has no list; otherwise as for system_error().
tl::expected<std::vector<file_extent>, error> listed_blocks(const std::string& list) {
  return read_file(list).map([](const std::string& bytes) {
    std::vector<file_extent> out(bytes.size() / sizeof(file_extent));
    std::ranges::copy_n(bytes.data(), std::ssize(out) * std::int64_t{sizeof(file_extent)},
                        reinterpret_cast<char*>(out.data()));
    return out;
  });
}

/// Overwrites an entry that a crash has left incomplete.
tl::expected<void, error> add_to_list(const std::string& list, file_extent block) {
  const unique_fd fd{::open(list.c_str(), O_RDWR | O_CLOEXEC)};
  if (!fd) return tl::unexpected(system_error("cannot open " + list));
  const auto end = static_cast<std::uint64_t>(::lseek(fd.get(), 0, SEEK_END));
  return write_at(fd.get(), end - end % sizeof block, std::as_bytes(std::span{&block, 1}),
                  "cannot write " + list);
}

bool has_room_for(const std::string& directory, const std::string& name, file_extent block) {
  const auto set = open_or_create(directory, name);
  if (!is_on_zfs(set.get())) return next_data(set.get(), block.begin) >= block.end;
  const auto listed = listed_blocks(list_of_set(directory, name));
  return listed && std::ranges::none_of(*listed, [block](file_extent one) {
           return one.begin < block.end && block.begin < one.end;
         });
}

/// Returns the name of the set for a block, and whether that is new. It is empty at the limits.
std::pair<std::string, bool> set_for(const std::string& directory, file_extent block,
                                     std::uint64_t max_bytes) {
  auto all = saved_sets_in(directory);
  std::erase_if(all, [](const saved_set& one) { return one.blocks == 0; });
  std::uint64_t bytes = 0;
  for (const auto& one : all) bytes += one.blocks * replication::range_bytes;
  if (bytes >= max_bytes) return {};
  if (!all.empty() && host_time_ms() - all.back().time_ms < same_set_within_ms &&
      has_room_for(directory, all.back().name, block))
    return {all.back().name, false};
  for (int n = 1; n <= saved_sets_max; ++n)
    if (const auto name = set_prefix + std::to_string(n);
        std::ranges::count(all, name, &saved_set::name) == 0)
      return {name, true};
  return {};
}

/// Unlike copy_sparse_file(), this also writes blocks of zeroes. Returns the blocks.
tl::expected<std::vector<file_extent>, error> write_set_into(const std::string& directory,
                                                             const std::string& name, int to) {
  const auto path = directory + "/" + name;
  const unique_fd set{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!set) return tl::unexpected(system_error("cannot open " + path));
  auto blocks = listed_blocks(list_of_set(directory, name));
  if (!blocks && blocks.error().code != errc::not_found) return blocks;
  if (!blocks) {
    blocks.emplace();
    const auto size = static_cast<std::uint64_t>(::lseek(set.get(), 0, SEEK_END));
    for (data_extents all{set.get(), {0, size}}; const auto data = all.next();)
      for (auto at = data->begin; at < data->end; at += replication::range_bytes)
        blocks->push_back({at, std::min<std::uint64_t>(at + replication::range_bytes, data->end)});
  }
  const auto what = "cannot copy " + path;
  for (const auto block : *blocks) {
    const auto copied = read_text_at(set.get(), block.begin, block.end - block.begin, what)
                            .and_then([&](const std::string& data) {
                              return write_at(to, block.begin, data, what);
                            });
    if (!copied) return tl::unexpected(copied.error());
  }
  return sync_data(to, what).and_then([&] { return blocks; });
}

}  // namespace

bool save_block(const std::string& directory, std::uint64_t offset, std::span<const std::byte> old,
                std::uint64_t max_bytes) {
  const file_extent block{offset, offset + old.size()};
  const auto [name, is_new] = set_for(directory, block, max_bytes);
  const auto set = name.empty() ? unique_fd{} : open_or_create(directory, name);
  if (!set) return false;
  const auto list = list_of_set(directory, name);
  const bool has_list = is_on_zfs(set.get()) || has_entry(list);
  if (has_list && is_new && !write_file(list, {}, true)) return false;
  return write_at(set.get(), offset, old, {}) && sync_data(set.get(), {}) &&
         (!has_list || (add_to_list(list, block) && sync_path(list))) && sync_path(directory);
}

/// The count needs no free space, so a full file system is reported too.
void count_unsaved_block(const std::string& directory) {
  const auto unsaved = open_or_create(directory, unsaved_name);
  std::ignore = ::ftruncate(unsaved.get(), ::lseek(unsaved.get(), 0, SEEK_END) + 1);
}

bool is_for_saved_blocks(const std::string& file_name) {
  return file_name.starts_with(set_prefix) || file_name.starts_with(set_list_prefix);
}

std::vector<saved_set> saved_sets_in(const std::string& directory) {
  std::vector<saved_set> out;
  for (const auto& name : names_in(directory)) {
    const auto path = directory + "/" + name;
    struct stat file {};
    if (!name.starts_with(set_prefix) || ::stat(path.c_str(), &file) != 0 || file.st_size == 0)
      continue;
    auto& one = out.emplace_back(saved_set{.name = name, .time_ms = modified_ms(file)});
    if (name == unsaved_name)
      one.unsaved = static_cast<std::uint64_t>(file.st_size);
    else if (::stat(list_of_set(directory, name).c_str(), &file) == 0)
      one.blocks = std::max<std::uint64_t>(
          static_cast<std::uint64_t>(file.st_size) / sizeof(file_extent), 1);
    else
      one.blocks = std::max<std::uint64_t>(allocated_bytes_of(path) / replication::range_bytes, 1);
  }
  std::ranges::sort(out, {}, [](const saved_set& one) {
    return std::tuple{one.time_ms, one.name.size(), one.name};
  });
  return out;
}

bool has_only_saved_blocks(const std::string& directory) {
  return ::access((directory + "/data").c_str(), F_OK) != 0 && errno == ENOENT &&
         !saved_sets_in(directory).empty();
}

void expire_saved_blocks(const std::string& directory, age_clock clock) {
  const auto latest_ms = clock.now_ms + clock.held_ms;
  for (const auto& one : saved_sets_in(directory)) {
    const auto path = directory + "/" + one.name;
    const auto link = path + since_suffix;
    std::error_code missing;
    const auto text = std::filesystem::read_symlink(link, missing).string();
    auto since_ms = INT64_MAX;
    (void)std::from_chars(text.data(), text.data() + text.size(), since_ms);
    if (since_ms > latest_ms) {
      (void)::unlink(link.c_str());
      std::ignore = ::symlink(std::to_string(latest_ms).c_str(), link.c_str());
    } else if (clock.now_ms - since_ms >= saved_blocks_expire_ms) {
      (void)::unlink(link.c_str());  // first, so that a later set of this name cannot inherit it
      (void)::unlink(path.c_str());
      (void)::unlink(list_of_set(directory, one.name).c_str());
    }
  }
  if (saved_sets_in(directory).empty()) (void)::unlink((directory + "/" + unsaved_name).c_str());
}

tl::expected<void, error> copy_saved_blocks(const std::string& from_directory,
                                            const std::string& to_directory) {
  for (const auto& one : saved_sets_in(from_directory)) {
    if (one.blocks == 0) continue;
    const auto to = open_or_create(to_directory, one.name);
    const auto done =
        write_set_into(from_directory, one.name, to.get())
            .and_then([&](const std::vector<file_extent>& blocks) -> tl::expected<void, error> {
              if (!is_on_zfs(to.get())) return {};
              const auto bytes = std::as_bytes(std::span{blocks});
              return write_file(list_of_set(to_directory, one.name),
                                {reinterpret_cast<const char*>(bytes.data()), bytes.size()}, true);
            });
    if (!done) return done;
    const timespec time{one.time_ms / 1000, one.time_ms % 1000 * 1'000'000};
    (void)::futimens(to.get(), std::array{time, time}.data());
  }
  return {};
}

tl::expected<void, error> put_back_blocks(const std::string& directory, std::int64_t time_ms,
                                          int to) {
  // A set's time advances when it grows. But one that has expired must not be taken for the next.
  const bool may_be_gone = host_time_ms() - time_ms >= saved_blocks_expire_ms;
  for (const auto& one : saved_sets_in(directory))
    if (one.blocks != 0 && (may_be_gone ? one.time_ms == time_ms : one.time_ms >= time_ms))
      return write_set_into(directory, one.name, to).map([](const auto&) {});
  return tl::unexpected(system_error("cannot find the saved blocks in " + directory, ENOENT));
}

}  // namespace blixard::disks
