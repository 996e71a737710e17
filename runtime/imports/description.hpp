// A common representation of the VM descriptors of other hypervisors. Pure: files are only named
// here, and allowed_files.hpp decides whether they may be opened.
//
// Nothing is dropped silently. A setting that has no field here becomes a remark, and anything that
// the user must resolve first becomes a problem.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"

namespace blixard::imports {

inline constexpr std::size_t descriptor_max_bytes = std::size_t{4} << 20U;
/// A VM can have 16 disks, and its firmware may need one of them.
inline constexpr std::size_t disks_max = 15;
inline constexpr std::size_t cards_max = 8;
/// Limits both remarks and problems. At the limit, the last entry states that there are more.
inline constexpr std::size_t remarks_max = 100;

/// A pseudo-format: qcow2 or vmdk if the file name has that suffix, otherwise raw.
inline constexpr std::string_view by_suffix = "by suffix";

struct described_file {
  std::vector<std::string> names;  // candidate names, most likely first; empty if there is no file
  std::string format;              // from the descriptor; empty means detect it
  std::uint64_t bytes = 0;         // minimum file size; 0 if unspecified
  std::string hint;                // shown if the file is not found
};

struct described_disk {
  std::string slot;  // "scsi0:0", "vda"
  described_file file;
  std::uint64_t bytes = 0;         // minimum disk size
  std::uint64_t iops = 0;          // 0 means unlimited
  std::uint64_t bandwidth = 0;     // bytes per second; 0 means unlimited
  std::string address;             // the bus and the position on it, for order_disks(): "scsi0:1"
  std::string exported_name = {};  // of an attached disk, if `vm export` wrote the file
};

struct described_card {
  std::string mac;      // six bytes; empty if unspecified
  std::string model;    // "vmxnet3"
  std::string network;  // "vmbr0, VLAN 20"
  bool is_connected = true;
  std::vector<std::string> addresses = {};  // the guest's static addresses, such as "192.0.2.5/24"
  std::string name = {};  // what systemd called it at its PCI address; empty if that is unknown
  bool is_name_assumed = false;
};

struct remark {
  bool is_lost = false;  // false if the setting is translated
  std::string what;
  std::string was;
  std::string becomes;
};

struct problem {
  std::string message;
  std::string hint;
  bool is_acceptable = false;  // --accept-loss can override it
};

enum class firmware : std::uint8_t { unspecified, bios, uefi, secure };

struct description {
  std::string_view kind;  // "ovf", "vmx", "proxmox", "libvirt", or "disk" without a descriptor
  std::string name;
  std::string notes;
  std::vector<std::string> tags;
  std::uint64_t start_order = 0;  // lower ones start first; 0 if unspecified
  std::uint64_t vcpus = 0;        // 0 if unspecified
  std::uint64_t memory_bytes = 0;
  std::string uuid;  // 16 bytes, in the order that the guest saw; empty if unspecified
  firmware firmware_type = firmware::unspecified;
  bool is_windows = false;
  bool is_macos = false;
  bool is_os_known = false;  // false if the descriptor does not identify the operating system
  bool is_x86 = true;
  bool has_tpm = false;
  bool has_watchdog = false;
  bool is_protected = false;
  described_file variables;           // OVMF's UEFI variables
  described_file tpm_state;           // swtpm's state file
  std::string seed_manifest;          // the file in which `vm export` has put cloud-init's settings
  std::vector<described_disk> disks;  // in boot order
  std::vector<described_card> cards;
  std::vector<remark> remarks;
  std::vector<problem> problems;

  // These functions add a remark or a problem. Their arguments may have any encoding and length.
  void translate(std::string_view what, std::string_view was, std::string_view becomes);
  void report_dropped(std::string_view what, std::string_view was,
                      std::string_view why = "not supported");
  void stop(std::string_view message, std::string_view hint);
  /// Like stop(), but --accept-loss can override the problem.
  void warn(std::string_view message, std::string_view hint);

  /// Adds a problem unless `architecture` is x86 or empty.
  void need_x86(std::string_view architecture);
  /// Interprets one of the descriptor's names for the operating system, such as "longhorn-64",
  /// "Ubuntu_arm64" or "Microsoft Windows Server 2003".
  void identify_os(std::string_view name);
  /// Sorts the disks by address, and moves those in `boot_order` to the front. If there are none,
  /// the disk at the lowest position is assumed to be the boot disk.
  void order_disks(std::vector<std::string_view> boot_order);
  /// Names the keys that no reader has handled, without their values, which may be secret.
  void lose_vmware_settings(const std::vector<std::string>& keys);
  /// Names the last NIC after its `pciSlotNumber`. Exports omit that, so without one it assumes
  /// the slot that VMware gives such a NIC in a new VM.
  void name_vmware_nic(std::string_view slot);
  void lose_cd(std::string_view was);
  /// For a VM that tries the network before its disks.
  void lose_network_boot();
  /// For a disk whose changes the source discards when the VM stops.
  void lose_transient_disk(std::string_view disk);
  /// Partition tables and file systems count in sectors, so the guest could not read such a disk.
  void refuse_large_sectors(std::string_view disk);
  /// Refuses raw QEMU options that give a disk such sectors.
  void check_qemu_options(std::string_view options);
  void note_macos();
  void lose_host_device(std::string_view was);
  /// Parses the value of the descriptor's `key`. An invalid number adds a problem and yields 0.
  [[nodiscard]] std::uint64_t number(std::string_view key, std::string_view text,
                                     std::uint64_t unit = 1);
  /// These two also add a problem for an invalid value. An empty text means unspecified.
  void add_nic(std::string_view mac, std::string_view model, std::string_view network,
               bool is_connected);
  void set_uuid(std::string_view text);
  /// VMware stores a UUID in the byte order of the SMBIOS table. From hardware version 13 on,
  /// guests read its first three groups in reverse.
  void set_vmware_uuid(std::string_view text, std::uint64_t hardware_version);
};

/// Returns the name of the PCI Express NIC that VMware adds after `name`, or an empty string.
[[nodiscard]] std::string vmware_nic_after(std::string_view name);

/// Returns true if `bytes`, a file or its beginning, looks like a descriptor.
[[nodiscard]] bool is_descriptor(std::string_view bytes);
/// Parses a descriptor. Errors: invalid_argument, unsupported. The caller prefixes the message with
/// the file name. `vm` selects by name, and may be empty if the descriptor has only one VM.
[[nodiscard]] tl::expected<description, error> describe(std::string_view bytes,
                                                        std::string_view vm = {});

// INTERNAL: one parser per descriptor syntax. Each takes the result of decoded().
[[nodiscard]] tl::expected<description, error> read_xml(const std::string& text,
                                                        std::string_view vm);
[[nodiscard]] description read_vmx(std::string_view text);
[[nodiscard]] tl::expected<description, error> read_proxmox(std::string_view text);

}  // namespace blixard::imports
