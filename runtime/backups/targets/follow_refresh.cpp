// Makes a copy of a followed VM's newest backup (follow.hpp).
//
//   check a share of the last copy ─► newest backup ─► reflink that copy ─► for each batch of
//   layers: restic restore, write the differences ─► sync ─► the run's result adds the copy
//
// `restic dump` would need no temporary files, but takes one call, which loads the whole
// index of the repository, for each layer. Whatever a failed run leaves is unlisted, and is
// deleted.
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <optional>
#include <span>
#include <utility>

#include "messages/domain/pools.hpp"
#include "messages/domain/standby.hpp"
#include "runtime/backups/layers/copy_files.hpp"
#include "runtime/backups/targets/follow.hpp"
#include "runtime/backups/targets/restic_cache.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/os/unix_time.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/disks/pools/pool_files.hpp"

namespace blixard::backups {
namespace {

constexpr std::uint64_t fetched_batch_max_bytes = limits::GiB;
constexpr std::size_t fetched_batch_max_layers = 1000;  // each is an argument of restic

store::done as_done(const checked& done) {
  return done ? store::done{} : tl::unexpected(failure{done.error()});
}

/// Returns how much the copies may still take of the directory's file system.
std::uint64_t room_for_copies(const std::string& directory) {
  const auto space = disks::file_system_of(directory).value_or(disks::file_system{});
  const auto reserve = space.total_bytes / 100 * standby_limits::free_percent;
  return space.free_bytes - std::min(space.free_bytes, reserve);
}

/// A copy on this node.
struct local_copy {
  const pb::StandbyCopy* about = nullptr;
  pb::BackupIndex index;
  std::map<std::string, std::string> paths;  // by the name of the disk
};

class copy_refresh : follow_context {
 public:
  explicit copy_refresh(const follow_context& c)
      : follow_context(c),
        row_(work.followed.at(0)),
        cache_(here.data_dir),
        from_(target, row_.store(), watched()) {}

  store::done run() {
    find_local_copies();
    if (const auto checked = check_copies(); !checked) return as_done(checked);
    auto newest = newest_good_backup(from_);
    if (!newest) return tl::unexpected(newest.error());
    if (newest->id().empty() && row_.followed().is_outdated()) return {};
    if (newest->id().empty())
      return as_done(tl::unexpected(make_error(errc::not_found, "the target has no backup of it")));
    result.set_taken_ms(newest->taken_ms());
    describe(std::move(*newest));
    if (!is_needed()) return {};
    auto done = read_backup().and_then([this] { return fetch(); });
    if (full_pool_) done = as_done(tl::unexpected(pool_is_full()));
    if (done) *result.mutable_copy() = copy_;
    return done;
  }

 private:
  /// A repository can claim any size for a file, so restic is stopped by the free space.
  [[nodiscard]] restic_options watched() {
    auto out = options;
    out.should_continue = [this] { return should_continue(); };
    out.cache = &cache_;
    return out;
  }

  bool should_continue() {
    if (current_pool_ && room_for_copies(copies_directory(here.data_dir, *current_pool_)) == 0)
      full_pool_ = current_pool_;
    return !full_pool_ && options.should_continue();
  }

  [[nodiscard]] error pool_is_full() const {
    return make_error(errc::disk_full,
                      "pool " + shown_pool(*full_pool_) + " on node " +
                          std::to_string(work.run.node()) + " is too full: copies leave " +
                          std::to_string(standby_limits::free_percent) + " % of it free",
                      "add space, or keep fewer copies");
  }

  void describe(pb::StoredBackup backup) {
    auto& store = *(*copy_.mutable_backup() = std::move(backup)).mutable_store();
    store.set_tenant(row_.tenant());
    store.set_vm(row_.vm());
    store.set_cluster(work.policy.followed_cluster() != 0 ? work.policy.followed_cluster()
                                                          : here.cluster);
    copy_.mutable_backup()->clear_damaged();  // restic verifies what it delivers
    copy_.set_directory(hex_digits(here.cluster) + "-" + std::to_string(work.run.id()));
  }

  /// A copy in a pool that is not mounted is neither usable nor lost.
  void find_local_copies() {
    for (const auto& copy : work.copies) {
      const auto is_mounted = [this](const auto& pool) {
        return disks::check_pool(here.data_dir, pool).has_value();
      };
      if (copy.backup().copy().node() != work.run.node() ||
          !std::ranges::all_of(copy.pools(), is_mounted))
        continue;
      const auto index =
          read_file(directory_of_copy(here.data_dir, copy, 0) + "/" + index_file, index_max_bytes);
      local_copy one{&copy, parse_index(index.value_or("")).value_or(pb::BackupIndex{}), {}};
      bool is_gone = false;
      for (int i = 0; const auto& file : mapped_manifest(copy.manifest(), {}).files) {
        const auto& path = one.paths[file.disk] =
            directory_of_copy(here.data_dir, copy, i++) + "/" + disk_directory(file.disk);
        is_gone = is_gone || (::access(path.c_str(), F_OK) != 0 && errno == ENOENT);
      }
      if (is_gone)
        result.add_lost(copy.key());
      else
        local_.push_back(std::move(one));
    }
  }

  /// Older copies share blocks with the last one, so they are checked where that is damaged.
  tl::expected<void, error> check_copies() {
    const auto parts = work.run.check_parts();
    for (auto copy = local_.rbegin(); copy != local_.rend(); ++copy) {
      const bool is_last = copy == local_.rbegin();
      bool is_damaged = false;
      for (const auto& disk : copy->index.disks()) {
        if (!copy->paths.contains(disk.name())) continue;
        auto& known = damaged_[disk.name()];
        const auto is_wanted = [&](std::uint32_t piece) {
          if (!is_last) return known.contains(piece);
          return copy->about->backup().damaged() ||
                 (parts != 0 && piece % parts + 1 == work.run.subset());
        };
        auto found = damaged_pieces(copy->paths[disk.name()], disk.bytes(), is_wanted,
                                    options.should_continue);
        if (!found) return tl::unexpected(found.error());
        is_damaged = is_damaged || !found->empty();
        if (is_last) known = std::move(*found);
      }
      if (is_damaged) result.add_damaged(copy->about->key());
    }
    return {};
  }

  /// A target that has lost its newest backups must not take the copies back in time.
  [[nodiscard]] bool is_needed() const {
    const auto& wanted = copy_.backup();
    if (work.run.options().full() || !result.damaged().empty()) return true;
    if (local_.empty())
      return !row_.followed().is_outdated() || !work.copies.empty() ||
             wanted.taken_ms() > row_.followed().seen_ms();
    const auto& last = local_.back().about->backup();
    return last.damaged() ||
           (!is_same_backup(last, wanted) && wanted.taken_ms() > credible_time_of(last));
  }

  store::done read_backup() {
    auto text = read_followed_manifest(from_, copy_.backup());
    if (!text) return tl::unexpected(text.error());
    copy_.set_manifest(std::move(*text));
    manifest_ = mapped_manifest(copy_.manifest(), work.policy);
    return from_.read(copy_.backup(), index_file).and_then([this](const std::string& bytes) {
      index_ = parse_index(bytes).value_or(pb::BackupIndex{});
      const bool matches = std::ranges::all_of(manifest_.files, [this](const auto& file) {
        const auto* disk = find_disk(index_, file.disk);
        return disk != nullptr && disk->bytes() == file.disk_bytes;
      });
      return as_done(matches ? checked{}
                             : tl::unexpected(make_error(errc::invalid_state,
                                                         "the index of its backup is damaged")));
    });
  }

  /// As in a restore, the disks of a pool that the node lacks go into the default one.
  checked create_directory(const std::string& wanted_pool) {
    const bool is_known = std::ranges::count(disks::linked_pools(here.data_dir), wanted_pool) != 0;
    const auto pool = is_known ? wanted_pool : std::string{};
    const auto directory = copies_directory(here.data_dir, pool);
    copy_.add_pools(pool);
    auto done =
        disks::check_pool(here.data_dir, pool).and_then([&] { return make_directory(directory); });
    if (done && !disks::has_reflinks(directory))
      return tl::unexpected(make_error(errc::unsupported,
                                       "pool " + shown_pool(pool) + " on node " +
                                           std::to_string(work.run.node()) + " has no reflinks",
                                       "copies need XFS or btrfs: choose a pool with --pool"));
    return done.and_then([&] { return make_directory(directory + "/" + copy_.directory()); });
  }

  [[nodiscard]] const pb::BackupIndex::Disk* base_of(const std::string& disk) const {
    const bool has_file = !local_.empty() && local_.back().paths.contains(disk);
    return has_file && !work.run.options().full() ? find_disk(local_.back().index, disk) : nullptr;
  }

  store::done fetch() {
    std::vector<std::vector<piece_update>> plans;
    std::map<std::string, std::uint64_t> layers;
    for (int i = 0; const auto& file : manifest_.files) {
      if (auto made = create_directory(manifest_.had.disks(i++).pool()); !made)
        return as_done(made);
      const auto& disk = *find_disk(index_, file.disk);
      result.set_bytes(result.bytes() + layer_bytes(disk));
      for (const auto& piece :
           plans.emplace_back(plan_refresh(base_of(file.disk), disk, damaged_[file.disk])))
        for (const auto& layer : piece.layers) {
          layers[layer_file(file.disk, piece.number, layer.generation)] = layer.bytes;
          result.set_read_bytes(result.read_bytes() + layer.bytes);
        }
    }
    explain_full_fetch();
    auto done = layers.empty() ? store::done{} : from_.check_files(copy_.backup(), layers);
    for (int i = 0; done && i < copy_.pools_size(); ++i)
      done = fetch_disk(i, plans[static_cast<std::size_t>(i)]);
    return done.and_then([this] { return as_done(finish()); });
  }

  /// A busy disk's pieces start over now and then, so only a new first generation counts.
  void explain_full_fetch() {
    if (local_.empty() || work.run.options().full()) return;
    if (index_.disks(0).generation_ids().empty() && !index_.disks(0).pieces().empty())
      result.set_why_full("its backups are taken by Blixard 0.9.0 or earlier");
    else if (result.read_bytes() == result.bytes() && index_.disks(0).bases().empty())
      result.set_why_full("the VM has one replica and no --track-changes");
    else if (result.read_bytes() == result.bytes())
      result.set_why_full("its backups share no data with the previous copy");
  }

  store::done fetch_disk(int place, std::span<const piece_update> updates) {
    const auto& file = manifest_.files[static_cast<std::size_t>(place)];
    const auto directory = directory_of_copy(here.data_dir, copy_, place);
    current_pool_ = copy_.pools(place);
    auto writer = copy_writer::create(
        directory + "/" + disk_directory(file.disk),
        base_of(file.disk) != nullptr ? local_.back().paths.at(file.disk) : std::string{},
        file.disk_bytes, [this] { return should_continue(); });
    if (!writer) return as_done(tl::unexpected(writer.error()));
    const auto staging = directory + "/layers";
    store::done done;
    while (done && !updates.empty()) {
      const auto limit = std::min(fetched_batch_max_bytes, room_for_copies(directory) / 4);
      std::vector<std::string> names;
      std::size_t count = 0;
      for (std::uint64_t bytes = 0;
           count < updates.size() && bytes <= limit && names.size() < fetched_batch_max_layers;
           ++count)
        for (const auto& layer : updates[count].layers) {
          names.push_back(layer_file(file.disk, updates[count].number, layer.generation));
          bytes += layer.bytes;
        }
      if (!names.empty()) done = from_.extract(copy_.backup(), names, staging);
      for (const auto& piece : updates.first(count))
        if (done) done = as_done(apply(*writer, piece, file.disk, staging));
      updates = updates.subspan(count);
    }
    std::error_code ignored;
    std::filesystem::remove_all(staging, ignored);
    return done.and_then([&] { return as_done(writer->sync()); });
  }

  checked apply(copy_writer& to, const piece_update& piece, const std::string& disk,
                const std::string& staging) {
    if (!should_continue()) return tl::unexpected(make_error(errc::cancelled, "it was stopped"));
    std::vector<std::string> files;
    files.reserve(piece.layers.size());
    for (const auto& layer : piece.layers)
      files.push_back(staging + "/" + layer_file(disk, piece.number, layer.generation));
    auto done = to.apply(piece, files);
    for (const auto& path : files) ::unlink(path.c_str());
    return done;
  }

  checked finish() {
    auto done = write_file(directory_of_copy(here.data_dir, copy_, 0) + "/" + index_file,
                           index_.SerializeAsString(), true);
    for (int i = 0; i < copy_.pools_size(); ++i)
      for (const auto& directory : {directory_of_copy(here.data_dir, copy_, i),
                                    copies_directory(here.data_dir, copy_.pools(i)),
                                    disks::pool_root(here.data_dir, copy_.pools(i))})
        if (done) done = sync_path(directory);
    return done;
  }

  const pb::Cover& row_;
  restic_cache cache_;
  const store from_;
  std::vector<local_copy> local_;                           // oldest first
  std::map<std::string, std::set<std::uint32_t>> damaged_;  // the last one's pieces, by disk
  pb::StandbyCopy copy_;
  archive::manifest manifest_;
  pb::BackupIndex index_;
  std::optional<std::string> current_pool_;
  std::optional<std::string> full_pool_;
};

}  // namespace

/// `policy clear` may have deleted the row since the run began.
store::done refresh_copy(const follow_context& c) {
  return c.work.followed.empty() ? store::done{} : copy_refresh{c}.run();
}

}  // namespace blixard::backups
