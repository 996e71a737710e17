// The commands that a supervisor sends to a guard: one line of text each, on guard.sock.
//
// Guards outlive updates of the node, so the text of a command never changes. A guard logs and
// ignores unknown commands. Commands are not acknowledged: the supervisor sees their effect in the
// guard's state (record.hpp).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>

namespace blixard::vm::guard_commands {

/// Asks the VM's process to exit.
struct terminate {
  static constexpr std::string_view verb = "term";
};
struct kill {
  static constexpr std::string_view verb = "kill";
};
struct pause {
  static constexpr std::string_view verb = "stop";
};
struct resume {
  static constexpr std::string_view verb = "cont";
};

/// Tells whether the guest has a published UDP port on a user-mode network, whose answers the
/// filter of its first NIC must let through (nic_filter.hpp). `text` is "on" or "off".
struct udp_answers {
  static constexpr std::string_view verb = "udp-answers";
  std::string text;
};

// Disks.

/// Passes on the cluster's decision about the VM and its replicas (disk_replicas.hpp).
struct decide {
  static constexpr std::string_view verb = "decide";
  std::string text;
};
/// Gives the running guest this set of disks, as JSON. The locks of new disks come as descriptors.
struct set_disks {
  static constexpr std::string_view verb = "disks";
  std::string text;
};
/// Asks the guest to release the disk with this id.
struct unplug {
  static constexpr std::string_view verb = "unplug";
  std::string text;
};
/// Brings the replicas in sync and closes the disks.
struct close_disks {
  static constexpr std::string_view verb = "close";
};
/// Keeps the mark `generation` in the disks of a paused guest. `text` is the mark to spare.
struct keep_mark {
  static constexpr std::string_view verb = "mark";
  std::uint64_t generation = 0;
  std::string text;
};
/// Gives the guest the read-only disk backup_disk, which is served on the attached NBD socket.
struct plug_backup {
  static constexpr std::string_view verb = "backup";
};

// Saved memory.

/// Saves the guest's memory to a file and stops the VM.
struct suspend {
  static constexpr std::string_view verb = "suspend";
  std::uint64_t generation = 0;
};
struct cancel_suspend {
  static constexpr std::string_view verb = "unsuspend";
};
/// Writes the guest's memory to the attached descriptor, for a snapshot.
struct copy_memory {
  static constexpr std::string_view verb = "copy-memory";
};

// Live migration. An attempt is identified by the VM's generation.

/// On the source: sends the guest's memory to the attached descriptor.
struct send_memory {
  static constexpr std::string_view verb = "leave";
  std::uint64_t generation = 0;
};
/// On the source: the digest of the memory that the target has received.
struct target_digest {
  static constexpr std::string_view verb = "theirs";
  std::uint64_t generation = 0;
  std::string text;
};
/// On the source: the attempt has failed for this reason.
struct fail_migration {
  static constexpr std::string_view verb = "lost";
  std::uint64_t generation = 0;
  std::string text;
};
/// On the target: loads the guest's memory from the attached descriptor.
struct receive_memory {
  static constexpr std::string_view verb = "arrive";
};
/// On the target: computes the digest of the received memory.
struct make_digest {
  static constexpr std::string_view verb = "digest";
};
/// Passes the locks of the disks as descriptors, so that the guard can open the disks again.
struct take_locks {
  static constexpr std::string_view verb = "locks";
};

/// On the wire, a command is its verb, its `generation` and its `text`, separated by spaces.
using any =
    std::variant<terminate, kill, pause, resume, decide, set_disks, unplug, close_disks, suspend,
                 cancel_suspend, copy_memory, send_memory, target_digest, fail_migration,
                 receive_memory, make_digest, take_locks, keep_mark, plug_backup, udp_answers>;

/// Returns the line without its line feed. Precondition: `text` has no line feed.
[[nodiscard]] std::string encode(const any& command);
/// Returns nothing if the verb is unknown or the arguments do not match it.
[[nodiscard]] std::optional<any> decode(std::string_view line);

}  // namespace blixard::vm::guard_commands
