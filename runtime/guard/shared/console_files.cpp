#include "runtime/guard/shared/console_files.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <optional>
#include <sstream>

#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hash_text.hpp"

namespace blixard::vm {
namespace {

constexpr int tries_max = 5;  // to get a consistent view during a rotation

std::optional<log_file> identify(unique_fd fd) {
  struct statx info {};
  if (!fd || ::statx(fd.get(), "", AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_BTIME, &info) != 0)
    return std::nullopt;
  // Include the creation time, because the inode number is usually reused two files later.
  const auto id =
      hash_text(std::to_string(info.stx_ino) + "." + std::to_string(info.stx_btime.tv_sec) + "." +
                std::to_string(info.stx_btime.tv_nsec));
  return log_file{std::move(fd), id, static_cast<std::size_t>(info.stx_size)};
}

std::optional<log_file> open_log_file(const std::string& path) {
  return identify(unique_fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)});
}

std::string start_name(const std::string& path) { return path + ".at"; }

struct known_start {
  std::uint64_t start = 0;
  std::uint64_t file = 0;  // log_file::id
};

std::optional<known_start> read_start(const std::string& path) {
  constexpr std::size_t max_bytes = 64;
  const auto text = read_file(start_name(path), max_bytes);
  known_start out;
  if (!text || !(std::istringstream{*text} >> out.start >> out.file)) return std::nullopt;
  return out;
}

}  // namespace

std::string log_file_name(const std::string& path, std::size_t n) {
  return n == 0 ? path : path + "." + std::to_string(n);
}

std::vector<log_file> open_log(const std::string& path, console_limits limits) {
  std::vector<log_file> files;
  for (int tries = 0; tries < tries_max; ++tries) {
    files.clear();
    for (std::size_t n = 0; n < limits.files; ++n) {
      auto file = open_log_file(log_file_name(path, n));
      if (!file && n == 0) continue;  // being rotated: its lines are now in the next file
      if (!file) break;
      files.insert(files.begin(), std::move(*file));
    }
    // Retry if a rotation happened meanwhile, because a file could be missing or listed twice.
    const auto newest = open_log_file(path);
    if (newest && !files.empty() && newest->id == files.back().id) break;
  }
  return files;
}

log_position forward(const std::vector<log_file>& files, log_position from, std::size_t bytes) {
  while (from.file + 1 < files.size() && bytes >= files[from.file].size - from.offset) {
    bytes -= files[from.file].size - from.offset;
    from = {from.file + 1, 0};
  }
  return {from.file, from.offset + bytes};
}

std::string read_at(const std::vector<log_file>& files, log_position from, std::size_t max_bytes) {
  std::string text;
  for (; from.file < files.size() && text.size() < max_bytes; from = {from.file + 1, 0}) {
    const auto& file = files[from.file];
    const std::size_t wanted = std::min(file.size - from.offset, max_bytes - text.size());
    text += read_text_at(file.fd.get(), from.offset, wanted, {}).value_or("");
  }
  return text;
}

counted_log open_counted(const std::string& path, console_limits limits) {
  counted_log log;
  for (int tries = 0; tries < tries_max; ++tries) {
    log.files = open_log(path, limits);
    const auto known = read_start(path);
    std::uint64_t before = 0;  // total size of the files older than the recorded one
    for (const auto& file : log.files) {
      if (known && file.id == known->file) {
        log.start = known->start - std::min(known->start, before);
        return log;
      }
      before += file.size;
    }
    if (!known) break;  // the logs of earlier versions have no offset
  }
  return log;
}

void write_start(const std::string& path, int newest, std::uint64_t start) {
  const auto file = identify(unique_fd{::fcntl(newest, F_DUPFD_CLOEXEC, 0)});
  if (!file) return;
  (void)write_file(start_name(path), std::to_string(start) + " " + std::to_string(file->id) + "\n",
                   false);
}

}  // namespace blixard::vm
