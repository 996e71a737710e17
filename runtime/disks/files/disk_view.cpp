// The NBD client uses simple replies:
// https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md
#include "runtime/disks/files/disk_view.hpp"

#include <fcntl.h>
#include <linux/fs.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <filesystem>
#include <utility>

#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/change_file.hpp"
#include "runtime/disks/files/checksums.hpp"
#include "runtime/disks/files/direct_io.hpp"
#include "runtime/disks/files/extents.hpp"
#include "runtime/disks/replication/relay.hpp"

namespace blixard::disks {
namespace {

using view_result = tl::expected<void, error>;

constexpr std::uint64_t view_range_bytes = replication::range_bytes;
/// The unit in which QEMU's copy-before-write filter saves old data.
constexpr std::uint64_t export_cluster_bytes = 64 * std::uint64_t{1024};
/// A clone blocks the guest's I/O on the file, so it is made in steps of 16 MiB.
constexpr std::uint32_t clone_step_ranges = 256;
constexpr int cancel_check_ms = 100;
constexpr int export_silence_ms = 60'000;

std::string in_network_order(std::uint64_t value, unsigned bytes) {
  std::string out;
  for (unsigned shift = bytes * 8; shift != 0; shift -= 8)
    out.push_back(static_cast<char>(value >> (shift - 8)));
  return out;
}

tl::unexpected<error> view_cancelled() {
  return tl::unexpected(make_error(errc::cancelled, "the snapshot was cancelled"));
}

tl::unexpected<error> export_closed() {
  return tl::unexpected(make_error(errc::connection_lost, "its QEMU has exited"));
}

tl::unexpected<error> old_data_lost() {
  return tl::unexpected(make_error(
      errc::internal,
      "the snapshot was not copied: the disk cannot be read, or its old data could not be saved "
      "before the guest overwrote it"));
}

}  // namespace

view_lease::~view_lease() {
  for (const auto& path : temporary_files) ::unlink(path.c_str());
}

mark_id mark_request::spared_in(const std::string& directory) const {
  const auto found =
      std::ranges::find_if(needed, [&](mark_id one) { return has_kept_mark(directory, one); });
  return found == needed.end() ? 0 : *found;
}

void mark_idle_replica(const std::string& directory, const mark_request& wanted,
                       view_source& disk) {
  std::error_code unknown;
  const auto bytes = std::filesystem::file_size(directory + "/data", unknown);
  if (unknown || bytes != disk.bytes) return;
  const auto lock = lock_change_map(directory);
  change_file changes{directory, bytes};
  if (wanted.mark == 0) {  // the map still says which checksums are valid
    if (!changes.kept().empty()) disk.map_directory = directory;
    return;
  }
  changes.keep(wanted.mark, wanted.spared_in(directory));
  changes.close();
  if (changes.is_saved(wanted.mark) != true) return;
  disk.map_directory = directory;
  disk.mark = wanted.mark;
}

std::uint64_t range_count_of(std::uint64_t bytes) noexcept {
  return (std::max<std::uint64_t>(bytes, 1) - 1) / view_range_bytes + 1;
}

void add_data_ranges(int fd, std::uint64_t bytes, replication::range_set& to) {
  for (data_extents all{fd, {0, bytes}}; const auto data = all.next();) {
    const auto end = range_count_of(data->end);
    for (auto at = data->begin / view_range_bytes; at < end; at += UINT32_MAX)
      to.insert({at, static_cast<std::uint32_t>(std::min<std::uint64_t>(end - at, UINT32_MAX))});
    all.skip_to(end * view_range_bytes);
  }
}

// ---------------------------------------------------------------- opening

disk_view::disk_view(view_source source, std::function<bool()> should_continue)
    : source_(std::move(source)),
      should_continue_(std::move(should_continue)),
      buffer_(read_max_ranges * view_range_bytes) {}

tl::expected<disk_view, error> disk_view::open(view_source source,
                                               std::function<bool()> should_continue) {
  disk_view out{std::move(source), std::move(should_continue)};
  const auto& from = out.source_;
  if (from.file.empty()) return out;
  out.file_ = unique_fd{::open(from.file.c_str(), O_RDONLY | O_CLOEXEC)};
  const auto end = out.file_ ? ::lseek(out.file_.get(), 0, SEEK_END) : -1;
  if (end < 0) return tl::unexpected(system_error("cannot read " + from.file));
  out.file_bytes_ = std::min(from.bytes, static_cast<std::uint64_t>(end));
  out.open_checksums();
  if (!from.connect) return out;
  out.saved_ = unique_fd{::open(from.saved.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!out.saved_) return tl::unexpected(system_error("cannot read " + from.saved));
  return out;
}

/// A list from after the point in time describes other data.
void disk_view::open_checksums() {
  if (!source_.mend || source_.map_directory.empty()) return;
  const auto mark = checksums_.emplace(source_.map_directory).mark();
  if (!source_.connect || mark == source_.checksums_mark) unchecked_ = changes_since(mark);
}

/// Connects at the first read, because QEMU may limit the number of connections.
view_result disk_view::connect() {
  constexpr std::uint64_t fixed_newstyle_without_zeroes = 3;
  constexpr std::uint64_t export_name_option = 1;
  if (export_) return {};
  auto socket = source_.connect();
  if (!socket) return export_closed();
  export_ = std::move(*socket);
  const auto& name = source_.export_name;
  std::array<std::byte, 18> greeting{};
  std::array<std::byte, 10> size_and_flags{};
  return receive(greeting)
      .and_then([&] {
        return send(in_network_order(fixed_newstyle_without_zeroes, 4) + "IHAVEOPT" +
                    in_network_order(export_name_option, 4) + in_network_order(name.size(), 4) +
                    name);
      })
      .and_then([&] { return receive(size_and_flags); });
}

// ---------------------------------------------------------------- reading

/// Messages are short and the socket is empty, so a send never has to wait.
view_result disk_view::send(const std::string& message) {
  const auto n = ::send(export_.get(), message.data(), message.size(), MSG_NOSIGNAL);
  if (n != std::ssize(message)) return export_closed();
  return {};
}

view_result disk_view::receive(std::span<std::byte> into) {
  for (int silent_ms = 0; !into.empty();) {
    if (silent_ms > 0 && !should_continue_()) return view_cancelled();
    if (silent_ms >= export_silence_ms)
      return tl::unexpected(make_error(errc::timeout, "its QEMU does not respond"));
    pollfd readable{export_.get(), POLLIN, 0};
    silent_ms = ::poll(&readable, 1, cancel_check_ms) == 0 ? silent_ms + cancel_check_ms : 0;
    const auto n = ::recv(export_.get(), into.data(), into.size(), MSG_DONTWAIT);
    if (n < 0 && (errno == EAGAIN || errno == EINTR)) continue;
    if (n <= 0) return export_closed();
    into = into.subspan(static_cast<std::size_t>(n));
  }
  return {};
}

/// Sends one request for each range. QEMU 7.2 answers from the live disk if a read begins in an
/// overwritten cluster and continues into an untouched one, because its hbitmap_status() reports
/// such a run as clean. Its block status has the same fault, so that must not be used either.
view_result disk_view::read_export(std::uint64_t offset, std::span<std::byte> into) {
  constexpr std::uint64_t request_magic = 0x25609513;
  constexpr std::uint64_t reply_magic = 0x67446698;
  static_assert(view_range_bytes == export_cluster_bytes && read_max_ranges <= UINT8_MAX);
  std::string requests;
  std::array<std::span<std::byte>, read_max_ranges> awaited{};  // by handle
  std::size_t count = 0;
  for (std::size_t at = 0; at < into.size(); at += view_range_bytes, ++count) {
    awaited.at(count) = into.subspan(at, std::min(view_range_bytes, into.size() - at));
    // The flags and the command (read) are zero.
    requests += in_network_order(request_magic, 4) + in_network_order(0, 4) +
                in_network_order(count, 8) + in_network_order(offset + at, 8) +
                in_network_order(awaited.at(count).size(), 4);
  }
  // All but the last byte, which is the handle. The replies arrive in any order.
  const auto success = in_network_order(reply_magic, 4) + std::string(11, '\0');
  auto done = connect().and_then([&] { return send(requests); });
  for (std::array<std::byte, 16> reply{}; done && count != 0; --count)
    done = receive(reply).and_then([&]() -> view_result {
      const auto handle = std::to_integer<std::size_t>(reply.back());
      if (std::memcmp(reply.data(), success.data(), success.size()) != 0 ||
          handle >= awaited.size() || awaited[handle].empty())
        return old_data_lost();
      return receive(std::exchange(awaited[handle], {}));
    });
  if (!done) export_.reset();  // a later read must not get the outstanding replies
  return done;
}

view_result disk_view::read_bytes(std::uint64_t offset, std::span<std::byte> into) {
  const auto stored =
      into.first(std::min(into.size(), file_bytes_ - std::min(file_bytes_, offset)));
  std::ranges::fill(into.subspan(stored.size()), std::byte{});
  auto done = source_.connect ? read_export(offset, into) : read_at(file_.get(), offset, stored);
  if (done) last_good_offset_ = offset;
  return done;
}

tl::expected<std::span<const std::byte>, error> disk_view::read(replication::range_run ranges) {
  if (!should_continue_()) return view_cancelled();
  const auto begin = ranges.first * view_range_bytes;
  const auto all =
      std::span{buffer_}.first(std::min(ranges.end() * view_range_bytes, source_.bytes) - begin);
  auto done = read_bytes(begin, all);
  const bool is_read = done.has_value();
  if (!is_read && source_.mend && done.error().code == errc::internal) done = {};
  const auto required = required_sums(ranges);
  for (std::size_t i = 0; i < ranges.count && done; ++i) {
    const auto rest = all.subspan(i * view_range_bytes);
    done = check_range({{.range = ranges.first + i, .stored = {required[i], true}},
                        rest.first(std::min(rest.size(), view_range_bytes)),
                        !source_.connect},
                       is_read);
  }
  return done.map([&] { return std::span<const std::byte>{all}; });
}

// ---------------------------------------------------------------- damage

std::vector<block_sum> disk_view::required_sums(replication::range_run ranges) const {
  if (!checksums_ || !unchecked_) return std::vector<block_sum>(ranges.count);
  auto out = checksums_->sums(ranges.first, ranges.count);
  for (std::size_t i = 0; i < out.size(); ++i)
    if (unchecked_->contains(ranges.first + i)) out[i] = 0;
  return out;
}

/// Reads whole ranges that were cloned to `offset` in a file.
bool disk_view::is_intact(int fd, std::uint64_t offset, replication::range_run ranges) {
  const auto all = std::span{buffer_}.first(ranges.count * view_range_bytes);
  if (!should_continue_() || !read_at(fd, offset, all)) return false;
  const auto required = required_sums(ranges);
  for (std::size_t i = 0; i < required.size(); ++i)
    if (required[i] != 0 &&
        required[i] != block_sum_of(all.subspan(i * view_range_bytes, view_range_bytes)))
      return false;
  return true;
}

view_result disk_view::check_range(damaged_block block, bool is_read) {
  const auto offset = block.found.range * view_range_bytes;
  auto done = is_read ? view_result{} : read_bytes(offset, block.into);
  if (done && block.found.stored.sum == 0) return done;
  if (done) {
    block.found.sum = block_sum_of(block.into);
    if (block.found.sum != block.found.stored.sum) (void)source_.mend(block);
    return done;
  }
  // QEMU also fails for other reasons than a bad sector, and a file may have lost its end.
  const bool is_bad_sector =
      std::cmp_greater_equal(::lseek(file_.get(), 0, SEEK_END), file_bytes_) &&
      (!source_.connect || !read_at(file_.get(), offset, block.into));
  if (!is_bad_sector || !salvage(offset, block.into)) return done;
  if (source_.mend(block) || ++unreadable_ <= replication::differences_max) return {};
  return done;
}

/// Reads what it can, with zeroes for the rest. Returns false if the whole drive may have failed.
bool disk_view::salvage(std::uint64_t offset, std::span<std::byte> into) {
  (void)::posix_fadvise(file_.get(), 0, 0, POSIX_FADV_DONTNEED);
  const auto elsewhere = next_data(file_.get(), last_good_offset_.value_or(offset + into.size()));
  bool works = elsewhere < file_bytes_ && read_bytes(elsewhere, into.first(1));
  for (std::size_t at = 0; at < into.size(); at += page_bytes) {
    const auto page = into.subspan(at, std::min(page_bytes, into.size() - at));
    if (read_bytes(offset + at, page))
      works = works || !is_all_zeroes(page) || next_data(file_.get(), offset + at) == offset + at;
    else
      std::ranges::fill(page, std::byte{});
  }
  return works;
}

// ---------------------------------------------------------------- ranges

/// The live file is searched first, because data moves from it to the saved file and never back.
replication::range_set disk_view::data_ranges() const {
  replication::range_set out{range_count_of(source_.bytes)};
  for (const auto* one : {&file_, &saved_})
    if (*one) add_data_ranges(one->get(), source_.bytes, out);
  return out;
}

std::optional<replication::range_set> disk_view::changes_since(mark_id mark) const {
  if (source_.map_directory.empty()) return std::nullopt;
  return saved_changes_since(source_.map_directory, source_.bytes, mark, source_.mark == 0);
}

/// If QEMU has failed to save old data, neither file shows that range. All later reads fail.
view_result disk_view::check() {
  return source_.connect ? read({0, 1}).map([](auto) {}) : view_result{};
}

// ---------------------------------------------------------------- copying

/// Clones the whole ranges that the file has. Returns false if that is impossible or cancelled.
bool disk_view::clone(std::span<const placement> all, int to) {
  for (const auto& [ranges, offset] : all) {
    const auto end = std::min(ranges.end(), file_bytes_ / view_range_bytes);
    for (auto at = ranges.first; at < end; at += clone_step_ranges) {
      file_clone_range step{
          .src_fd = file_.get(),
          .src_offset = at * view_range_bytes,
          .src_length = std::min<std::uint64_t>(clone_step_ranges, end - at) * view_range_bytes,
          .dest_offset = offset + (at - ranges.first) * view_range_bytes};
      if (!should_continue_() || ::ioctl(to, FICLONERANGE, &step) != 0) return false;
      has_cloned_ = true;
    }
  }
  return true;
}

tl::expected<std::uint64_t, error> disk_view::copy(
    std::span<const placement> all, int to, const std::function<void(std::uint64_t)>& progress) {
  const bool is_cloned = clone(all, to);
  const auto written =
      is_cloned && source_.connect && source_.mark != 0
          ? saved_changes_since(source_.map_directory, source_.bytes, source_.mark, true)
          : std::nullopt;
  const auto is_right = [&](replication::range_run run) {
    return is_cloned && run.end() <= file_bytes_ / view_range_bytes &&
           (!source_.connect || (written && written->lacks(run) == run.count));
  };
  write_back early{to};
  std::uint64_t done = 0;
  std::uint64_t copied = 0;
  for (const auto& [ranges, offset] : all)
    for (auto at = ranges.first; at < ranges.end(); at += read_max_ranges) {
      const replication::range_run run{at, static_cast<std::uint32_t>(std::min<std::uint64_t>(
                                               read_max_ranges, ranges.end() - at))};
      done += run.count * view_range_bytes;
      const auto target = offset + (at - ranges.first) * view_range_bytes;
      if (is_right(run) && (!source_.checks_clones || is_intact(to, target, run))) continue;
      const auto corrected =
          read(run).and_then([&](auto wanted) { return write_differences(to, target, wanted); });
      if (!corrected) return tl::unexpected(corrected.error());
      if (!is_cloned) copied += run.count * view_range_bytes;
      early.written(target);
      progress(done);
    }
  return copied;
}

tl::expected<bool, error> disk_view::copy_to(
    const std::string& path, const std::function<void(std::uint64_t, std::uint64_t)>& progress) {
  const unique_fd to{::open(path.c_str(), O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)};
  if (!to || ::ftruncate(to.get(), static_cast<off_t>(source_.bytes)) != 0)
    return tl::unexpected(system_error("cannot create " + path));
  auto data = data_ranges();
  const auto total = data.count() * view_range_bytes;
  std::vector<placement> all;
  while (!data.empty()) {
    const auto run = data.take_first(UINT32_MAX);
    all.push_back({run, run.first * view_range_bytes});
  }
  const auto copied = copy(all, to.get(), [&](std::uint64_t done) { progress(done, total); });
  if (!copied) return tl::unexpected(copied.error());
  return check().map([&] { return has_cloned_ && *copied == 0; });
}

}  // namespace blixard::disks
