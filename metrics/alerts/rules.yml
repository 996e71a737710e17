# Alerts for Prometheus (rule_files). Each says what has happened (summary) and what to do (description).
# The label `cluster` (external_labels, or of the scrape) keeps several clusters apart; one needs none.
groups:
  - name: blixard
    rules:
      - alert: BlixardNodeUnreachable
        expr: >-
          up{job="blixard"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer on /metrics"
          description: >-
            The node's process has ended, or its host or the network is down. `systemctl status blixard` and
            `journalctl -u blixard` on that host say which. If the node is back within a minute after a restart, its
            VMs go on. Otherwise they start on other hosts, except those whose disk is only on that host.
      - alert: BlixardNoLeader
        expr: >-
          max by (cluster) (blixard_raft_has_leader) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "no node knows a leader: nothing can be changed"
          description: >-
            Too few voting nodes run, or they do not reach each other. The VMs are frozen until there is a leader
            again. Bring hosts and network back: nothing else is needed. If a majority is lost for good, run `blixard
            recover --dry-run` on each host that is left: it shows which one knows most.
      - alert: BlixardNodeCutOff
        expr: >-
          blixard_raft_has_leader == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} knows no leader: its VMs are frozen"
          description: >-
            This node does not reach the others, although Prometheus reaches it. Look at its /readyz and at the
            network between the hosts, and with TLS at certificates and clocks.
      - alert: BlixardNodeDown
        expr: >-
          max by (cluster) (blixard_cluster_nodes{state="down"} and on (instance) blixard_raft_has_leader == 1) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} node(s) lost their lease; their VMs were placed elsewhere"
          description: >-
            `blixard node list` shows which. When the host is well, start the node again: it finds its data and takes
            part at once. If the host will not come back, remove the node with `blixard cluster remove ID`.
      - alert: BlixardNoSpareNode
        expr: >-
          max by (cluster) (blixard_raft_spare_voters == 0 and on (instance) blixard_raft_is_leader == 1 and on (instance) sum by (instance) (blixard_raft_members{kind=~"voter|witness"}) > 2)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "one more lost node stops the cluster"
          description: >-
            So many voting nodes do not answer that the cluster cannot lose another one. Bring one back before you
            restart or update anything else. Or let a new host join, and remove the lost one. `blixard cluster status`
            shows which nodes do not answer.
      - alert: BlixardNodeDiskFull
        expr: >-
          max by (cluster) (blixard_cluster_nodes{state=~"disk_full|read_only"} and on (instance) blixard_raft_has_leader == 1) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the log of {{ $value }} node(s) finds no space"
          description: >-
            Such a node neither votes nor takes new VMs. Free space in the file system of its data directory: `blixard
            disk list` shows disks that nobody needs, `blixard image list` images. The node then goes on by itself.
      - alert: BlixardDataDirectoryFillsUp
        expr: >-
          blixard_data_free_bytes < 0.1 * blixard_data_size_bytes
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B free for its log and the disks of VMs"
          description: >-
            Disks of VMs are sparse: they grow while guests write, and may need more than was free when they were
            made. Delete images and disks that nobody needs, move VMs away (`blixard vm move`), or make the file
            system larger.
      - alert: BlixardVmsWithoutPlace
        expr: >-
          max by (cluster) (blixard_cluster_vms{phase="pending"} and on (instance) blixard_raft_has_leader == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} VM(s) fit nowhere"
          description: >-
            `blixard vm list` shows which. `blixard vm explain NAME` says for every node why it cannot take the VM,
            and suggests the cheapest way out.
      - alert: BlixardVmsWithoutReserve
        expr: >-
          max by (cluster) (blixard_vms_without_reserve and on (instance) blixard_raft_is_leader == 1
          and on (instance) sum by (instance) (blixard_cluster_nodes{state!="left"}) > 1) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} VM(s) would not start again if their host failed"
          description: >-
            `blixard cluster status` names the host, and `blixard cluster plan --fail NODE` says what each VM would
            lack. Add a node, or make room; `--add vcpus=16,memory=64G` tries a new node out.
      - alert: BlixardVmsFailed
        expr: >-
          max by (cluster) (blixard_cluster_vms{phase="failed"} and on (instance) blixard_raft_has_leader == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} VM(s) do not come up"
          description: >-
            `blixard vm show NAME` has the reason and the time of the next try, `blixard vm logs NAME` the last lines
            of the guest.
      - alert: BlixardVmsCrash
        expr: >-
          increase(blixard_vm_crashes_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "VMs on {{ $labels.instance }} ended {{ $value | humanize }} times in 15 min"
          description: >-
            Nobody asked them to end. They are started again, after longer and longer pauses. If it is always the same
            VM, look for a fault in it (`blixard vm logs NAME`). If many VMs crash at one time, check the memory
            (`dmesg`) and the disk of the host.
      - alert: BlixardVmsLostToLease
        expr: >-
          increase(blixard_vm_lease_kills_total[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} killed VMs because its lease ran out"
          description: >-
            When a node loses its lease, its VMs are frozen. These were killed instead: they could not be frozen in
            time, their host shut down meanwhile, or the node was removed from the cluster. Look for a host without
            processor time, or one that was paused.
      - alert: BlixardMemoryNearlyAllocated
        expr: >-
          max by (cluster) (blixard_cluster_allocated_memory_bytes / (blixard_cluster_capacity_memory_bytes > 0)) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the memory is given to VMs"
          description: >-
            If a host is lost, its VMs may find no place. Add a host, or stop VMs that nobody needs.
      - alert: BlixardSlowDisk
        expr: >-
          histogram_quantile(0.99, sum by (cluster, instance, le) (rate(blixard_wal_fsync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "1 of 100 syncs on {{ $labels.instance }} takes more than {{ $value | humanizeDuration }}"
          description: >-
            Each change waits until a majority of the nodes has synced it. Find out who else writes to that disk
            (`iostat -x 1`, VMs included), or give the data directory a disk of its own.
      - alert: BlixardLeaderUnstable
        expr: >-
          max by (cluster) (increase(blixard_raft_leader_changes_total[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "the leader changed {{ $value | humanize }} times in 15 min"
          description: >-
            Heartbeats arrive late: the network loses packets, or a host has no processor time left for its node.
            `blixard cluster status --wide` shows the links, and the alert BlixardSlowDisk a slow disk. Between
            distant hosts, raise heartbeat-ms, election-min-ms and election-max-ms on all nodes.
      - alert: BlixardOverloaded
        expr: >-
          rate(blixard_router_overloaded_total[5m]) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses {{ $value | humanize }} requests/s"
          description: >-
            Clients ask for more than the cluster can write. They are told when to try again, and nothing is lost.
            Find out who asks so much; `blixard hotpaths` shows where the time goes.
      - alert: BlixardCopiesDiffer
        expr: >-
          blixard_vm_copies_differing > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "the copies of {{ $value }} VM(s) on {{ $labels.instance }} differ or cannot be read"
          description: >-
            A comparison of the copies of a disk has found it, and nothing was overwritten. `blixard event list` names
            the VM, and `blixard disk show` says what to do.
      - alert: BlixardBackupsMissing
        expr: >-
          max by (cluster, state) (blixard_backup_vms{state="late"} or min_over_time(blixard_backup_vms{state="failing"}[150m])) > 0
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "the backups of {{ $value }} VM(s) are {{ $labels.state }}"
          description: >-
            `blixard policy list` names the VMs and says why. Once that is mended, `blixard policy run NAME` makes the
            backups at once.
      - alert: BlixardPolicyNeedsHelp
        expr: >-
          max by (cluster) (blixard_policies_troubled + blixard_backup_failed_tests) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "a policy needs help"
          description: >-
            It waits for its secrets, a backup has failed its test, or snapshots or the backups of the cluster's state
            are late. `blixard policy list` says which.
      - alert: BlixardCertificateExpires
        expr: >-
          (blixard_net_tls_certificate_expires_timestamp_seconds > 0) - time() < 14 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}"
          description: >-
            Replace the files of the certificate and its key. The node notices that, and needs no restart. Without a
            new certificate, other nodes refuse its next connections.
      - alert: BlixardLogRepair
        expr: >-
          blixard_raft_recovering == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} repairs its damaged log and does not vote"
          description: >-
            It gets the lost part from the other nodes, which takes minutes at most. If that does not end, the others
            are away or their logs do not reach back far enough: `journalctl -u blixard` says so. Check the disk that
            lost the data.
  # These need /metrics/vms. A VM's series end on one node and begin on another when it moves, and pause while its node
  # restarts: max_over_time bridges that.
  - name: blixard-vms
    rules:
      - alert: BlixardVmUnwell
        expr: >-
          max by (cluster, tenant, vm) (max_over_time(blixard_vm_well[2m])) == 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "VM {{ $labels.tenant }}/{{ $labels.vm }} fails its health check"
          description: >-
            It has not passed its check for five minutes, and gets no clients by its name or its published ports.
            `blixard vm show NAME --tenant T` says what the check has found.
      - alert: BlixardVmDiskFillsUp
        expr: >-
          max by (cluster, tenant, vm, mountpoint) (blixard_vm_filesystem_used_bytes / blixard_vm_filesystem_size_bytes) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.mountpoint }} in VM {{ $labels.tenant }}/{{ $labels.vm }} is {{ $value | humanizePercentage }} full"
          description: >-
            `blixard vm figures NAME --tenant T` shows how fast it has grown. Delete files in the guest, or make the
            disk larger and then the file system on it: `blixard vm set NAME --disk SIZE` for its own disk, and
            `blixard disk set DISK --size SIZE` for an attached one.
      - alert: BlixardVmLacksCopy
        expr: >-
          max by (cluster, tenant, vm) (max_over_time(blixard_vm_disk_copies_in_sync[5m])) < min by (cluster, tenant, vm) (min_over_time(blixard_vm_disk_copies_wanted[5m])) unless on (cluster) max by (cluster) (sum by (cluster, instance) (blixard_cluster_nodes{state!="left"})) == 1
        for: 55m
        labels: {severity: warning}
        annotations:
          summary: "VM {{ $labels.tenant }}/{{ $labels.vm }} has had too few copies of its disks for an hour: {{ $value }}"
          description: >-
            With one copy, the loss of that host loses the data. `blixard vm show NAME --tenant T` says which copy is
            behind, or that no node has room for one. Bring its node back, or free disk space on another one.
      - alert: BlixardVmWithoutBackup
        expr: >-
          time() - min by (cluster, tenant, vm, policy) (min_over_time(blixard_vm_backup_missing_since_timestamp_seconds[5m]))
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: "VM {{ $labels.tenant }}/{{ $labels.vm }} has had no good backup by {{ $labels.policy }} for {{ $value | humanizeDuration }}"
          description: >-
            `blixard vm show NAME --tenant T` says why. Once that is mended, `blixard backup run NAME --tenant T` makes
            a backup at once.
      - alert: BlixardVmBackupFailsTest
        expr: >-
          max by (cluster, tenant, vm) (max_over_time(blixard_vm_backup_test_passed[5m])) == 0
        labels: {severity: critical}
        annotations:
          summary: "VM {{ $labels.tenant }}/{{ $labels.vm }} has not come up from its backup"
          description: >-
            `blixard vm show NAME --tenant T` says what the test has found. If the guest has booted and only shows no
            login prompt, give its policy another text with --expect.
