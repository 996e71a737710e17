// Versions side by side: which rules hold.
//
// While a cluster is updated, members with an older program apply the same entries. So what apply
// does follows a number in the replicated state, never the program's own version: the `level`,
// raised by an entry once the programs of all members know its rules, also of those that are away.
// From then on whoever knows only the older ones is refused at the handshake. README.md, "Versions
// side by side", says what this asks of a change.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

/// From there on `vm delete` leaves the disks that were attached to the VM.
inline constexpr std::uint32_t attached_stay_level = 2;

/// From there on an image can go once all disks of it are made: each is a copy of its own.
inline constexpr std::uint32_t own_copies_level = 2;

/// From there on a network may be one VLAN of a LAN: programs before it would put its VMs on what
/// is untagged there.
inline constexpr std::uint32_t vlan_level = 2;

/// From there on a VM that begins as an image has a seed for its first boot, whatever was asked
/// for. Without one cloud-init switches itself off, and the guest has neither network nor keys.
inline constexpr std::uint32_t seed_level = 2;

/// From there on a VM of a backup is the same machine again, where no other one is.
inline constexpr std::uint32_t restored_level = 2;

/// From there on a VM that begins as an image boots what is on that, or what it was told to, and
/// never the default guest instead.
inline constexpr std::uint32_t own_system_level = 2;

/// From there on `vm set` changes whatever `vm create` takes, and what only a start brings waits
/// for the next one (messages/domain/vm_pending.hpp).
inline constexpr std::uint32_t set_all_level = 2;

/// From there on a node that was declared down has those of its VMs back that nobody has taken
/// since.
inline constexpr std::uint32_t give_back_level = 2;

/// From there on a cluster can say how soon VMs of a lost node start elsewhere.
inline constexpr std::uint32_t failover_level = 2;

/// From there on the folder that a VM left behind on a node can be deleted, also where that node
/// has a copy of its disk.
inline constexpr std::uint32_t left_directories_level = 2;

/// From there on a snapshot can have the name of its VM in its own.
inline constexpr std::uint32_t named_with_vm_level = 2;

/// From there on a node says whether its data directory is full, or cannot be written.
inline constexpr std::uint32_t read_only_level = 2;

/// From this level on, a VM records which of its addresses the guest does not have.
inline constexpr std::uint32_t missing_addresses_level = 3;

/// From there on copies of a VM's disk that were all put back from backups show which is the
/// newest.
inline constexpr std::uint32_t doubt_level = 2;

/// From there on a command says who has given it, and names have roles.
inline constexpr std::uint32_t permissions_level = 2;

/// From there on drains and moves say how they began, and the jobs of nodes are tasks.
inline constexpr std::uint32_t tasks_level = 2;

/// From there on a VM gets a processor model and a machine type that all nodes have.
inline constexpr std::uint32_t machines_level = 2;

/// From there on a VM can have a TPM, and be made for Windows.
inline constexpr std::uint32_t tpm_level = 2;

/// From there on a drain remembers its VMs: it waits until they run, and can bring them back.
inline constexpr std::uint32_t drains_level = 2;

/// From there on VMs have CD drives, watchdogs, devices of their hosts, and limits for their disks.
inline constexpr std::uint32_t devices_level = 2;

/// From there on a VM moves with its memory where it can.
inline constexpr std::uint32_t live_moves_level = 2;

/// From there on a VM can have UEFI.
inline constexpr std::uint32_t firmware_level = 2;

/// From that level on (level.hpp) a VM can start after others, and a group be spread over zones.
inline constexpr std::uint32_t start_order_level = 2;

/// Members whose programs do not know the rules of `level`, by id. A witness does not register: it
/// counts as one of them unless it is among `vouched`, which its hello has to say.
[[nodiscard]] std::vector<node_id> members_behind(const inventory& in, std::uint32_t level,
                                                  std::span<const std::uint64_t> vouched = {});

/// What to tell a person whose program is older than the data.
[[nodiscard]] std::string too_new(std::uint32_t level);

}  // namespace blixard::state
