#include "runtime/vm/qemu/qemu.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <charconv>
#include <set>

#include "messages/disk_serial.hpp"
#include "messages/domain/firmware.hpp"
#include "messages/limits.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/guard/shared/passed_files.hpp"
#include "runtime/guard/shared/qemu_names.hpp"
#include "runtime/guard/shared/record.hpp"
#include "runtime/guard/shared/tap.hpp"
#include "runtime/vm/qemu/memory_split.hpp"
#include "runtime/vm/qemu/ovmf.hpp"
#include "runtime/vm/qemu/pci_addresses.hpp"
#include "runtime/vm/qemu/pci_slots.hpp"
#include "runtime/vm/qemu/screen_devices.hpp"
#include "runtime/vm/qemu/tpm.hpp"
#include "runtime/vm/qemu/windows.hpp"

namespace blixard::vm {
namespace {

constexpr std::uint64_t memory_min_bytes = 16 * limits::MiB;
constexpr int memory_slots = 16;                  // how often memory can be hot-plugged
constexpr int qmp_listener_fd = first_passed_fd;  // see passed_files_of()
constexpr int agent_listener_fd = first_passed_fd + 1;

using arguments = std::vector<std::string>;

error invalid(const std::string& what) { return make_error(errc::invalid_argument, what); }

bool has_control_characters(std::string_view text) {
  return std::any_of(text.begin(), text.end(),
                     [](char c) { return static_cast<unsigned char>(c) < 0x20 || c == 0x7F; });
}

tl::expected<void, error> check(const qemu_request& r) {
  for (const auto* text :
       {&r.binary, &r.name, &r.uuid, &r.kernel, &r.initrd, &r.append, &r.disk_image, &r.disk_format,
        &r.seed, &r.uefi_code, &r.machine, &r.cpu})
    if (has_control_characters(*text))
      return tl::unexpected(invalid("control characters in a QEMU argument"));
  for (const auto& disk : r.disks)
    if (has_control_characters(disk.path) || has_control_characters(disk.name))
      return tl::unexpected(invalid("control characters in a QEMU argument"));
  if (r.kernel.empty() && r.disk_image.empty() &&
      !(r.boots_from_disk && (!r.disks.empty() || !r.devices.drives.empty())))
    return tl::unexpected(invalid("neither a kernel nor a disk image to boot"));
  if (r.accelerator != "kvm" && r.accelerator != "tcg")
    return tl::unexpected(invalid("unknown accelerator '" + r.accelerator + "'"));
  if (r.disk_format != "raw" && r.disk_format != "qcow2")
    return tl::unexpected(invalid("unknown disk format '" + r.disk_format + "'"));
  if (r.vcpus == 0 || r.vcpus > vcpus_max)
    return tl::unexpected(
        invalid("a QEMU VM needs 1 to 255 vcpus, not " + std::to_string(r.vcpus)));
  if (r.memory_bytes < memory_min_bytes)
    return tl::unexpected(invalid("a QEMU VM needs at least 16M of memory"));
  std::set<std::uint16_t> seen;
  for (const auto& port : r.ports)
    if (port.host == 0 || port.guest == 0 || !seen.insert(port.host).second)
      return tl::unexpected(invalid(
          "each forwarded port needs a host port and a guest port, and host ports must be unique"));
  return {};
}

/// Blocks that the guest discards (TRIM) are freed on the host.
constexpr const char* discard_option = ",discard=unmap";
constexpr const char* no_trim_option = ",discard=off";
/// Sectors keep their 512 bytes, but the guest aligns its writes and TRIMs with the host's blocks.
constexpr const char* block_size_options = ",physical_block_size=4096,discard_granularity=4096";

void add_device(arguments& argv, const std::string& node, const std::string& name, bool microvm,
                const std::string& place, const char* more = "") {
  std::string device = std::string{microvm ? "virtio-blk-device" : "virtio-blk-pci"} +
                       ",drive=" + node + ",id=disk-" + node + place;
  if (!name.empty()) device += ",serial=" + escape_option(serial_of_disk(name));
  device += more;
  argv.insert(argv.end(), {"-device", std::move(device)});
}

/// Adds root ports at fixed addresses, so that no other device moves. They get no I/O space, which
/// is scarce.
void add_root_ports(arguments& argv, std::size_t count) {
  constexpr std::size_t first_slot = 0x10;
  constexpr std::size_t functions = 8;
  for (std::size_t i = 0; i < count; ++i) {
    std::string port = "pcie-root-port,id=" + name_of_port(i) +
                       ",bus=pcie.0,io-reserve=0,chassis=" + std::to_string(i + 1) +
                       ",addr=" + std::to_string((first_slot + i / functions) / 16) +
                       std::to_string((first_slot + i / functions) % 16) + "." +
                       std::to_string(i % functions);
    if (i % functions == 0) port += ",multifunction=on";
    argv.insert(argv.end(), {"-device", std::move(port)});
  }
}

/// QEMU uses its thread pool. With io_uring it could connect sockets despite its seccomp filter,
/// and Linux AIO blocks while the drive hangs, which delays QMP even with an I/O thread.
void add_disk(arguments& argv, const std::string& node, const std::string& path,
              const std::string& format, bool is_direct) {
  argv.insert(
      argv.end(),
      {"-blockdev",
       "driver=file,node-name=" + node + "-file,filename=" + escape_option(path) + discard_option +
           (is_direct ? ",cache.direct=on" : ""),
       "-blockdev",
       "driver=" + format + ",node-name=" + node + ",file=" + node + "-file" + discard_option});
}

/// Adds a replicated disk, whose I/O the relay performs. Blocks that the guest overwrites with
/// zeroes are freed too, for the guests that are not offered TRIM.
void add_replicated_disk(arguments& argv, const std::string& node, int socket) {
  argv.insert(argv.end(), {"-blockdev",
                           "driver=nbd,node-name=" + node + "-relay,server.type=fd,server.str=" +
                               std::to_string(socket) + discard_option,
                           "-blockdev",
                           "driver=raw,node-name=" + node + ",file=" + node + "-relay" +
                               discard_option + ",detect-zeroes=unmap"});
}

/// Adds the seed after the VM's own disk, so that the latter keeps its name in the guest. Attached
/// disks come after the seed, whether they are present at the start or hot-plugged.
void add_seed(arguments& argv, const qemu_request& r, bool microvm) {
  argv.insert(argv.end(),
              {"-blockdev",
               "driver=file,node-name=seed-file,read-only=on,filename=" + escape_option(r.seed),
               "-blockdev", "driver=raw,node-name=seed,read-only=on,file=seed-file"});
  if (r.windows.is)
    argv.insert(argv.end(), {"-device", windows_seed_device()});
  else
    add_device(argv, "seed", {}, microvm, pci_address::slot_option(r.slots.seed));
}

void move_disks_to_io_thread(arguments& argv) {
  for (std::size_t i = 1; i < argv.size(); ++i)
    if (argv[i - 1] == "-device" && argv[i].starts_with("virtio-blk-"))
      argv[i] += std::string{",iothread="} + disk_thread;
  argv.insert(argv.end(), {"-object", disk_thread_object});
}

void add_disks(arguments& argv, const qemu_request& r, bool microvm) {
  if (!r.disk_image.empty()) {
    add_disk(argv, "disk0", r.disk_image, r.disk_format, r.is_image_direct);
    add_device(argv, "disk0", {}, microvm, pci_address::slot_option(r.slots.image));
  }
  const auto attached =
      static_cast<std::size_t>(std::ranges::count_if(r.disks, [](const qemu_disk& disk) {
        return !disk.name.empty() && disk.name != firmware_disk_name;
      }));
  if (!microvm) add_root_ports(argv, r.disk_ports.empty() ? attached : r.disk_ports.size());
  int socket = guard_monitor_fd;
  std::size_t port = 0;
  for (const auto& disk : r.disks) {
    const bool is_attached = !disk.name.empty();
    const bool is_firmware_disk = disk.name == firmware_disk_name;
    const std::string node = is_firmware_disk ? firmware_node
                             : is_attached    ? node_of_disk(disk.id)
                                              : system_disk_node;
    if (r.copied)
      add_replicated_disk(argv, node, ++socket);
    else
      add_disk(argv, node, fdset_path(disk.path), "raw", disk.is_direct);
    if (is_firmware_disk) continue;
    if (r.windows.is && disk.name.empty()) {
      argv.insert(argv.end(), {"-device", windows_disk_device(r, node)});
      if (r.has_4k_blocks && !r.windows.sata_disk) argv.back() += block_size_options;
      continue;
    }
    if (is_attached && !r.disk_ports.empty())
      port =
          static_cast<std::size_t>(std::ranges::find(r.disk_ports, disk.id) - r.disk_ports.begin());
    add_device(argv, node, disk.name, microvm,
               is_attached && !microvm ? ",bus=" + name_of_port(port++)
                                       : pci_address::slot_option(r.slots.disk),
               r.copied && !r.offers_trim ? no_trim_option : "");
    if (r.has_4k_blocks) argv.back() += block_size_options;
  }
  if (!r.seed.empty()) add_seed(argv, r, microvm);
  if (r.uses_io_thread) move_disks_to_io_thread(argv);
  if (r.copied || r.incoming) argv.emplace_back("-S");
}

/// Returns the `-device` value for NIC number `i`.
std::string card_of(const qemu_request& r, std::size_t i, bool microvm) {
  const auto place = place_of_nic(r, i);
  if (r.windows.is) return windows_link_device(r, place.function);
  return microvm ? "virtio-net-device" : "virtio-net-pci" + pci_address::slot_option(place.slot);
}

void add_network(arguments& argv, const qemu_request& r, bool microvm) {
  // With `restrict=on`, the guest can reach neither the host's services nor the outside.
  std::string network = "user,id=net0,restrict=on";
  for (const auto& port : r.ports) network += ",hostfwd=" + text_of_forward(port);
  argv.insert(argv.end(),
              {"-netdev", network, "-device",
               card_of(r, r.links.size() + r.detached_cards.size(), microvm) + ",netdev=net0"});
}

/// Adds the tap of NIC number `i`, and returns the id to which the NIC connects.
std::string add_tap(arguments& argv, const qemu_request& r, std::size_t i) {
  auto id = "net" + std::to_string(i);
  auto tap = "tap,id=" + id + ",fd=" + std::to_string(first_tap_fd + i);
  if (r.uses_vhost) tap += ",vhost=on,vhostfd=" + std::to_string(first_tap_fd + i + r.links.size());
  argv.insert(argv.end(), {"-netdev", tap});
  return id;
}

/// Like add_tap(), for a user-mode network behind its filter (nic_filter.hpp). Only a hub can
/// connect one back end to another.
std::string add_user_link(arguments& argv, const qemu_request& r, std::size_t i) {
  const auto number = std::to_string(i);
  const auto socket = [](const std::string& id, std::size_t fd) {
    return "dgram,id=" + id + ",local.type=fd,local.str=" + std::to_string(fd);
  };
  const auto hub_port = [&number](const std::string& peer) {
    return "hubport,id=hub-" + peer + ",hubid=" + number + ",netdev=" + peer;
  };
  auto nic_end = "nic" + number;
  const auto network_end = "filter" + number;
  const auto network = "net" + number;
  for (const auto& backend :
       {socket(nic_end, first_tap_fd + 2 * i), socket(network_end, first_tap_fd + 2 * i + 1),
        "user,id=" + network + "," + r.user_links.at(i), hub_port(network_end), hub_port(network)})
    argv.insert(argv.end(), {"-netdev", backend});
  return nic_end;
}

void add_links(arguments& argv, const qemu_request& r, bool microvm) {
  for (std::size_t number = 0; number < r.links.size(); ++number) {
    const auto& link = r.links[number];
    const auto id = (r.user_links.empty() ? add_tap : add_user_link)(argv, r, number);
    const auto card = card_of(r, number, microvm) + (r.vhost_compatible ? ",queue_reset=off" : "");
    const bool sets_mtu = link.mtu != 0 && !r.windows.e1000e;  // an e1000e gets it by DHCP
    argv.insert(argv.end(),
                {"-device", card + ",netdev=" + id + ",mac=" + link.address +
                                (sets_mtu ? ",host_mtu=" + std::to_string(link.mtu) : "")});
  }
}

/// Adds NICs that have a MAC address and a link but are not connected to anything.
void add_detached_cards(arguments& argv, const qemu_request& r, bool microvm) {
  auto number = r.links.size();
  for (const auto& address : r.detached_cards)
    argv.insert(argv.end(), {"-device", card_of(r, number++, microvm) + ",mac=" + address});
}

void add_nics(arguments& argv, const qemu_request& r, bool microvm) {
  if (r.user_network || !r.ports.empty()) add_network(argv, r, microvm);
  add_links(argv, r, microvm);
  add_detached_cards(argv, r, microvm);
  if (!slot_table_of(r).empty())
    argv.insert(argv.end(), {"-acpitable", std::string{"sig=SSDT,data="} + slot_table_name});
}

/// Adds the guest agent's port. It follows the disks and NICs, so that their addresses do not
/// change.
void add_agent(arguments& argv, bool microvm) {
  argv.insert(
      argv.end(),
      {"-chardev", "socket,id=agent,server=on,wait=off,fd=" + std::to_string(agent_listener_fd),
       "-device", microvm ? "virtio-serial-device" : "virtio-serial-pci", "-device",
       "virtserialport,chardev=agent,name=org.qemu.guest_agent.0"});
}

/// Adds the balloon, which only reports memory use and is never inflated. It follows the other
/// virtio devices, and is omitted if a microvm has no free slot.
void add_balloon(arguments& argv, bool microvm) {
  constexpr std::ptrdiff_t microvm_places = 24;
  const auto takes_one = [](const std::string& word) { return word.starts_with("virtio-"); };
  if (microvm && std::ranges::count_if(argv, takes_one) >= microvm_places) return;
  argv.insert(argv.end(),
              {"-device", std::string{microvm ? "virtio-balloon-device" : "virtio-balloon-pci"} +
                              ",id=" + balloon_id});
}

std::string cpu_of(const qemu_request& r) {
  if (!r.cpu.empty()) return r.cpu;
  return r.accelerator == "kvm" ? "host" : "max";
}

/// Recreates hot-plugged vCPUs and memory. The ids must match those from resize(), because the
/// migration stream refers to them.
void add_plugged(arguments& argv, const qemu_request& r) {
  using std::to_string;
  const auto cpu = cpu_of(r);
  for (const auto& p : r.more_processors)
    argv.insert(argv.end(), {"-device", cpu.substr(0, cpu.find(',')) + "-x86_64-cpu,id=cpu" +
                                            to_string(p.number) + ",socket-id=" +
                                            to_string(p.socket) + ",core-id=" + to_string(p.core) +
                                            ",thread-id=" + to_string(p.thread)});
  for (const auto& m : r.more_memory) {
    const auto memory = "memory" + to_string(m.number);
    argv.insert(
        argv.end(),
        {"-object", "memory-backend-ram,id=" + memory + ",size=" + to_string(m.bytes), "-device",
         "pc-dimm,id=dimm" + to_string(m.number) + ",memdev=" + memory +
             ",slot=" + to_string(m.slot) + ",addr=" + to_string(m.address)});
  }
}

/// Maps the RAM file, which the guard opens for QEMU (ram_protection.hpp). The path cannot exist,
/// so QEMU fails if the guard does not step in.
void add_mapped_ram(arguments& argv, std::uint64_t mebibytes, bool microvm) {
  const std::string id = microvm ? microvm_ram : q35_ram;
  argv.insert(argv.end(), {"-object",
                           "memory-backend-file,id=" + id + ",size=" + std::to_string(mebibytes) +
                               "M,share=off,mem-path=/dev/null/ram",
                           "-machine", "memory-backend=" + id});
}

/// QEMU ignores `opaque`, which shows the path to anyone who reads the command line.
void add_fdsets(arguments& argv, const std::vector<passed_file>& files) {
  for (std::size_t i = 0; i < files.size(); ++i)
    if (files[i].type != passed_file::kind::listener)
      argv.insert(argv.end(), {"-add-fd", "fd=" + std::to_string(first_passed_fd + i) +
                                              ",set=" + std::to_string(fdset_of(files[i].path)) +
                                              ",opaque=" + escape_option(files[i].path)});
}

void add_kernel(arguments& argv, const qemu_request& r) {
  argv.insert(argv.end(), {"-kernel", r.kernel});
  if (!r.initrd.empty()) argv.insert(argv.end(), {"-initrd", r.initrd});
  // Linux panics at boot if its timer interrupt check is too slow, which can happen on a busy host.
  // Under KVM it skips the check anyway. The user's arguments come last, so that they take
  // precedence.
  std::string append = "panic=1 no_timer_check";
  if (r.append.find("console=") == std::string::npos) append = "console=ttyS0 " + append;
  if (!r.append.empty()) append += " " + r.append;
  // QEMU exits when the guest panics or reboots, and the restart policy applies.
  argv.insert(argv.end(), {"-append", append, "-no-reboot"});
}

}  // namespace

bool is_microvm(const qemu_request& r) noexcept {
  if (r.prefers_q35 || r.tpm || r.windows.is) return false;
  return r.accelerator == "kvm" && r.uefi_code.empty() && !r.kernel.empty() &&
         !r.devices.need_q35();
}

std::uint64_t memory_within(unsigned address_bits) noexcept {
  // The address space also holds 2 GiB below the 4 GiB boundary, 1 GiB per memory slot and 32 GiB
  // for devices. Some CPUs reserve the range above 1,012 GiB, so QEMU leaves a gap there.
  constexpr std::uint64_t taken = (2 + memory_slots + 32 + 2) * limits::GiB;
  constexpr std::uint64_t gap = 1012 * limits::GiB;
  constexpr unsigned bits_to_gap = 40;
  const auto all = std::uint64_t{1} << std::min(address_bits, 62U);
  const auto usable = address_bits <= bits_to_gap ? std::min(all, gap) : all / 2;
  return usable - std::min(usable, taken);
}

std::string text_of_forward(const qemu_port& port) {
  return "tcp:127.0.0.1:" + std::to_string(port.host) + "-:" + std::to_string(port.guest);
}
qemu_port forward_in(std::string_view text) {
  const auto number_behind = [text](std::string_view mark) {
    std::uint16_t out = 0;
    const auto digits = text.substr(std::min(text.find(mark) + mark.size(), text.size()));
    std::from_chars(digits.data(), digits.data() + digits.size(), out);
    return out;
  };
  return {number_behind("1:"), number_behind("-:")};
}

std::string escape_option(std::string_view value) {
  std::string result;
  for (const char c : value) result.append(c == ',' ? 2 : 1, c);
  return result;
}

std::vector<passed_file> passed_files_of(const qemu_request& r) {
  using kind = passed_file::kind;
  std::vector<passed_file> out{{kind::listener, name_of::qmp}, {kind::listener, name_of::agent}};
  for (const auto& disk : r.disks)
    if (!r.copied) out.push_back({disk.is_direct ? kind::direct : kind::writable, disk.path});
  for (const auto& cd : r.devices.drives)
    if (!cd.empty()) out.push_back({kind::readable, cd});
  return out;
}

tl::expected<std::vector<std::string>, error> qemu_argv(const qemu_request& r) {
  if (auto ok = check(r); !ok) return tl::unexpected(ok.error());
  const bool microvm = is_microvm(r);
  const std::uint64_t mebibytes = (r.memory_bytes + limits::MiB - 1) / limits::MiB;
  arguments argv{r.binary,
                 "-name",
                 "guest=" + escape_option(r.name),
                 "-uuid",
                 r.uuid,
                 "-machine",
                 microvm             ? microvm_machine
                 : r.machine.empty() ? "q35"
                                     : r.machine,
                 "-accel",
                 r.accelerator,
                 "-cpu",
                 cpu_of(r) + hyper_v_options(r),
                 "-smp",
                 std::to_string(r.vcpus) +
                     (r.vcpus_max > r.vcpus ? ",maxcpus=" + std::to_string(r.vcpus_max) : ""),
                 "-m",
                 "size=" + std::to_string(mebibytes) + "M" +
                     (r.memory_max_bytes > r.memory_bytes
                          ? ",slots=" + std::to_string(memory_slots) +
                                ",maxmem=" + std::to_string(r.memory_max_bytes / limits::MiB) + "M"
                          : ""),
                 "-nodefaults",
                 "-no-user-config",
                 "-display",
                 "none",
                 "-chardev",
                 "stdio,id=console,signal=off",
                 "-serial",
                 "chardev:console",
                 "-chardev",
                 "socket,id=qmp,server=on,wait=off,fd=" + std::to_string(qmp_listener_fd),
                 "-mon",
                 "chardev=qmp,mode=control",
                 "-chardev",
                 "socket,id=guard,fd=" + std::to_string(guard_monitor_fd),
                 "-mon",
                 "chardev=guard,mode=control",
                 "-sandbox",
                 "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny"};
  if (!r.kernel.empty()) add_kernel(argv, r);
  add_fdsets(argv, passed_files_of(r));
  add_disks(argv, r, microvm);
  add_uefi(argv, r);
  add_nics(argv, r, microvm);
  add_agent(argv, microvm);
  add_balloon(argv, microvm);
  add_devices(argv, r.devices);
  // Linux reports a panic through pvpanic. QEMU then exits, and the restart policy applies. The
  // device is on the ISA bus, so it does not affect PCI addresses.
  if (!microvm) argv.insert(argv.end(), {"-device", "pvpanic"});
  // Guests often fail to wake from S3, and then cannot be shut down, migrated or suspended. With
  // secure boot, the firmware could not protect its keys during S3.
  if (!microvm && (!r.offers_s3 || r.secure_boot))
    argv.insert(argv.end(), {"-global", "ICH9-LPC.disable_s3=1"});
  if (r.screen && !microvm) add_screen(argv);
  add_tpm(argv, r);
  add_windows(argv, r);
  add_plugged(argv, r);
  if (r.maps_ram) add_mapped_ram(argv, mebibytes, microvm);
  if (r.incoming) argv.insert(argv.end(), {"-incoming", "defer"});
  return argv;
}

tl::expected<void, error> check_qemu_files(const qemu_request& r) {
  const std::pair<const char*, const std::string*> files[] = {
      {"kernel", &r.kernel}, {"initrd", &r.initrd}, {"disk image", &r.disk_image}};
  for (const auto& [what, path] : files) {
    if (path->empty()) continue;
    struct stat info {};
    if (::stat(path->c_str(), &info) != 0)
      return tl::unexpected(system_error(std::string{what} + " " + *path));
    if (!S_ISREG(info.st_mode))
      return tl::unexpected(invalid(std::string{what} + " " + *path + " is not a regular file"));
    if (::access(path->c_str(), R_OK) != 0)
      return tl::unexpected(system_error(std::string{what} + " " + *path));
  }
  return {};
}

}  // namespace blixard::vm
