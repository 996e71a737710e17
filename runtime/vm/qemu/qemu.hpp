// QEMU's command line, made from a typed request. Nothing a user writes becomes an option: values
// are checked and escaped, paths are made absolute by the caller.
//
// Machine: microvm under KVM with a kernel (fast, small), q35 otherwise. Under TCG microvm has no
// timer that a Linux guest can calibrate against when the host is busy: about one boot in ten hung
// in calibration here, none of 60 did on q35, which boots as fast.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/vm/qemu/qemu_devices.hpp"

namespace blixard::vm {

inline constexpr std::uint32_t vcpus_max = 255;

struct qemu_port {
  std::uint16_t host = 0;  // on 127.0.0.1
  std::uint16_t guest = 0;
};

/// A disk that a node has made: raw.
struct qemu_disk {
  std::string path;
  std::string name;  // by which the guest finds it: /dev/disk/by-id/virtio-NAME; may be empty
  std::string id;    // of one that was attached
};

/// What QEMU calls the firmware disk (messages/domain/firmware.hpp), all of it.
inline constexpr const char* firmware_node = "firmware";

/// What a VM's QEMU is to be. Paths are absolute or empty.
struct qemu_request {
  std::string binary;
  std::string accelerator;  // "kvm" or "tcg"
  std::string name;
  std::string uuid;
  std::uint32_t vcpus = 1;
  std::uint64_t memory_bytes = 0;  // rounded up to whole MiB
  // That it can have later, while it runs; at most what it has: it stays as it is.
  std::uint32_t vcpus_max = 0;
  std::uint64_t memory_max_bytes = 0;
  std::string kernel;  // empty: boot from disk_image
  std::string initrd;
  std::string append;      // "console=ttyS0" is put in front unless it names a console
  std::string disk_image;  // raw or qcow2, see disk_format
  std::string disk_format = "raw";
  std::vector<qemu_disk> disks;  // beside that; the firmware disk, too, which gets no device
  std::string uefi_code;         // OVMF; empty: a BIOS
  bool secure_boot = false;
  std::uint32_t free_ports = 0;  // for disks that come while it runs; a microvm has none
  qemu_devices devices;
  std::string seed;  // what a guest finds at its first boot (seed.hpp): a drive that it only reads
  bool boots_from_disk = false;  // from the first of these, which was made of an image
  /// What is written to those goes to sockets, too, on the descriptors after the guard's monitor
  /// (NBD); the guest stands still until the guard lets it begin.
  bool copied = false;
  bool tpm = false;  // on tpm_fd
  windows_machine windows;
  std::int64_t clock_seconds = 0;  // of Windows: what its clock shows at the start, as unix time
  std::vector<qemu_port> ports;
  bool screen = false;                      // a graphics card and a tablet; a microvm has none
  std::vector<qemu_link> links;             // on the descriptors of tap.hpp
  std::vector<std::string> user_links;      // or else, for each link, options of `-netdev user`
  std::vector<std::string> detached_cards;  // hardware addresses, as text: they lead nowhere
  std::string machine;  // the type of a q35, with its version; empty: the newest
  std::string cpu;      // the model, with its options; empty: all that the host has
  /// Its guest does not boot, but goes on from a memory that comes later, on a machine that has got
  /// the following while it ran.
  bool incoming = false;
  std::vector<plugged_processor> more_processors;
  std::vector<plugged_memory> more_memory;
  std::vector<std::string> disk_ports;  // the id of the disk in each; none: in their order
  bool user_network = false;            // also without `ports`
  bool maps_ram = false;  // its memory begins as the file on ram_fd, which stays as it is
};

/// With so many address bits a q35 has room for so much memory, with what comes while it runs.
[[nodiscard]] std::uint64_t memory_within(unsigned address_bits) noexcept;
/// Of a processor that QEMU emulates.
inline constexpr unsigned emulated_address_bits = 40;

/// The whole command line. Pure. Errors: errc::invalid_argument (control characters, neither kernel
/// nor disk, 0 or more than 255 processors, less than 16 MiB, a port 0 or given twice).
[[nodiscard]] tl::expected<std::vector<std::string>, error> qemu_argv(const qemu_request& r);

/// Of a machine at its start. Pure.
[[nodiscard]] machine_shape shape_of(const qemu_request& r);
/// Makes the request that of a QEMU which waits for the memory of this machine. Pure.
/// Errors: errc::conflict, with what is different.
[[nodiscard]] tl::expected<void, error> take_shape(qemu_request& r, const machine_shape& shape);

/// Checks that every file of the request is there, regular and readable.
/// Errors: errc::not_found and others, with the path and the system's text.
[[nodiscard]] tl::expected<void, error> check_qemu_files(const qemu_request& r);

/// The device by which a guest says how much memory it uses.
inline constexpr const char* balloon_id = "balloon";

/// A microvm: small, quick, and its devices are those that it starts with.
inline constexpr const char* microvm_machine = "microvm,acpi=on";
[[nodiscard]] bool is_microvm(const qemu_request& r) noexcept;

/// How QEMU writes a port that it forwards, and back.
[[nodiscard]] std::string text_of_forward(const qemu_port& port);
[[nodiscard]] qemu_port forward_in(std::string_view text);

/// A value inside an option: commas doubled. Pure.
[[nodiscard]] std::string escape_option(std::string_view value);

}  // namespace blixard::vm
