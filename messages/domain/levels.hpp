// The feature levels: each constant is the first level at which the described behaviour applies.
// runtime/state/core/level.hpp explains how a cluster reaches a level. The constants of a released
// level never change, because old logs must replay as before. Only the state machine may use those
// up to limits::level_min, which scripts/rules checks.
#pragma once

#include <cstdint>

namespace blixard {

// ---------------------------------------------------------------- level 2

/// A VM created from an image boots that image, or what its spec names, and never falls back to the
/// default guest.
inline constexpr std::uint32_t boot_own_image_level = 2;
/// The state stores codes instead of sentences.
inline constexpr std::uint32_t codes_level = 2;
/// VMs can have CD drives, watchdogs, host devices and disk I/O limits.
inline constexpr std::uint32_t devices_level = 2;
/// A drain tracks its VMs: it waits until they are running elsewhere, and can bring them back.
inline constexpr std::uint32_t drains_level = 2;
/// The state stores events.
inline constexpr std::uint32_t events_level = 2;
/// The cluster can configure how soon the VMs of a failed node start elsewhere.
inline constexpr std::uint32_t failover_level = 2;
/// A VM can have UEFI firmware.
inline constexpr std::uint32_t firmware_level = 2;
/// A VM can have a health check.
inline constexpr std::uint32_t health_level = 2;
/// A spec can set MAC addresses and a UUID.
inline constexpr std::uint32_t identity_level = 2;
/// An image can be deleted once all disks based on it are created, because each is a full copy.
inline constexpr std::uint32_t independent_disks_level = 2;
/// A VM can be a job.
inline constexpr std::uint32_t jobs_level = 2;
/// `vm delete` keeps the disks that were attached to the VM.
inline constexpr std::uint32_t keep_attached_disks_level = 2;
/// The directory that a VM left behind on a node can be deleted, even if that node has a replica of
/// the VM's disk.
inline constexpr std::uint32_t left_directories_level = 2;
/// A VM is migrated live when possible.
inline constexpr std::uint32_t live_migration_level = 2;
/// A VM gets a CPU model and a machine type that all nodes support.
inline constexpr std::uint32_t machines_level = 2;
/// A snapshot's name can include the name of its VM.
inline constexpr std::uint32_t named_with_vm_level = 2;
/// A command records its caller, and users have roles.
inline constexpr std::uint32_t permissions_level = 2;
/// A cluster can have policies.
inline constexpr std::uint32_t policies_level = 2;
/// A node reports whether its data directory is full or read-only.
inline constexpr std::uint32_t read_only_level = 2;
/// A VM restored from a backup keeps its machine identity, unless another VM has that identity.
inline constexpr std::uint32_t restored_identity_level = 2;
/// If all replicas of a VM's disk were restored from file backups, the nodes determine which is the
/// newest.
inline constexpr std::uint32_t restored_replicas_level = 2;
/// VMs can be restored from backup targets.
inline constexpr std::uint32_t restores_level = 2;
/// A node that returns after being declared down gets back those of its VMs that no other node has
/// taken over.
inline constexpr std::uint32_t return_vms_level = 2;
/// A VM can have a screen.
inline constexpr std::uint32_t screens_level = 2;
/// A VM created from an image always gets a cloud-init seed for its first boot. Without one, cloud-
/// init disables itself, and the guest has neither a network nor SSH keys.
inline constexpr std::uint32_t seed_level = 2;
/// `vm set` can change every setting of `vm create`. Changes that need a restart wait for the next
/// start (messages/domain/vm_pending.hpp).
inline constexpr std::uint32_t set_all_level = 2;
/// A VM can start after other VMs, and a group can be spread over zones.
inline constexpr std::uint32_t start_order_level = 2;
/// A VM can be suspended.
inline constexpr std::uint32_t suspension_level = 2;
/// Drains and migrations record how they were started, and node jobs are listed as tasks.
inline constexpr std::uint32_t tasks_level = 2;
/// A VM can have a TPM, and can be configured for Windows.
inline constexpr std::uint32_t tpm_level = 2;
/// A deleted VM goes to the trash.
inline constexpr std::uint32_t trash_level = 2;
/// A node can snapshot the disks of a VM that is not assigned to it.
inline constexpr std::uint32_t unassigned_snapshots_level = 2;
/// Replicas can be verified.
inline constexpr std::uint32_t verify_level = 2;
/// A network can be one VLAN of a LAN. Older versions would put its VMs on the untagged LAN.
inline constexpr std::uint32_t vlan_level = 2;
/// A snapshot can include the guest's memory.
inline constexpr std::uint32_t warm_level = 2;
/// A witness, which does not register, keeps the name that it joined with.
inline constexpr std::uint32_t witness_name_level = 2;

// ---------------------------------------------------------------- level 3

/// There are single sign-on and auditors, events record old and new values, and tokens record their
/// last use.
inline constexpr std::uint32_t audit_level = 3;
/// A time that a wrong clock has put into the future delays nothing.
inline constexpr std::uint32_t clock_steps_level = 3;
/// A named CPU model gets the flags for mitigations, and a VM reports if it gets no named model.
inline constexpr std::uint32_t cpu_flags_level = 3;
/// The state machine shortens the names that it derives, and numbers those that are taken.
inline constexpr std::uint32_t derived_names_level = 3;
/// The live migration of a guest under KVM has a downtime limit.
inline constexpr std::uint32_t downtime_limit_level = 3;
/// A node reports when the asynchronous replicas of a killed VM have all its acknowledged writes.
inline constexpr std::uint32_t drained_replicas_level = 3;
/// The snapshots of a draining node get holders on other nodes.
inline constexpr std::uint32_t drained_snapshots_level = 3;
/// A file can have an id instead of a digest (messages/domain/file_ids.hpp), and that of a snapshot
/// records its disk.
inline constexpr std::uint32_t file_ids_level = 3;
/// Idle disks are copied.
inline constexpr std::uint32_t idle_replicas_level = 3;
/// LANs can have addresses and a firewall, rules can be outbound, and VMs can form services. A VM
/// reports its guest's addresses, and its host name and SSH keys can change after its first boot.
inline constexpr std::uint32_t lans_level = 3;
/// Backups consist of layers, can be attached, and can replace a VM's disks.
inline constexpr std::uint32_t layers_level = 3;
/// A drain can keep the replicas, and the cluster can maintain its hosts and rebalance them.
inline constexpr std::uint32_t maintenance_level = 3;
/// A VM records which of its addresses the guest does not have.
inline constexpr std::uint32_t missing_addresses_level = 3;
/// Ports, firewall rules and network settings that conflict or can have no effect are refused.
inline constexpr std::uint32_t network_checks_level = 3;
/// A running node updates its record, including the length of its lease, without a new incarnation.
inline constexpr std::uint32_t node_update_level = 3;
/// The cluster can have notification targets.
inline constexpr std::uint32_t notifications_level = 3;
/// The table of operations (runtime/state/rules/vm/allowed.hpp) applies without exceptions.
inline constexpr std::uint32_t operations_level = 3;
/// A disk records that its running guest still has an earlier, smaller size (Disk.guest_bytes).
inline constexpr std::uint32_t pending_growth_level = 3;
/// The commands for policies report settings that have no effect, and accept a target that has lost
/// its backups.
inline constexpr std::uint32_t policy_checks_level = 3;
/// A policy can run at an interval, and has a freeze timeout.
inline constexpr std::uint32_t policy_intervals_level = 3;
/// Nodes can have storage pools, and disks name their pool.
inline constexpr std::uint32_t pools_level = 3;
/// Replicas are placed where their VM can start, and are repaired while no guest uses the disks.
inline constexpr std::uint32_t replica_repair_level = 3;
/// A snapshot records its policy, so it expires even if its coverage row was removed in between.
/// Runs also record the backups that they delete.
inline constexpr std::uint32_t retention_records_level = 3;
/// Disks are rolled back in place.
inline constexpr std::uint32_t rollback_level = 3;
/// Nothing is taken from an image that only has the expected name.
inline constexpr std::uint32_t snapshot_identity_level = 3;
/// All nodes can verify a sparse digest.
inline constexpr std::uint32_t sparse_digest_level = 3;
/// Objects have revisions and stacks, and VMs can be renamed.
inline constexpr std::uint32_t stacks_level = 3;
/// A disk quota also counts images, snapshots and the trash.
inline constexpr std::uint32_t storage_quota_level = 3;
/// Resynchronisation and migration can be limited in bandwidth. A resynchronisation reports its
/// remaining time, and why it cannot use the change maps.
inline constexpr std::uint32_t transfers_level = 3;
/// The cluster does not delete an image that a VM in the trash needs.
inline constexpr std::uint32_t trash_keeps_images_level = 3;
/// A disk that has yet to be created from its image counts as data.
inline constexpr std::uint32_t unstarted_backups_level = 3;

// ---------------------------------------------------------------- level 4

/// Policies cover unattached disks and renamed VMs, and manual runs have options.
inline constexpr std::uint32_t backup_coverage_level = 4;
/// New VMs tell their guests that their disks have blocks of 4 KiB.
inline constexpr std::uint32_t block_size_level = 4;
/// The cluster records damaged files, and checksums of reflinked ones.
inline constexpr std::uint32_t checksums_level = 4;
/// Damage that a verification or a checksum has found is recorded, and is not passed on to copies.
/// Replicas on failed drives are not relied on.
inline constexpr std::uint32_t damage_level = 4;
/// Backups can hold unattached disks, a manual run has options, and VMs have the settings --track-
/// changes and --services.
inline constexpr std::uint32_t disk_backups_level = 4;
/// A host's shutdown is recorded, so that the other nodes can wait for its guests. A power-off can
/// be planned, and a migration kills a stalled guest only on request.
inline constexpr std::uint32_t host_shutdown_level = 4;
/// The ports of the nodes' APIs, metrics and tunnels cannot be published.
inline constexpr std::uint32_t own_ports_level = 4;
/// Silences, outages, the repetition of dropped alerts, and placement by KVM and bridges.
inline constexpr std::uint32_t problems_level = 4;
/// VMs and disks can be protected, only its owner can add objects to a stack, and one tenant cannot
/// take all floating addresses of a shared network.
inline constexpr std::uint32_t protection_level = 4;
/// A copy that is restored beside its original is kept out of services.
inline constexpr std::uint32_t quiet_restores_level = 4;
/// Idle disks are verified, and checksums are stored.
inline constexpr std::uint32_t stored_checksums_level = 4;
/// After a recovery the nodes list their disks, and VMs can be recreated from their disks.
inline constexpr std::uint32_t survey_level = 4;
/// `cluster set` can depend on the revision of the settings.
inline constexpr std::uint32_t settings_revision_level = 4;
/// A node reads the checksum of a vendor's image from the vendor's list.
inline constexpr std::uint32_t vendor_images_level = 4;

// ---------------------------------------------------------------- level 5

/// Copies report damage and saved blocks, repairs follow the evidence and can be undone, and a
/// replica is deleted only after the others have been read.
inline constexpr std::uint32_t evidence_level = 5;
/// Restored and imported files become replicas at once, each in its own pool. A VM that a former
/// cluster has left without disks returns from its backup, and no VM is made from a lost image.
inline constexpr std::uint32_t adoption_level = 5;
/// A task can browse a backup.
inline constexpr std::uint32_t browsing_level = 5;
/// Disks and NICs keep their PCI addresses, and a NIC can have a name.
inline constexpr std::uint32_t pci_layout_level = 5;
/// A policy can set the share of a repository that its check downloads.
inline constexpr std::uint32_t check_share_level = 5;
/// A user's tokens and invitations end with the user.
inline constexpr std::uint32_t offboarding_level = 5;
/// Single sign-on can have another client for the command line.
inline constexpr std::uint32_t cli_client_level = 5;
/// Faulty links are recorded, and long resynchronisations take turns.
inline constexpr std::uint32_t links_level = 5;
/// The disks of a running VM can move to another pool, and a migration has a preview.
inline constexpr std::uint32_t live_move_level = 5;
/// Nodes report lost files and drives. --accept-loss replaces only the lost disks and keeps what it
/// gives up, and a rollback deletes nothing before its snapshot has been read.
inline constexpr std::uint32_t rescue_level = 5;
/// A policy can follow a cluster's backups, and VMs can be restored from its copies.
inline constexpr std::uint32_t standby_level = 5;

// ---------------------------------------------------------------- level 6

/// The snapshots of policies expire even if an earlier release has recovered the cluster from a
/// state below retention_records_level.
inline constexpr std::uint32_t recovered_retention_level = 6;
/// A token records where it comes from, and ends when its parent is revoked or its creator leaves.
inline constexpr std::uint32_t token_lineage_level = 6;
/// The cluster stores the sessions of the web UI, and sessions do not count as tokens.
inline constexpr std::uint32_t web_sessions_level = 6;
/// A command or query without a caller is refused, unless it is about keys.
inline constexpr std::uint32_t callers_level = 6;
/// A VM that a policy could not start or stop has a coverage row with the reason.
inline constexpr std::uint32_t skipped_switches_level = 6;
/// Guests on routed networks need a rule to reach the hosts and their NFS servers.
inline constexpr std::uint32_t host_protection_level = 6;
/// The files in the working directory of a process bind it to their node.
inline constexpr std::uint32_t process_files_level = 6;
/// Every verification repairs what a checksum proves, a new disk is verified soon, and a migration
/// avoids a damaged replica.
inline constexpr std::uint32_t early_repair_level = 6;
/// A rollback needs a snapshot of the state that it replaces, and the cluster deletes that in time.
inline constexpr std::uint32_t kept_states_level = 6;
/// `vm set` enlarges the system disk in the same entry as its other changes.
inline constexpr std::uint32_t vm_set_disk_level = 6;
/// A VM's NICs can be disconnected.
inline constexpr std::uint32_t disconnected_nics_level = 6;
/// A VM that is restored alone is not exposed without the deny rules that it had.
inline constexpr std::uint32_t restored_denials_level = 6;
/// Using another tenant's image or snapshot requires the operator role there.
inline constexpr std::uint32_t data_flows_level = 6;
/// A tenant's admin must confirm a role for a user whom others have added.
inline constexpr std::uint32_t existing_users_level = 6;
/// Each tenant has its own names for images, firewall rules, and policies other than backups.
inline constexpr std::uint32_t tenant_names_level = 6;
/// A policy for all VMs covers detached disks, one with an interval keeps its recent runs, and a
/// target beside the disks is recorded. A disk can be left out, and tasks name the backups they
/// read.
inline constexpr std::uint32_t safe_backups_level = 6;
/// New disks leave the trash its space, and what it cannot keep is deleted only on request.
inline constexpr std::uint32_t trash_promise_level = 6;
/// The cluster checks drains, carries out workflows, and keeps the recent finished tasks.
inline constexpr std::uint32_t workflows_level = 6;
/// A suspended VM whose disk is kept is deleted only by force.
inline constexpr std::uint32_t kept_memory_level = 6;
/// A live move between pools can rebuild the replicas on their own nodes.
inline constexpr std::uint32_t in_place_move_level = 6;
/// A failback returns each disk to the pool that it was in.
inline constexpr std::uint32_t failback_pools_level = 6;
/// The cluster has one time, and deletes nothing on the word of one clock.
inline constexpr std::uint32_t one_clock_level = 6;
/// A node records since when it is drained.
inline constexpr std::uint32_t drain_times_level = 6;
/// A node cannot take the name of another member, and records its former names.
inline constexpr std::uint32_t node_names_level = 6;
/// A report of damage is ignored if a repair has been recorded since its blocks were read.
inline constexpr std::uint32_t late_damage_level = 6;
/// A restore avoids pools without enough free space, and a strict member of an anti-affinity group
/// can join soft ones that were restored before it.
inline constexpr std::uint32_t restore_placement_level = 6;
/// A VM gets the best CPU model that its hosts can run without TSX.
inline constexpr std::uint32_t no_tsx_level = 6;
/// A disk is not attached to a VM that has another one with its serial number.
inline constexpr std::uint32_t unique_serials_level = 6;
/// A restored VM continues the VM of its backup, and has that VM's snapshots and backups.
inline constexpr std::uint32_t origin_level = 6;
/// A disk can grow by an amount.
inline constexpr std::uint32_t relative_growth_level = 6;
/// One secret of a backup target can be replaced by itself.
inline constexpr std::uint32_t merged_secrets_level = 6;
/// A task records until when it waits for its next use.
inline constexpr std::uint32_t idle_tasks_level = 6;
/// Notification targets and single sign-on have revisions, and single settings can be changed.
inline constexpr std::uint32_t edited_settings_level = 6;
/// An entry can hold a batch of puts, so a key's version is no longer the entry's index.
inline constexpr std::uint32_t key_batches_level = 6;

}  // namespace blixard
