#include "runtime/vm/hooks/hook.hpp"

#include <algorithm>
#include <filesystem>
#include <utility>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/qemu_names.hpp"

namespace blixard::vm {
namespace {

lifecycle_limits limits_of(const supervisor_options& o) {
  lifecycle_limits limits;
  limits.start_deadline_ms = o.start_deadline_ms;
  limits.boot_deadline_ms = o.boot_deadline_ms;
  limits.stop_deadline_ms = o.stop_deadline_ms;
  limits.kill_again_ms = o.kill_retry_ms;
  limits.press_every_ms = o.press_every_ms;
  return limits;
}

}  // namespace

std::optional<std::uint64_t> soonest(
    std::initializer_list<std::optional<std::uint64_t>> all) noexcept {
  std::optional<std::uint64_t> out;
  for (const auto& one : all)
    if (one) out = std::min(out.value_or(*one), *one);
  return out;
}

vm_common::vm_common(vm_environment& env, std::uint64_t vm, std::string path)
    : environment(env),
      id(vm),
      directory(std::move(path)),
      lifecycle_state(limits_of(env.options())) {}

bool vm_common::has_backup_disk() const {
  return state.pid != 0 && std::ranges::count(state.ports, backup_disk) != 0;
}

bool vm_common::is_alive() const {
  const auto now = lifecycle_state.now();
  return is_up() || now == condition::starting || now == condition::stalled ||
         now == condition::stopping;
}

std::string vm_common::label() const {
  return "vm " + std::to_string(id) + (plan.name.empty() ? "" : " (" + plan.name + ")");
}

launch_context vm_common::context() const {
  const auto& o = environment.options();
  auto copied = o.copied;
  copied.cluster = environment.cluster().value();
  copied.owner = encode(vm_record{id, files.name, files.tenant, files.uuid, {}});
  return {directory,
          o.data_dir + "/lease",
          o.guest_kernel,
          o.guest_initrd,
          o.backends,
          o.open_files,
          files.uuid,
          nullptr,
          [this](std::uint64_t bytes) { return environment.store().open_disk(files, bytes); },
          [this] { return environment.store().open_attached(files); },
          std::move(copied),
          o.link_mtu,
          o.network_space,
          nullptr,
          o.data_dir,
          &o.devices,
          o.has_nat};
}

guest_identity vm_common::identity() const {
  auto out = identity_of(*wanted, plan.uuid, has_links());
  if (plan.has_user_mode_nics)
    for (auto& link : out.links) link.address6.clear();
  return out;
}

std::vector<attached_disk> vm_common::sized_disks() const {
  auto all = files.attached;
  if (const auto bytes = wanted->spec().disk_bytes(); bytes != 0)
    all.insert(all.begin(), {.id = files.own_disk, .name = {}, .bytes = bytes});
  return all;
}

std::optional<std::uint64_t> vm_common::file_size_of(const std::string& disk) const {
  std::error_code unknown;
  const auto bytes = std::filesystem::file_size(directory_of_disk(disk) + "/data", unknown);
  return unknown ? std::nullopt : std::optional<std::uint64_t>{bytes};
}

std::optional<std::uint64_t> vm_common::size_in_guest(const std::string& disk) const {
  const auto seen = state.disk_bytes.find(disk);
  return seen == state.disk_bytes.end() ? file_size_of(disk) : seen->second;
}

tl::expected<void, error> vm_common::grow_disks(const std::vector<std::string>& in_guest) const {
  for (const auto& disk : sized_disks())
    if (std::ranges::find(in_guest, disk.id) == in_guest.end())
      if (auto grown = environment.store().grow(disk.id, disk.bytes); !grown) return grown;
  return {};
}

void vm_common::save_plan() const {
  if (auto written = write_file(path(name_of::spec), encode(plan), false); !written)
    log().warn(written.error().message);
}

}  // namespace blixard::vm
