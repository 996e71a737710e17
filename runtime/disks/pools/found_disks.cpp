#include "runtime/disks/pools/found_disks.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "messages/domain/disk_description.hpp"
#include "messages/domain/pools.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/files/sparse.hpp"
#include "runtime/base/os/directories.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/log.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/disks/files/disk_entries.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/rollback.hpp"
#include "runtime/disks/files/stamp.hpp"

namespace blixard::disks {
namespace {

constexpr auto description_name = disk_records[0];
constexpr auto opened_name = disk_records[1];
constexpr auto diverged_name = disk_records[2];
constexpr auto size_name = disk_records[3];

std::string header_of(cluster_id cluster) { return hex_digits(cluster.value()) + "\n"; }

std::string last_part_of(const std::string& path) { return path.substr(path.rfind('/') + 1); }

/// Both QEMU and the relay lock a byte of the file that they write to.
bool is_file_in_use(const std::string& directory) {
  const unique_fd data{::open((directory + "/data").c_str(), O_RDONLY | O_CLOEXEC)};
  struct flock all {};
  all.l_type = F_WRLCK;
  return data && ::fcntl(data.get(), F_OFD_GETLK, &all) == 0 && all.l_type != F_UNLCK;
}

/// Earlier releases have left only the VM's name and tenant.
void read_owner(const std::string& directory, pb::FoundDisk& into) {
  const auto owner = nlohmann::json::parse(owner_in(directory).value_or(""), nullptr, false);
  const auto name_at = [&](const char* key) {
    const auto text =
        owner.contains(key) && owner[key].is_string() ? owner[key].get<std::string>() : "";
    return is_dns_label(text) ? text : "";
  };
  into.set_name(name_at("name"));
  into.set_tenant(name_at("tenant"));
}

pb::HeldDisk::Condition condition_of(const replication::stamp& mark) {
  using condition = replication::stamp::condition;
  return mark.status == condition::inconsistent ? pb::HeldDisk::INCONSISTENT
         : mark.status == condition::shortened  ? pb::HeldDisk::SHORTENED
         : mark.status == condition::restored   ? pb::HeldDisk::COPIED
                                                : pb::HeldDisk::COMPLETE;
}

tl::expected<pb::HeldDisk, error> held_disk(const std::string& data_dir, const std::string& disk) {
  const auto directory = directory_of(data_dir, disk);
  auto room = description_max_bytes;
  const auto found = examine_disk(directory, room);
  const auto stored = read_stamp(directory);
  if (!stored) return tl::unexpected(stored.error());
  const auto& mark = *stored;
  const auto opened = parse_unsigned(read_file(directory + opened_name).value_or(""));
  pb::HeldDisk out;
  out.set_id(found.id());
  out.set_condition(condition_of(mark));
  // The writer's basis also counts the decisions that have needed no new stamp.
  out.set_generation(std::max({mark.generation, mark.basis / 2, opened ? *opened + 1 : 0}));
  out.set_stamp(mark.generation);
  out.set_basis(mark.basis);
  out.set_rollback(last_rollback_of(directory));
  const bool is_only_image =
      out.generation() == 0 && ::access((directory + prefilled_name).c_str(), F_OK) == 0;
  // A renamed file has lost its stamp, but has been a replica even if it has only zeros.
  out.set_has_data(found.is_foreign() || (!is_only_image && has_any_data(directory + "/data")));
  out.set_bytes(found.bytes());
  out.set_pool(pool_of_disk(data_dir, disk));
  if (const auto vm = described_vm(found)) {
    out.set_vm(vm->uuid());
    out.set_name(std::ranges::find(vm->disks(), found.id(), &pb::Disk::id)->name());
  }
  return out;
}

/// Leaves a file that is gone, or has been written since it was listed.
tl::expected<void, error> keep_under_new_id(const std::string& data_dir, const pb::HeldDisk& file) {
  const auto disk = uuid_text(file.id());
  const auto directory = directory_of(data_dir, disk);
  if (!has_entry(directory)) return {};
  const auto lock = lock_replica(directory);
  if (!lock) return tl::unexpected(lock.error());
  const auto now = held_disk(data_dir, disk);
  if (!now) return tl::unexpected(now.error());
  if (now->generation() != file.generation()) return {};
  return write_file(directory + diverged_name, {}, true).and_then([&] {
    return rename_disk(data_dir, disk, uuid_text(file.new_id()));
  });
}

void adopt(const std::string& data_dir, const pb::Pool& pool, const std::string& disk,
           const std::string& as) {
  for (const auto& root : other_roots(data_dir, pool.directory())) {
    const auto directory = root + "/disks/" + disk;
    if (!has_entry(directory)) continue;
    const auto done = lock_replica(directory).and_then([&](const unique_fd&) {
      return is_file_in_use(directory)
                 ? tl::unexpected(make_error(errc::conflict, "another process is writing to it"))
                 : take_over_disk(data_dir, pool.name(), directory, as);
    });
    if (!done) logger{}.warn("cannot take over " + directory + ": " + done.error().message);
  }
}

std::uint64_t recorded_size_in(const std::string& directory) {
  return parse_unsigned(read_file(directory + size_name).value_or("")).value_or(0);
}

/// The size must be durable first, or a power failure would look like a lost end.
void record_size(const std::string& directory) {
  std::error_code missing;
  const auto bytes = std::filesystem::file_size(directory + "/data", missing);
  if (!missing && bytes > recorded_size_in(directory) && sync_path(directory + "/data"))
    (void)write_file(directory + size_name, std::to_string(bytes), true);
}

}  // namespace

bool describe_disk(const std::string& directory, cluster_id cluster,
                   const std::string& description) {
  if (::access((directory + "/data").c_str(), F_OK) != 0) return false;
  const auto text = header_of(cluster) + description;
  return read_file(directory + description_name) == text ||
         write_file(directory + description_name, text, true);
}

void record_opened(const std::string& directory, std::uint64_t generation) {
  // A full disk must not prevent the start.
  if (const auto text = std::to_string(generation); read_file(directory + opened_name) != text)
    (void)write_file(directory + opened_name, text, true);
  record_size(directory);
}

std::optional<pb::ReplicaFile> examine_replica(const std::string& data_dir, const std::string& disk,
                                               const expected_file& expected) {
  using condition = replication::stamp::condition;
  const auto directory = directory_of(data_dir, disk);
  if (!expected.is_relayed) record_size(directory);
  const auto least_bytes = recorded_size_in(directory);
  struct stat file {};
  const bool exists = ::stat((directory + "/data").c_str(), &file) == 0;
  if (!exists && errno != ENOENT && errno != EIO && errno != EUCLEAN) return std::nullopt;
  const auto mark = read_stamp(directory);
  if (!mark) return std::nullopt;
  const auto status = mark->status;
  const bool is_shortened =
      status == condition::shortened || std::cmp_less(file.st_size, least_bytes);
  // A writer that connects creates a file in place of the missing one.
  const bool is_recreated = (is_shortened || (status == condition::none && expected.stamp != 0)) &&
                            (::access((directory + prefilled_name).c_str(), F_OK) == 0 ||
                             !has_any_data(directory + "/data"));
  if (!check_disk_reachable(data_dir, disk)) return std::nullopt;
  if (!exists || is_recreated || status == condition::inconsistent) return pb::FILE_MISSING;
  if (!is_shortened) return pb::FILE_PRESENT;
  return expected.recorded == pb::FILE_ACCEPTED ? pb::FILE_ACCEPTED : pb::FILE_SHORTENED;
}

tl::expected<void, error> keep_if_written_before(const std::string& data_dir,
                                                 const std::string& disk,
                                                 std::uint64_t generation) {
  const auto directory = directory_of(data_dir, disk);
  auto file = held_disk(data_dir, disk);
  if (!file) return tl::unexpected(file.error());
  const auto stamped = last_written(directory);
  if (!stamped) return tl::unexpected(stamped.error());
  const auto written = std::max(file->generation(), *stamped);
  if (written == 0 || written >= generation) return {};
  const std::array random{random_bits(), random_bits()};
  file->set_new_id(random.data(), sizeof random);
  const auto kept = keep_under_new_id(data_dir, *file);
  if (::access(directory.c_str(), F_OK) != 0) return {};
  return tl::unexpected(make_error(errc::unavailable,
                                   "it has a copy that may be newer, and cannot rename it: " +
                                       (kept ? "it was written meanwhile" : kept.error().message)));
}

pb::FoundDisk examine_disk(const std::string& directory, std::size_t& room) {
  pb::FoundDisk out;
  out.set_id(uuid_of(last_part_of(directory)));
  struct stat file {};
  if (::stat((directory + "/data").c_str(), &file) == 0)
    out.set_bytes(static_cast<std::uint64_t>(file.st_size));
  out.set_is_locked(is_file_in_use(directory));
  read_owner(directory, out);
  const auto header = header_of({});
  const auto text = read_file(directory + description_name, header.size() + description_max_bytes);
  pb::Vm vm;
  const bool is_described = text && text->size() > header.size() &&
                            vm.ParseFromString(text->substr(header.size())) &&
                            is_dns_label(vm.spec().name()) && is_dns_label(vm.spec().tenant());
  out.set_is_foreign(::access((directory + diverged_name).c_str(), F_OK) == 0);
  if (!is_described) return out;
  out.set_cluster(std::strtoull(text->c_str(), nullptr, 16));
  out.set_name(vm.spec().name());
  out.set_tenant(vm.spec().tenant());
  if (::stat((directory + description_name).c_str(), &file) == 0)
    out.set_described_ms(file.st_mtim.tv_sec * 1000 + file.st_mtim.tv_nsec / 1'000'000);
  if (text->size() - header.size() > room) return out;
  out.set_description(text->substr(header.size()));
  room -= out.description().size();
  return out;
}

std::vector<pb::FoundDisk> disks_of_former_nodes(const std::string& data_dir,
                                                 const pool_address& pool,
                                                 const std::set<node_id>& members) {
  std::vector<pb::FoundDisk> out;
  auto room = listed_descriptions_max_bytes / 4;
  for (const auto& root : other_roots(data_dir, pool.directory)) {
    if (members.contains(node_of_root(root, pool.cluster))) continue;
    auto names = names_in(root + "/disks");
    std::ranges::sort(names);
    for (const auto& name : names) {
      // The others are listed when these have been recovered.
      if (out.size() == limits::kept_files_max || room < description_max_bytes) return out;
      auto found = examine_disk(root + "/disks/" + name, room);
      if (found.id().empty() || found.bytes() == 0) continue;
      found.set_pool(pool.name);
      found.set_is_foreign(true);
      out.push_back(std::move(found));
    }
  }
  return out;
}

pb::NodeDisks list_disks(const std::string& data_dir, const pb::NodeSurvey& request,
                         const std::vector<pb::Pool>& pools) {
  // After a failure, the listing has the file under its old id, so the cluster asks again.
  for (const auto& file : request.diverged())
    if (!file.is_in_former_root())
      if (const auto kept = keep_under_new_id(data_dir, file); !kept)
        logger{}.warn("cannot set disk " + uuid_text(file.id()) +
                      " aside: " + kept.error().message);
  pb::NodeDisks out;
  out.set_index(request.index());
  for (const auto& pool : pools) {
    if (pool.name().empty()) continue;
    if (!is_available(pool)) out.set_is_partial(out.is_partial() || pool.size_bytes() != 0);
    for (const auto& id : request.adopted()) adopt(data_dir, pool, uuid_text(id), uuid_text(id));
    for (const auto& file : request.diverged())
      if (file.is_in_former_root() && file.pool() == pool.name())
        adopt(data_dir, pool, uuid_text(file.id()), uuid_text(file.new_id()));
  }
  for (const auto& name : linked_pools(data_dir)) {
    std::error_code no_link;
    auto& pool = *out.add_pools();
    pool.set_name(name);
    pool.set_directory(
        std::filesystem::read_symlink(pool_root(data_dir, name), no_link).parent_path());
    if (!check_pool(data_dir, name)) out.set_is_partial(true);
  }
  for (const auto& disk : disk_entries_in(data_dir)) {
    if (uuid_of(disk).empty()) continue;
    auto file = held_disk(data_dir, disk);
    if (file && file->bytes() == 0) {  // its entry may have been in the middle of a replacement
      settle_disk_entries(data_dir);
      file = held_disk(data_dir, disk);
    }
    if (!file && mentions_shortage(file.error().message)) return {};
    if (!file) out.set_is_partial(true);
    if (file && file->bytes() != 0) *out.add_held() = std::move(*file);
  }
  std::sort(out.mutable_held()->pointer_begin(), out.mutable_held()->pointer_end(),
            [](const auto* a, const auto* b) { return a->id() < b->id(); });
  return out;
}

}  // namespace blixard::disks
