#include "runtime/guard/process/qemu_disk_hotplug.hpp"

#include <algorithm>
#include <filesystem>
#include <nlohmann/json.hpp>
#include <utility>

#include "messages/disk_serial.hpp"
#include "runtime/disks/files/direct_io.hpp"
#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/guard/shared/qemu_names.hpp"

namespace blixard::vm {
namespace {

using nlohmann::json;

std::string file_node(const std::string& node) { return node + "-file"; }
std::string relay_node(const std::string& node, bool is_second = false) {
  return node + (is_second ? "-relay2" : "-relay");
}
std::string socket_of(const std::string& node) { return node + "-socket"; }
std::string lock_of(const std::string& node) { return node + "-lock"; }

json relay_options(const std::string& name, const std::string& socket) {
  return {{"driver", "nbd"},
          {"node-name", name},
          {"discard", "unmap"},
          {"server", {{"type", "fd"}, {"str", socket}}}};
}

json raw_options(const std::string& node, const std::string& child, bool is_replicated) {
  return {{"driver", "raw"},
          {"node-name", node},
          {"file", child},
          {"discard", "unmap"},
          {"detect-zeroes", is_replicated ? "unmap" : "off"}};
}

}  // namespace

qemu_disk_hotplug::qemu_disk_hotplug(guard_monitor& qemu, const launch_plan& plan)
    : qemu_(qemu),
      disks_(plan.disks),
      ports_(plan.ports),
      uses_io_thread_(std::ranges::count(plan.argv, disk_thread_object) != 0) {
  if (const auto shape = decode_shape(plan.shape)) {
    offers_trim_ = shape->offers_trim;
    has_4k_blocks_ = shape->has_4k_blocks;
  }
  for (const std::filesystem::path directory : plan.copied.directories) {
    std::error_code unknown;
    const auto bytes = std::filesystem::file_size(directory / "data", unknown);
    if (!unknown) sizes_[directory.filename()] = bytes;
  }
}

/// Builds the same block nodes that qemu_argv() creates for disks that are present at the start.
qemu_disk_hotplug::steps qemu_disk_hotplug::plug_steps(const plugged_disk& disk,
                                                       const std::string& port) const {
  const auto node = node_of_disk(disk.id);
  steps out;
  const auto add = [&](const char* command, const json& arguments, int file = -1) {
    out.push_back({command, arguments.dump(), file});
  };
  if (disk.lock) add("getfd", {{"fdname", lock_of(node)}}, disk.lock.get());
  if (disk.id == backup_disk) {
    add("getfd", {{"fdname", socket_of(node)}}, disk.replicas.get());
    auto options = relay_options(node, socket_of(node));
    options["read-only"] = true;
    add("blockdev-add", options);
  } else if (disk.replicas) {
    add("getfd", {{"fdname", socket_of(node)}}, disk.replicas.get());
    add("blockdev-add", relay_options(relay_node(node), socket_of(node)));
    add("blockdev-add", raw_options(node, relay_node(node), true));
  } else {
    const bool is_direct = disks::suits_direct_io_by_qemu(disk.path);
    add("blockdev-add", {{"driver", "file"},
                         {"cache", {{"direct", is_direct}}},
                         {"node-name", file_node(node)},
                         {"filename", fdset_path(disk.path)},
                         {"discard", "unmap"}});
    out.back().disk = {is_direct ? passed_file::kind::direct : passed_file::kind::writable,
                       disk.path};
    add("blockdev-add", raw_options(node, file_node(node), false));
  }
  json device{{"driver", "virtio-blk-pci"},
              {"id", device_of_disk(disk.id)},
              {"drive", node},
              {"discard", !disk.replicas || offers_trim_},
              {"bus", port},
              {"serial", serial_of_disk(disk.name)}};
  if (disk.id == backup_disk) device["rerror"] = "enospc";
  if (has_4k_blocks_) device["physical_block_size"] = device["discard_granularity"] = 4096;
  if (uses_io_thread_) device["iothread"] = disk_thread;
  add("device_add", device);
  return out;
}

qemu_disk_hotplug::steps qemu_disk_hotplug::unplug_steps(const std::string& id) {
  const auto node = node_of_disk(id);
  steps out;
  for (const auto& one : {node, relay_node(node), relay_node(node, true), file_node(node)})
    out.push_back({"blockdev-del", json{{"node-name", one}}.dump()});
  for (const auto& one : {socket_of(node), lock_of(node)})
    out.push_back({"closefd", json{{"fdname", one}}.dump()});
  return out;
}

void qemu_disk_hotplug::run(std::shared_ptr<const steps> all, std::size_t at, bool stop_on_error,
                            outcome then) {
  if (at == all->size()) return then({});
  const auto& now = (*all)[at];
  const auto next = [this, all, at, stop_on_error, then](const auto& answer) {
    if (!answer && stop_on_error) return then(answer.error().message);
    run(all, at + 1, stop_on_error, then);
  };
  if (now.file >= 0) return qemu_.execute_qmp(now.command, now.arguments, now.file, next);
  qemu_.execute_qmp({now.command, now.arguments, now.disk}, next);
}

void qemu_disk_hotplug::plug(plugged_disk disk) {
  auto free = std::ranges::find(ports_, std::string{});
  if (free == ports_.end()) {
    why_ = "QEMU has no port left for disk " + disk.name;
    return;
  }
  // The cluster expects the next disk in the first free port (messages/domain/pci_layout.hpp).
  if (disk.id == backup_disk) free = std::find(ports_.rbegin(), ports_.rend(), "").base() - 1;
  *free = disk.id;
  const auto port = name_of_port(static_cast<std::size_t>(free - ports_.begin()));
  auto what = std::make_shared<const steps>(plug_steps(disk, port));
  // Keep the descriptors open until QEMU has received its own copies in the first steps.
  auto shared_disk = std::make_shared<plugged_disk>(std::move(disk));
  run(std::move(what), 0, true, [this, shared_disk](const std::string& failure) {
    if (failure.empty()) {
      why_.clear();
      if (shared_disk->replicas)
        sizes_[shared_disk->id] = shared_disk->bytes;
      else
        qemu_.passed_disks.push_back(shared_disk->path);
      if (shared_disk->id != backup_disk) disks_.push_back(shared_disk->id);
      return;
    }
    why_ = "QEMU rejected disk " + shared_disk->name + ": " + failure;
    run(std::make_shared<const steps>(unplug_steps(shared_disk->id)), 0, false,
        [this, id = shared_disk->id](const std::string&) {
          std::ranges::replace(ports_, id, std::string{});
        });
  });
}

void qemu_disk_hotplug::grow(plugged_disk disk) {
  const auto node = disk.name.empty() ? system_disk_node : node_of_disk(disk.id);
  const bool was_second = on_second_node_.contains(disk.id);
  const auto fresh = relay_node(node, !was_second);
  const json reopened{{"options", json::array({raw_options(node, fresh, true)})}};
  auto what = std::make_shared<const steps>(
      steps{{"getfd", json{{"fdname", socket_of(node)}}.dump(), disk.replicas.get()},
            {"blockdev-add", relay_options(fresh, socket_of(node)).dump()},
            {"blockdev-reopen", reopened.dump()}});
  auto shared_disk = std::make_shared<plugged_disk>(std::move(disk));
  run(std::move(what), 0, true, [=, this](const std::string& failure) {
    const auto& id = shared_disk->id;
    const auto unused = failure.empty() ? relay_node(node, was_second) : fresh;
    steps rest{{"blockdev-del", json{{"node-name", unused}}.dump()}};
    if (failure.empty()) {
      if (on_second_node_.erase(id) == 0) on_second_node_.insert(id);
      rest.push_back(
          {"block_resize", json{{"node-name", node}, {"size", shared_disk->bytes}}.dump()});
    }
    run(std::make_shared<const steps>(std::move(rest)), 0, true,
        [this, failure, id, bytes = shared_disk->bytes](const std::string& later_failure) {
          const auto& why = failure.empty() ? later_failure : failure;
          why_ = why.empty() ? "" : "QEMU cannot grow a disk: " + why;
          if (why.empty()) sizes_[id] = bytes;
        });
  });
}

void qemu_disk_hotplug::unplug(const std::string& id, std::uint64_t now_ms) {
  if (std::ranges::find(ports_, id) == ports_.end()) {
    why_ = "a disk that is not hot-pluggable stays attached until its VM stops";
    return;
  }
  unplugging_[id] = now_ms + unplug_timeout_ms;
  qemu_.execute_qmp("device_del", json{{"id", device_of_disk(id)}}.dump(), -1,
                    [this, id](const auto& answer) {
                      // Ignore errors from a removal that is already in progress. not_found means
                      // that it has finished.
                      if (!answer && answer.error().code == errc::not_found) finish_unplug(id);
                    });
}

void qemu_disk_hotplug::finish_unplug(const std::string& id) {
  if (unplugging_.erase(id) == 0) return;
  run(std::make_shared<const steps>(unplug_steps(id)), 0, false, [this, id](const std::string&) {
    std::erase(disks_, id);
    sizes_.erase(id);
    on_second_node_.erase(id);
    std::erase_if(qemu_.passed_disks,
                  [&id](const auto& path) { return path.ends_with("/" + id + "/data"); });
    std::ranges::replace(ports_, id, std::string{});
    why_.clear();
  });
}

void qemu_disk_hotplug::handle(const std::vector<qmp_message>& events) {
  for (const auto& event : events) {
    if (event.name != "DEVICE_DELETED") continue;
    const auto device = json_text(event.text, "device");
    const auto all = unplugging_;
    for (const auto& [id, until] : all)
      if (device == device_of_disk(id)) finish_unplug(id);
  }
}

void qemu_disk_hotplug::tick(std::uint64_t now_ms) {
  for (auto& [id, until] : unplugging_) {
    if (until == 0 || now_ms < until) continue;
    until = 0;
    why_ = "its guest does not release a disk: it may be in use, or the guest does not react";
  }
}

std::optional<std::uint64_t> qemu_disk_hotplug::deadline() const {
  std::optional<std::uint64_t> out;
  for (const auto& [id, until] : unplugging_)
    if (until != 0) out = std::min(out.value_or(until), until);
  return out;
}

}  // namespace blixard::vm
