#include "runtime/images/image_store.hpp"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <ctime>
#include <functional>
#include <set>
#include <utility>

#include "messages/proto.hpp"
#include "messages/unique_fd.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/images/chunk.hpp"
#include "runtime/images/program.hpp"

namespace blixard::images {
namespace {

using namespace std::chrono_literals;

constexpr std::size_t holders_wanted = 2;
constexpr int fetch_threads = 2;
constexpr int disk_threads = 2;
constexpr auto fetch_retry_delay = 3s;
constexpr std::size_t doublings_max = 7;
constexpr auto unknown_image_timeout = 10s;  // after this, a request for an unknown image fails
constexpr int recheck_factor = 10;
constexpr std::int64_t temporary_file_ttl_s = 3600;
/// The space for an unpacked image and one disk, as a multiple of the qcow2 size.
constexpr std::uint64_t unpacked_to_file = 8;

pb::Answer refusal(errc code, std::string message) {
  pb::Answer a;
  a.set_error(static_cast<std::uint32_t>(code));
  a.set_message(std::move(message));
  return a;
}

bool is_up(const pb::Node& n) {
  return n.state() != pb::NODE_DOWN && n.state() != pb::NODE_LEFT && n.state() != pb::NODE_JOINING;
}

std::string unpacked_prefix() { return "raw-" + std::to_string(vm::boot_id_hash()) + "-"; }

using up_nodes = std::map<std::uint64_t, const pb::Node*>;

/// Returns true if `node` is the first of the file's holders that is up.
bool is_first_up_holder(const pb::ImageFile& file, const up_nodes& up, std::uint64_t node) {
  const auto first =
      std::ranges::find_if(file.nodes(), [&](auto holder) { return up.contains(holder); });
  return first != file.nodes().end() && *first == node;
}

/// Ranks the candidates for holding a file. All nodes compute the same order, and the order differs
/// between files.
std::uint64_t rank(const std::string& hash, std::uint64_t node) {
  return hash_text(hash + std::to_string(node));
}

/// Answers a pb::FileRead.map request with the file's data extents.
pb::Answer extent_map_of(int fd, std::uint64_t from, std::uint64_t total, node_id self) {
  constexpr int extents_max = 1024;
  pb::Answer a;
  a.set_node(self.value());
  auto& map = *a.mutable_piece();
  map.set_total(total);
  map.set_offset(from);
  while (map.offset() < total && map.extents_size() < 2 * extents_max) {
    const auto begin = ::lseek(fd, static_cast<off_t>(map.offset()), SEEK_DATA);
    const auto end = begin < 0 ? begin : ::lseek(fd, begin, SEEK_HOLE);
    if (end < 0 && errno != ENXIO)
      return refusal(errc::internal, system_error("cannot read a snapshot").message);
    map.set_offset(end < 0 ? total : static_cast<std::uint64_t>(end));
    if (end < 0) break;
    map.add_extents(static_cast<std::uint64_t>(begin));
    map.add_extents(map.offset());
  }
  return a;
}

}  // namespace

image_store::image_store(settings s)
    : settings_(std::move(s)),
      store_(settings_.data_dir),
      jobs_(store_, settings_.self.value(),
            {.propose = settings_.propose,
             .look_up = settings_.look_up,
             .snapshot = settings_.snapshot,
             .copy_offline_disks = std::bind_front(&image_store::copy_offline_disks, this),
             .targets = settings_.targets,
             .cluster = [this] { return cluster_.value(); },
             .mark_verified = std::bind_front(&verified_files::mark_verified, &verified_)},
            settings_.timeout) {}

image_store::~image_store() { stop(); }

checked image_store::start(cluster_id cluster) {
  cluster_ = cluster;
  if (auto started = store_.start(); !started) return started;
  store_.clear_unfinished([uploads = jobs::upload_prefix()](std::string_view name) {
    return name.starts_with(uploads) || name.starts_with(unpacked_prefix());
  });
  owned_ = store_.owned_by(cluster.value());
  for (auto& hash : store_.hashes())
    if (!owned_.contains(hash)) unclaimed_files_.insert(std::move(hash));
  const auto run = [this](const char* name, void (image_store::*work)()) {
    threads_.emplace_back([this, name, work] {
      ::prctl(PR_SET_NAME, name);
      (this->*work)();
    });
  };
  for (int i = 0; i < fetch_threads; ++i) run("blixard-fetch", &image_store::fetch_loop);
  for (int i = 0; i < disk_threads; ++i) run("blixard-disks", &image_store::disk_loop);
  return {};
}

void image_store::stop() {
  {
    const std::scoped_lock lock{mutex_};
    stopping_ = true;
  }
  changed_.notify_all();
  for (auto& t : threads_) t.join();
  threads_.clear();
  jobs_.stop();
}

// ------------------------------------------------------------------ requests

pb::Answer image_store::answer(const pb::Query& q) {
  switch (q.q_case()) {
    case pb::Query::kUpload:
      return jobs_.upload(q.upload(), q.who());
    case pb::Query::kJobStart:
      return jobs_.start(q.job_start(), q.who());
    case pb::Query::kJobShow:
      return jobs_.show(q.job_show());
    case pb::Query::kJobEnd:
      return jobs_.end(q.job_end());
    default:
      return refusal(errc::unsupported, "this is not an image request");
  }
}

/// Returns the first data at or after `offset`. Everything before the returned offset is a hole,
/// which may extend beyond the requested range.
slice image_store::read(const pb::FileRead& wanted, ref<buffer> memory) const {
  const auto path = store_.path_of(wanted.hash());
  const unique_fd fd{::open(path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (const auto why = fd ? std::nullopt : jobs_.why_removed(wanted))
    return to_slice(refusal(why->code, why->message));
  if (!fd)
    return to_slice(refusal(errc::not_found, "node " + to_string(settings_.self) + " has no file " +
                                                 hex_encode(wanted.hash()).substr(0, 12)));
  chunk_view chunk{.total = size_of(path)};
  if (wanted.map())
    return to_slice(extent_map_of(fd.get(), wanted.offset(), chunk.total, settings_.self));
  const std::uint64_t data_max = memory->capacity() - chunk_head_max;
  const auto end = wanted.offset() + std::min<std::uint64_t>(wanted.bytes(), data_max);
  const auto data = ::lseek(fd.get(), static_cast<off_t>(wanted.offset()), SEEK_DATA);
  chunk.offset = data < 0 ? std::max(end, chunk.total) : static_cast<std::uint64_t>(data);
  if (chunk.offset < end) {
    auto* const to = reinterpret_cast<char*>(memory->data() + chunk_head_max);
    const auto n = ::pread(fd.get(), to, end - chunk.offset, static_cast<off_t>(chunk.offset));
    if (n < 0)
      return to_slice(refusal(errc::internal, system_error("cannot read " + path).message));
    chunk.data = {to, static_cast<std::size_t>(n)};
  }
  return encode_chunk(chunk, settings_.self, std::move(memory));
}

void image_store::was_read(const pb::FileRead& wanted) {
  if (!store::is_backup_file(wanted.hash())) return;
  if (!wanted.map()) jobs_.was_read(wanted);
  constexpr std::int64_t touch_interval_s = 60;
  const auto path = store_.path_of(wanted.hash());
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0) return;
  if (wanted.offset() >= static_cast<std::uint64_t>(info.st_size))
    ::unlink(path.c_str());
  else if (unix_time_ms() / 1000 - info.st_mtime > touch_interval_s)
    store_.touch_backups();  // the client is still reading
}

// ------------------------------------------------------------------ cluster state

void image_store::refresh(const std::vector<pb::Image>& images, const std::vector<pb::Node>& nodes,
                          bool is_current) {
  up_nodes up;
  for (const auto& n : nodes)
    if (is_up(n)) up.emplace(n.id(), &n);
  const auto self = settings_.self.value();
  std::map<std::string, known_file> known;
  std::vector<std::string> missing;
  std::set<std::string> passing;
  for (const auto& image : images) {
    if (image.passing() && is_first_up_holder(image.files(0), up, self))
      passing.insert(image.name());
    // A temporary image that outlasts its first check is the only copy of a VM that has not
    // started.
    const std::chrono::milliseconds age{std::abs(unix_time_ms() - image.created_ms())};
    const bool is_short_lived = image.passing() && age < 2 * settings_.temporary_check_delay;
    for (int i = 0; i < image.files_size() + image.memory_files_size(); ++i) {
      const bool is_memory = i >= image.files_size();
      const auto& file = is_memory ? image.memory_files(i - image.files_size()) : image.files(i);
      // Memory files are only useful on the nodes that have the disk, so they share its ranking.
      const auto& ranked_as = is_memory ? image.files(0).hash() : file.hash();
      auto& k = known[file.hash()];
      if (k.name.empty()) k.name = image.name();  // several images can have the same file
      k.is_memory = is_memory;
      k.bytes = file.bytes();
      if (file.sparse_digest()) k.kind = digest_kind::sparse;
      std::set<std::uint64_t> holders;
      (std::ranges::count(file.nodes(), self) != 0 ? k.listed : k.omitted) = true;
      for (const auto node : file.nodes()) {
        const auto at = up.find(node);
        if (at == up.end()) continue;
        holders.insert(node);
        const auto where = parse_endpoint(at->second->address());
        if (node != self && where && std::ranges::count(k.sources, *where) == 0)
          k.sources.push_back(*where);
      }
      if (is_short_lived || holders.empty() || holders.size() >= holders_wanted ||
          holders.contains(self))
        continue;
      const bool is_next = std::ranges::none_of(up, [&](const auto& other) {
        return !holders.contains(other.first) &&
               rank(ranked_as, other.first) < rank(ranked_as, self);
      });
      if (is_next && up.contains(self)) missing.push_back(file.hash());
    }
  }
  {
    const std::scoped_lock lock{mutex_};
    known_files_ = std::move(known);
    refreshed_at_ = clock::now();
    is_current_ = is_current;
    std::erase_if(damaged_, [this](const auto& hash) { return !known_files_.contains(hash); });
    std::erase_if(temporary_images_, [&](const auto& p) { return !passing.contains(p.first); });
    for (const auto& name : passing)
      temporary_images_.try_emplace(name, refreshed_at_ + settings_.temporary_check_delay);
    if (const auto own = up.find(self); own != up.end()) incarnation_ = own->second->incarnation();
    for (const auto& hash : missing) request_file(hash, false);
  }
  changed_.notify_all();
}

bool image_store::needs_refresh() const {
  const std::scoped_lock lock{mutex_};
  return std::ranges::any_of(disk_requests_, [this](const auto& o) {
    return std::ranges::any_of(o->disks, [&](const auto& d) {
      const bool may_skip_memory = d.format == vm::memory_format && refreshed_at_ <= o->since;
      return o->needs(d) &&
             (!known_files_.contains(d.hash) || (may_skip_memory && !store_.has(d.hash)));
    });
  });
}

std::optional<pb::Command> image_store::updates() {
  const std::scoped_lock lock{mutex_};
  pb::Command c;
  auto& report = *c.mutable_image_files();
  report.set_node(settings_.self.value());
  report.set_incarnation(incarnation_);
  for (const auto& [hash, file] : known_files_) {
    const bool here = store_.has(hash);
    if (here && file.omitted) report.add_here(hash);
    if (!here && file.listed) report.add_gone(hash);
  }
  if (incarnation_ == 0) return std::nullopt;
  const auto now = clock::now();
  for (auto& [name, next_check] : temporary_images_) {
    if (next_check > now) continue;
    report.add_passing(name);
    next_check = now + recheck_factor * settings_.temporary_check_delay;
  }
  if (report.here().empty() && report.gone().empty() && report.passing().empty())
    return std::nullopt;
  return c;
}

// ------------------------------------------------------------------ fetching

/// The caller must hold the mutex.
void image_store::request_file(const std::string& hash, bool urgent) {
  if (store_.has(hash)) return;
  auto& f = fetches_[hash];
  if (urgent && !f.urgent) f.not_before = {};
  f.urgent = f.urgent || urgent;
}

std::optional<std::string> image_store::next_to_fetch() {
  const std::string* best = nullptr;
  const auto now = clock::now();
  for (const auto& [hash, f] : fetches_) {
    const auto known = known_files_.find(hash);
    if (f.running || f.not_before > now || known == known_files_.end() ||
        known->second.sources.empty())
      continue;
    if (best == nullptr || (f.urgent && !fetches_.at(*best).urgent)) best = &hash;
  }
  return best == nullptr ? std::nullopt : std::optional{*best};
}

void image_store::fetch_loop() {
  std::unique_lock lock{mutex_};
  while (!stopping_) {
    const auto hash = next_to_fetch();
    if (const auto memory = hash ? std::nullopt : next_to_check()) {
      lock.unlock();
      check_memory(*memory);
      lock.lock();
      continue;
    }
    if (!hash) {
      changed_.wait_for(lock, 1s);
      continue;
    }
    fetches_[*hash].running = true;
    lock.unlock();
    fetch_one(*hash);
    lock.lock();
    changed_.notify_all();
  }
}

void image_store::fetch_one(const std::string& hash) {
  fetch_source from{.hash = hash, .cluster = cluster_, .tls = settings_.tls};
  std::string name;
  bool is_memory = false;
  {
    const std::scoped_lock lock{mutex_};
    const auto known = known_files_.find(hash);
    if (known == known_files_.end()) {  // the image has just been deleted
      fetches_.erase(hash);
      return;
    }
    from.bytes = known->second.bytes;
    from.kind = known->second.kind;
    from.nodes = known->second.sources;
    name = known->second.name;
    is_memory = known->second.is_memory;
    // Start with another node after each failure, in case the first node's file is damaged.
    if (!from.nodes.empty()) {
      const auto first = static_cast<std::ptrdiff_t>(fetches_[hash].failures % from.nodes.size());
      std::rotate(from.nodes.begin(), from.nodes.begin() + first, from.nodes.end());
    }
  }
  const auto path = store_.temporary("fetch", hex_encode(hash));
  const auto progress = [&](std::uint64_t done) {
    const std::scoped_lock lock{mutex_};
    fetches_[hash].done = done;
    return !stopping_ && known_files_.contains(hash) &&
           check_free_space(store_.directory(), 0).has_value();
  };
  auto done = check_free_space(store_.directory(), 0)
                  .and_then([&] { return fetch(from, path, progress); })
                  .and_then([&] { return store_.place(path, hash); });
  if (auto space = check_free_space(store_.directory(), 0); !done && !space) done = space;
  if (!done && done.error().code == errc::disk_full) ::unlink(path.c_str());
  if (done && is_memory) verified_.mark_verified(hash);
  const std::scoped_lock lock{mutex_};
  if (done) {
    fetches_.erase(hash);
    damaged_.erase(hash);
    if (settings_.log) settings_.log("info", "fetched image " + name);
    return;
  }
  if (!known_files_.contains(hash)) {  // the image was deleted meanwhile
    fetches_.erase(hash);
    return;
  }
  auto& f = fetches_[hash];
  f.running = false;
  // Back off exponentially for memory files. No VM waits for one after all of its holders have been
  // tried, and each attempt may transfer the whole file.
  const auto doublings = is_memory ? std::min(f.failures, doublings_max) : 0;
  const bool has_untried = is_memory && f.failures + 1 < from.nodes.size();
  f.not_before = clock::now() + (has_untried ? 0s : fetch_retry_delay * (1 << doublings));
  if (++f.failures > doublings_max && is_memory)
    f.not_before = clock::time_point::max();  // until a VM needs it
  if (f.why != done.error().message && !stopping_ && settings_.log)
    settings_.log("warn", "cannot fetch image " + name + ": " + done.error().message);
  f.why = done.error().message;
}

// ------------------------------------------------------------------ disks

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
      const auto waits_for_it = [&](const auto& o) {
        return std::ranges::find(o->disks, d.hash, &vm::disk_base::hash) != o->disks.end();
      };
      if (d.format != vm::memory_format || f == fetches_.end() ||
          std::ranges::any_of(disk_requests_, waits_for_it))
        continue;
      f->second.failures = 0;  // earlier failures may no longer apply
      f->second.not_before = {};
    }
    disk_requests_.push_back(std::make_shared<disk_request>(
        disk_request{std::move(disks), std::move(notify), clock::now()}));
  }
  changed_.notify_all();
}

void image_store::cancel_disks(const std::string& disk) {
  const std::scoped_lock lock{mutex_};
  for (const auto& o : disk_requests_)
    if (o->disks.front().disk == disk) o->is_cancelled = true;
  std::erase_if(disk_requests_, [](const auto& o) { return o->is_cancelled && !o->running; });
}

std::shared_ptr<image_store::disk_request> image_store::next_disk_request() {
  for (const auto& o : disk_requests_) {
    if (o->running) continue;
    drop_unavailable_memory(*o);
    if (std::ranges::all_of(o->disks,
                            [&](const auto& d) { return !o->needs(d) || store_.has(d.hash); }))
      return o;
  }
  return nullptr;
}

void image_store::disk_loop() {
  std::unique_lock lock{mutex_};
  while (!stopping_) {
    const auto o = next_disk_request();
    if (!o) {
      changed_.wait(lock);
      continue;
    }
    o->running = true;
    lock.unlock();
    bool is_interrupted = !verify_memory_files(*o);
    const auto is_wanted = [&] {
      const std::scoped_lock held{mutex_};
      is_interrupted = is_interrupted || o->is_cancelled;
      return !is_interrupted && !stopping_;
    };
    checked done;
    for (const auto& disk : o->disks)
      if (done && !is_interrupted) done = make_disk(disk, is_wanted);
    lock.lock();
    if (is_interrupted) {  // the request starts over, unless it is still cancelled
      o->running = false;
      if (o->is_cancelled) std::erase(disk_requests_, o);
      changed_.notify_all();
      continue;
    }
    std::erase(disk_requests_, o);
    if (stopping_) return;
    const auto notify = o->notify;
    lock.unlock();
    notify({.ended = true,
            .failure = done ? error{.code = errc::ok} : done.error(),
            .memory_failure = o->memory_failure});
    lock.lock();
  }
}

checked image_store::make_disk(const vm::disk_base& disk,
                               const std::function<bool()>& is_wanted) const {
  if (disk.format == vm::medium_format || disk.format == vm::memory_format) return {};
  const auto made = vm::path_of_created_disk(settings_.data_dir, disk.disk);
  const auto directory = made.substr(0, made.rfind('/'));  // the image store, or in a pool
  const bool is_in_pool = directory != store_.directory();
  const auto path = is_in_pool ? made + ".part" : store_.temporary("making", disk.disk);
  const auto keep_going = [&](std::uint64_t) {
    return is_wanted() && check_free_space(directory, 0).has_value();
  };
  auto done = check_free_space(directory, 0).and_then([&] {
    return write_disk_from_image(disk, path, keep_going);
  });
  if (done && size_of(path) < disk.bytes &&
      ::truncate(path.c_str(), static_cast<off_t>(disk.bytes)) != 0)
    done = tl::unexpected(system_error("cannot set the size of " + path));
  if (done) done = sync_path(path);
  if (auto space = check_free_space(directory, 0); !done && !space) done = space;
  if (done && ::rename(path.c_str(), made.c_str()) != 0)
    done = tl::unexpected(system_error("cannot rename " + path));
  if (!done) ::unlink(path.c_str());
  return done;
}

/// A qcow2 image is unpacked once, and the raw file is cached for an hour for further disks. If
/// space is short, the image is unpacked separately for each disk.
checked image_store::write_disk_from_image(const vm::disk_base& disk, const std::string& path,
                                           const progress_fn& progress) const {
  const auto image = store_.path_of(disk.hash);
  const auto keep_going = [&] { return progress(0); };
  const auto copy = [&](const std::string& from) { return copy_sparse_file(from, path, progress); };
  const auto unpack = [&](const std::string& to) {
    return run_program({"qemu-img", "convert", "-f", "qcow2", "-O", "raw", "-W", image, to},
                       keep_going);
  };
  if (disk.format != "qcow2") return copy(image);
  // The file is not synced, so its name contains the boot id and it is not reused after a reboot.
  const auto raw = store_.directory() + "/" + unpacked_prefix() + hex_encode(disk.hash);
  const auto copy_raw = [&]() -> checked {
    auto copied = copy(raw);
    if (copied || stopping_.load()) return copied;
    if (!keep_going() && check_free_space(store_.directory(), 0)) return copied;  // cancelled
    ::unlink(raw.c_str());  // there may be space for the disk without the cached file
    return unpack(path);
  };
  if (::utimensat(AT_FDCWD, raw.c_str(), nullptr, 0) == 0) return copy_raw();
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
    if (!o.needs(d) || store_.has(d.hash)) continue;
    const auto known = known_files_.find(d.hash);
    if (known == known_files_.end()) return "looking up its image";
    const auto& [name, bytes, is_memory, listed, omitted, sources, kind] = known->second;
    if (sources.empty()) return "waiting for image " + name + ": no node that has it is up";
    const auto f = fetches_.find(d.hash);
    if (f != fetches_.end() && !f->second.why.empty() && !f->second.running)
      return "cannot fetch image " + name + ": " + f->second.why;
    const auto percent = f == fetches_.end() || bytes == 0 ? 0 : f->second.done * 10 / bytes * 10;
    return (is_memory ? "fetching the saved memory of " : "fetching image ") + name + ": " +
           std::to_string(percent) + " %";
  }
  if (o.disks.front().format == vm::memory_format) return "verifying its saved memory";
  return o.disks.front().format == vm::medium_format ? "" : "creating its disk from the image";
}

bool image_store::is_image_deleted(const disk_request& o) const {
  const auto now = clock::now();
  return !o.running && now - o.since > unknown_image_timeout &&
         refreshed_at_ > o.since + unknown_image_timeout / 2 &&
         std::ranges::any_of(o.disks, [this](const auto& d) {
           return d.format != vm::memory_format && !known_files_.contains(d.hash) &&
                  !store_.has(d.hash);
         });
}

void image_store::tick() {
  jobs_.tidy();
  std::vector<std::pair<std::function<void(vm::disk_progress)>, vm::disk_progress>> updates;
  std::vector<std::string> expired;
  {
    const std::scoped_lock lock{mutex_};
    std::erase_if(disk_requests_, [&](const auto& o) {
      if (!is_image_deleted(*o)) {
        for (const auto& d : o->disks) request_file(d.hash, true);
        updates.emplace_back(o->notify, vm::disk_progress{.progress_text = progress_text(*o)});
        return false;
      }
      updates.emplace_back(
          o->notify,
          vm::disk_progress{.ended = true,
                            .failure = make_error(errc::not_found, "its image no longer exists")});
      return true;
    });
    expired = expire_unused_files();
  }
  for (const auto& [notify, what] : updates) notify(what);
  for (const auto& path : expired) ::unlink(path.c_str());  // may be slow, so the mutex is not held
  store_.tidy(temporary_file_ttl_s);
  save_owned();
}

/// Records the files that belong to this cluster, so that the next process can delete them if their
/// images are deleted in the meantime.
void image_store::save_owned() {
  std::set<std::string> owned;
  for (auto& hash : store_.hashes()) owned.insert(std::move(hash));
  {
    const std::scoped_lock lock{mutex_};
    for (const auto& hash : unclaimed_files_) owned.erase(hash);
  }
  if (owned != owned_ && store_.save_owned(cluster_.value(), owned)) owned_ = std::move(owned);
}

/// Returns the files that no image has used for a while. The delay protects files that a job is
/// about to register. Files that are not known to belong to this cluster are kept, because the
/// cluster may have been recovered from a state that does not list them.
std::vector<std::string> image_store::expire_unused_files() {
  std::vector<std::string> out;
  const auto now = clock::now();
  if (!is_current_) return out;
  std::erase_if(fetches_, [this](const auto& f) {
    return !f.second.running && !known_files_.contains(f.first) && !f.second.urgent;
  });
  for (const auto& hash : store_.hashes()) {
    if (known_files_.contains(hash)) {
      unused_since_.erase(hash);
      unclaimed_files_.erase(hash);
      continue;
    }
    const auto [since, is_new] = unused_since_.try_emplace(hash, now);
    if (unclaimed_files_.contains(hash)) {
      if (is_new && settings_.log)
        settings_.log("warn", "no image uses the file " + store_.path_of(hash) +
                                  ": delete it by hand, or see `help image add`");
      continue;
    }
    const bool in_use = std::ranges::any_of(disk_requests_, [&](const auto& o) {
      return std::ranges::find(o->disks, hash, &vm::disk_base::hash) != o->disks.end();
    });
    if (now - since->second < settings_.forget_after || in_use) continue;
    out.push_back(store_.path_of(hash));
    out.push_back(store_.directory() + "/" + unpacked_prefix() + hex_encode(hash));
    unused_since_.erase(hash);
  }
  return out;
}

}  // namespace blixard::images
