// The job that takes a snapshot, and the view of a VM's disks that backups also use.
//
//   view ─► copy or clone each disk ─► release the view ─► hash the copies ─► image
//
// A clone is hashed later (image_store_checks.cpp). A snapshot without a name is for `backup
// create`: it does not become an image, and its files are deleted once they have been read.
#include <unistd.h>

#include <algorithm>
#include <future>

#include "messages/domain/disk_as_vm.hpp"
#include "messages/domain/file_ids.hpp"
#include "messages/domain/firmware.hpp"
#include "messages/domain/freeze_limit.hpp"
#include "messages/domain/verification.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "messages/uuid.hpp"
#include "runtime/base/os/entropy.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/images/jobs.hpp"
#include "runtime/model/vm_operations.hpp"
#include "runtime/vm/host/snapshot_readiness.hpp"
#include "runtime/vm/qemu/firmware.hpp"

namespace blixard::images {
namespace {

constexpr std::chrono::milliseconds snapshot_poll_interval{100};

/// Returns true if a snapshot that failed in this attempt may succeed in the next. A supervisor
/// asks for a retry if the VM is unknown, which is the case briefly after the VM has arrived.
bool is_worth_retrying(const error& e, int attempt) {
  return may_work_later(e.code) ? e.code != errc::unsupported
                                : e.retry_after_ms != 0 && attempt < 3;
}

checked check_snapshot_allowed(const pb::Vm& vm, const pb::SnapshotTake& what) {
  if (what.memory() && what.name().empty())
    return tl::unexpected(
        make_error(errc::invalid_argument, "a backup cannot include the VM's memory"));
  const auto kind = what.memory() ? model::operation::snapshot_memory : model::operation::snapshot;
  const auto obstacle = model::obstacle_to(kind, vm);
  if (!obstacle) return {};
  return tl::unexpected(model::refusal_of(kind, *obstacle, vm.spec()));
}

/// The client starts the job again after this error.
tl::unexpected<error> snapshot_conflict(const pb::Vm& vm, const std::string& what) {
  return tl::unexpected(make_error(errc::conflict,
                                   noun_of_vm(vm.id()) + " '" + vm.spec().name() + "' " + what,
                                   "run the command again"));
}

/// Ignores the other replicas, which may have been repaired in the meantime.
bool is_unchanged_on(node_id here, const pb::Vm& before, const pb::Vm& after) {
  const auto local_replica = [here](const pb::Vm& vm) {
    const auto* own = replica_on(vm, here);
    auto copy = own == nullptr ? pb::Disk::Copy{} : *own;
    copy.clear_damaged();  // this very copy may have reported that
    copy.clear_sources();
    return copy.SerializeAsString();
  };
  return after.id() == before.id() && after.generation() == before.generation() &&
         local_replica(after) == local_replica(before);
}

/// A backup reads all its data anyway. A snapshot that shares the disk's blocks reads none, unless
/// a restore or a rollback is about to replace the other replicas.
void check_blocks(const disks::mender_fn& mender, bool reads_all, disks::vm_view& view) {
  for (auto& disk : view.disks) {
    auto mend = disk.file.ends_with(disk.id + "/data") ? mender(disk.id) : nullptr;
    disk.checks_clones = reads_all;
    if (!mend) continue;
    disk.mend = [mend = std::move(mend), has_damage = view.has_damage](const auto& block) {
      const bool is_mended = mend(block);
      if (!is_mended) *has_damage = true;
      return is_mended;
    };
  }
}

/// A hard link cannot get the blocks that another replica has intact, as a copy would.
checked check_needs_no_other_replica(disks::view_source disk, const progress_fn& progress) {
  if (!disk.mend) return {};
  bool is_better_elsewhere = false;
  disk.mend = [&is_better_elsewhere, mend = disk.mend](const auto& block) {
    return is_better_elsewhere = mend(block) || is_better_elsewhere;
  };
  auto view = disks::disk_view::open(std::move(disk), [&progress] { return progress(0); });
  if (!view) return tl::unexpected(view.error());
  for (auto left = view->data_ranges(); !left.empty() && !is_better_elsewhere;)
    if (const auto read = view->read(left.take_first(disks::disk_view::read_max_ranges)); !read)
      return tl::unexpected(read.error());
  if (!is_better_elsewhere) return {};
  return tl::unexpected(make_error(
      errc::invalid_state, "the old disks have damage on this node that another replica lacks",
      "run `disk verify VM --repair`, and restore the VM again"));
}

void mark_stopped_disks(const std::string& data_dir, const disks::mark_request& mark,
                        disks::vm_view& view) {
  for (auto& disk : view.disks) {
    const auto directory = disks::directory_of(data_dir, disk.id);
    if (disk.file != directory + "/data" || disk.name == firmware_disk_name) continue;
    if (const auto lock = take_read_lock(directory + "/lock"))
      disks::mark_idle_replica(directory, mark, disk);
  }
}

}  // namespace

struct jobs::disk_copy {
  std::string path;
  pb::ImageFile file = {};  // without its hash
  bool is_clone = false;
};

// ------------------------------------------------------------------ the view

tl::expected<pb::Vm, error> jobs::find_vm(const job& j, const std::string& tenant,
                                          const std::string& name) const {
  pb::Query q;
  q.mutable_vm_show()->set_tenant(tenant);
  q.mutable_vm_show()->set_name(name);
  return request_with_retries(j, [&](auto done) { services_.look_up(q, std::move(done)); })
      .map([](const pb::Answer& a) { return a.vm(); });
}

tl::expected<pb::Vm, error> jobs::find_disk(const job& j, const std::string& tenant,
                                            const std::string& name) const {
  pb::Query q;
  q.mutable_disk_show()->set_tenant(tenant);
  q.mutable_disk_show()->set_name(name);
  return request_with_retries(j, [&](auto done) { services_.look_up(q, std::move(done)); })
      .and_then([&](const pb::Answer& a) -> tl::expected<pb::Vm, error> {
        for (const auto& disk : a.disks().items())
          if (disk.vm().empty() && disk.waits_for().empty()) return disk_as_vm(disk);
        return tl::unexpected(make_error(errc::not_found, "disk '" + name + "' has been attached"));
      });
}

/// Waits for the snapshot. Retries after transient errors.
tl::expected<vm::snapshot_info, error> jobs::ask_supervisor(job& j, const pb::SnapshotTake& what,
                                                            const disks::mark_request& mark,
                                                            const std::string& pool) const {
  using result = tl::expected<vm::snapshot_info, error>;
  for (int attempt = 1;; ++attempt) {
    if (auto space = check_free_space(files_.directory_in(pool), 0); !space)
      return tl::unexpected(space.error());
    // The callbacks run on another thread, possibly after this function has returned.
    const auto ready = std::make_shared<std::promise<result>>();
    const auto is_waiting = std::make_shared<bool>();
    auto taken = ready->get_future();
    services_.snapshot(
        {.tenant = std::string{tenant_or_default(what.tenant())},
         .vm = what.vm(),
         .target = files_.temporary("job", hex_digits(j.wanted.id())),
         .saved = files_.temporary("saved", hex_digits(j.wanted.id()), pool),
         .should_continue = [waiter = std::weak_ptr{is_waiting}] { return !waiter.expired(); },
         .done = [ready](result r) { ready->set_value(std::move(r)); },
         .memory = what.memory(),
         .mark = mark,
         .freeze_ms = freeze_limit::seconds_of(what.freeze_seconds()) * std::uint64_t{1000}});
    while (taken.wait_for(snapshot_poll_interval) != std::future_status::ready)
      if (!should_continue(j)) return tl::unexpected(cancellation_error(j));
    auto info = taken.get();
    if (info || attempt == attempts_max || !is_worth_retrying(info.error(), attempt) ||
        !should_continue(j))
      return info;
    std::this_thread::sleep_for(retry_delay);
  }
}

/// Uses the VM's supervisor if possible. A VM that has no node, or is stopped on another node,
/// could start while its disks are read. Its view is therefore confirmed only if the VM is
/// unchanged.
tl::expected<vm::snapshot_info, error> jobs::capture_disks(job& j, const pb::SnapshotTake& what,
                                                           disks::mark_request mark) const {
  const auto find = [this, &j, what] {
    return (this->*(what.is_disk() ? &jobs::find_disk : &jobs::find_vm))(j, what.tenant(),
                                                                         what.vm());
  };
  const auto before = find();
  if (!before) return tl::unexpected(before.error());
  if (auto ok = check_snapshot_allowed(*before, what); !ok) return tl::unexpected(ok.error());
  const bool replicas_differ = has_known_damage(*before);
  if (replicas_differ) mark = {};  // a mark would claim that the copy equals every replica
  const auto& pool = j.pool_of_vm = before->spec().pool();
  tl::expected<vm::snapshot_info, error> info;
  // The supervisor would first have to carry out a pending rollback, which can take long.
  const bool awaits_rollback = std::ranges::any_of(before->disks(), &pb::Disk::has_rollback);
  if ((before->node() == self_ && !awaits_rollback) ||
      (before->node() != 0 && !vm::is_at_rest(*before))) {
    info = ask_supervisor(j, what, mark, pool);
    if (!info && should_continue(j))
      if (const auto now = find_vm(j, what.tenant(), what.vm()); now && now->node() != self_)
        return snapshot_conflict(*before, "has migrated to another node");
  } else {
    const auto unpacked = file_of_job(j, "-base", pool);
    auto view =
        services_.view_offline_disks(*before, unpacked, progress_of(j, pb::Task::COPYING, 0));
    if (!view) return tl::unexpected(view.error());
    view->confirm = [this, find, vm = *before] {
      return find().and_then([&](const pb::Vm& after) -> checked {
        if (is_unchanged_on(node_id{self_}, vm, after)) return {};
        return snapshot_conflict(vm, "was started or changed while its disks were copied");
      });
    };
    info->view = std::move(*view);
  }
  if (!info) return info;
  j.generation = before->generation();
  info->view.blixard_version = services_.version;
  *info->view.has_damage = replicas_differ;
  if (services_.mender)
    check_blocks(services_.mender,
                 what.name().empty() || j.wanted.has_restore() || what.before_rollback(),
                 info->view);
  if (info->view.is_stopped) mark_stopped_disks(files_.data_dir(), mark, info->view);
  return info;
}

tl::expected<disks::vm_view, error> jobs::open_view(const pb::SnapshotTake& what,
                                                    const disks::mark_request& mark,
                                                    job_watcher watcher) const {
  const auto j = std::make_shared<job>(pb::JobStart{}, principal::of_node(node_id{self_}));
  j->wanted.set_id(random_bits());
  j->watcher = std::move(watcher);
  return capture_disks(*j, what, mark).map([&j](vm::snapshot_info info) {
    // The callback refers to the job.
    if (info.view.confirm) info.view.confirm = [j, inner = info.view.confirm] { return inner(); };
    return std::move(info.view);
  });
}

// ------------------------------------------------------------------ the snapshot

tl::expected<pb::Image, error> jobs::take_snapshot(job& j, const pb::SnapshotTake& what) const {
  const bool records_disks = !what.name().empty();
  // Even a temporary snapshot needs a mark, which shows exactly which checksums are still valid.
  const auto mark = disks::new_kept_mark(records_disks ? "" : "temporary snapshots");
  auto info = capture_disks(j, what, {.mark = mark});
  if (!info) return tl::unexpected(info.error());
  pb::Image image;
  image.set_name(what.name());
  auto& source = *image.mutable_source();
  source.set_tenant(std::string{tenant_or_default(what.tenant())});
  source.set_vm(what.vm());
  source.set_vm_id(info->view.vm);
  source.set_frozen(info->view.is_frozen);
  source.set_stopped(info->view.is_stopped);
  if (source.stopped()) source.set_generation(j.generation);
  if (what.before_rollback()) source.mutable_kept();
  source.mutable_provenance()->set_blixard(info->view.blixard_version);
  source.mutable_provenance()->set_qemu(info->view.qemu_version);

  checked done;
  std::vector<disk_copy> copies;
  for (const auto& disk : info->view.disks) {
    if (!done) break;
    const bool is_placed = ::access((files_.data_dir() + "/disks/" + disk.id).c_str(), F_OK) == 0;
    const auto pool = is_placed ? disks::pool_of_disk(files_.data_dir(), disk.id) : j.pool_of_vm;
    auto& copy =
        copies.emplace_back(disk_copy{file_of_job(j, "-" + std::to_string(copies.size()), pool)});
    done = copy_disk(j, disk, copy);
    if (!records_disks) continue;
    copy.file.set_disk_id(uuid_of(disk.id));
    copy.file.set_mark(disk.mark);
    copy.file.set_pool(pool);
  }
  if (done && info->view.confirm) done = info->view.confirm();
  source.mutable_provenance()->set_replicas_differed(*info->view.has_damage);
  info->view = {};
  for (const auto& copy : copies)
    if (done) done = store_disk(j, copy, image);
  if (done && info->memory) done = store_memory(j, *info->memory, image);
  if (done) {
    if (!what.name().empty())
      image.set_firmware(
          vm::firmware_of(vm::head_of_disk(files_.path_of(image.files(0).hash()), "raw")));
    return image;
  }
  for (const auto& copy : copies) ::unlink(copy.path.c_str());
  if (info->memory)
    for (const auto* file : {&info->memory->ram, &info->memory->state}) ::unlink(file->c_str());
  for (const auto& file : image.files())
    if (store::is_backup_file(file.hash())) files_.remove(file.hash());
  return tl::unexpected(done.error());
}

checked jobs::copy_disk(job& j, const disks::view_source& disk, disk_copy& to) const {
  to.file.set_bytes(disk.bytes);
  to.file.set_disk_bytes(disk.bytes);
  to.file.set_format("raw");
  to.file.set_disk(disk.name);
  to.is_clone = j.links_disks && disk.file.ends_with(disk.id + "/data") &&
                size_of(disk.file) == disk.bytes && ::link(disk.file.c_str(), to.path.c_str()) == 0;
  if (to.is_clone) return check_needs_no_other_replica(disk, progress_of(j, pb::Task::CHECKING, 0));
  const auto directory = to.path.substr(0, to.path.rfind('/'));
  const auto needed = disks::has_reflinks(directory) ? 0 : allocated_bytes_of(disk.file);
  bool has_space = true;
  const auto progress = [&](std::uint64_t done, std::uint64_t total) {
    has_space = progress_of(j, pb::Task::COPYING, total)(done);
  };
  return check_free_space(directory, needed)
      .and_then([&] {
        return disks::disk_view::open(disk, [&] { return has_space && should_continue(j); });
      })
      .and_then([&](disks::disk_view view) { return view.copy_to(to.path, progress); })
      .map([&](bool is_clone) { to.is_clone = is_clone; });
}

/// Moves a copy into the store and adds it to `image`.
checked jobs::store_disk(job& j, const disk_copy& copy, pb::Image& image) const {
  auto file = copy.file;
  checked done;
  if (image.name().empty())
    file.set_hash(hex_decode(hex_digits(j.wanted.id())) + static_cast<char>(image.files_size()));
  else if (copy.is_clone && !file.disk_id().empty())
    file.set_hash(file_id_of(random_id(), file_kind::reflinked));
  else
    done = identify(copy.path, progress_of(j, pb::Task::CHECKING, file.bytes()), file);
  return done.and_then([&] { return files_.place(copy.path, file.hash()); }).map([&] {
    if (!file.disk_id().empty()) file.set_own_bytes(unshared_bytes_of(files_.path_of(file.hash())));
    *image.add_files() = std::move(file);
  });
}

/// Stores the memory files, in the order of pb::Image.memory_files.
checked jobs::store_memory(job& j, const vm::saved_memory& memory, pb::Image& image) const {
  *image.mutable_memory() = memory.info;
  for (const auto* path : {&memory.ram, &memory.state}) {
    const auto bytes = size_of(*path);
    const auto hash = hash_file(*path, progress_of(j, pb::Task::CHECKING, bytes));
    if (!hash) return tl::unexpected(hash.error());
    if (auto placed = files_.place(*path, *hash); !placed) return placed;
    if (services_.mark_verified) services_.mark_verified(*hash);
    auto& file = *image.add_memory_files();
    file.set_hash(*hash);
    file.set_bytes(bytes);
  }
  return {};
}

}  // namespace blixard::images
