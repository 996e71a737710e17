# Prometheus alert rules (rule_files). The summary states what happened, and the description what to do.
# To monitor several clusters, give each one's targets the label `cluster` in the scrape configuration.
# A comment names each alert's kind in `problem list`, or what it needs that a node does not have.
groups:
  - name: blixard
    rules:
      # kind: outside observer
      - alert: BlixardNodeUnreachable
        expr: >-
          up{job="blixard"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not responding on /metrics"
          description: >-
            The node process has exited, or its host or the network is down. Check `systemctl status blixard` and
            `journalctl -u blixard` on that host. If the node is back within a minute after a restart, its VMs keep
            running. Otherwise they are restarted on other nodes, except those whose disk exists only on that node.
      # kind: cluster.no_majority
      - alert: BlixardNoLeader
        expr: >-
          max by (cluster) (blixard_raft_has_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "the cluster has no leader and accepts no changes"
          description: >-
            Too few voting nodes are running, or they cannot reach each other. VMs are frozen until there is a leader
            again. Restore the hosts and the network; the cluster then recovers automatically. If a majority is
            permanently lost, run `blixard recover --dry-run` on each remaining host to find the one with the most
            recent state.
      # kind: cluster.no_majority
      - alert: BlixardNodeCutOff
        expr: >-
          blixard_raft_has_leader == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no leader, so its VMs are frozen"
          description: >-
            Prometheus can reach this node, but the node cannot reach the other nodes. Check its /readyz and the network
            between the hosts. With TLS, also check the certificates and clocks.
      # kind: node.down
      - alert: BlixardNodeDown
        expr: >-
          max by (cluster) (blixard_cluster_nodes{state="down"} and on (instance) blixard_raft_has_leader == 1) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} node(s) lost their lease; their VMs were placed elsewhere"
          description: >-
            `blixard node list` shows which nodes are down. Once the host is working, start the node again; it rejoins
            with its existing data. If the host will not come back, remove the node with `blixard cluster remove ID`.
      # kind: node.down
      - alert: BlixardNoSpareNode
        expr: >-
          max by (cluster) (blixard_raft_spare_voters == 0 and on (instance) blixard_raft_is_leader == 1 and on (instance) sum by (instance) (blixard_raft_members{kind=~"voter|witness"}) > 2)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "one more node failure will stop the cluster"
          description: >-
            The cluster has only the minimum number of voting nodes that it needs for a majority, or a broken path makes
            it depend on one of them. Bring a node back or repair the path before you restart or update any node, or add
            a new node and remove the lost one. `blixard cluster status` shows which nodes and paths do not work.
      # kind: node.disk_full
      - alert: BlixardNodeDiskFull
        expr: >-
          max by (cluster) (blixard_cluster_nodes{state=~"disk_full|read_only"} and on (instance) blixard_raft_has_leader == 1) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} node(s) have no disk space for the Raft log"
          description: >-
            Such a node does not vote or accept new VMs. Free some space on the file system of its data directory; use
            `blixard disk list` and `blixard image list` to find unused disks and images. The node then recovers
            automatically.
      # kind: pool.filling
      - alert: BlixardDataDirectoryFillsUp
        expr: >-
          blixard_data_free_bytes < 0.1 * blixard_data_size_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has only {{ $value | humanize1024 }}B free in its data directory"
          description: >-
            VM disks are sparse: they grow as guests write, and can need more space than was free when they were
            created. Delete unused images and disks, migrate VMs to other nodes (`blixard vm migrate`), or enlarge the
            file system.
      # kind: vm.pending
      - alert: BlixardVmsWithoutPlace
        expr: >-
          max by (cluster) (blixard_cluster_vms{phase="pending"} and on (instance) blixard_raft_has_leader == 1) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} VM(s) cannot be placed on any node"
          description: >-
            `blixard vm list` shows the pending VMs. `blixard vm explain NAME` shows why each node cannot take the VM,
            and suggests the smallest fix.
      # kind: cluster.no_reserve
      - alert: BlixardVmsWithoutReserve
        expr: >-
          max by (cluster) (blixard_vms_without_reserve and on (instance) blixard_raft_is_leader == 1
          and on (instance) sum by (instance) (blixard_cluster_nodes{state!="left"}) > 1) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} VM(s) could not be restarted if their node failed"
          description: >-
            `blixard cluster status` names the node, and `blixard cluster plan --fail NODE` shows what each VM would
            lack. Add a node or free some capacity. To simulate a new node, add `--add vcpus=16,memory=64G`.
      # kind: vm.failed
      - alert: BlixardVmsFailed
        expr: >-
          max by (cluster) (blixard_cluster_vms{phase="failed"} and on (instance) blixard_raft_has_leader == 1) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} VM(s) are failing to start"
          description: >-
            `blixard vm show NAME` shows the reason and the time of the next attempt. `blixard vm logs NAME` shows the
            guest's last output.
      # kind: vm.interrupted
      - alert: BlixardVmsCrash
        expr: >-
          increase(blixard_vm_crashes_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "VMs on {{ $labels.instance }} crashed {{ $value | humanize }} times in 15 min"
          description: >-
            VMs exited unexpectedly. They are restarted with increasing delays. If it is always the same VM, look for a
            fault in that VM (`blixard vm logs NAME`). If many VMs crash at the same time, check the host's memory
            (`dmesg`) and disk.
      # kind: vm.interrupted
      - alert: BlixardVmsLostToLease
        expr: >-
          increase(blixard_vm_lease_kills_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} killed VMs because its lease expired"
          description: >-
            When a node loses its lease, its VMs are normally frozen. These VMs were killed instead, because they could
            not be frozen in time, their host shut down, or the node was removed from the cluster. Check whether the
            host was starved of CPU time or was paused.
      # kind: cluster.no_reserve
      - alert: BlixardMemoryNearlyAllocated
        expr: >-
          max by (cluster) (blixard_cluster_allocated_memory_bytes / (blixard_cluster_capacity_memory_bytes > 0)) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the cluster's memory is allocated to VMs"
          description: >-
            If a node fails, there may be no capacity for its VMs. Add a node, or delete unused VMs.
      # kind: pool.filling
      - alert: BlixardPoolFillsUp
        expr: max by (cluster, instance) (blixard_pools_filling) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} storage pool(s) on {{ $labels.instance }} are over 90% full"
          description: >-
            Guests pause when their pool is full. `blixard pool list` shows which pool it is. Run `fstrim` in the
            guests, delete or move disks, or enlarge the file system.
      # kind: pool.unavailable
      - alert: BlixardPoolUnavailable
        expr: max by (cluster, instance) (blixard_pools_unavailable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} storage pool(s) on {{ $labels.instance }} are unavailable"
          description: >-
            The node cannot use the replicas in such a pool. `blixard pool list` shows the cause, which is usually a
            missing mount.
      # kind: node.drive_slow
      - alert: BlixardSlowDisk
        expr: >-
          histogram_quantile(0.99, sum by (cluster, instance, le) (rate(blixard_wal_fsync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1% of log syncs on {{ $labels.instance }} take more than {{ $value | humanizeDuration }}"
          description: >-
            Every change waits until a majority of the nodes has synced it to disk. Find out what else writes to that
            disk, including VMs (`iostat -x 1`), or put the data directory on a dedicated disk.
      # kind: time series
      - alert: BlixardLeaderUnstable
        expr: >-
          max by (cluster) (increase(blixard_raft_leader_changes_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "the leader changed {{ $value | humanize }} times in 15 min"
          description: >-
            Heartbeats are arriving late, because the network is losing packets or a node is starved of CPU time.
            `blixard cluster status --wide` shows the connections between nodes, and the alert BlixardSlowDisk indicates
            a slow disk. If the hosts are far apart, raise heartbeat-ms, election-min-ms and election-max-ms on all
            nodes.
      # kind: time series
      - alert: BlixardOverloaded
        expr: >-
          rate(blixard_router_overloaded_total[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is refusing {{ $value | humanize }} requests/s"
          description: >-
            Clients are sending more requests than the cluster can write. Refused clients get a retry delay, and no data
            is lost. Find out which client causes the load. `blixard hotpaths` shows where the node spends its time.
      # kind: disk.damaged
      - alert: BlixardCopiesDiffer
        expr: >-
          blixard_vm_copies_differing > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "the disk replicas of {{ $value }} VM(s) on {{ $labels.instance }} differ or cannot be read"
          description: >-
            A replica verification found the problem, and nothing was overwritten. `blixard event list` names the VM,
            and `blixard disk show` explains what to do.
      # kind: backup.late, backup.failed
      - alert: BlixardBackupsMissing
        expr: >-
          max by (cluster, state) (blixard_backup_vms{state="late"} or min_over_time(blixard_backup_vms{state="failing"}[150m])) > 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "the backups of {{ $value }} VM(s) are {{ $labels.state }}"
          description: >-
            `blixard policy list` shows the affected VMs and the reason. After fixing the cause, run
            `blixard policy run NAME` to back them up immediately.
      # kind: policy.broken, backup.late, backup.test_failed
      - alert: BlixardPolicyNeedsHelp
        expr: >-
          max by (cluster) (blixard_policies_troubled + blixard_backup_failed_tests) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "a policy needs attention"
          description: >-
            A policy is waiting for its secrets, a backup has failed its restore test, or snapshots or cluster state
            backups are late. `blixard policy list` shows the details.
      # kind: node.certificate_expiring
      - alert: BlixardCertificateExpires
        expr: >-
          (blixard_net_tls_certificate_expires_timestamp_seconds > 0) - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: >-
            Replace the certificate and key files. The node reloads them without a restart. After the certificate
            expires, other nodes refuse new connections from this node.
      # kind: node.recovering
      - alert: BlixardLogRepair
        expr: >-
          blixard_raft_recovering == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is repairing its damaged log and cannot vote"
          description: >-
            The node fetches the lost entries from other nodes, which normally takes a few minutes at most. If the
            repair does not finish, the other nodes are down or their logs do not go back far enough; see
            `journalctl -u blixard`. Also check the disk that lost the data.
  # These rules need /metrics/vms. A VM's series moves to another node when the VM migrates, and has a gap while its
  # node restarts. max_over_time bridges both.
  - name: blixard-vms
    rules:
      # kind: vm.unhealthy
      - alert: BlixardVmUnwell
        expr: >-
          max by (cluster, tenant, vm) (max_over_time(blixard_vm_well[2m])) == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "VM {{ $labels.tenant }}/{{ $labels.vm }} is failing its health check"
          description: >-
            The VM has been unhealthy for five minutes, and receives no traffic through its DNS name or its published
            ports. `blixard vm show NAME --tenant T` shows the result of the check.
      # kind: time series
      - alert: BlixardVmDiskFillsUp
        expr: >-
          max by (cluster, tenant, vm, mountpoint) (blixard_vm_filesystem_used_bytes / blixard_vm_filesystem_size_bytes) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.mountpoint }} in VM {{ $labels.tenant }}/{{ $labels.vm }} is {{ $value | humanizePercentage }} full"
          description: >-
            `blixard vm stats NAME --tenant T` shows how fast usage has grown. Delete files in the guest, or enlarge the
            disk and then its file system. Use `blixard vm set NAME --disk SIZE` for the VM's own disk, and
            `blixard disk set DISK --size SIZE` for an attached disk.
      # kind: disk.redundancy_lost
      - alert: BlixardVmLacksCopy
        expr: >-
          max by (cluster, tenant, vm) (max_over_time(blixard_vm_disk_copies_in_sync[5m])) < min by (cluster, tenant, vm) (min_over_time(blixard_vm_disk_copies_wanted[5m])) unless on (cluster) max by (cluster) (sum by (cluster, instance) (blixard_cluster_nodes{state!="left"})) == 1
        for: 55m
        labels: {severity: warning}
        annotations:
          summary: "VM {{ $labels.tenant }}/{{ $labels.vm }} has had only {{ $value }} in-sync replica(s) for an hour"
          description: >-
            The VM has fewer in-sync replicas than configured. With a single replica, losing that node loses the data.
            `blixard vm show NAME --tenant T` shows which replica is out of date, or that no node has space for one.
            Bring the replica's node back, or free disk space on another node.
      # kind: backup.late
      - alert: BlixardVmWithoutBackup
        expr: >-
          time() - min by (cluster, tenant, vm, policy) (min_over_time(blixard_vm_backup_missing_since_timestamp_seconds[5m]))
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "VM {{ $labels.tenant }}/{{ $labels.vm }} has had no good backup from policy {{ $labels.policy }} for {{ $value | humanizeDuration }}"
          description: >-
            `blixard vm show NAME --tenant T` shows the reason. After fixing the cause, run
            `blixard backup run NAME --tenant T` to back up the VM immediately.
      # kind: backup.test_failed
      - alert: BlixardVmBackupFailsTest
        expr: >-
          max by (cluster, tenant, vm) (max_over_time(blixard_vm_backup_test_passed[5m])) == 0
        labels: {severity: critical}
        annotations:
          summary: "VM {{ $labels.tenant }}/{{ $labels.vm }} failed its restore test"
          description: >-
            `blixard vm show NAME --tenant T` shows the result of the test. If the guest booted but prints no login
            prompt, set a different text to wait for with the policy's --expect flag.
  # A specific alert sees only some causes of its kind of problem, and may need /metrics/vms. So the general alert
  # covers every kind, and yields to a specific one that is firing. It also waits for one that is pending, but does not
  # end for it, because that would leave a time without any alert.
  - name: blixard-problems
    rules:
      - record: blixard:specific_alerts
        labels: {kind: backup.failed}
        expr: ALERTS{alertname="BlixardBackupsMissing"}
      - record: blixard:specific_alerts
        labels: {kind: backup.late}
        expr: ALERTS{alertname=~"Blixard(BackupsMissing|PolicyNeedsHelp|VmWithoutBackup)"}
      - record: blixard:specific_alerts
        labels: {kind: backup.test_failed}
        expr: ALERTS{alertname=~"Blixard(PolicyNeedsHelp|VmBackupFailsTest)"}
      - record: blixard:specific_alerts
        labels: {kind: cluster.no_majority}
        expr: ALERTS{alertname=~"Blixard(NoLeader|NodeCutOff)"}
      - record: blixard:specific_alerts
        labels: {kind: cluster.no_reserve}
        expr: ALERTS{alertname=~"Blixard(VmsWithoutReserve|MemoryNearlyAllocated)"}
      - record: blixard:specific_alerts
        labels: {kind: disk.damaged}
        expr: ALERTS{alertname="BlixardCopiesDiffer"}
      - record: blixard:specific_alerts
        labels: {kind: disk.redundancy_lost}
        expr: ALERTS{alertname="BlixardVmLacksCopy"}
      - record: blixard:specific_alerts
        labels: {kind: node.certificate_expiring}
        expr: ALERTS{alertname="BlixardCertificateExpires"}
      - record: blixard:specific_alerts
        labels: {kind: node.disk_full}
        expr: ALERTS{alertname="BlixardNodeDiskFull"}
      - record: blixard:specific_alerts
        labels: {kind: node.down}
        expr: ALERTS{alertname=~"Blixard(NodeDown|NoSpareNode)"}
      - record: blixard:specific_alerts
        labels: {kind: node.drive_slow}
        expr: ALERTS{alertname="BlixardSlowDisk"}
      - record: blixard:specific_alerts
        labels: {kind: node.recovering}
        expr: ALERTS{alertname="BlixardLogRepair"}
      - record: blixard:specific_alerts
        labels: {kind: policy.broken}
        expr: ALERTS{alertname="BlixardPolicyNeedsHelp"}
      - record: blixard:specific_alerts
        labels: {kind: pool.filling}
        expr: ALERTS{alertname=~"Blixard(DataDirectoryFillsUp|PoolFillsUp)"}
      - record: blixard:specific_alerts
        labels: {kind: pool.unavailable}
        expr: ALERTS{alertname="BlixardPoolUnavailable"}
      - record: blixard:specific_alerts
        labels: {kind: vm.failed}
        expr: ALERTS{alertname="BlixardVmsFailed"}
      - record: blixard:specific_alerts
        labels: {kind: vm.interrupted}
        expr: ALERTS{alertname=~"Blixard(VmsCrash|VmsLostToLease)"}
      - record: blixard:specific_alerts
        labels: {kind: vm.pending}
        expr: ALERTS{alertname="BlixardVmsWithoutPlace"}
      - record: blixard:specific_alerts
        labels: {kind: vm.unhealthy}
        expr: ALERTS{alertname="BlixardVmUnwell"}
      # kind: any
      - alert: BlixardProblem
        expr: >-
          max by (cluster, kind) (blixard_problems > 0 and on (cluster, instance) blixard_raft_is_leader == 1)
          unless on (cluster, kind) blixard:specific_alerts{alertstate="firing"}
          unless on (cluster, kind)
          (blixard:specific_alerts unless on (cluster, kind) ALERTS{alertname="BlixardProblem", alertstate="firing"})
        for: 5m
        labels:
          # Generated from messages/problem_kinds.hpp by tests/integration/readme/reference_test.py.
          severity: >-
            {{ if eq $labels.kind "cluster.no_majority" }}critical
            {{- else if eq $labels.kind "cluster.two_voters" }}info
            {{- else if eq $labels.kind "node.down" }}critical
            {{- else if eq $labels.kind "node.disk_full" }}critical
            {{- else if eq $labels.kind "node.network_conflict" }}critical
            {{- else if eq $labels.kind "node.unconfined" }}info
            {{- else if eq $labels.kind "vm.failed" }}critical
            {{- else if eq $labels.kind "vm.pending" }}critical
            {{- else if eq $labels.kind "pool.unavailable" }}critical
            {{- else if eq $labels.kind "disk.lost" }}critical
            {{- else if eq $labels.kind "policy.paused" }}info
            {{- else if eq $labels.kind "standby.split_brain" }}critical
            {{- else if eq $labels.kind "rule.no_effect" }}info
            {{- else if eq $labels.kind "quota.reached" }}info
            {{- else if eq $labels.kind "token.expiring" }}info
            {{- else if eq $labels.kind "access.open" }}info
            {{- else }}warning{{ end }}
        annotations:
          summary: "the cluster has a problem of the kind {{ $labels.kind }}"
          description: >-
            `blixard problem list` shows the cause and the fix, and `blixard problem silence` ends the alert for a
            problem that you accept.
