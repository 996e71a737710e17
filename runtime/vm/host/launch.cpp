#include "runtime/vm/host/launch.hpp"

#include <algorithm>
#include <ctime>
#include <filesystem>
#include <thread>

#include "messages/domain/firmware.hpp"
#include "messages/domain/identity.hpp"
#include "messages/domain/networks.hpp"
#include "messages/domain/pci_layout.hpp"
#include "messages/domain/vm_devices.hpp"
#include "messages/domain/vm_pending.hpp"
#include "messages/domain/vm_replicas.hpp"
#include "messages/domain/vm_stops.hpp"
#include "messages/domain/vm_suspension.hpp"
#include "messages/schema/cluster.pb.h"
#include "messages/uuid.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/disks/files/direct_io.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/formats/seed.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/vm/host/devices.hpp"
#include "runtime/vm/host/host.hpp"
#include "runtime/vm/host/qemu_access.hpp"
#include "runtime/vm/host/user_network.hpp"
#include "runtime/vm/qemu/firmware.hpp"
#include "runtime/vm/qemu/image.hpp"
#include "runtime/vm/qemu/ovmf.hpp"
#include "runtime/vm/qemu/pci_slots.hpp"
#include "runtime/vm/qemu/qemu.hpp"
#include "runtime/vm/qemu/qemu_capabilities.hpp"
#include "runtime/vm/qemu/resize.hpp"
#include "runtime/vm/qemu/tpm.hpp"
#include "runtime/vm/qemu/windows.hpp"

namespace blixard::vm {
namespace {

constexpr const char* default_path =
    "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The command of a process VM that has none: prints a line every second and exits on SIGTERM.
constexpr const char* default_command =
    "trap 'echo stopping; exit 0' TERM; n=0; echo \"$BLIXARD_VM ready\"; "
    "while :; do n=$((n+1)); echo \"$BLIXARD_VM tick $n\"; sleep 1 & wait $!; done";

/// For a PCI device, the kernel clears and pins all of the guest's memory before QEMU responds. The
/// start timeout allows for this rate, 4 s per GiB.
constexpr std::uint64_t pinned_bytes_per_ms = limits::GiB / 4000;

/// Sets the limits for hot-plugging vCPUs and memory. A guest reserves 0.5 MiB for each possible
/// vCPU. It also reserves 64 MiB if memory may be added above 4 GiB, unless it has memory there
/// anyway, as on a q35 with 2.75 GiB or more. Smaller guests therefore get no memory hot-plug.
void set_hotplug_limits(qemu_request& r, unsigned address_bits) {
  constexpr std::uint32_t times = 4;
  constexpr std::uint64_t above_4g_from_bytes = 2816 * limits::MiB;
  constexpr std::uint64_t more_bytes = 64 * limits::GiB;
  r.vcpus_max = r.vcpus;
  r.memory_max_bytes = r.memory_bytes;
  if (is_microvm(r)) return;
  // A guest with secure boot has been seen to hang on vCPU hot-plug.
  if (!r.secure_boot)
    r.vcpus_max = std::max(
        r.vcpus, std::min({r.vcpus * times, std::thread::hardware_concurrency(), vcpus_max}));
  if (r.memory_bytes < above_4g_from_bytes) return;
  const auto block = memory_block_of(r.memory_bytes);
  const auto most =
      std::min({r.memory_bytes * times, r.memory_bytes + more_bytes, memory_within(address_bits)});
  r.memory_max_bytes = std::max(r.memory_bytes, most / block * block);
}

want want_of(pb::Desired d) {
  switch (d) {
    case pb::DESIRED_STOPPED:
      return want::stopped;
    case pb::DESIRED_PAUSED:
      return want::paused;
    case pb::DESIRED_DELETED:
      return want::deleted;
    case pb::DESIRED_RUNNING:
    case pb::Desired_INT_MIN_SENTINEL_DO_NOT_USE_:
    case pb::Desired_INT_MAX_SENTINEL_DO_NOT_USE_:
      break;
  }
  return want::running;
}

bool offers(const std::vector<backend_kind>& backends, backend_kind kind) {
  return std::find(backends.begin(), backends.end(), kind) != backends.end();
}

bool has_nul(const std::string& text) { return text.find('\0') != std::string::npos; }

restart_when when_of(pb::RestartWhen w) {
  if (w == pb::RESTART_ALWAYS) return restart_when::always;
  return w == pb::RESTART_NEVER ? restart_when::never : restart_when::failed;
}

std::string absolute(const std::string& path) {
  return path.empty() ? path : std::filesystem::absolute(path).lexically_normal().string();
}

/// Chooses the kernel and initrd: the VM's, else the node's, else the default guest's. For the
/// default guest, also sets the console text that signals readiness, unless `--append` changes its
/// init or console.
tl::expected<void, error> choose_kernel(launch_plan& plan, qemu_request& r,
                                        const launch_context& context) {
  if (!r.kernel.empty() || !r.disk_image.empty() || r.boots_from_disk) return {};
  // Earlier releases started the default guest as a microvm, whose shape has no machine type.
  r.prefers_q35 = context.incoming == nullptr || !context.incoming->machine.empty();
  if (!context.guest_kernel.empty()) {
    r.kernel = absolute(context.guest_kernel);
    r.initrd = absolute(context.guest_initrd);
    return {};
  }
  auto guest = default_guest();
  if (!guest)
    return tl::unexpected(make_error(errc::not_found, guest.error().message,
                                     guest.error().hint + ", or give the VM a --disk-image"));
  r.kernel = guest->kernel;
  r.initrd = guest->initrd;
  const auto appends = [&r](std::string_view word) {
    return r.append.find(word) != std::string::npos;
  };
  if (!appends("init=") && !appends("console=")) plan.ready_text = default_guest_ready;
  return {};
}

/// Determines the disk image's format, once. `known` is the format that the cluster has recorded.
tl::expected<void, error> choose_format(vm_info& info, const pb::VmSpec& spec,
                                        const std::string& image, const std::string& known) {
  if (info.image != image) info = {.image = image, .opened = info.opened};
  if (!known.empty()) info.image_format = known;
  if (info.image_format.empty()) {
    auto found = find_image_format(image);
    if (!found) return tl::unexpected(found.error());
    info.image_format = std::move(*found);
  }
  if (info.image_format != "qcow2" || info.image_trusted) return {};
  std::vector<std::string> allowed;
  for (const auto& name : spec.qemu().backing_images()) allowed.push_back(absolute(name));
  return check_named_files(image, allowed);
}

/// Adds a hint if a relative image path was not found. Newer clusters reject relative paths.
error with_directory(error e, const pb::VmSpec& spec) {
  const auto& image = spec.qemu().disk_image();
  if (e.code == errc::not_found && !image.empty() && image.front() != '/')
    e.hint = "'" + image +
             "' is not an absolute path: it is relative to the directory in which the node " +
             "was started";
  return e;
}

/// Adds the disks to the request. The VM's own disk comes first, in the same order as replication
/// uses.
tl::expected<void, error> plan_disks(launch_plan& plan, qemu_request& r, const pb::Vm& vm,
                                     const launch_context& context) {
  const auto own_bytes = vm.spec().disk_bytes();
  if (own_bytes != 0) {
    auto disk = context.scratch_disk(own_bytes);
    if (!disk) return tl::unexpected(disk.error());
    r.disks.push_back({std::move(*disk), {}});
  }
  if (disk_bytes_of(vm.spec()) > own_bytes || firmware_disk_of(vm) != nullptr) {
    auto disks = context.attached_disks();
    if (!disks) return tl::unexpected(disks.error());
    r.disks.insert(r.disks.end(), disks->begin(), disks->end());
  }
  r.copied = is_replicated(vm) && context.copied.node != 0;
  // The guard accesses the firmware disk too, through the page cache.
  for (auto& disk : r.disks)
    disk.is_direct =
        !r.copied && disk.name != firmware_disk_name && disks::suits_direct_io_by_qemu(disk.path);
  if (!r.copied) return {};
  plan.copied = context.copied;
  plan.copied.lag_seconds = vm.spec().copy_lag_seconds();
  for (const auto& disk : r.disks)
    plan.copied.directories.push_back(disk.path.substr(0, disk.path.rfind('/')));
  plan.copied.unstamped = unstamped_of(vm, plan.copied.directories);
  return {};
}

/// Returns true if a BIOS would boot from the disk. A disk that has only a partition table, or a
/// file system without partitions, has no boot code.
bool has_boot_code(std::string_view head) {
  constexpr std::size_t mark = 510;
  return head.size() > mark + 1 && head[0] != '\0' && head[mark] == '\x55' &&
         head[mark + 1] == '\xaa';
}

tl::unexpected<error> needs_uefi() {
  return tl::unexpected(make_error(errc::unsupported,
                                   "its disk boots only with UEFI, but the VM has a BIOS",
                                   "stop it, and give it --firmware uefi: see `help vm set`"));
}

tl::unexpected<error> no_boot_code_error() {
  return tl::unexpected(make_error(errc::unsupported, "its disk has no boot code",
                                   "restore a snapshot or a backup, or give it a --kernel"));
}

/// Returns true if the firmware boots from the disk that starts with `head`. Fails if the VM should
/// boot from that disk but cannot, because silently booting the default guest would be wrong.
tl::expected<bool, error> check_boots_from(std::string_view head, const pb::VmSpec& spec) {
  if (may_boot_cd(spec)) return true;  // the firmware falls back to the CD drives
  const auto needs = firmware_of(head);
  if (is_uefi(spec))  // UEFI itself reports if it finds nothing to boot
    return spec.boots_own_disk() || needs == pb::FIRMWARE_UEFI || needs == pb::FIRMWARE_BOTH;
  if (!spec.boots_own_disk()) return has_boot_code(head);
  // If the user explicitly chose a BIOS, trust that the boot code works.
  const bool insists = spec.firmware() == pb::FIRMWARE_BIOS && has_boot_code(head);
  if (needs == pb::FIRMWARE_UEFI && !insists) return needs_uefi();
  if (!has_boot_code(head)) return no_boot_code_error();
  return true;
}

/// Returns true if the guest's NICs use QEMU's user-mode network. On a node without a VM network, a
/// guest that resumes from saved memory keeps the NICs that it had, if any.
bool has_user_mode_nics(const launch_context& context) {
  if (context.link_mtu != 0) return false;
  return context.incoming == nullptr ? context.has_nat : !context.incoming->links.empty();
}

/// Writes the cloud-init seed, at every start. The UUID in it tells the guest that it is already
/// set up.
tl::expected<void, error> plan_seed(qemu_request& r, const pb::Vm& vm,
                                    const launch_context& context) {
  if (!vm.spec().has_first_boot()) return {};
  r.seed = absolute(context.directory + "/" + formats::seed_name);
  const auto links = context.link_mtu != 0         ? formats::seed_links::taps
                     : has_user_mode_nics(context) ? formats::seed_links::user_mode
                                                   : formats::seed_links::none;
  return write_file(r.seed, formats::make_seed(vm, context.uuid, links), false);
}

tl::expected<void, error> plan_forwards(qemu_request& r, const pb::VmSpec& spec) {
  for (const auto& port : spec.ports()) {
    if (port.host() > UINT16_MAX || port.guest() > UINT16_MAX)
      return tl::unexpected(
          make_error(errc::invalid_argument, "a port number must be at most 65535"));
    r.ports.push_back(
        {static_cast<std::uint16_t>(port.host()), static_cast<std::uint16_t>(port.guest())});
  }
  return {};
}

/// Gives the VM a tap device for each NIC. `mtu` applies to routed NICs; a
/// bridge has its own MTU.
void plan_taps(launch_plan& plan, qemu_request& r, const pb::Vm& vm, std::uint32_t mtu) {
  for (const auto& nic : vm.nics()) {
    plan.taps.push_back(tap_name(generated_mac_of(nic)));
    r.links.push_back({hex_encode(nic.mac(), ":"), is_on_lan(nic) ? 0 : mtu});
  }
  if (!r.links.empty()) r.ports.clear();  // the node forwards them
}

void plan_user_links(launch_plan& plan, qemu_request& r, const pb::Vm& vm, bool has_nat) {
  const auto& given = vm.spec().first_boot().hostname();
  const auto& hostname = given.empty() ? vm.spec().name() : given;
  for (const auto& nic : vm.nics()) {
    r.links.push_back({hex_encode(nic.mac(), ":"), 0});
    r.user_links.push_back(user_network_options(nic.address(), hostname, has_nat));
    plan.nic_filters.push_back(host_aliases_of(nic.address()));
  }
  plan.has_user_mode_nics = !r.links.empty();
  if (plan.has_user_mode_nics) r.ports.clear();  // nat_ports_hook.hpp opens them
}

/// Records the machine details that the guard and the next supervisor need.
void record_machine(launch_plan& plan, const qemu_request& r) {
  for (const auto& disk : r.disks) {
    const auto directory = disk.path.substr(0, disk.path.rfind('/'));
    plan.disks.push_back(directory.substr(directory.rfind('/') + 1));
  }
  plan.ports = r.disk_ports;
  plan.accelerator = r.accelerator;
  plan.uefi = !r.uefi_code.empty();
  plan.guard_qmp = true;  // qemu_argv() always adds the guard's monitor
  plan.vcpus = r.vcpus;
  plan.memory_bytes = r.memory_bytes;
  plan.vcpus_max = r.vcpus_max;
  plan.memory_max_bytes = r.memory_max_bytes;
  for (const auto& port : r.ports) plan.forwards.push_back(text_of_forward(port));
  plan.env = {default_path, "HOME=/nonexistent", "LANG=C.UTF-8"};
  plan.shape = encode(shape_of(r));
}

/// Marks the plan as continuing the run that `shape` describes, from another node or a suspend.
void record_resumed_run(launch_plan& plan, const machine_shape& shape) {
  plan.incoming = true;
  plan.ready_text.clear();
  plan.presses_keys = false;
  plan.vcpus += static_cast<std::uint32_t>(shape.more_processors.size());
  plan.memory_bytes = shape.run.memory_bytes;
  plan.restarts = shape.run.restarts;
  plan.set_index = shape.run.set_index;
  plan.started_index = shape.run.started_index;
}

/// For a backup test, gives the guest the MAC addresses and disk names of the original VM.
void mimic_original(qemu_request& r, const pb::Vm& vm) {
  for (const auto& mac : vm.test().macs()) r.detached_cards.push_back(hex_encode(mac, ":"));
  const auto added = "-" + vm.spec().name();
  for (auto& disk : r.disks)
    if (disk.name.ends_with(added)) disk.name.resize(disk.name.size() - added.size());
}

/// Precondition: the request has its disks.
tl::expected<void, error> add_tpm_and_windows(launch_plan& plan, qemu_request& r, const pb::Vm& vm,
                                              const qemu_info& host) {
  r.windows = windows_machine_of(vm);
  if (r.windows.is) {
    const std::time_t now = std::time(nullptr);
    std::tm here{};
    ::localtime_r(&now, &here);
    r.clock_seconds = windows_clock_seconds(vm, now, here.tm_gmtoff);
    plan.presses_keys = !r.devices.drives.empty() && !r.disks.empty() &&
                        firmware_of(head_of_disk(r.disks.front().path, "raw")) == pb::FIRMWARE_NONE;
  }
  r.tpm = vm.spec().tpm();
  if (!r.tpm) return {};
  return plan_tpm(vm, r, host.swtpm).map([&](tpm_plan tpm) { plan.tpm = std::move(tpm); });
}

tl::expected<void, error> add_requested_devices(qemu_request& r, const pb::Vm& vm,
                                                const launch_context& context) {
  return devices_of(vm, context).map([&r](qemu_devices all) { r.devices = std::move(all); });
}

tl::expected<void, error> apply_incoming(qemu_request& r, const launch_context& context) {
  if (context.incoming == nullptr) return {};
  if (context.fit)
    if (auto fitted = context.fit(r); !fitted) return fitted;
  return apply_shape(r, *context.incoming);
}

tl::expected<void, error> plan_access(launch_plan& plan, const qemu_request& r,
                                      const launch_context& context) {
  plan.passed = passed_files_of(r);
  std::vector<std::string> secrets{absolute(context.data_dir), context.copied.tls.key};
  for (const auto& pool : disks::linked_pools(context.data_dir))
    secrets.push_back(disks::pool_root(secrets.front(), pool));
  plan.confinement =
      access_of(r, std::move(secrets), context.info == nullptr || !context.info->image_trusted);
  plan.confinement.is_enabled = detect_qemu().why_unconfined.empty();
  if (!r.screen) return {};
  return make_directory(context.directory + "/" + name_of::screenshots);
}

/// Plans the CPU, the machine type and the NICs. An incoming guest keeps those that it has.
tl::expected<void, error> plan_machine(launch_plan& plan, qemu_request& r, const pb::Vm& vm,
                                       const launch_context& context,
                                       const qemu_capabilities& offer) {
  apply_layout(pci_layout_of(vm), r);
  set_hotplug_limits(r, choose_machine(vm, offer, r));
  if (context.link_mtu != 0) plan_taps(plan, r, vm, context.link_mtu);
  if (has_user_mode_nics(context)) plan_user_links(plan, r, vm, context.has_nat);
  if (vm.has_test()) mimic_original(r, vm);
  plan.network_space = context.network_space;
  plan.node = context.copied.node;
  r.vhost_compatible = r.accelerator == "kvm" && offer.has_queue_reset && !r.windows.e1000e;
  r.offers_trim = true;
  r.has_4k_blocks = vm.has_4k_blocks();
  r.uses_io_thread = offer.has_safe_io_threads;
  if (auto same = apply_incoming(r, context); !same) return same;
  plan.uses_vhost = r.uses_vhost = r.vhost_compatible && !plan.taps.empty() && open_vhost_net();
  const auto table = slot_table_of(r);
  if (table.empty()) return {};
  return write_file(context.directory + "/" + slot_table_name, table, false);
}

tl::expected<void, error> plan_qemu(launch_plan& plan, const pb::Vm& vm,
                                    const launch_context& context) {
  const auto& spec = vm.spec();
  const qemu_info& host = detect_qemu();
  if (host.binary.empty()) return tl::unexpected(make_error(errc::unsupported, host.why));
  qemu_request r;
  r.binary = host.binary;
  r.accelerator = host.accelerator;
  r.name = spec.name();
  r.uuid = plan.uuid;
  r.vcpus = std::max(spec.vcpus(), 1U);
  r.memory_bytes = spec.memory_bytes();
  r.kernel = absolute(spec.qemu().kernel());
  r.initrd = absolute(spec.qemu().initrd());
  r.append = spec.qemu().append();
  r.disk_image = absolute(spec.qemu().disk_image());
  if (auto added = plan_forwards(r, spec); !added) return added;
  if (auto chosen = choose_firmware(vm, r); !chosen) return chosen;
  if (auto given = add_requested_devices(r, vm, context); !given) return given;
  // "May", because the VM that a snapshot was taken of may not have booted from its disk.
  const bool may_boot_from_disk =
      r.kernel.empty() && (!spec.image().empty() || spec.boots_from_cd() || may_boot_cd(spec));
  if (may_boot_from_disk)
    if (auto found = plan_disks(plan, r, vm, context); !found) return found;
  if (may_boot_from_disk && context.incoming != nullptr) {
    // Keep the original boot source, regardless of what the guest has written to the disk since.
    r.boots_from_disk = !context.incoming->kernel;
  } else if (may_boot_from_disk) {
    const auto head = r.disks.empty() ? std::string{} : head_of_disk(r.disks.front().path, "raw");
    const auto starts = check_boots_from(head, spec);
    if (!starts) return tl::unexpected(starts.error());
    r.boots_from_disk = *starts;
  }
  if (auto chosen = choose_kernel(plan, r, context); !chosen) return chosen;
  if (auto there = check_qemu_files(r); !there)
    return tl::unexpected(with_directory(there.error(), spec));
  vm_info unknown;
  auto& info = context.info == nullptr ? unknown : *context.info;
  if (!r.disk_image.empty()) {
    std::string known;
    for (const auto& disk : vm.disks())
      if (disk.image() == spec.qemu().disk_image()) known = disk.format();
    if (auto chosen = choose_format(info, spec, r.disk_image, known); !chosen) return chosen;
    r.disk_format = info.image_format;
    r.is_image_direct = disks::suits_direct_io_by_qemu(r.disk_image);
    if (r.kernel.empty() && spec.firmware() == pb::FIRMWARE_UNKNOWN &&
        firmware_of(head_of_disk(r.disk_image, r.disk_format)) == pb::FIRMWARE_UEFI)
      return needs_uefi();
  }
  if (!may_boot_from_disk)
    if (auto found = plan_disks(plan, r, vm, context); !found) return found;
  if (context.incoming == nullptr)
    if (auto prepared = prepare_variables(vm, r); !prepared) return prepared;
  if (auto added = plan_seed(r, vm, context); !added) return added;
  r.screen = spec.screen() && r.kernel.empty();
  if (auto added = add_tpm_and_windows(plan, r, vm, host); !added) return added;
  if (auto planned = plan_machine(plan, r, vm, context, host.offer); !planned) return planned;
  auto argv = qemu_argv(r);
  if (!argv) return tl::unexpected(argv.error());
  info.opened = info.opened || !r.disk_image.empty() || !r.disks.empty();
  plan.argv = std::move(*argv);
  record_machine(plan, r);
  if (context.incoming != nullptr) record_resumed_run(plan, *context.incoming);
  return plan_access(plan, r, context);
}

tl::expected<void, error> plan_process(launch_plan& plan, const pb::VmSpec& spec,
                                       const launch_context& context) {
  plan.argv.assign(spec.process().argv().begin(), spec.process().argv().end());
  if (plan.argv.empty()) plan.argv = {"/bin/sh", "-c", default_command};
  if (plan.argv.front().empty())
    return tl::unexpected(make_error(errc::invalid_argument, "the command is empty"));
  if (std::ranges::any_of(plan.argv, has_nul))
    return tl::unexpected(make_error(
        errc::invalid_argument,
        "an argument of the command contains a NUL byte, which cannot be passed to a process"));
  plan.env = {default_path, "LANG=C.UTF-8",
              "HOME=" + absolute(context.directory + "/" + name_of::work),
              "BLIXARD_VM=" + spec.name()};
  for (const auto& variable : spec.process().env()) {
    if (variable.key().empty() || variable.key().find('=') != std::string::npos ||
        has_nul(variable.key()) || has_nul(variable.value()))
      return tl::unexpected(make_error(
          errc::invalid_argument, "environment variable '" + variable.key() +
                                      "' has an empty name, a '=' in its name, or a NUL byte"));
    const std::string prefix = variable.key() + "=";
    std::erase_if(plan.env, [&](const auto& have) { return have.rfind(prefix, 0) == 0; });
    plan.env.push_back(prefix + variable.value());
  }
  plan.vcpus = spec.vcpus();
  plan.memory_bytes = spec.memory_bytes();
  plan.vcpus_max = UINT32_MAX;  // these are only cgroup limits, so any value is possible
  return {};
}

}  // namespace

std::vector<std::string> unstamped_of(const pb::Vm& vm,
                                      const std::vector<std::string>& directories) {
  std::vector<std::string> out;
  for (const auto& disk : vm.disks())
    for (const auto& directory : directories)
      if (is_unstamped(disk) && directory.ends_with("/" + uuid_text(disk.id())))
        out.push_back(directory);
  // If all disks are unstamped, list none: a stamp file may still mark a disk as inconsistent.
  if (out.size() == directories.size()) out.clear();
  return out;
}

desired_state desired_of(const pb::Vm& vm) {
  desired_state d;
  d.state = want_of(vm.desired());
  if (is_leaving(vm) && d.state != want::deleted) d.state = want::stopped;
  d.generation = vm.generation();
  d.restarts = vm.restarts();
  d.force = vm.force_stop();
  d.shuts_down_first = shuts_down_before_deletion(vm);
  d.suspends = should_be_suspended(vm);
  d.waits_for = vm.waits_for();
  const auto& policy = vm.spec().restart();
  if (policy.has_max_restarts()) d.policy.max_restarts = policy.max_restarts();
  if (policy.backoff_seconds() != 0) d.policy.backoff_ms = policy.backoff_seconds() * 1000ULL;
  if (policy.backoff_max_seconds() != 0)
    d.policy.backoff_max_ms = policy.backoff_max_seconds() * 1000ULL;
  d.policy.when = when_of(policy.when());
  d.stop_timeout_ms = vm.spec().stop_timeout_seconds() * 1000ULL;
  if (!vm.spec().devices().empty())
    d.extra_start_ms = vm.spec().memory_bytes() / pinned_bytes_per_ms;
  return d;
}

backend_kind backend_of(const pb::Vm& vm, const launch_context& context) {
  const auto& spec = vm.spec();
  if (spec.backend() == pb::BACKEND_QEMU) return backend_kind::qemu;
  if (spec.backend() == pb::BACKEND_PROCESS) return backend_kind::process;
  if (spec.process().argv_size() > 0 && !spec.has_qemu()) return backend_kind::process;
  // If there is nothing to boot, make_plan() reports how to get the default guest.
  return offers(context.backends, backend_kind::qemu) ? backend_kind::qemu : backend_kind::process;
}

bool is_placeholder(const pb::Vm& vm, const launch_context& context) {
  return vm.spec().backend() == pb::BACKEND_AUTO && vm.spec().process().argv_size() == 0 &&
         backend_of(vm, context) == backend_kind::process;
}

describe::reason placeholder_reason() {
  const auto& qemu = detect_qemu();
  auto out = describe::make_reason(describe::reason::IS_PROCESS);
  out.set_said(qemu.binary.empty() ? qemu.why : "this node does not offer QEMU");
  return out;
}

std::string format_in(const launch_plan& plan, const std::string& image) {
  const std::string file = "driver=file,node-name=disk0-file,filename=" + escape_option(image);
  const std::string disk = ",node-name=disk0,file=disk0-file";
  // Released versions have no `discard` option after these arguments.
  const auto is = [](const std::string& word, const std::string& what) {
    return word == what || word.starts_with(what + ",discard=");
  };
  if (std::ranges::none_of(plan.argv, [&](const auto& word) { return is(word, file); })) return {};
  for (const auto& word : plan.argv)
    for (const char* format : {"raw", "qcow2"})
      if (is(word, std::string{"driver="} + format + disk)) return format;
  return {};
}

tl::expected<launch_plan, error> make_plan(const pb::Vm& wanted, const launch_context& context) {
  const bool resumes_run = context.incoming != nullptr && !context.fit;
  const pb::Vm vm = resumes_run ? with_effective_spec(wanted) : with_start_spec(wanted);
  launch_plan plan;
  plan.vm = vm.id();
  plan.generation = vm.generation();
  plan.restarts = vm.restarts();
  plan.set_index = plan.started_index = vm.set_index();
  plan.placed = vm.placed_index();
  plan.name = vm.spec().name();
  plan.uuid = guest_uuid(vm.spec(), context.uuid);
  plan.stop_timeout_ms = vm.spec().stop_timeout_seconds() * 1000ULL;
  plan.lease = context.lease;
  plan.open_files = context.open_files;
  plan.backend = backend_of(vm, context);
  if (!offers(context.backends, plan.backend)) {
    const bool missing = plan.backend == backend_kind::qemu && detect_qemu().binary.empty();
    return tl::unexpected(make_error(
        errc::unsupported,
        missing ? detect_qemu().why
                : std::string{"this node does not offer the backend "} + to_string(plan.backend)));
  }
  auto planned = plan.backend == backend_kind::qemu ? plan_qemu(plan, vm, context)
                                                    : plan_process(plan, vm.spec(), context);
  if (!planned) return tl::unexpected(planned.error());
  return plan;
}

}  // namespace blixard::vm
