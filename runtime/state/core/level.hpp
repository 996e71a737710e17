// Feature levels: how different versions of Blixard apply the same log.
//
// During a rolling update, members that run an older version apply the same entries as newer ones.
// The behaviour of `apply` therefore depends on a number in the replicated state, the feature
// level, and never on the version of the program. A log entry raises the level once all members
// support it, including members that are offline. From then on, nodes that support only lower
// levels are rejected in the handshake. See README.md, "Versions side by side", before you change a
// rule.
//
// Each constant below is the first level at which the described behaviour applies.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "messages/ids.hpp"
#include "runtime/state/core/inventory.hpp"

namespace blixard::state {

/// `vm delete` keeps the disks that were attached to the VM.
inline constexpr std::uint32_t keep_attached_disks_level = 2;

/// An image can be deleted once all disks based on it are created, because each is a full copy.
inline constexpr std::uint32_t independent_disks_level = 2;

/// A network can be one VLAN of a LAN. Older versions would put its VMs on the untagged LAN.
inline constexpr std::uint32_t vlan_level = 2;

/// A VM created from an image always gets a cloud-init seed for its first boot. Without one,
/// cloud-init disables itself, and the guest has neither a network nor SSH keys.
inline constexpr std::uint32_t seed_level = 2;

/// A VM restored from a backup keeps its machine identity, unless another VM has that identity.
inline constexpr std::uint32_t restored_identity_level = 2;

/// A VM created from an image boots that image, or what its spec names, and never falls back to
/// the default guest.
inline constexpr std::uint32_t boot_own_image_level = 2;

/// `vm set` can change every setting of `vm create`. Changes that need a restart wait for the next
/// start (messages/domain/vm_pending.hpp).
inline constexpr std::uint32_t set_all_level = 2;

/// A node that returns after being declared down gets back those of its VMs that no other node has
/// taken over.
inline constexpr std::uint32_t return_vms_level = 2;

/// The cluster can configure how soon the VMs of a failed node start elsewhere.
inline constexpr std::uint32_t failover_level = 2;

/// The directory that a VM left behind on a node can be deleted, even if that node has a replica of
/// the VM's disk.
inline constexpr std::uint32_t left_directories_level = 2;

/// A snapshot's name can include the name of its VM.
inline constexpr std::uint32_t named_with_vm_level = 2;

/// A node reports whether its data directory is full or read-only.
inline constexpr std::uint32_t read_only_level = 2;

/// A VM records which of its addresses the guest does not have.
inline constexpr std::uint32_t missing_addresses_level = 3;

/// If all replicas of a VM's disk were restored from file backups, the nodes determine which is the
/// newest.
inline constexpr std::uint32_t restored_replicas_level = 2;

/// A command records its caller, and users have roles.
inline constexpr std::uint32_t permissions_level = 2;

/// Drains and migrations record how they were started, and node jobs are listed as tasks.
inline constexpr std::uint32_t tasks_level = 2;

/// A VM gets a CPU model and a machine type that all nodes support.
inline constexpr std::uint32_t machines_level = 2;

/// A VM can have a TPM, and can be configured for Windows.
inline constexpr std::uint32_t tpm_level = 2;

/// A drain tracks its VMs: it waits until they are running elsewhere, and can bring them back.
inline constexpr std::uint32_t drains_level = 2;

/// VMs can have CD drives, watchdogs, host devices and disk I/O limits.
inline constexpr std::uint32_t devices_level = 2;

/// A VM is migrated live when possible.
inline constexpr std::uint32_t live_migration_level = 2;

/// A VM can have UEFI firmware.
inline constexpr std::uint32_t firmware_level = 2;

/// Replicas are placed where their VM can start, and are repaired while no guest uses the disks.
inline constexpr std::uint32_t replica_repair_level = 3;

/// A running node updates its record, including the length of its lease, without a new incarnation.
inline constexpr std::uint32_t node_update_level = 3;

/// Ports, firewall rules and network settings that conflict or can have no effect are refused.
inline constexpr std::uint32_t network_checks_level = 3;

/// The live migration of a guest under KVM has a downtime limit.
inline constexpr std::uint32_t downtime_limit_level = 3;

/// A named CPU model gets the flags for mitigations, and a VM reports if it gets no named model.
inline constexpr std::uint32_t cpu_flags_level = 3;

/// Nodes can have storage pools, and disks name their pool.
inline constexpr std::uint32_t pools_level = 3;

/// Resynchronisation and migration can be limited in bandwidth. A resynchronisation reports its
/// remaining time, and why it cannot use the change maps.
inline constexpr std::uint32_t transfers_level = 3;

/// LANs can have addresses and a firewall, rules can be outbound, and VMs can form services. A VM
/// reports its guest's addresses, and its host name and SSH keys can change after its first boot.
inline constexpr std::uint32_t lans_level = 3;

/// Damage that a verification or a checksum has found is recorded, and is not passed on to copies.
/// Replicas on failed drives are not relied on.
inline constexpr std::uint32_t damage_level = 4;

/// After a recovery the nodes list their disks, and VMs can be recreated from their disks.
inline constexpr std::uint32_t survey_level = 4;

/// New VMs tell their guests that their disks have blocks of 4 KiB.
inline constexpr std::uint32_t block_size_level = 4;

/// Policies cover unattached disks and renamed VMs, and manual runs have options.
inline constexpr std::uint32_t backup_coverage_level = 4;

/// A copy that is restored beside its original is kept out of services.
inline constexpr std::uint32_t quiet_restores_level = 4;

/// A VM can start after other VMs, and a group can be spread over zones.
inline constexpr std::uint32_t start_order_level = 2;

/// Silences, outages, the repetition of dropped alerts, and placement by KVM and bridges.
inline constexpr std::uint32_t problems_level = 4;

/// A host's shutdown is recorded, so that the other nodes can wait for its guests.
/// A power-off can be planned, and a migration kills a stalled guest only on request.
inline constexpr std::uint32_t host_shutdown_level = 4;

/// VMs and disks can be protected, only its owner can add objects to a stack, and one tenant cannot
/// take all floating addresses of a shared network.
inline constexpr std::uint32_t protection_level = 4;

/// The ports of the nodes' APIs, metrics and tunnels cannot be published.
inline constexpr std::uint32_t own_ports_level = 4;

/// Returns the members that do not support `level`, in order of id. Witnesses do not register, so a
/// witness is included unless it is in `vouched`: the witnesses whose handshake reported support.
[[nodiscard]] std::vector<node_id> members_below_level(const inventory& in, std::uint32_t level,
                                                       std::span<const std::uint64_t> vouched = {});

/// Returns the error message for a program that is too old for data of that level.
[[nodiscard]] std::string too_new(std::uint32_t level);

}  // namespace blixard::state
