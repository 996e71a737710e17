// Finds the disks of a VM that has no node, or is stopped on another node, for a snapshot or a
// backup. No local supervisor has the VM, so each disk is read from the source that a start would
// use:
//
//   the disk has been used    its file on this node, which must have an in-sync replica
//   the disk has an image     the image's file, which is fetched if necessary
//   otherwise                 nothing; the disk is empty
//
// Nothing is locked, and the VM is not placed on a node. The disks are written only after a start,
// and a start appears in the log first. If the VM is unchanged afterwards (see job_snapshot.cpp),
// what was read is therefore consistent.
#include <algorithm>
#include <filesystem>
#include <thread>

#include "messages/domain/disk_as_vm.hpp"
#include "messages/domain/newest_replica.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/files/rollback.hpp"
#include "runtime/images/image_store.hpp"
#include "runtime/vm/host/snapshot_readiness.hpp"

namespace blixard::images {
namespace {

constexpr std::chrono::seconds base_timeout{10};  // for an image that is unavailable
constexpr std::chrono::milliseconds base_poll_interval{50};

tl::unexpected<error> vm_error(errc code, const pb::Vm& vm, const std::string& what,
                               std::string hint = {}) {
  return tl::unexpected(make_error(
      code, noun_of_vm(vm.id()) + " '" + vm.spec().name() + "' " + what, std::move(hint)));
}

tl::unexpected<error> vm_error(const pb::Vm& vm, const error& e) {
  return vm_error(e.code, vm, e.message, e.hint);
}

checked check_can_copy(const pb::Vm& vm, node_id here) {
  if (const auto kind = vm::check_disks_support_snapshots(vm); !kind)
    return vm_error(vm, kind.error());
  if (vm.disks().empty())  // the first release did not record disk locations
    return vm_error(errc::invalid_state, vm,
                    "is not placed on a node, and the location of its disk is unknown",
                    "start the VM to place it on a node");
  if (is_newest_replica_unknown(vm))
    return vm_error(errc::invalid_state, vm,
                    "has several disk replicas, and it is not known which is the newest",
                    is_surveyed(vm) ? "`vm show NAME` says what it waits for"
                                    : "start the VM to determine the newest replica");
  const auto is_elsewhere = [&](const pb::Disk& disk) {
    return disk.copies().empty() ? !disk.format().empty() : !is_in_sync_on(disk.copies(), here);
  };
  if (std::ranges::any_of(vm.disks(), is_elsewhere))
    return vm_error(errc::invalid_state, vm, "has no in-sync replica of its disks on this node",
                    "the VM may be migrating: try again");
  return {};
}

}  // namespace

tl::expected<disks::vm_view, error> image_store::view_offline_disks(const pb::Vm& vm,
                                                                    const std::string& temporary,
                                                                    const progress_fn& progress) {
  if (auto can = check_can_copy(vm, settings_.self); !can) return tl::unexpected(can.error());
  const auto files = vm::files_of(vm, cluster_);
  auto all = files.attached;
  all.insert(all.begin(), {.id = files.own_disk,
                           .bytes = vm.spec().disk_bytes(),
                           .written = files.written != vm::vm_files::place::none});
  disks::vm_view view{
      .vm = vm.id(), .is_stopped = true, .lease = std::make_shared<disks::view_lease>()};
  for (const auto& disk : all) {
    const auto directory = disks::directory_of(settings_.data_dir, disk.id);
    const auto base = std::ranges::find(files.bases, disk.id, &vm::disk_base::disk);
    const bool has_base = base != files.bases.end();
    const bool awaits_rollback =
        has_base && base->rollback != 0 && disks::last_rollback_of(directory) != base->rollback;
    std::error_code unknown;
    std::string file;
    if (std::filesystem::exists(directory + "/data", unknown) && !awaits_rollback) {
      file = directory + "/data";
    } else if (disk.written) {
      return vm_error(
          errc::invalid_state, vm,
          "has a disk whose file is missing on this node: " + directory + "/data" +
              (std::filesystem::is_symlink(directory, unknown) ? "; is its pool available?" : ""));
    } else if (has_base) {
      file =
          view.lease->temporary_files.emplace_back(temporary + std::to_string(view.disks.size()));
      for (tl::expected<bool, error> is_intact = false; !*is_intact;) {
        is_intact = wait_for_base(vm, *base, progress).and_then([&] {
          return check_file(base->hash, {}, progress);
        });
        if (!is_intact) return tl::unexpected(is_intact.error());
      }
      if (base->format != "qcow2")
        file = store_.path_of(base->hash);
      else if (auto unpacked = write_disk_from_image(*base, file, progress); !unpacked)
        return tl::unexpected(unpacked.error());
    }
    view.disks.push_back({disk.name, disk.id, std::max(size_of(file), disk.bytes), file});
  }
  if (const auto stamps = vm::check_stamps(vm, files, settings_.data_dir, settings_.self); !stamps)
    return vm_error(vm, stamps.error());
  return view;
}

checked image_store::wait_for_base(const pb::Vm& vm, const vm::disk_base& disk,
                                   const progress_fn& progress) {
  const disk_request wanted{{disk}, nullptr, clock::now()};
  for (;; std::this_thread::sleep_for(base_poll_interval)) {
    const bool should_continue = progress(0);
    const std::scoped_lock lock{mutex_};
    if (has_intact(disk.hash) && !awaits_checksum(disk.hash, wanted.since)) break;
    if (const auto usable = check_recoverable(disk.hash); !usable) {
      damaged_.erase(disk.hash);
      return vm_error(usable.error().code, vm, "cannot be copied: " + usable.error().message,
                      usable.error().hint);
    }
    request_file(disk.hash, true);
    worker_.wake();
    const auto known = known_files_.find(disk.hash);
    const auto fetch = fetches_.find(disk.hash);
    const bool is_stuck = known == known_files_.end() || known->second.sources.empty() ||
                          (fetch != fetches_.end() && !fetch->second.why.empty());
    const bool is_arriving = fetch == fetches_.end() || fetch->second.running;
    const bool gives_up = is_stuck && !is_arriving && clock::now() - wanted.since > base_timeout;
    if (should_continue && !gives_up) continue;
    if (fetch != fetches_.end()) fetch->second.urgent = false;  // any other waiter sets it again
    if (gives_up)
      return vm_error(errc::unavailable, vm, "cannot be copied: " + progress_text(wanted),
                      "see `image list`");
    return vm_error(errc::cancelled, vm, "was not copied: fetching its image was cancelled");
  }
  return check_unaltered(disk.hash);
}

}  // namespace blixard::images
