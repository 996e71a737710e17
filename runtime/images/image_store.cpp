#include "runtime/images/image_store.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <ctime>
#include <functional>
#include <set>
#include <utility>

#include "messages/domain/drains.hpp"
#include "messages/domain/file_ids.hpp"
#include "messages/domain/image_holders.hpp"
#include "messages/domain/pools.hpp"
#include "messages/domain/standby.hpp"
#include "messages/proto.hpp"
#include "messages/unique_fd.hpp"
#include "messages/uuid.hpp"
#include "runtime/backups/targets/restic_cache.hpp"
#include "runtime/base/os/file_io.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/hash_text.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/guard/shared/files.hpp"
#include "runtime/images/chunk.hpp"

namespace blixard::images {
namespace {

using namespace std::chrono_literals;

constexpr auto fetch_retry_delay = 3s;
constexpr std::size_t doublings_max = 7;
constexpr int recheck_factor = 10;
constexpr std::int64_t temporary_file_ttl_s = 3600;
/// How long the mark of a new snapshot may take to be saved on another replica.
constexpr auto mark_timeout = 3s;
/// Measuring the snapshots takes at most a hundredth of a thread's time.
constexpr int measurement_pause_factor = 100;
constexpr auto measurement_pause_min = 3s;

pb::Answer refusal(errc code, std::string message) {
  pb::Answer a;
  a.set_error(static_cast<std::uint32_t>(code));
  a.set_message(std::move(message));
  return a;
}

using up_nodes = std::map<std::uint64_t, const pb::Node*>;

/// Returns true if `node` is the first of the file's holders that is up.
bool is_first_up_holder(const pb::ImageFile& file, const up_nodes& up, std::uint64_t node) {
  const auto first =
      std::ranges::find_if(file.nodes(), [&](auto holder) { return up.contains(holder); });
  return first != file.nodes().end() && *first == node;
}

/// Returns the node that should fetch the file next, or 0 if none should. All nodes compute the
/// same result. The replicas of a snapshot's disk come first, and the order of the others differs
/// between files. Memory files are only useful next to the disk, so they are ranked as `ranked_as`.
std::uint64_t next_holder(const pb::Image& image, const pb::ImageFile& file,
                          const std::string& ranked_as, const up_nodes& up,
                          const up_nodes& rebooting) {
  const bool avoids_drains = image.has_source();
  std::size_t holders = 0;
  std::uint64_t best = 0;
  std::pair<bool, std::uint64_t> best_rank;
  for (const auto id : file.nodes())
    if (const auto at = up.find(id);
        at == up.end() ? rebooting.contains(id) : !(avoids_drains && evicts_replicas(*at->second)))
      ++holders;
  if (holders >= holders_wanted) return 0;
  for (const auto& [id, node] : up) {
    if ((avoids_drains && node->draining()) || std::ranges::count(file.nodes(), id) != 0) continue;
    const std::pair rank{std::ranges::count(image.source().replicas(), id) == 0,
                         hash_text(ranked_as + std::to_string(id))};
    if (best != 0 && best_rank <= rank) continue;
    best = id;
    best_rank = rank;
  }
  return best;
}

/// Returns true if `node` is being drained, and the snapshot has enough holders that are not.
bool is_surplus_on(std::uint64_t node, const pb::Image& image, const pb::ImageFile& file,
                   const up_nodes& up) {
  const auto stays = [&](std::uint64_t id) { return up.contains(id) && !up.at(id)->draining(); };
  return image.has_source() && up.contains(node) && evicts_replicas(*up.at(node)) &&
         std::cmp_greater_equal(std::ranges::count_if(file.nodes(), stays), holders_wanted);
}

bool differs_noticeably(std::uint64_t a, std::uint64_t b) {
  return std::max(a, b) - std::min(a, b) >= std::max<std::uint64_t>(b / 20, limits::MiB);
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
             .view_offline_disks = std::bind_front(&image_store::view_offline_disks, this),
             .targets = settings_.targets,
             .renamed = settings_.renamed,
             .target_users = settings_.target_users,
             .take_choice = settings_.take_choice,
             .copy = settings_.copy,
             .cluster = [this] { return cluster_.value(); },
             .mark_verified = std::bind_front(&verified_files::mark_verified, &verified_),
             .attach = settings_.attach,
             .version = settings_.version,
             .mirror = settings_.mirror,
             .mender = settings_.mender,
             .key_file = settings_.key_file},
            settings_.timeout) {}

image_store::~image_store() { stop(); }

checked image_store::start(cluster_id cluster) {
  cluster_ = cluster;
  if (auto started = store_.start(); !started) return started;
  store_.clear_unfinished([uploads = jobs::upload_prefix()](std::string_view name) {
    return name.starts_with(uploads) || name.starts_with(store::unpacked_prefix());
  });
  backups::restic_cache::remove_all(store_.data_dir());
  (void)store_.restore_links();
  owned_ = store_.owned_by(cluster.value());
  if (owned_.empty()) (void)store_.save_owned(cluster.value(), {});  // store::place() appends to it
  for (auto& hash : store_.hashes())
    if (!owned_.contains(hash)) unclaimed_files_.insert(std::move(hash));
  auto started = worker_.start([this] { check_loop(); });
  for (auto i = 0U; started && i < fetch_threads; ++i)
    started = worker_.start([this] { fetch_loop(); });
  for (auto i = 0U; started && i < disk_threads; ++i)
    started = worker_.start([this] { disk_loop(); });
  return started;
}

void image_store::stop() {
  worker_.stop();
  jobs_.stop();
}

// ------------------------------------------------------------------ requests

pb::Answer image_store::answer(const pb::Query& q) {
  const auto by = principal::of_permitted(q.who(), settings_.self);
  switch (q.q_case()) {
    case pb::Query::kUpload:
      return jobs_.upload(q.upload(), by);
    case pb::Query::kJobStart:
      return jobs_.start(q.job_start(), by);
    case pb::Query::kJobShow:
      return jobs_.show(q.job_show());
    case pb::Query::kJobEnd:
      return jobs_.end(q.job_end());
    case pb::Query::kBackupRead: {
      auto piece = jobs_.read_backup(q.backup_read());
      auto out = piece ? pb::Answer{} : refusal(piece.error().code, piece.error().message);
      if (piece)
        *out.mutable_backup_piece() = std::move(*piece);
      else
        out.set_hint(piece.error().hint);
      return out;
    }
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
  struct stat info {};
  if (::fstat(fd.get(), &info) != 0)
    return to_slice(refusal(errc::internal, system_error("cannot read " + path).message));
  chunk_view chunk{.total = static_cast<std::uint64_t>(info.st_size)};
  if (wanted.map())
    return to_slice(extent_map_of(fd.get(), wanted.offset(), chunk.total, settings_.self));
  const std::uint64_t data_max = memory->capacity() - chunk_head_max;
  const auto end = wanted.offset() + std::min<std::uint64_t>(wanted.bytes(), data_max);
  chunk.offset = std::min(skip_holes(fd.get(), wanted.offset(), end - wanted.offset()),
                          std::max(end, chunk.total));
  if (const auto data_end = std::min(end, chunk.total); chunk.offset < data_end) {
    // The receiver takes whatever is missing for zeroes, so a short read is an error.
    const std::span to{memory->data() + chunk_head_max, data_end - chunk.offset};
    if (const auto got = read_at(fd.get(), chunk.offset, to); !got)
      return to_slice(refusal(errc::internal, path + ": " + got.error().message));
    chunk.data = {reinterpret_cast<const char*>(to.data()), to.size()};
  }
  if (store_.is_altered(wanted.hash()))  // checked last, because a write changes the time first
    return to_slice(refusal(errc::not_found, "the restored backup has become the disk of a VM"));
  return encode_chunk(chunk, settings_.self, std::move(memory));
}

void image_store::was_read(const pb::FileRead& wanted) {
  if (!store::is_backup_file(wanted.hash())) {
    if (wanted.gives_up()) check_later(wanted.hash(), {});
    return;
  }
  if (!wanted.map()) jobs_.was_read(wanted);
  constexpr std::int64_t touch_interval_s = 60;
  const auto path = store_.path_of(wanted.hash());
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0) return;
  if (wanted.offset() >= static_cast<std::uint64_t>(info.st_size))
    store_.remove(wanted.hash());
  else if (host_time_ms() / 1000 - info.st_mtime > touch_interval_s)
    store_.touch_backups();  // the client is still reading
}

// ------------------------------------------------------------------ cluster state

void image_store::refresh(const std::vector<pb::Image>& images, const std::vector<pb::Node>& nodes,
                          bool is_current) {
  up_nodes up;
  up_nodes rebooting;
  for (const auto& n : nodes) {
    if (can_hold_files(n)) up.emplace(n.id(), &n);
    if (is_expected_back(n, unix_time_ms())) rebooting.emplace(n.id(), &n);
  }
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
    const bool is_short_lived = image.passing() && (age < 2 * settings_.temporary_check_delay ||
                                                    image.tenant() == standby_test_tenant);
    for (int i = 0; i < image.files_size() + image.memory_files_size(); ++i) {
      const bool is_memory = i >= image.files_size();
      const auto& file = is_memory ? image.memory_files(i - image.files_size()) : image.files(i);
      const auto& ranked_as = is_memory ? image.files(0).hash() : file.hash();
      auto& k = known[file.hash()];
      if (k.name.empty()) k.name = image.name();  // several images can have the same file
      k.is_memory = is_memory;
      k.bytes = file.bytes();
      const auto kind = kind_of_file(file.hash());
      if (file.sparse_digest() || kind == file_kind::reflinked) k.kind = digest_kind::sparse;
      k.checksum = kind == file_kind::hashed ? file.hash() : file.checksum();
      k.is_surplus = k.is_surplus && is_surplus_on(self, image, file, up);
      if (up.contains(self) && pool_on(*up.at(self), file.pool()) != nullptr) k.pool = file.pool();
      if (!file.disk_id().empty()) k.disk = uuid_text(file.disk_id());
      if (!image.source().stopped()) k.mark = file.mark();
      if (kind == file_kind::reflinked && is_first_up_holder(file, up, self)) {
        k.own_bytes = file.own_bytes();
        k.needs_checksum = k.checksum.empty();
      }
      k.is_listed_damaged = k.is_listed_damaged || std::ranges::count(file.damaged_on(), self) != 0;
      const auto listings = std::ranges::count(file.nodes(), self);
      (listings != 0 ? k.listed : k.omitted) = true;
      k.other_holders =
          std::max(k.other_holders, static_cast<std::size_t>(file.nodes_size() - listings));
      for (const auto node : file.nodes()) {
        const auto at = up.find(node);
        if (at == up.end()) continue;
        const auto where = parse_endpoint(at->second->address());
        if (node != self && where && std::ranges::count(k.sources, *where) == 0)
          k.sources.push_back(*where);
      }
      if (!is_short_lived && !k.sources.empty() &&
          next_holder(image, file, ranked_as, up, rebooting) == self)
        missing.push_back(file.hash());
    }
  }
  {
    const std::scoped_lock lock{mutex_};
    known_files_ = std::move(known);
    refreshed_at_ = clock::now();
    is_current_ = is_current;
    refresh_checks();
    std::erase_if(temporary_images_, [&](const auto& p) { return !passing.contains(p.first); });
    for (const auto& name : passing)
      temporary_images_.try_emplace(name, refreshed_at_ + settings_.temporary_check_delay);
    if (const auto own = up.find(self); own != up.end()) incarnation_ = own->second->incarnation();
    for (const auto& hash : missing) request_file(hash, false);
  }
  worker_.wake();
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
    if (file.is_listed_damaged && was_intact_.contains(hash) && was_intact_.at(hash))
      report.add_intact(hash);
  }
  if (incarnation_ == 0) return std::nullopt;
  const auto now = clock::now();
  for (auto& [name, next_check] : temporary_images_) {
    if (next_check > now) continue;
    report.add_passing(name);
    next_check = now + recheck_factor * settings_.temporary_check_delay;
  }
  for (const auto& [hash, bytes] : std::exchange(measured_, {})) {
    auto& space = *report.add_space();
    space.set_hash(hash);
    space.set_own_bytes(bytes);
  }
  for (const auto& [hash, checksum] : checksums_) {
    if (checksum.empty()) continue;
    auto& computed = *report.add_checksums();
    computed.set_hash(hash);
    computed.set_checksum(checksum);
  }
  if (report.here().empty() && report.gone().empty() && report.passing().empty() &&
      report.space().empty() && report.checksums().empty() && report.intact().empty())
    return std::nullopt;
  return c;
}

// ------------------------------------------------------------------ fetching

/// The caller must hold the mutex.
void image_store::request_file(const std::string& hash, bool urgent) {
  if (has_intact(hash)) return;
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
  while (!worker_.is_stopping()) {
    const auto hash = next_to_fetch();
    if (const auto memory = hash ? std::nullopt : next_to_check()) {
      lock.unlock();
      check_memory(*memory);
      lock.lock();
      continue;
    }
    if (!hash) {
      if (clock::now() >= next_measurement_)
        measure_snapshots(lock);
      else
        worker_.wait(lock, 1s);
      continue;
    }
    fetches_[*hash].running = true;
    lock.unlock();
    fetch_one(*hash);
    lock.lock();
    worker_.wake();
  }
}

/// A snapshot that shares its blocks takes more space as the disk changes.
void image_store::measure_snapshots(std::unique_lock<std::mutex>& lock) {
  std::map<std::string, std::uint64_t> recorded;
  for (const auto& [hash, file] : known_files_)
    if (file.own_bytes) recorded.emplace(hash, *file.own_bytes);
  next_measurement_ = clock::time_point::max();
  lock.unlock();
  const auto begin = clock::now();
  std::map<std::string, std::uint64_t> changed;
  for (const auto& [hash, bytes] : recorded)
    if (!worker_.is_stopping() && store_.has(hash))
      if (const auto now = unshared_bytes_of(store_.path_of(hash)); differs_noticeably(now, bytes))
        changed.emplace(hash, now);
  const auto pause = (clock::now() - begin) * measurement_pause_factor;
  lock.lock();
  measured_ = std::move(changed);
  next_measurement_ = clock::now() + measurement_pause_min + pause;
}

checked image_store::fetch_into_store(const std::string& hash, known_file file,
                                      std::size_t failures, const progress_fn& progress) const {
  // Start with another node after each failure, in case the first node's file is damaged.
  if (!file.sources.empty())
    std::rotate(file.sources.begin(),
                file.sources.begin() + static_cast<std::ptrdiff_t>(failures % file.sources.size()),
                file.sources.end());
  const fetch_source from{hash,          file.bytes, file.sources,  cluster_,
                          settings_.tls, file.kind,  file.checksum, &limit_};
  const auto directory = store_.directory_in(file.pool);
  const auto keep_going = [&](std::uint64_t done) {
    return progress(done) && check_free_space(directory, 0).has_value();
  };
  const auto replica = disks::directory_of(settings_.data_dir, file.disk);
  // The replica may share the damage of a file that is being replaced.
  const bool has_replica =
      failures == 0 && !store_.has(hash) && !file.disk.empty() && size_of(replica + "/data") != 0;
  const auto has_mark = [&] { return disks::has_kept_mark(replica, file.mark); };
  for (const auto until = clock::now() + mark_timeout;
       has_replica && file.mark != 0 && !has_mark() && clock::now() < until && progress(0);)
    std::this_thread::sleep_for(50ms);
  const bool uses_replica = has_replica && (has_mark() || disks::has_reflinks(directory));
  // Without a digest, nothing would detect the unsynced data that a reboot has lost.
  const auto boot =
      kind_of_file(hash) == file_kind::hashed ? "" : "-" + hex_digits(vm::boot_id_hash());
  const auto path =
      store_.temporary(uses_replica ? "making" : "fetch", hex_encode(hash) + boot, file.pool);
  auto done = check_free_space(directory, 0)
                  .and_then([&] {
                    return uses_replica
                               ? fetch_with_replica(from, replica, file.mark, path, keep_going)
                               : fetch(from, path, keep_going);
                  })
                  .and_then([&] { return store_.place(path, hash); });
  if (auto space = check_free_space(directory, 0); !done && !space) done = space;
  if (!done && (uses_replica || done.error().code == errc::disk_full)) ::unlink(path.c_str());
  return done;
}

void image_store::fetch_one(const std::string& hash) {
  known_file file;
  std::size_t failures = 0;
  {
    const std::scoped_lock lock{mutex_};
    const auto known = known_files_.find(hash);
    if (known == known_files_.end()) {  // the image has just been deleted
      fetches_.erase(hash);
      return;
    }
    file = known->second;
    failures = fetches_[hash].failures;
  }
  const auto& name = file.name;
  const bool is_memory = file.is_memory;
  const auto done = fetch_into_store(hash, file, failures, [&](std::uint64_t bytes) {
    const std::scoped_lock lock{mutex_};
    fetches_[hash].done = bytes;
    return !worker_.is_stopping() && known_files_.contains(hash);
  });
  if (done && is_memory) verified_.mark_verified(hash);
  const std::scoped_lock lock{mutex_};
  if (done) {
    fetches_.erase(hash);
    damaged_.erase(hash);
    checksums_.erase(hash);
    was_intact_[hash] = true;
    settings_.log.info("fetched image " + name);
    return;
  }
  if (!known_files_.contains(hash)) {  // the image was deleted meanwhile
    fetches_.erase(hash);
    return;
  }
  auto& f = fetches_[hash];
  f.running = false;
  // Back off exponentially for memory files and after wrong data, because each attempt may transfer
  // the whole file. No VM waits for a memory file after all of its holders have been tried.
  const bool is_wrong = done.error().code == errc::conflict;
  f.wrong += is_wrong ? 1 : 0;
  const auto doublings = is_memory || is_wrong ? std::min(f.failures, doublings_max) : 0;
  const bool has_untried = (is_memory || is_wrong) && f.failures + 1 < file.sources.size();
  f.not_before = clock::now() + (has_untried ? 0s : fetch_retry_delay * (1 << doublings));
  if ((++f.failures > doublings_max && is_memory) || f.wrong > doublings_max)
    f.not_before = clock::time_point::max();  // until a VM needs it
  if (f.why != done.error().message && !worker_.is_stopping())
    settings_.log.warn("cannot fetch image " + name + ": " + done.error().message);
  f.why = done.error().message;
}

// ------------------------------------------------------------------ housekeeping

void image_store::tick() {
  jobs_.tidy();
  std::vector<std::pair<std::function<void(vm::disk_progress)>, vm::disk_progress>> updates;
  std::vector<std::string> abandoned;  // the next attempt checks these files again
  std::vector<std::string> expired;
  const auto found_in_pools = store_.restore_links();
  {
    const std::scoped_lock lock{mutex_};
    for (const auto& hash : found_in_pools)
      if (!owned_.contains(hash)) unclaimed_files_.insert(hash);
    std::erase_if(disk_requests_, [&](const auto& o) {
      const auto obtainable = check_obtainable(*o);
      if (obtainable) {
        for (const auto& d : o->disks) request_file(d.hash, true);
        updates.emplace_back(o->notify, vm::disk_progress{.progress_text = progress_text(*o)});
        return false;
      }
      updates.emplace_back(o->notify,
                           vm::disk_progress{.ended = true, .failure = obtainable.error()});
      for (const auto& d : o->disks) abandoned.push_back(d.hash);
      return true;
    });
    for (const auto& hash : abandoned) damaged_.erase(hash);
    expired = expire_unused_files();
    if (!disk_requests_.empty()) worker_.wake();  // see awaits_checksum()
  }
  for (const auto& [notify, what] : updates) notify(what);
  for (const auto& hash : expired) {  // may be slow, so the mutex is not held
    store_.remove(hash);
    ::unlink(store_.unpacked_path_of(hash).c_str());
  }
  report_damage();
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

/// The caller must hold the mutex.
bool image_store::is_in_use(const std::string& hash) const {
  return std::ranges::any_of(disk_requests_, [&](const auto& o) {
    return std::ranges::find(o->disks, hash, &vm::disk_base::hash) != o->disks.end();
  });
}

/// Returns the surplus files, and those that no image has used for a while. The delay protects
/// files that a job is about to register. Files that are not known to belong to this cluster are
/// kept, because the cluster may have been recovered from a state that does not list them.
std::vector<std::string> image_store::expire_unused_files() {
  std::vector<std::string> out;
  const auto now = clock::now();
  if (!is_current_) return out;
  std::erase_if(fetches_, [this](const auto& f) {
    return !f.second.running && !known_files_.contains(f.first) && !f.second.urgent;
  });
  for (const auto& hash : store_.hashes()) {
    if (const auto known = known_files_.find(hash); known != known_files_.end()) {
      if (known->second.is_surplus && !is_in_use(hash)) out.push_back(hash);
      unused_since_.erase(hash);
      unclaimed_files_.erase(hash);
      continue;
    }
    const auto [since, is_new] = unused_since_.try_emplace(hash, now);
    if (unclaimed_files_.contains(hash)) {
      if (is_new)
        settings_.log.warn("no image uses the file " + store_.path_of(hash) +
                           ": delete it by hand, or see `help image add`");
      continue;
    }
    if (now - since->second < settings_.forget_after || is_in_use(hash)) continue;
    out.push_back(hash);
    unused_since_.erase(hash);
  }
  return out;
}

}  // namespace blixard::images
