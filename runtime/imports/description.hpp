// What another hypervisor has written about a VM, in one form for all of them. Pure: files are only
// named here, and whether they may be opened is decided in allowed_files.hpp.
//
// Nothing is dropped in silence: what has no field here becomes a remark, and what somebody has to
// see to first a problem.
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
/// A VM has 16, and its firmware may need one of them.
inline constexpr std::size_t disks_max = 15;
inline constexpr std::size_t cards_max = 8;
/// Of remarks, and of problems. The last one says that there are more.
inline constexpr std::size_t remarks_max = 100;

/// As a format: qcow2 or vmdk where the name of the file ends so, else raw.
inline constexpr std::string_view by_suffix = "by suffix";

struct described_file {
  std::vector<std::string> names;  // that it may have, the likeliest first; none: there is none
  std::string format;              // as the descriptor says; empty: its first bytes say
  std::uint64_t bytes = 0;         // that the file has at least; 0: not said
  std::string hint;                // what helps where it is not found
};

struct described_disk {
  std::string slot;  // "scsi0:0", "vda"
  described_file file;
  std::uint64_t bytes = 0;      // of the disk, at least
  std::uint64_t iops = 0;       // 0: no limit
  std::uint64_t bandwidth = 0;  // bytes a second; the same
};

struct described_card {
  std::string mac;      // six bytes; empty: not said
  std::string model;    // "vmxnet3"
  std::string network;  // "vmbr0, VLAN 20"
};

struct remark {
  bool is_lost = false;  // else it is translated
  std::string what;
  std::string was;
  std::string becomes;
};

struct problem {
  std::string message;
  std::string hint;
  bool is_acceptable = false;  // the VM can do without
};

enum class firmware : std::uint8_t { unsaid, bios, uefi, secure };

struct description {
  std::string_view kind;  // ovf, vmx, proxmox, libvirt; disk: there is no descriptor
  std::string name;
  std::string notes;
  std::uint64_t vcpus = 0;  // 0: not said
  std::uint64_t memory_bytes = 0;
  std::string uuid;  // 16 bytes, as its guest has seen them; empty: not said
  firmware starts_by = firmware::unsaid;
  bool is_windows = false;
  bool has_tpm = false;
  bool has_watchdog = false;
  described_file variables;           // of OVMF
  described_file tpm_state;           // of swtpm
  std::vector<described_disk> disks;  // in the order in which it boots from them
  std::vector<described_card> cards;
  std::vector<remark> remarks;
  std::vector<problem> problems;

  // Texts may be any bytes, of any length.
  void translate(std::string_view what, std::string_view was, std::string_view becomes);
  void lose(std::string_view what, std::string_view was,
            std::string_view why = "nothing here is like it");
  void stop(std::string_view message, std::string_view hint);
  /// The same, but --accept-loss goes on.
  void warn(std::string_view message, std::string_view hint);

  /// Empty: not said.
  void need_x86(std::string_view architecture);
  void lose_cd(std::string_view was);
  void lose_device_of_host(std::string_view was);
  /// Of the descriptor's `key`. A text that is no number is a problem, and gives 0.
  [[nodiscard]] std::uint64_t number(std::string_view key, std::string_view text,
                                     std::uint64_t unit = 1);
  /// The same for these two; an empty text is none.
  void add_card(std::string_view mac, std::string_view model, std::string_view network);
  void set_uuid(std::string_view text);
  /// VMware has a UUID's bytes in the order of the firmware's table. From its hardware version 13
  /// on, guests read the first three groups of that backwards.
  void set_vmware_uuid(std::string_view text, std::uint64_t hardware_version);
};

/// Whether that is a descriptor at all. `bytes`: the file, or its beginning.
[[nodiscard]] bool is_descriptor(std::string_view bytes);
/// Errors: invalid_argument, unsupported; their messages go on behind the file's name.
[[nodiscard]] tl::expected<description, error> describe(std::string_view bytes);

// One for each kind, of decoded() text (INTERNAL).
[[nodiscard]] tl::expected<description, error> read_xml(const std::string& text);
[[nodiscard]] description read_vmx(std::string_view text);
[[nodiscard]] tl::expected<description, error> read_proxmox(std::string_view text);

}  // namespace blixard::imports
