// The image store's role in a VM's start: it creates disks from images, and rolls them back to
// snapshots.
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>

#include "messages/domain/file_ids.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/rollback.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/images/image_store.hpp"
#include "runtime/images/program.hpp"

namespace blixard::images {
namespace {

/// After this time, a request for an unknown image fails.
constexpr std::chrono::seconds unknown_image_timeout{10};
/// The space for an unpacked image and one disk, as a multiple of the qcow2 size.
constexpr std::uint64_t unpacked_to_file = 8;

bool is_disk(const vm::disk_base& base) {
  return base.format != vm::medium_format && base.format != vm::memory_format;
}

/// Gives a restored backup a second name instead of copying it, unless another disk has done so.
bool link_unless_shared(const std::string& image, const std::string& path) {
  struct stat info {};
  ::unlink(path.c_str());
  return ::stat(image.c_str(), &info) == 0 && info.st_nlink == 1 &&
         ::linkat(AT_FDCWD, image.c_str(), AT_FDCWD, path.c_str(), AT_SYMLINK_FOLLOW) == 0;
}

}  // namespace

void image_store::make_disks(std::vector<vm::disk_base> disks,
                             std::function<void(vm::disk_progress)> notify) {
  {
    const std::scoped_lock lock{mutex_};
    for (const auto& o : disk_requests_)
      if (o->disks.front().disk == disks.front().disk) {  // the VM was restarted meanwhile
        o->notify = std::move(notify);
        o->is_cancelled = false;
        return;
      }
    for (const auto& d : disks) {
      request_file(d.hash, true);
      const auto f = fetches_.find(d.hash);
      if (f == fetches_.end() || is_in_use(d.hash)) continue;
      f->second.failures = f->second.wrong = 0;  // earlier failures may no longer apply
      f->second.not_before = {};
    }
    disk_requests_.push_back(std::make_shared<disk_request>(
        disk_request{std::move(disks), std::move(notify), clock::now()}));
  }
  worker_.wake();
}

void image_store::cancel_disks(const std::string& disk) {
  const std::scoped_lock lock{mutex_};
  for (const auto& o : disk_requests_)
    if (o->disks.front().disk == disk) o->is_cancelled = true;
  std::erase_if(disk_requests_, [](const auto& o) { return o->is_cancelled && !o->running; });
}

/// A new file is in the store before refresh() has seen its image, and could not be checked yet. A
/// file whose image stays unknown is used without a check. The caller must hold the mutex.
bool image_store::awaits_checksum(const std::string& hash, clock::time_point since) const {
  return !known_files_.contains(hash) &&
         (refreshed_at_ == clock::time_point{} || clock::now() - since < unknown_image_timeout);
}

std::shared_ptr<image_store::disk_request> image_store::next_disk_request() {
  for (const auto& o : disk_requests_) {
    if (o->running) continue;
    drop_unavailable_memory(*o);
    const auto is_ready = [&](const auto& d) {
      return !o->needs(d) || (has_intact(d.hash) && !awaits_checksum(d.hash, o->since));
    };
    if (std::ranges::all_of(o->disks, is_ready)) return o;
  }
  return nullptr;
}

void image_store::disk_loop() {
  std::unique_lock lock{mutex_};
  while (!worker_.is_stopping()) {
    const auto o = next_disk_request();
    if (!o) {
      worker_.wait(lock);
      continue;
    }
    o->running = true;
    lock.unlock();
    bool is_interrupted = !verify_memory_files(*o);
    const auto is_wanted = [&] {
      const std::scoped_lock held{mutex_};
      is_interrupted = is_interrupted || o->is_cancelled;
      return !is_interrupted && !worker_.is_stopping();
    };
    std::set<std::string> unchecked;
    for (const auto& disk : o->disks)
      if (!has_checksum(disk.hash)) unchecked.insert(disk.hash);
    checked done;
    if (!is_interrupted)
      done =
          check_bases(*o, is_wanted).map([&](bool are_intact) { is_interrupted |= !are_intact; });
    for (const auto& disk : o->disks) {
      if (!done || is_interrupted || !is_disk(disk)) continue;
      done = make_disk(disk, is_wanted);
      if (done && unchecked.contains(disk.hash)) check_later(disk.hash, disk.disk);
    }
    lock.lock();
    if (is_interrupted) {  // the request starts over, unless it is still cancelled
      o->running = false;
      if (o->is_cancelled) std::erase(disk_requests_, o);
      worker_.wake();
      continue;
    }
    std::erase(disk_requests_, o);
    if (worker_.is_stopping()) return;
    const auto notify = o->notify;
    lock.unlock();
    notify({.ended = true,
            .failure = done ? error{.code = errc::ok} : done.error(),
            .memory_failure = o->memory_failure});
    lock.lock();
  }
}

bool image_store::has_checksum(const std::string& hash) const {
  const std::scoped_lock lock{mutex_};
  return known_files_.contains(hash) && !known_files_.at(hash).checksum.empty();
}

/// Returns false if the request has to wait for an intact file. Errors: those of check_file().
tl::expected<bool, error> image_store::check_bases(const disk_request& o,
                                                   const std::function<bool()>& is_wanted) {
  for (const auto& disk : o.disks) {
    if (!is_disk(disk) || (is_check_costly(disk) && verified_.is_verified(disk.hash)) ||
        size_of(store_.unpacked_path_of(disk.hash)) != 0)
      continue;
    if (auto is_intact = check_file(disk.hash, {}, [&](std::uint64_t) { return is_wanted(); });
        is_intact != true)
      return is_intact;
  }
  return true;
}

checked image_store::make_disk(const vm::disk_base& disk,
                               const std::function<bool()>& is_wanted) const {
  if (disk.rollback == 0) return create_disk(disk, is_wanted);
  const auto directory = disks::directory_of(settings_.data_dir, disk.disk);
  const auto roll_back = [&]() -> checked {
    if (settings_.claim_disk)
      if (const auto lock = settings_.claim_disk(disk.disk); !lock)
        return tl::unexpected(lock.error());
    return disks::roll_back({settings_.data_dir, disk.disk, store_.path_of(disk.hash)}, is_wanted)
        .and_then([&] { return check_unaltered(disk.hash); });
  };
  return (size_of(directory + "/data") != 0 ? roll_back() : create_disk(disk, is_wanted))
      .and_then([&] { return disks::record_rollback(directory, disk.rollback); });
}

checked image_store::check_unaltered(const std::string& hash) const {
  if (!store_.is_altered(hash)) return {};
  return tl::unexpected(make_error(errc::invalid_state,
                                   "its restored backup has become the disk of a VM",
                                   "restore the backup again"));
}

checked image_store::create_disk(const vm::disk_base& disk,
                                 const std::function<bool()>& is_wanted) const {
  const auto made = vm::path_of_created_disk(settings_.data_dir, disk.disk);
  const auto directory = made.substr(0, made.rfind('/'));  // the image store, or in a pool
  const bool is_in_pool = directory != store_.directory();
  const auto path = is_in_pool ? made + ".part" : store_.temporary("making", disk.disk);
  const auto keep_going = [&](std::uint64_t) {
    return is_wanted() && check_free_space(directory, 0).has_value();
  };
  const bool may_link =
      kind_of_file(disk.hash) == file_kind::restored && !disks::has_reflinks(directory);
  auto done = check_free_space(directory, 0);
  if (done && !(may_link && link_unless_shared(store_.path_of(disk.hash), path)))
    done = write_disk_from_image(disk, path, keep_going);
  if (done) done = check_unaltered(disk.hash);
  if (done && size_of(path) < disk.bytes &&
      ::truncate(path.c_str(), static_cast<off_t>(disk.bytes)) != 0)
    done = tl::unexpected(system_error("cannot set the size of " + path));
  if (done) done = sync_path(path);
  // Its VM may have been deleted during the sync, and then nobody would pick the file up.
  if (done && !is_wanted()) done = tl::unexpected(make_error(errc::cancelled, "it was cancelled"));
  if (auto space = check_free_space(directory, 0); !done && !space) done = space;
  if (done && ::rename(path.c_str(), made.c_str()) != 0)
    done = tl::unexpected(system_error("cannot rename " + path));
  if (!done) ::unlink(path.c_str());
  return done;
}

/// A qcow2 image is unpacked once, and the raw file is cached for further disks. It has no
/// checksum, so it expires after an hour even if it is used. If space is short, the image is
/// unpacked separately for each disk.
checked image_store::write_disk_from_image(const vm::disk_base& disk, const std::string& path,
                                           const progress_fn& progress) const {
  const auto image = store_.path_of(disk.hash);
  const auto keep_going = [&] { return progress(0); };
  const auto copy = [&](const std::string& from) { return copy_sparse_file(from, path, progress); };
  const auto unpack = [&](const std::string& to) { return unpack_qcow2(image, to, keep_going); };
  if (disk.format != "qcow2") return copy(image);
  const auto raw = store_.unpacked_path_of(disk.hash);
  const auto copy_raw = [&]() -> checked {
    auto copied = copy(raw);
    if (copied || worker_.is_stopping()) return copied;
    if (!keep_going() && check_free_space(store_.directory(), 0)) return copied;  // cancelled
    ::unlink(raw.c_str());  // there may be space for the disk without the cached file
    return unpack(path);
  };
  if (size_of(raw) != 0) return copy_raw();
  if (!path.starts_with(store_.directory()) ||  // a file in a pool cannot become the cached one
      !check_free_space(store_.directory(), unpacked_to_file * size_of(image)))
    return unpack(path);
  if (auto unpacked = unpack(path); !unpacked) return unpacked;
  if (::rename(path.c_str(), raw.c_str()) != 0)
    return tl::unexpected(system_error("cannot rename " + path));
  return copy_raw();
}

std::string image_store::progress_text(const disk_request& o) const {
  for (const auto& d : o.disks) {
    if (!o.needs(d) || has_intact(d.hash)) continue;
    const auto known = known_files_.find(d.hash);
    if (known == known_files_.end()) return "looking up its image";
    const auto& name = known->second.name;
    const auto bytes = known->second.bytes;
    if (known->second.sources.empty())
      return "waiting for image " + name +
             (store_.has(d.hash)
                  ? ": it is damaged on this node, and no other node that has it is up"
                  : ": no node that has it is up");
    const auto f = fetches_.find(d.hash);
    if (f != fetches_.end() && !f->second.why.empty() && !f->second.running)
      return "cannot fetch image " + name + ": " + f->second.why;
    const auto percent = f == fetches_.end() || bytes == 0 ? 0 : f->second.done * 10 / bytes * 10;
    return (known->second.is_memory ? "fetching the saved memory of " : "fetching image ") + name +
           ": " + std::to_string(percent) + " %";
  }
  if (o.disks.front().format == vm::memory_format) return "verifying its saved memory";
  if (o.disks.front().rollback != 0) return "rolling back its disk";
  return o.disks.front().format == vm::medium_format ? "" : "creating its disk from the image";
}

/// Returns an error if a file that the request waits for will never arrive. The caller must hold
/// the mutex.
checked image_store::check_obtainable(const disk_request& o) const {
  if (o.running) return {};
  const bool has_waited = clock::now() - o.since > unknown_image_timeout &&
                          refreshed_at_ > o.since + unknown_image_timeout / 2;
  for (const auto& d : o.disks) {
    if (d.format == vm::memory_format) continue;
    if (has_waited && !known_files_.contains(d.hash) && !store_.has(d.hash))
      return tl::unexpected(make_error(errc::not_found, "its image no longer exists"));
    if (auto usable = check_recoverable(d.hash); !usable) return usable;
  }
  return {};
}

}  // namespace blixard::images
