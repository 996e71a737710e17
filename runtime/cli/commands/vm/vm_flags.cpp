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
constexpr std::array vm_create_flags{
    flag_spec{.name = "--like",
              .value = "VM",
              .help = "copy the settings of this VM, except its addresses, ports and data; other "
                      "flags override them",
              .kind = completes::vm},
    flag_spec{.name = "--if-missing",
              .help = "succeed if the VM already exists with matching settings"},
    flag_spec{.name = "--vcpus", .value = "N", .help = "number of virtual CPUs [1]"},
    flag_spec{.name = "--cpu",
              .value = "MODEL",
              .help = "CPU model; auto picks the best model that all nodes support, and host "
                      "prevents live migration [auto]"},
    flag_spec{
        .name = "--memory", .value = "SIZE", .help = "memory size, such as 512M or 4G [256M]"},
    flag_spec{.name = "--disk",
              .value = "SIZE",
              .help = "size of the VM's system disk, such as 20G [the image's size, or no disk]"},
    flag_spec{.name = "--replicas",
              .value = "N",
              .help = "number of nodes that store a replica of the VM's disk, 1 to 3 [2]"},
    flag_spec{.name = "--replica-lag",
              .value = "S",
              .help = "seconds by which replicas may lag; writes are faster, but a failover can "
                      "lose the last S seconds [0]"},
    flag_spec{.name = "--backend",
              .value = "B",
              .help = "run the VM in QEMU or as a plain process [qemu, if the node has it]",
              .kind = completes::choice,
              .choices = "qemu|process"},
    flag_spec{.name = "--kernel",
              .value = "FILE",
              .help = "boot this kernel, a file on the host [the default guest, a small Linux]"},
    flag_spec{.name = "--initrd",
              .value = "FILE",
              .help = "initial ramdisk for --kernel, a file on the host"},
    flag_spec{
        .name = "--append", .value = "TEXT", .help = "extra arguments for the kernel command line"},
    flag_spec{.name = "--image",
              .value = "IMAGE",
              .help = "create the disk from this image or snapshot; see `image list`",
              .kind = completes::listed,
              .choices = "image"},
    flag_spec{.name = "--cold",
              .help = "boot normally, even if --image is a snapshot with saved memory"},
    flag_spec{.name = "--firmware",
              .value = "F",
              .help = "firmware type; secure is UEFI with secure boot [detected from the image]",
              .kind = completes::choice,
              .choices = "bios|uefi|secure"},
    os_flag,
    hardware_flag,
    tpm_flag,
    no_tpm_flag,
    new_tpm_flag,
    flag_spec{.name = "--disk-image",
              .value = "FILE",
              .help = "use this raw or qcow2 file on the host as the disk; it is not replicated"},
    flag_spec{.name = "--backing-image",
              .value = "FILE",
              .help = "backing file that --disk-image is allowed to use",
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
              .help = "program and arguments to run with the process backend"},
    flag_spec{.name = "--env",
              .value = "K=V",
              .help = "environment variable for --command",
              .repeated = true},
    flag_spec{.name = "--node",
              .value = "NODE",
              .help = "pin the VM to this node; a pinned VM does not migrate or fail over",
              .kind = completes::node},
    flag_spec{.name = "--strategy",
              .value = "S",
              .help = "placement strategy for choosing a node [most_available]",
              .kind = completes::choice,
              .choices = strategies},
    flag_spec{.name = "--require",
              .value = "K=V",
              .help = "place the VM only on nodes with this label; also K (any value), !K and K!=V",
              .repeated = true},
    flag_spec{.name = "--anti-affinity",
              .value = "GROUP",
              .help = "add the VM to this group, whose VMs are placed on different nodes",
              .kind = completes::name},
    flag_spec{.name = "--max-per-node",
              .value = "N",
              .help = "maximum number of VMs of the anti-affinity group on one node [1]"},
    flag_spec{.name = "--soft", .help = "allow exceeding --max-per-node if no other node fits"},
    flag_spec{.name = "--spread",
              .value = "LABEL",
              .help = "spread the anti-affinity group across the values of this node label, such "
                      "as zone, where possible"},
    flag_spec{.name = "--label", .value = "K=V", .help = "add a label to the VM", .repeated = true},
    flag_spec{
        .name = "--priority",
        .value = "N",
        .help = "failover priority, 0 to 1000; VMs with a higher priority are placed first [500]"},
    flag_spec{.name = "--no-preempt", .help = "has no effect: VMs are never preempted"},
    flag_spec{.name = "--after",
              .value = "VM",
              .help = "wait up to 5 minutes for this other VM to run before starting",
              .kind = completes::vm,
              .repeated = true},
    flag_spec{.name = "--restart",
              .value = "WHEN",
              .help = "when to restart the VM after it exits [on-failure]",
              .kind = completes::choice,
              .choices = "always|on-failure|never"},
    flag_spec{.name = "--restarts",
              .value = "N",
              .help = "number of restarts on one node before the VM is placed on another [3]"},
    flag_spec{.name = "--backoff",
              .value = "S",
              .help = "seconds before the first restart; the delay doubles with each failure [5]"},
    ttl_flag,
    on_exit_flag,
    health_flag,
    health_interval,
    health_timeout,
    health_threshold,
    health_boot,
    flag_spec{.name = "--stop-timeout",
              .value = "S",
              .help = "seconds to wait for the guest to shut down before powering it off; limited "
                      "to 30 minutes during a host shutdown [90]"},
    flag_spec{
        .name = "--screen",
        .value = "on|off",
        .help = "give the VM a graphical screen and a mouse [on if the VM boots from a disk or CD]",
        .kind = completes::choice,
        .choices = "on|off"},
    flag_spec{.name = "--on-host-stop",
              .value = "WHAT",
              .help = "action when the VM's host shuts down; move is an alias of migrate [migrate]",
              .kind = completes::choice,
              .choices = "migrate|move|suspend|shutdown"},
    flag_spec{.name = "--port",
              .value = "HOST:GUEST",
              .help = "forward a port on the VM's current host to a guest port",
              .repeated = true},
    on_network,
    with_address,
    with_mac,
    with_uuid,
    publish,
    flag_spec{.name = "--hostname",
              .value = "NAME",
              .help = "host name that cloud-init sets in the guest [the VM's name]",
              .kind = completes::name},
    flag_spec{.name = "--user",
              .value = "NAME",
              .help = "user account that cloud-init creates [the image's default user]"},
    flag_spec{.name = "--ssh-key",
              .value = "FILE",
              .help = "local file with SSH public keys to authorize in the guest",
              .kind = completes::file,
              .repeated = true},
    flag_spec{.name = "--password-hash",
              .value = "HASH",
              .help = "hash of the user's password, from `openssl passwd -6`"},
    flag_spec{.name = "--ssh-password", .help = "allow SSH logins with the password"},
    flag_spec{.name = "--user-data",
              .value = "FILE",
              .help = "local file with cloud-init user data",
              .kind = completes::file},
    flag_spec{.name = "--stopped", .help = "create the VM without starting it"},
    tenant,
};

/// Returns the `vm create` flag with this name, for reuse in `vm set`.
constexpr flag_spec create_flag(std::string_view name) {
  return without_default(*std::ranges::find(vm_create_flags, name, &flag_spec::name));
}

constexpr std::array vm_set_flags{
    create_flag("--vcpus"),
    create_flag("--cpu"),
    create_flag("--memory"),
    flag_spec{
        .name = "--disk", .value = "SIZE", .help = "enlarge the VM's system disk to this size"},
    create_flag("--replicas"),
    create_flag("--replica-lag"),
    flag_spec{.name = "--firmware",
              .value = "F",
              .help = "firmware type; secure is UEFI with secure boot; the VM must be stopped",
              .kind = completes::choice,
              .choices = "bios|uefi|secure"},
    flag_spec{
        .name = "--renew-keys",
        .help = "add Microsoft's 2023 secure boot keys; BitLocker then asks for its recovery key"},
    flag_spec{.name = "--reset-variables",
              .help = "reset the UEFI variables: boot entries, settings and added keys"},
    device_flag::iops,
    device_flag::bandwidth,
    device_flag::set_cdrom,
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
              .help = "also forward this port on the VM's current host to a guest port",
              .repeated = true},
    flag_spec{.name = "--no-port",
              .value = "HOST",
              .help = "stop forwarding this host port",
              .repeated = true},
    flag_spec{.name = "--no-ports", .help = "remove all forwarded ports"},
    create_flag("--network"),
    create_flag("--ip"),
    create_flag("--mac"),
    create_flag("--publish"),
    flag_spec{.name = "--no-publish",
              .value = "HOST",
              .help = "stop publishing this host port; add /udp for UDP",
              .repeated = true},
    flag_spec{.name = "--label", .value = "K=V", .help = "add or change a label", .repeated = true},
    flag_spec{.name = "--no-label", .value = "K", .help = "remove this label", .repeated = true},
    flag_spec{.name = "--no-labels", .help = "remove all labels"},
    flag_spec{.name = "--node",
              .value = "NODE",
              .help = "pin the VM to this node, or `any` to unpin it",
              .kind = completes::node},
    create_flag("--strategy"),
    flag_spec{
        .name = "--require",
        .value = "K=V",
        .help = "place the VM only on nodes with this label; replaces any requirement for label K",
        .repeated = true},
    flag_spec{.name = "--no-require",
              .value = "K",
              .help = "remove the requirement for label K",
              .repeated = true},
    create_flag("--anti-affinity"),
    flag_spec{.name = "--no-anti-affinity", .help = "remove the VM from its anti-affinity group"},
    create_flag("--max-per-node"),
    create_flag("--soft"),
    create_flag("--spread"),
    flag_spec{.name = "--no-spread", .help = "remove the --spread setting"},
    create_flag("--priority"),
    flag_spec{.name = "--after",
              .value = "VM",
              .help = "wait for this other VM to run before starting; replaces the previous list",
              .kind = completes::vm,
              .repeated = true},
    flag_spec{.name = "--no-after", .help = "start without waiting for other VMs"},
    create_flag("--no-preempt"),
    flag_spec{.name = "--preempt", .help = "undo --no-preempt; has no effect"},
    create_flag("--restart"),
    create_flag("--restarts"),
    create_flag("--backoff"),
    set_ttl_flag,
    on_exit_flag,
    health_flag,
    health_interval,
    health_timeout,
    health_threshold,
    health_boot,
    no_health,
    create_flag("--stop-timeout"),
    create_flag("--screen"),
    create_flag("--on-host-stop"),
    os_flag,
    hardware_flag,
    tpm_flag,
    no_tpm_flag,
    new_tpm_flag,
    create_flag("--kernel"),
    create_flag("--initrd"),
    create_flag("--append"),
    flag_spec{.name = "--command",
              .value = "TEXT",
              .help = "replace the program and arguments of the process backend"},
    flag_spec{.name = "--env",
              .value = "K=V",
              .help = "add or change an environment variable for --command",
              .repeated = true},
    flag_spec{.name = "--no-env",
              .value = "K",
              .help = "remove this environment variable",
              .repeated = true},
    create_flag("--hostname"),
    create_flag("--user"),
    create_flag("--ssh-key"),
    create_flag("--password-hash"),
    create_flag("--ssh-password"),
    create_flag("--user-data"),
    tenant,
};

// ---------------------------------------------------------------- numbers and durations

/// Parses a numeric flag and passes the value to `set`, if the flag is given.
template <class Set>
checked put_number(const invocation& i, std::string_view flag, bounds b, Set set) {
  if (!i.has(flag)) return {};
  const auto n = number_flag(i, flag, b, 0);
  if (!n) return tl::unexpected(n.error());
  set(static_cast<std::uint32_t>(*n));
  return {};
}

/// Parses a size flag and passes the number of bytes to `set`, if the flag is given.
template <class Set>
checked put_size(const invocation& i, std::string_view flag, Set set) {
  if (!i.has(flag)) return {};
  const auto n = size_flag(i, flag);
  if (!n) return tl::unexpected(n.error());
  set(*n);
  return {};
}

/// Parses --replica-lag, rounding up to whole seconds.
checked fill_replica_lag(const invocation& i, pb::VmSpec& spec) {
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
          if (n == 1) spec.clear_copy_lag_seconds();  // a single replica cannot lag
        });
      })
      .and_then([&] { return fill_replica_lag(i, spec); });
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
                  "to power off a VM immediately, use `vm stop NAME --force`");
  spec.set_stop_timeout_seconds(static_cast<std::uint32_t>(seconds));
  return {};
}

/// Parses the restart policy. The state machine fills in omitted values; `--restarts 0` counts as a
/// given value.
checked fill_restart(const invocation& i, pb::VmSpec& spec) {
  const auto restarts = number_flag(i, "--restarts", {0, 1000}, 0);
  if (!restarts) return tl::unexpected(restarts.error());
  const auto when = i.value("--restart");
  if (when == "never" && (*restarts != 0 || i.has("--backoff")))
    return refuse("--restarts and --backoff cannot be combined with --restart never",
                  "omit those flags, or use --restart on-failure");
  if (when)
    spec.mutable_restart()->set_when(when == "always"  ? pb::RESTART_ALWAYS
                                     : when == "never" ? pb::RESTART_NEVER
                                                       : pb::RESTART_ON_FAILURE);
  if (i.has("--restarts"))
    spec.mutable_restart()->set_max_restarts(static_cast<std::uint32_t>(*restarts));
  return put_number(i, "--backoff", {1, 300},
                    [&](auto n) { spec.mutable_restart()->set_backoff_seconds(n); });
}

// ---------------------------------------------------------------- what the VM runs

using pairs = google::protobuf::RepeatedPtrField<pb::Label>;

/// Parses the KEY=VALUE values of `flag` into `to`, overwriting entries that have the same key.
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
                    "a key can have only one value");
    const auto existing =
        std::find_if(to.begin(), to.end(), [&](const auto& l) { return l.key() == key; });
    auto& label = existing == to.end() ? *to.Add() : *existing;
    label.set_key(text.substr(0, equals));
    label.set_value(text.substr(equals + 1));
  }
  return {};
}

/// Parses --disk-image and --backing-image. The files are on the node's host, so relative paths and
/// ~ are rejected.
checked add_image_files(const invocation& i, pb::QemuImage& image) {
  const auto check = [](std::string_view flag, const std::string& file) -> checked {
    if (file.starts_with('/')) return {};
    return refuse(std::string(flag) + ": " + build::quoted(file) + " is not an absolute path",
                  "the file is on the node's host, so its path must start with /");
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

/// Parses the flags that choose the disk's initial contents.
checked fill_disk(const invocation& i, pb::VmSpec& spec) {
  if (const auto v = i.value("--image")) {
    const auto snapshot = parse_snapshot_arg(i, *v);
    if (!is_dns_label(*v) && !snapshot)
      return refuse("--image: " + build::quoted(*v) + " is not the name of an image",
                    "see `image list`; for a file on the node, use --disk-image");
    if (i.has("--disk-image"))
      return refuse("--image and --disk-image cannot be combined", "use only one of them");
    spec.set_image(snapshot ? snapshot->text() : *v);
  }
  if (i.has("--backing-image") && !i.has("--disk-image"))
    return refuse("--backing-image needs --disk-image",
                  "--backing-image names a backing file of that disk image");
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
    return refuse(
        "--command and --env require the process backend, but other flags require qemu",
        "use either --command, or --image, --disk-image, --kernel, --initrd and --append");
  if (guest && backend == "process")
    return refuse(
        "--image, --kernel, --initrd, --append and --disk-image require the qemu backend");
  const auto wanted = backend == "process" || program ? pb::BACKEND_PROCESS
                      : backend == "qemu" || guest    ? pb::BACKEND_QEMU
                                                      : pb::BACKEND_AUTO;
  if (wanted == pb::BACKEND_AUTO) return {};
  if (spec.backend() != pb::BACKEND_AUTO && spec.backend() != wanted)
    return refuse("--like: VM " + *i.value("--like") + " runs " +
                      (wanted == pb::BACKEND_QEMU ? "as a process" : "in QEMU"),
                  "omit either --like or the flags for the other backend");
  spec.set_backend(wanted);
  return {};
}

/// Parses the kernel or the process to run. --kernel also resets the initrd, which belongs to its
/// kernel.
checked fill_program(const invocation& i, pb::VmSpec& spec) {
  if (i.has("--initrd") && !i.has("--kernel"))
    return refuse("--initrd needs --kernel", "the default guest has its own initrd");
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

// ---------------------------------------------------------------- placement

pb::Strategy strategy_of(std::string_view name) {
  if (name == "least_available") return pb::STRATEGY_LEAST_AVAILABLE;
  if (name == "round_robin") return pb::STRATEGY_ROUND_ROBIN;
  if (name == "manual") return pb::STRATEGY_MANUAL;
  return pb::STRATEGY_MOST_AVAILABLE;
}

/// Parses --require. New constraints replace existing constraints on the same label.
checked fill_requirements(const invocation& i, pb::Placement& placement) {
  constraints wanted;
  if (auto ok = add_constraints(i, "--require", wanted); !ok) return ok;
  auto& all = *placement.mutable_constraints();
  const auto is_replaced = [&](const pb::Constraint& old) {
    return std::any_of(wanted.begin(), wanted.end(),
                       [&](const auto& c) { return c.key() == old.key(); });
  };
  all.erase(std::remove_if(all.begin(), all.end(), is_replaced), all.end());
  all.MergeFrom(wanted);
  return {};
}

checked fill_group(const invocation& i, pb::Placement& placement, spec_kind what) {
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
    if (what == spec_kind::new_vm && placement.anti_affinity_group().empty())
      return refuse("--spread needs --anti-affinity",
                    "name the group of VMs to spread, such as --anti-affinity web");
    placement.set_spread(*label);
  }
  if (what == spec_kind::new_vm && placement.anti_affinity_group().empty() &&
      (i.has("--max-per-node") || i.has("--soft")))
    return refuse("--max-per-node and --soft need --anti-affinity");
  if (i.has("--soft")) placement.set_soft(true);
  return put_number(i, "--max-per-node", {1, 10'000},
                    [&](auto n) { placement.set_max_per_node(n); });
}

bool has_any(const invocation& i, std::span<const std::string_view> flags) {
  return std::ranges::any_of(flags, [&](std::string_view flag) { return i.has(flag); });
}

checked fill_placement(const invocation& i, pb::VmSpec& spec, spec_kind what) {
  constexpr std::array<std::string_view, 7> flags{"--spread",  "--strategy",      "--node",
                                                  "--require", "--anti-affinity", "--max-per-node",
                                                  "--soft"};
  if (what == spec_kind::change && !has_any(i, flags)) return {};
  auto& placement = *spec.mutable_placement();
  if (const auto name = i.value("--strategy")) placement.set_strategy(strategy_of(*name));
  if (const auto text = i.value("--node")) {
    const bool is_any = what == spec_kind::change && text == "any";
    const auto node = is_any ? tl::expected<std::uint64_t, error>{0} : node_number(*text);
    if (!node) return at_flag("--node", node.error());
    placement.set_node(*node);
  }
  if (what == spec_kind::new_vm && placement.strategy() == pb::STRATEGY_MANUAL &&
      placement.node() == 0)
    return refuse("--strategy manual needs --node", "choose the node with --node NODE");
  return fill_requirements(i, placement).and_then([&] { return fill_group(i, placement, what); });
}

checked fill_after(const invocation& i, pb::VmSpec& spec) {
  if (i.has("--after")) spec.clear_after();
  for (const auto& name : i.values("--after")) {
    if (!is_dns_label(name))
      return refuse("--after: " + build::quoted(name) + " is not the name of a VM",
                    "name a VM of the same tenant, and repeat --after for each VM");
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

checked fill_ports(const invocation& i, pb::VmSpec& spec, spec_kind what) {
  if (i.has("--port") && spec.backend() == pb::BACKEND_PROCESS)
    return refuse("--port requires the qemu backend",
                  "a process listens directly on the host's ports");
  // Without --network, add unnamed NICs; the state machine matches them to the VM's networks.
  if (what == spec_kind::change && !i.has("--network"))
    for (auto n = std::max(i.values("--ip").size(), i.values("--mac").size()); n > 0; --n)
      spec.add_nics();
  return add_ports(i, spec).and_then([&] { return add_networks(i, spec); }).and_then([&] {
    return add_identity(i, spec);
  });
}

}  // namespace

std::span<const flag_spec> create_flags() { return vm_create_flags; }
std::span<const flag_spec> set_flags() { return vm_set_flags; }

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
      return refuse("--port: host port " + std::to_string(*host) + " is given twice");
    auto& port = *spec.add_ports();
    port.set_host(static_cast<std::uint32_t>(*host));
    port.set_guest(static_cast<std::uint32_t>(*guest));
  }
  return {};
}

checked build::fill_spec(const invocation& i, pb::VmSpec& spec, spec_kind what) {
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
