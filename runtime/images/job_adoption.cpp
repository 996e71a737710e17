// The end of a restore or an import: the job's files become replicas without being copied
// (runtime/state/rules/data/restored_disks.hpp).
//
//   images/job-ID ─► unpack if it is qcow2 ─► sync ─► disks/UUID/data ─► log entry
//
// The disks are deleted if the state refuses them. If the outcome is unknown, they stay, and are
// listed as leftovers unless the entry has been applied.
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "messages/uuid.hpp"
#include "runtime/backups/archive/restore_plan.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/disks/files/replica_file.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/images/foreign_disk.hpp"
#include "runtime/images/jobs.hpp"
#include "runtime/vm/host/vm_record.hpp"

namespace blixard::images {
namespace {

checked unpack_in_place(const std::string& path, std::uint64_t bytes, const progress_fn& progress) {
  pb::ForeignDisk disk;
  disk.add_extents()->set_bytes(bytes);
  disk.mutable_extents(0)->add_layers()->set_format("qcow2");
  const auto raw = path + "-raw";
  auto done = make_raw(disk, {{path, "the backup"}}, raw,
                       [&] { return progress(allocated_bytes_of(raw)); });
  if (done && ::rename(raw.c_str(), path.c_str()) != 0)
    done = tl::unexpected(system_error("cannot rename " + raw));
  ::unlink(raw.c_str());
  return done;
}

checked grow_and_sync(const std::string& path, std::uint64_t bytes) {
  if (size_of(path) < bytes && ::truncate(path.c_str(), static_cast<off_t>(bytes)) != 0)
    return tl::unexpected(system_error("cannot set the size of " + path));
  return sync_path(path);
}

checked move_into_disk(const std::string& data_dir, const std::string& path, const pb::Disk& disk,
                       const vm::vm_record& owner) {
  const auto id = uuid_text(disk.id());
  const auto directory = disks::directory_of(data_dir, id);
  auto done =
      disks::place_disk(data_dir, id, disk.pool())
          .and_then([&] { return make_directory(directory); })
          .and_then([&] { return write_file(directory + "/vm.json", vm::encode(owner), true); });
  if (done && ::rename(path.c_str(), (directory + "/data").c_str()) != 0)
    return tl::unexpected(system_error("cannot rename " + path));
  return done.and_then([&] { return sync_path(directory); }).and_then([&] {
    return sync_path(data_dir + "/disks");
  });
}

}  // namespace

tl::expected<pb::Answer, error> jobs::propose_for(const job& j, const pb::Command& c) const {
  return request_with_retries(j, [&](auto done) { services_.propose(c, j.by, std::move(done)); });
}

tl::expected<pb::Answer, error> jobs::check_return(const job& j, pb::BackupReturn command) const {
  pb::Command c;
  command.set_only_check(true);
  *c.mutable_backup_return() = std::move(command);
  return propose_for(j, c);
}

tl::expected<pb::Answer, error> jobs::adopt_files(job& j, const pb::BackupReturn& command,
                                                  const pb::Answer& plan,
                                                  const std::vector<std::string>& paths) const {
  pb::Command c;
  auto& files = *(*c.mutable_backup_return() = command).mutable_image()->mutable_files();
  const auto planned = archive::disks_in(plan);
  std::vector<std::pair<std::string, pb::Disk>> wanted;
  checked done;
  for (std::size_t i = 0; auto& file : files) {
    const auto& path = paths[i++];
    const auto disk = std::ranges::find(planned, file.disk_id(), &pb::Disk::id);
    if (disk == planned.end()) file.clear_disk_id();
    if (disk == planned.end() || !done) continue;
    if (file.format() == "qcow2")
      done = unpack_in_place(path, file.disk_bytes(), progress_of(j, pb::Task::COPYING, 0));
    done = done.and_then([&] { return grow_and_sync(path, disk->bytes()); });
    file.set_pool(disk->pool());
    wanted.emplace_back(path, *disk);
  }
  const auto& spec = plan.has_vm() ? plan.vm().spec() : command.create().spec();
  const vm::vm_record owner{plan.vm().id(),
                            spec.name(),
                            spec.tenant(),
                            uuid_text(plan.has_vm() ? plan.vm().uuid() : planned[0].id()),
                            {}};
  for (const auto& [path, disk] : wanted)
    if (done) done = move_into_disk(files_.data_dir(), path, disk, owner);
  if (done && !should_continue(j)) done = tl::unexpected(cancellation_error(j));
  j.is_proposed = done.has_value();
  int attempts = 0;
  auto answer = done.and_then([&] {
    return request_with_retries(j, [&](auto on_answer) {
      ++attempts;
      services_.propose(c, j.by, std::move(on_answer));
    });
  });
  if (done && !answer) {
    const auto code = answer.error().code;
    // A refusal says nothing about an earlier attempt, whose answer may have been lost.
    if (attempts > 1 || !should_continue(j) || may_work_later(code) ||
        outcome_of(code) == outcome::info)
      return answer;
    j.is_proposed = false;
  }
  const auto taken = archive::disks_in(answer.value_or(pb::Answer{}));
  for (const auto& [path, disk] : wanted)
    if (std::ranges::count(taken, disk.id(), &pb::Disk::id) == 0)
      (void)disks::discard_disk(files_.data_dir(), uuid_text(disk.id()));
  return answer;
}

checked jobs::create_vm_from(job& j, const pb::Image& image,
                             const std::vector<std::string>& paths) const {
  pb::BackupReturn command;
  auto& create = *command.mutable_create();
  if (!create.ParseFromString(j.wanted.image().create()))
    return tl::unexpected(make_error(errc::invalid_argument, "the request does not describe a VM"));
  if (auto known = wait_for_task(j); !known) return known;
  create.set_uuid(random_id());
  create.set_disk_id(random_id());
  if (j.wanted.image().has_foreign() && create.spec().firmware() == pb::FIRMWARE_UNKNOWN &&
      image.firmware() == pb::FIRMWARE_UEFI)
    create.mutable_spec()->set_firmware(pb::FIRMWARE_UEFI);
  *command.mutable_image() = image;
  for (auto& file : *command.mutable_image()->mutable_files()) file.set_disk_id(random_id());
  command.set_adopts(true);
  command.set_task(j.task.status().id);
  command.add_nodes(self_);
  return check_return(j, command)
      .and_then([&](const pb::Answer& plan) { return adopt_files(j, command, plan, paths); })
      .map([&j](const pb::Answer& answer) {
        const std::scoped_lock lock{j.mutex};
        j.shown.mutable_notes()->MergeFrom(answer.warnings());
      });
}

}  // namespace blixard::images
