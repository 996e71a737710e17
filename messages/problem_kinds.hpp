// The table of the kinds of problems. Their constants (alerts.hpp), the label of the metric
// blixard_problems, the severities in the Prometheus rules and the manual's page are made from it.
//
// A row has an identifier, the name (a JSON value, which never changes), the severity, the heading
// in the manual, and the manual's text. The checks are in runtime/state/rules/problems.
#pragma once

// clang-format off
#define BLIXARD_PROBLEM_KINDS(X) \
  X(no_majority, "cluster.no_majority", CRITICAL, cluster, \
    "The node that you are connected to cannot reach a majority of the voters.") \
  X(path_bad, "cluster.path_bad", WARNING, cluster, \
    "The network path between two nodes, or a whole network, [has a " \
    "fault](../explanation/links.md).") \
  X(two_voters, "cluster.two_voters", INFO, cluster, \
    "The cluster has two nodes, so all VMs freeze if either fails. Add a " \
    "[witness](../how-to/planning.md#hosts).") \
  X(no_reserve, "cluster.no_reserve", WARNING, cluster, \
    "Some VMs would fit on no other node if their node failed. This is reported only while " \
    "the cluster has at least three nodes and all of them are ready.") \
  X(maintenance_failed, "cluster.maintenance_failed", WARNING, cluster, \
    "[`cluster maintain`](../how-to/patching.md) has stopped before it was done.") \
  X(power_off_planned, "cluster.power_off_planned", WARNING, cluster, \
    "The VMs have been stopped for a [power-off](../how-to/power-off.md).") \
  X(ca_expiring, "cluster.ca_expiring", WARNING, cluster, \
    "[Your own CA](tls.md#renew-certificates) expires within 30 days.") \
  X(deletions_held, "cluster.deletions_held", WARNING, cluster, \
    "A VM, a snapshot or a backup is due for deletion, but is kept because [nothing confirms " \
    "the clock](../explanation/clocks.md#held-deletions).") \
  X(task_failed, "task.failed", WARNING, cluster, \
    "A [task with several steps](../how-to/tasks.md#tasks-with-several-steps) has failed " \
    "after it had changed something.") \
  X(notify_failing, "notify.failing", WARNING, cluster, \
    "Messages cannot be delivered to a notification target. The other targets are told about " \
    "it.") \
  X(node_down, "node.down", CRITICAL, nodes, \
    "A node does not answer. This is not reported during a [planned " \
    "reboot](../how-to/maintenance.md#reboot-a-host).") \
  X(node_disk_full, "node.disk_full", CRITICAL, nodes, \
    "A node cannot write to its data directory.") \
  X(link_bad, "node.link_bad", WARNING, nodes, \
    "A host's network link [has a fault](../explanation/links.md). With two networks, this is " \
    "also reported for the one that is not in use.") \
  X(drive_slow, "node.drive_slow", WARNING, nodes, \
    "The drive that holds a node's Raft log is [slow or " \
    "hangs](../how-to/troubleshooting.md#slow-writes).") \
  X(clock_wrong, "node.clock_wrong", WARNING, nodes, \
    "A host's [clock](../explanation/clocks.md) is more than 60 s from the cluster's time.") \
  X(worker_stuck, "node.worker_stuck", WARNING, nodes, \
    "A node's background work [hangs, or cannot get a " \
    "thread](../how-to/troubleshooting.md#stuck-workers).") \
  X(node_drained, "node.drained", WARNING, nodes, \
    "A node has been drained for a day, or several voters are drained and the others are no " \
    "majority.") \
  X(memory_held, "node.memory_held", WARNING, nodes, \
    "A host's VMs, huge pages and ZFS cache together may need more memory than the host has.") \
  X(node_recovering, "node.recovering", WARNING, nodes, \
    "A node is repairing its Raft log, and does not vote until it has caught up.") \
  X(certificate_expiring, "node.certificate_expiring", WARNING, nodes, \
    "A node's certificate expires within 14 days.") \
  X(network_conflict, "node.network_conflict", CRITICAL, nodes, \
    "A host's firewall or [another program](../how-to/problems.md#network-conflicts) cuts VMs " \
    "off.") \
  X(network_limited, "node.network_limited", WARNING, nodes, \
    "The VMs on a node cannot be reached from other hosts, unlike those on other nodes.") \
  X(bridge_missing, "node.bridge_missing", WARNING, nodes, \
    "A bridge that VMs use is missing or down on a host.") \
  X(bridge_stp, "node.bridge_stp", WARNING, nodes, \
    "A bridge that VMs use runs the spanning tree protocol, which leaves a VM without a " \
    "network for 30 s after each start or migration.") \
  X(no_kvm, "node.no_kvm", WARNING, nodes, \
    "A host [has no KVM](../how-to/problems.md#hosts-without-kvm-or-a-bridge), although other " \
    "hosts have it or it had KVM before.") \
  X(unconfined, "node.unconfined", INFO, nodes, \
    "QEMU is not [confined](../explanation/security.md#if-a-guest-takes-over-qemu) on a host.") \
  X(vm_failed, "vm.failed", CRITICAL, vms, \
    "A VM has failed, or its node has paused it because the host's drive is full or has " \
    "failed.") \
  X(vm_pending, "vm.pending", CRITICAL, vms, \
    "A VM is waiting for a node, or has been starting for 15 minutes.") \
  X(vm_unhealthy, "vm.unhealthy", WARNING, vms, \
    "A VM fails its [health check](../how-to/health-checks.md).") \
  X(vm_degraded, "vm.degraded", WARNING, vms, \
    "A VM runs, but something is wrong with it. For example, a NIC has no link, the VM finds " \
    "nothing to boot, it is emulated although its node now has KVM, it cannot fail over to " \
    "the node that has its replica, or two of its disks have the same serial number.") \
  X(vm_interrupted, "vm.interrupted", WARNING, vms, \
    "A VM has had three [outages](../how-to/problems.md#outages) in a row, each within a " \
    "minute of the previous one.") \
  X(pool_unavailable, "pool.unavailable", CRITICAL, disks, \
    "A node cannot use one of its [pools](../how-to/storage.md).") \
  X(pool_filling, "pool.filling", WARNING, disks, \
    "A pool is nearly full on a node.") \
  X(redundancy_lost, "disk.redundancy_lost", WARNING, disks, \
    "A disk has fewer usable replicas than it should.") \
  X(disk_lost, "disk.lost", CRITICAL, disks, \
    "A disk has lost its last in-sync replica, because the file is gone, the drive has failed " \
    "or the node was removed.") \
  X(copy_kept, "disk.copy_kept", WARNING, disks, \
    "A node has a disk file that no VM uses, but that may hold the newest data. The file was " \
    "given up with `--accept-loss`, or the cluster does not know it, for example after a " \
    "recovery. Recover it with `disk recover`, or delete it.") \
  X(disk_damaged, "disk.damaged", WARNING, disks, \
    "A disk's [replicas differ](../how-to/verify-and-undelete.md) or cannot be read, or " \
    "damage was repaired within the last day. It is also reported if `disk undo` cannot " \
    "finish, because the original disk is in use or was deleted.") \
  X(disk_unverified, "disk.unverified", WARNING, disks, \
    "A scheduled [verification](../how-to/verify-and-undelete.md) is more than a week " \
    "overdue.") \
  X(image_damaged, "image.damaged", WARNING, disks, \
    "The file of an image or snapshot on one node does not match its checksum.") \
  X(image_lost, "image.lost", WARNING, disks, \
    "No node has the files of an image or snapshot any more. Add the image again, or delete " \
    "it.") \
  X(snapshot_suspect, "snapshot.suspect", WARNING, disks, \
    "A tenant has snapshots that may be corrupt. `snapshot list` marks them.") \
  X(trash_purged, "trash.purged_early", WARNING, disks, \
    "A deleted VM was [removed from the trash " \
    "early](../how-to/verify-and-undelete.md#early-removal).") \
  X(backup_failed, "backup.failed", WARNING, backups, \
    "A scheduled backup or snapshot has failed.") \
  X(backup_late, "backup.late", WARNING, backups, \
    "A scheduled backup or snapshot is overdue.") \
  X(backup_test_failed, "backup.test_failed", WARNING, backups, \
    "A backup has failed its restore test.") \
  X(backup_missing, "backup.missing", WARNING, backups, \
    "Some VMs or detached disks [have no backup " \
    "policy](../how-to/backups.md#vms-without-a-backup-policy).") \
  X(backup_local, "backup.local", WARNING, backups, \
    "A [backup target](../how-to/backups.md#choose-a-target) is on the same file system as " \
    "the disks, so one failure would destroy both.") \
  X(policy_skipped, "policy.skipped", WARNING, backups, \
    "A policy [has skipped](../how-to/backups.md#skipped-work) a run, a restore test, or the " \
    "start or stop of a VM.") \
  X(policy_paused, "policy.paused", INFO, backups, \
    "A policy is paused.") \
  X(policy_broken, "policy.broken", WARNING, backups, \
    "A policy lacks the secrets of its target, selects no VM or names one that does not " \
    "exist, or has a time zone that the leader does not know. It is also reported if two " \
    "policies start and stop the same VM at the same time, and if a backup has ended with a " \
    "warning.") \
  X(restore_unfinished, "restore.unfinished", WARNING, backups, \
    "After a [site was restored](../how-to/restore.md), some disks or settings are still " \
    "missing, or a VM waits until an admin accepts its access to the hosts or their networks.") \
  X(standby_late, "standby.late", WARNING, backups, \
    "This [standby site](../how-to/standby.md) has no recent copy of some VMs.") \
  X(standby_misfit, "standby.does_not_fit", WARNING, backups, \
    "A failover to this standby site could not restore or start some VMs.") \
  X(split_brain, "standby.split_brain", CRITICAL, backups, \
    "A VM runs here, although another cluster has taken it over.") \
  X(service_down, "service.down", WARNING, networks, \
    "No VM is available for a service, or no node can hold the service's floating address.") \
  X(network_full, "network.full", WARNING, networks, \
    "A network has no free address.") \
  X(rule_idle, "rule.no_effect", INFO, networks, \
    "A firewall rule has no effect. It is a warning if the rule is meant to deny traffic.") \
  X(quota_reached, "quota.reached", INFO, networks, \
    "A tenant uses at least 90 % of one of its quotas.") \
  X(token_expiring, "token.expiring", INFO, networks, \
    "A token expires within a week. Tokens that were created for a week or less are not " \
    "reported.") \
  X(access_open, "access.open", INFO, networks, \
    "Any client with a trusted certificate is an admin.")
// clang-format on
