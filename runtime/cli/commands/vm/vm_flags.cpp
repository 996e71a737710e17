#include "runtime/cli/commands/vm/vm_flags.hpp"

#include <algorithm>
#include <array>
#include <unordered_set>

#include "messages/limits.hpp"
#include "messages/machines.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/units.hpp"
#include "runtime/cli/commands/data/image.hpp"
#include "runtime/cli/commands/vm/firmware.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/commands/vm/vm_devices.hpp"
#include "runtime/cli/commands/vm/vm_health.hpp"
#include "runtime/cli/commands/vm/vm_job.hpp"
#include "runtime/cli/commands/vm/vm_network.hpp"
#include "runtime/cli/commands/vm/vm_windows.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/suspension.hpp"

namespace blixard::cli {
namespace {

using namespace build;

constexpr std::string_view strategies = "most_available|least_available|round_robin|manual";
constexpr std::array all_flags{
    flag_spec{.name = "--like",
              .value = "VM",
              .help = "make it like this VM, without its addresses, ports and data; other flags "
                      "change the rest",
              .kind = completes::vm},
    flag_spec{.name = "--if-missing", .help = "succeed also if such a VM exists already"},
    flag_spec{.name = "--vcpus", .value = "N", .help = "virtual CPUs [1]"},
    flag_spec{.name = "--cpu",
              .value = "MODEL",
              .help = "auto: the best that all nodes have; host: moves only cold [auto]"},
    flag_spec{.name = "--memory", .value = "SIZE", .help = "memory, such as 512M [256M]"},
    flag_spec{.name = "--disk", .value = "SIZE", .help = "size of a disk of its own [none]"},
    flag_spec{.name = "--replicas",
              .value = "N",
              .help = "how many nodes have a copy of that disk, 1 to 3 [2]"},
    flag_spec{.name = "--replica-lag",
              .value = "S",
              .help = "how far the other copies may be behind, for a faster disk [0]"},
    flag_spec{.name = "--backend",
              .value = "B",
              .help = "qemu or process [what the node offers]",
              .kind = completes::choice,
              .choices = "qemu|process"},
    flag_spec{.name = "--kernel",
              .value = "FILE",
              .help = "kernel on the node [the node's default guest]"},
    flag_spec{.name = "--initrd", .value = "FILE", .help = "initial ramdisk on the node"},
    flag_spec{.name = "--append", .value = "TEXT", .help = "more arguments for the kernel"},
    flag_spec{.name = "--image",
              .value = "IMAGE",
              .help = "start from this image; see image list",
              .kind = completes::listed,
              .choices = "image"},
    flag_spec{.name = "--cold", .help = "boot, although the image is a snapshot with its memory"},
    flag_spec{.name = "--firmware",
              .value = "F",
              .help = "bios, uefi, or secure: UEFI with secure boot [what its image needs]",
              .kind = completes::choice,
              .choices = "bios|uefi|secure"},
    os_flag,
    hardware_flag,
    tpm_flag,
    no_tpm_flag,
    new_tpm_flag,
    flag_spec{.name = "--disk-image", .value = "FILE", .help = "disk image on the node"},
    flag_spec{.name = "--backing-image",
              .value = "FILE",
              .help = "file that the disk image is based on",
              .repeated = true},
    device_flag::cdrom,
    device_flag::boot,
    device_flag::iops,
    device_flag::bandwidth,
    device_flag::watchdog,
    device_flag::return_memory,
    device_flag::device,
    flag_spec{.name = "--command",
              .value = "TEXT",
              .help = "program and arguments, for the process backend"},
    flag_spec{.name = "--env",
              .value = "K=V",
              .help = "environment variable for the program",
              .repeated = true},
    flag_spec{.name = "--node",
              .value = "NODE",
              .help = "run it only on this node",
              .kind = completes::node},
    flag_spec{.name = "--strategy",
              .value = "S",
              .help = "how a node is chosen [most_available]",
              .kind = completes::choice,
              .choices = strategies},
    flag_spec{.name = "--require",
              .value = "K=V",
              .help = "only nodes with this label; also K (any value), !K and K!=V",
              .repeated = true},
    flag_spec{.name = "--anti-affinity",
              .value = "GROUP",
              .help = "keep the VMs of this group on different nodes",
              .kind = completes::name},
    flag_spec{.name = "--max-per-node",
              .value = "N",
              .help = "how many VMs of the group may be on one node [1]"},
    flag_spec{.name = "--soft", .help = "put them together if there is no other way"},
    flag_spec{.name = "--spread",
              .value = "LABEL",
              .help = "spread the --anti-affinity group by this node label (zone), if possible"},
    flag_spec{.name = "--label", .value = "K=V", .help = "a label of the VM", .repeated = true},
    flag_spec{.name = "--priority",
              .value = "N",
              .help = "0 to 1000 [500]; after a failure the highest gets room first"},
    flag_spec{.name = "--no-preempt", .help = "changes nothing: no VM is ever displaced"},
    flag_spec{.name = "--after",
              .value = "VM",
              .help = "start it after this VM runs; it waits 5 min at most",
              .kind = completes::vm,
              .repeated = true},
    flag_spec{.name = "--restart",
              .value = "WHEN",
              .help = "when to start it again after it has exited by itself [on-failure]",
              .kind = completes::choice,
              .choices = "always|on-failure|never"},
    flag_spec{.name = "--restarts",
              .value = "N",
              .help = "restarts on one node before it moves to another; 0: none [3]"},
    flag_spec{.name = "--backoff",
              .value = "S",
              .help = "seconds before the first restart; doubles each time [5]"},
    ttl_flag,
    on_exit_flag,
    health_flag,
    health_interval,
    health_timeout,
    health_threshold,
    health_boot,
    flag_spec{.name = "--stop-timeout",
              .value = "S",
              .help = "seconds to shut down [90]; at most 30 min if its host shuts down"},
    flag_spec{.name = "--screen",
              .value = "on|off",
              .help = "a screen and a mouse [on, if it boots from a disk or a CD]",
              .kind = completes::choice,
              .choices = "on|off"},
    flag_spec{.name = "--on-host-stop",
              .value = "WHAT",
              .help = "what it does when its host shuts down [move]",
              .kind = completes::choice,
              .choices = "migrate|move|suspend|shutdown"},
    flag_spec{.name = "--port",
              .value = "HOST:GUEST",
              .help = "forward a port of its node to the VM",
              .repeated = true},
    on_network,
    with_address,
    with_mac,
    with_uuid,
    publish,
    flag_spec{.name = "--hostname",
              .value = "NAME",
              .help = "host name of a guest with cloud-init [the VM's name]",
              .kind = completes::name},
    flag_spec{.name = "--user", .value = "NAME", .help = "who may log in [the image's own user]"},
    flag_spec{.name = "--ssh-key",
              .value = "FILE",
              .help = "local file with public keys that may log in",
              .kind = completes::file,
              .repeated = true},
    flag_spec{.name = "--password-hash",
              .value = "HASH",
              .help = "hash of the user's password; `openssl passwd -6` makes one"},
    flag_spec{.name = "--ssh-password", .help = "the password also works for SSH"},
    flag_spec{.name = "--user-data",
              .value = "FILE",
              .help = "local file with your own user data for cloud-init",
              .kind = completes::file},
    flag_spec{.name = "--stopped", .help = "create it without starting it"},
    tenant,
};

/// The row of `vm create` with that name.
constexpr flag_spec as_created(std::string_view name) {
  return *std::ranges::find(all_flags, name, &flag_spec::name);
}

constexpr std::array changing_flags{
    as_created("--vcpus"),
    as_created("--cpu"),
    as_created("--memory"),
    flag_spec{.name = "--disk", .value = "SIZE", .help = "make its own disk larger"},
    as_created("--replicas"),
    as_created("--replica-lag"),
    flag_spec{.name = "--firmware",
              .value = "F",
              .help = "bios, uefi, or secure: UEFI with secure boot; while it is stopped",
              .kind = completes::choice,
              .choices = "bios|uefi|secure"},
    flag_spec{
        .name = "--renew-keys",
        .help = "trust Microsoft's keys of 2023, too; BitLocker then asks for its recovery key"},
    flag_spec{.name = "--reset-variables",
              .help = "UEFI forgets its boot entries, settings and added keys"},
    device_flag::iops,
    device_flag::bandwidth,
    device_flag::other_cdrom,
    device_flag::eject,
    device_flag::no_cdrom,
    device_flag::boot,
    device_flag::watchdog,
    device_flag::no_watchdog,
    device_flag::return_memory,
    device_flag::no_return_memory,
    device_flag::device,
    device_flag::no_device,
    flag_spec{.name = "--port",
              .value = "HOST:GUEST",
              .help = "forward one more port of its node",
              .repeated = true},
    flag_spec{.name = "--no-port",
              .value = "HOST",
              .help = "stop forwarding this port of its node",
              .repeated = true},
    flag_spec{.name = "--no-ports", .help = "remove all its forwarded ports"},
    as_created("--network"),
    as_created("--ip"),
    as_created("--mac"),
    as_created("--publish"),
    flag_spec{.name = "--no-publish",
              .value = "HOST",
              .help = "stop publishing this port; add /udp for UDP",
              .repeated = true},
    flag_spec{.name = "--label", .value = "K=V", .help = "add or change a label", .repeated = true},
    flag_spec{.name = "--no-label", .value = "K", .help = "remove this label", .repeated = true},
    flag_spec{.name = "--no-labels", .help = "remove all its labels"},
    flag_spec{.name = "--node",
              .value = "NODE",
              .help = "run it only on this node; any: on any node",
              .kind = completes::node},
    as_created("--strategy"),
    flag_spec{.name = "--require",
              .value = "K=V",
              .help = "require this node label; replaces the requirement for K",
              .repeated = true},
    flag_spec{.name = "--no-require",
              .value = "K",
              .help = "remove the requirement for label K",
              .repeated = true},
    as_created("--anti-affinity"),
    flag_spec{.name = "--no-anti-affinity", .help = "take it out of its group"},
    as_created("--max-per-node"),
    as_created("--soft"),
    as_created("--spread"),
    flag_spec{.name = "--no-spread", .help = "undo --spread"},
    as_created("--priority"),
    flag_spec{.name = "--after",
              .value = "VM",
              .help = "start it after this VM; replaces those that were named before",
              .kind = completes::vm,
              .repeated = true},
    flag_spec{.name = "--no-after", .help = "start it without waiting for other VMs"},
    as_created("--no-preempt"),
    flag_spec{.name = "--preempt", .help = "undo --no-preempt"},
    as_created("--restart"),
    as_created("--restarts"),
    as_created("--backoff"),
    other_ttl_flag,
    on_exit_flag,
    health_flag,
    health_interval,
    health_timeout,
    health_threshold,
    health_boot,
    no_health,
    as_created("--stop-timeout"),
    as_created("--screen"),
    as_created("--on-host-stop"),
    os_flag,
    hardware_flag,
    tpm_flag,
    no_tpm_flag,
    new_tpm_flag,
    as_created("--kernel"),
    as_created("--initrd"),
    as_created("--append"),
    flag_spec{.name = "--command",
              .value = "TEXT",
              .help = "other program and arguments, for the process backend"},
    flag_spec{.name = "--env",
              .value = "K=V",
              .help = "add or change an environment variable of the program",
              .repeated = true},
    flag_spec{.name = "--no-env",
              .value = "K",
              .help = "remove this environment variable",
              .repeated = true},
    as_created("--hostname"),
    as_created("--user"),
    as_created("--ssh-key"),
    as_created("--password-hash"),
    as_created("--ssh-password"),
    as_created("--user-data"),
    tenant,
};

// ---------------------------------------------------------------- numbers and times

/// Writes the number of a flag, where it is given.
template <class Set>
checked put_number(const invocation& i, std::string_view flag, bounds b, Set set) {
  if (!i.has(flag)) return {};
  const auto n = number_flag(i, flag, b, 0);
  if (!n) return tl::unexpected(n.error());
  set(static_cast<std::uint32_t>(*n));
  return {};
}

/// The same of bytes.
template <class Set>
checked put_size(const invocation& i, std::string_view flag, Set set) {
  if (!i.has(flag)) return {};
  const auto n = size_flag(i, flag);
  if (!n) return tl::unexpected(n.error());
  set(*n);
  return {};
}

/// Whole seconds, of which a part counts as one.
checked fill_copy_lag(const invocation& i, pb::VmSpec& spec) {
  const auto text = i.value("--replica-lag");
  if (!text) return {};
  const auto ms = parse_duration_ms(*text);
  if (!ms) return at_flag("--replica-lag", ms.error());
  const auto seconds = std::min<std::uint64_t>((*ms + 999) / 1000, UINT32_MAX);
  spec.set_copy_lag_seconds(static_cast<std::uint32_t>(seconds));
  return {};
}

checked fill_resources(const invocation& i, pb::VmSpec& spec) {
  if (const auto word = i.value("--firmware")) spec.set_firmware(firmware_named(*word));
  if (const auto cpu = i.value("--cpu")) spec.set_cpu(*cpu == auto_cpu ? "" : std::string{*cpu});
  return put_number(i, "--vcpus", {1, 1024}, [&](auto n) { spec.set_vcpus(n); })
      .and_then([&] { return put_size(i, "--memory", [&](auto n) { spec.set_memory_bytes(n); }); })
      .and_then([&] { return put_size(i, "--disk", [&](auto n) { spec.set_disk_bytes(n); }); })
      .and_then([&] {
        return put_number(i, "--replicas", {1, 3}, [&](auto n) {
          spec.set_copies(n);
          if (n == 1) spec.clear_copy_lag_seconds();  // there is nothing to be behind
        });
      })
      .and_then([&] { return fill_copy_lag(i, spec); });
}

checked fill_stop_timeout(const invocation& i, pb::VmSpec& spec) {
  const auto text = i.value("--stop-timeout");
  if (!text) return {};
  constexpr std::uint64_t most = std::chrono::seconds(limits::vm_stop_timeout_max).count();
  const auto ms = parse_duration_ms(*text);
  if (!ms) return at_flag("--stop-timeout", ms.error());
  const auto seconds = (*ms + 999) / 1000;
  if (seconds == 0 || seconds > most)
    return refuse("--stop-timeout must be from 1 s to " + std::to_string(most / 3600) + "h",
                  "`vm stop NAME --force` cuts the power at once");
  spec.set_stop_timeout_seconds(static_cast<std::uint32_t>(seconds));
  return {};
}

/// What is not given is left to the state machine; 0 restarts is a value.
checked fill_restart(const invocation& i, pb::VmSpec& spec) {
  const auto restarts = number_flag(i, "--restarts", {0, 1000}, 0);
  if (!restarts) return tl::unexpected(restarts.error());
  const auto when = i.value("--restart");
  if (when == "never" && (*restarts != 0 || i.has("--backoff")))
    return refuse("--restarts and --backoff cannot be combined with --restart never",
                  "leave them out, or write --restart on-failure");
  if (when)
    spec.mutable_restart()->set_when(when == "always"  ? pb::RESTART_ALWAYS
                                     : when == "never" ? pb::RESTART_NEVER
                                                       : pb::RESTART_ON_FAILURE);
  if (i.has("--restarts"))
    spec.mutable_restart()->set_max_restarts(static_cast<std::uint32_t>(*restarts));
  return put_number(i, "--backoff", {1, 300},
                    [&](auto n) { spec.mutable_restart()->set_backoff_seconds(n); });
}

// ---------------------------------------------------------------- what it runs

using pairs = google::protobuf::RepeatedPtrField<pb::Label>;

/// KEY=VALUE; one with that key takes the value.
checked put_pairs(const invocation& i, std::string_view flag, pairs& to) {
  std::unordered_set<std::string_view> seen;
  for (const auto& text : i.values(flag)) {
    const auto equals = text.find('=');
    if (equals == std::string::npos || equals == 0)
      return refuse(std::string(flag) + ": " + build::quoted(text) + " is not KEY=VALUE",
                    "such as tier=web");
    const auto key = std::string_view(text).substr(0, equals);
    if (!seen.insert(key).second)
      return refuse(std::string(flag) + ": " + excerpt(key) + " is given twice",
                    "each key has one value");
    const auto there =
        std::find_if(to.begin(), to.end(), [&](const auto& l) { return l.key() == key; });
    auto& label = there == to.end() ? *to.Add() : *there;
    label.set_key(text.substr(0, equals));
    label.set_value(text.substr(equals + 1));
  }
  return {};
}

/// Images are files of the node: what is relative here, or begins with ~, means nothing there.
checked add_image_files(const invocation& i, pb::QemuImage& image) {
  const auto check = [](std::string_view flag, const std::string& file) -> checked {
    if (file.starts_with('/')) return {};
    return refuse(std::string(flag) + ": " + build::quoted(file) + " is not an absolute path",
                  "the file is on the node: write its whole path, from /");
  };
  if (const auto file = i.value("--disk-image")) {
    if (auto ok = check("--disk-image", *file); !ok) return ok;
    image.set_disk_image(*file);
    image.clear_backing_images();
  }
  for (const auto& file : i.values("--backing-image")) {
    if (auto ok = check("--backing-image", file); !ok) return ok;
    image.add_backing_images(file);
  }
  return {};
}

/// What its disk begins as.
checked fill_disk(const invocation& i, pb::VmSpec& spec) {
  if (const auto v = i.value("--image")) {
    const auto snapshot = snapshot_meant(i, *v);
    if (!is_dns_label(*v) && !snapshot)
      return refuse("--image: " + build::quoted(*v) + " is not the name of an image",
                    "see `image list`; for a file on the node, use --disk-image");
    if (i.has("--disk-image"))
      return refuse("--image and --disk-image cannot be combined", "give one of them");
    spec.set_image(snapshot ? snapshot->text() : *v);
  }
  if (i.has("--backing-image") && !i.has("--disk-image"))
    return refuse("--backing-image needs --disk-image", "it is what the disk image is based on");
  if (!i.has("--disk-image")) return {};
  spec.clear_image();
  return add_image_files(i, *spec.mutable_qemu());
}

checked fill_backend(const invocation& i, pb::VmSpec& spec) {
  const auto backend = i.value("--backend");
  const bool program = i.has("--command") || i.has("--env");
  const bool guest = i.has("--kernel") || i.has("--initrd") || i.has("--append") ||
                     i.has("--disk-image") || i.has("--backing-image") || i.has("--image");
  if (program && (guest || backend == "qemu"))
    return refuse("--command and --env are for the process backend, the others for qemu",
                  "give either --command or --kernel, --initrd, --append, --disk-image");
  if (guest && backend == "process")
    return refuse("--kernel, --initrd, --append and --disk-image are for the qemu backend");
  const auto wanted = backend == "process" || program ? pb::BACKEND_PROCESS
                      : backend == "qemu" || guest    ? pb::BACKEND_QEMU
                                                      : pb::BACKEND_AUTO;
  if (wanted == pb::BACKEND_AUTO) return {};
  if (spec.backend() != pb::BACKEND_AUTO && spec.backend() != wanted)
    return refuse("--like: VM " + *i.value("--like") + " runs " +
                      (wanted == pb::BACKEND_QEMU ? "as a process" : "in QEMU"),
                  "leave out --like, or the flags for the other backend");
  spec.set_backend(wanted);
  return {};
}

/// What it boots, or runs. An initial ramdisk belongs to its kernel.
checked fill_program(const invocation& i, pb::VmSpec& spec) {
  if (i.has("--initrd") && !i.has("--kernel"))
    return refuse("--initrd needs --kernel", "the default guest has an initrd of its own");
  if (const auto v = i.value("--kernel")) {
    spec.mutable_qemu()->set_kernel(*v);
    spec.mutable_qemu()->set_initrd(i.value("--initrd").value_or(""));
  }
  if (const auto v = i.value("--append")) spec.mutable_qemu()->set_append(*v);
  if (const auto v = i.value("--command")) {
    const auto words = split_words(*v);
    if (!words) return at_flag("--command", words.error());
    if (words->empty()) return refuse("--command is empty", "such as --command \"sleep 60\"");
    spec.mutable_process()->clear_argv();
    for (const auto& w : *words) spec.mutable_process()->add_argv(w);
  }
  if (i.has("--env")) return put_pairs(i, "--env", *spec.mutable_process()->mutable_env());
  return {};
}

// ---------------------------------------------------------------- where

pb::Strategy strategy_of(std::string_view name) {
  if (name == "least_available") return pb::STRATEGY_LEAST_AVAILABLE;
  if (name == "round_robin") return pb::STRATEGY_ROUND_ROBIN;
  if (name == "manual") return pb::STRATEGY_MANUAL;
  return pb::STRATEGY_MOST_AVAILABLE;
}

/// Those of a label take the place of what was asked of it before.
checked fill_requirements(const invocation& i, pb::Placement& placement) {
  constraints wanted;
  if (auto ok = add_constraints(i, "--require", wanted); !ok) return ok;
  auto& all = *placement.mutable_constraints();
  const auto is_again = [&](const pb::Constraint& old) {
    return std::any_of(wanted.begin(), wanted.end(),
                       [&](const auto& c) { return c.key() == old.key(); });
  };
  all.erase(std::remove_if(all.begin(), all.end(), is_again), all.end());
  all.MergeFrom(wanted);
  return {};
}

checked fill_group(const invocation& i, pb::Placement& placement, spec_of what) {
  if (const auto group = i.value("--anti-affinity")) {
    placement.set_anti_affinity_group(*group);
    placement.clear_max_per_node();
    placement.clear_soft();
    placement.clear_spread();
  }
  if (const auto label = i.value("--spread")) {
    if (label->empty() || label->find('=') != std::string::npos)
      return refuse("--spread: " + build::quoted(*label) + " is not the key of a node label",
                    "such as --spread zone");
    if (what == spec_of::new_vm && placement.anti_affinity_group().empty())
      return refuse("--spread needs --anti-affinity",
                    "name the group of VMs to spread, such as --anti-affinity web");
    placement.set_spread(*label);
  }
  if (what == spec_of::new_vm && placement.anti_affinity_group().empty() &&
      (i.has("--max-per-node") || i.has("--soft")))
    return refuse("--max-per-node and --soft need --anti-affinity");
  if (i.has("--soft")) placement.set_soft(true);
  return put_number(i, "--max-per-node", {1, 10'000},
                    [&](auto n) { placement.set_max_per_node(n); });
}

bool has_any(const invocation& i, std::span<const std::string_view> flags) {
  return std::ranges::any_of(flags, [&](std::string_view flag) { return i.has(flag); });
}

checked fill_placement(const invocation& i, pb::VmSpec& spec, spec_of what) {
  constexpr std::array<std::string_view, 7> flags{"--spread",  "--strategy",      "--node",
                                                  "--require", "--anti-affinity", "--max-per-node",
                                                  "--soft"};
  if (what == spec_of::change && !has_any(i, flags)) return {};
  auto& placement = *spec.mutable_placement();
  if (const auto name = i.value("--strategy")) placement.set_strategy(strategy_of(*name));
  if (const auto text = i.value("--node")) {
    const bool is_any = what == spec_of::change && text == "any";
    const auto node = is_any ? tl::expected<std::uint64_t, error>{0} : node_number(*text);
    if (!node) return at_flag("--node", node.error());
    placement.set_node(*node);
  }
  if (what == spec_of::new_vm && placement.strategy() == pb::STRATEGY_MANUAL &&
      placement.node() == 0)
    return refuse("--strategy manual needs --node", "--node N says where");
  return fill_requirements(i, placement).and_then([&] { return fill_group(i, placement, what); });
}

checked fill_after(const invocation& i, pb::VmSpec& spec) {
  if (i.has("--after")) spec.clear_after();
  for (const auto& name : i.values("--after")) {
    if (!is_dns_label(name))
      return refuse("--after: " + build::quoted(name) + " is not the name of a VM",
                    "name a VM of the same tenant; give --after once for each");
    if (std::ranges::find(spec.after(), name) == spec.after().end()) spec.add_after(name);
  }
  return {};
}

checked fill_policy(const invocation& i, pb::VmSpec& spec) {
  if (i.has("--no-preempt")) spec.set_not_preemptible(true);
  if (const auto wanted = i.value("--screen")) spec.set_screen(*wanted == "on");
  if (const auto what = i.value("--on-host-stop")) spec.set_on_host_stop(host_stop_of_name(*what));
  return put_number(i, "--priority", {0, 1000}, [&](auto n) { spec.set_priority(n); })
      .and_then([&] { return fill_after(i, spec); })
      .and_then([&] { return fill_restart(i, spec); })
      .and_then([&] { return fill_health(i, spec); })
      .and_then([&] { return fill_stop_timeout(i, spec); })
      .and_then([&] { return put_pairs(i, "--label", *spec.mutable_labels()); });
}

checked fill_ports(const invocation& i, pb::VmSpec& spec, spec_of what) {
  if (i.has("--port") && spec.backend() == pb::BACKEND_PROCESS)
    return refuse("--port is for the qemu backend", "a process listens on the host's ports itself");
  // Whose address each is shows where the VM's networks are known.
  if (what == spec_of::change && !i.has("--network"))
    for (auto n = std::max(i.values("--ip").size(), i.values("--mac").size()); n > 0; --n)
      spec.add_nics();
  return add_ports(i, spec).and_then([&] { return add_networks(i, spec); }).and_then([&] {
    return add_identity(i, spec);
  });
}

}  // namespace

std::span<const flag_spec> create_flags() { return all_flags; }
std::span<const flag_spec> set_flags() { return changing_flags; }

checked build::add_ports(const invocation& i, pb::VmSpec& spec) {
  std::unordered_set<std::uint64_t> seen;
  for (const std::string_view text : i.values("--port")) {
    const auto colon = text.find(':');
    const auto host = parse_unsigned(text.substr(0, colon), 65535);
    const auto guest = colon == std::string_view::npos
                           ? tl::expected<std::uint64_t, error>{0}
                           : parse_unsigned(text.substr(colon + 1), 65535);
    if (!host || !guest || *host == 0 || *guest == 0)
      return refuse("--port: " + build::quoted(text) + " is not HOST:GUEST", "such as 8080:80");
    if (!seen.insert(*host).second)
      return refuse("--port: the host's port " + std::to_string(*host) + " is given twice");
    auto& port = *spec.add_ports();
    port.set_host(static_cast<std::uint32_t>(*host));
    port.set_guest(static_cast<std::uint32_t>(*guest));
  }
  return {};
}

checked build::fill_spec(const invocation& i, pb::VmSpec& spec, spec_of what) {
  return fill_resources(i, spec)
      .and_then([&] { return fill_backend(i, spec); })
      .and_then([&] { return fill_disk(i, spec); })
      .and_then([&] { return fill_devices(i, spec); })
      .and_then([&] { return fill_program(i, spec); })
      .and_then([&] { return fill_placement(i, spec, what); })
      .and_then([&] { return fill_policy(i, spec); })
      .and_then([&] { return fill_job(i, spec, what); })
      .and_then([&] { return fill_tpm_and_os(i, spec, what); })
      .and_then([&] { return fill_ports(i, spec, what); });
}

}  // namespace blixard::cli
