# Alert rules for Prometheus. docs/monitoring.md says what to do about each.
#
# The job of the nodes begins with "connect", one job for each cluster.
groups:
  - name: connect
    rules:
      - alert: ConnectNodeDown
        expr: up{job=~"connect.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} does not answer"
          description: "The others go on while they are a majority. connect status says what to do."

      # Without any node there are no figures, so ConnectNoLeader is silent. Service discovery drops the targets of nodes
      # that are gone, and their series "up" with them: the second part remembers a cluster for a day.
      - alert: ConnectClusterDown
        expr: >
          max by (job) (up{job=~"connect.*"}) == 0
          or (max by (job) (last_over_time(connect_groups[1d])) unless max by (job) (connect_groups))
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No node of {{ $labels.job }} is running or reachable"
          description: "Start the nodes. If they run, connect status says whether they serve, and the targets page of Prometheus why it has no figures."

      # For a Prometheus that has no history, as after a power cut that it shared with the nodes.
      - alert: ConnectNoTargets
        expr: absent(up{job=~"connect.*"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus has no target in a job whose name begins with connect"
          description: "No other alert of Connect can fire. Start the nodes, or correct the service discovery or the name of the job."

      - alert: ConnectNoLeader
        expr: max by (job) (connect_groups) - sum by (job) (connect_raft_is_leader) > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} groups of {{ $labels.job }} have no leader"
          description: "They take no writes. connect status says why, and what to do."

      - alert: ConnectGroupFailed
        expr: connect_raft_failed > 0
        labels: {severity: critical}
        annotations:
          summary: "Group {{ $labels.group }} has stopped on {{ $labels.instance }}"
          description: "The state machine or the log has failed there. HEALTH in connect status says why."

      - alert: ConnectReplicasDiffer
        expr: connect_raft_differs > 0
        labels: {severity: critical}
        annotations:
          summary: "The state of group {{ $labels.group }} on {{ $labels.instance }} differs from that of another member"
          description: "Applying commands depends on more than the commands. connect status says which members differ."

      - alert: ConnectNodeNotReady
        expr: connect_groups - on (job, instance) sum by (job, instance) (connect_raft_ready) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} groups do not serve on {{ $labels.instance }}"
          description: "connect status says what it waits for, and what to do."

      # Members are scraped at different moments, and a busy cluster commits more than 10000 entries between them.
      - alert: ConnectMemberLags
        expr: >
          max by (job, group) (connect_raft_commit_index offset 2m)
          - on (job, group) group_right () connect_raft_applied_index > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} entries behind in group {{ $labels.group }}"
          description: "Compare its disk, processor and network with those of the other members."

      # Each election has a term of its own. A rolling restart needs one for each node at most.
      - alert: ConnectLeaderChangesOften
        expr: >
          sum by (job) (max by (job, group) (connect_raft_term) - max by (job, group) (connect_raft_term offset 15m))
          > 5 * max by (job) (connect_groups)
        labels: {severity: warning}
        annotations:
          summary: "The groups of {{ $labels.job }} change their leaders all the time"
          description: "Look for members without processor time, for slow disks and for a network that loses packets."

      - alert: ConnectWritesSlow
        expr: >
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(connect_command_seconds_bucket{kind="write"}[5m]))) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "1 of 100 writes on {{ $labels.instance }} takes longer than a second"
          description: "connect_write_stage_seconds says at which stage."

      - alert: ConnectOutcomesUnknown
        expr: sum by (job, instance) (rate(connect_commands_total{outcome="unknown"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.instance }} do not learn whether their writes are applied"
          description: "Leaders change, or writes take longer than limits.request_timeout."

      - alert: ConnectMemberSlow
        expr: connect_slow > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} waits much longer for its {{ $labels.cause }} than the other members"
          description: "connect status has the figures, and says whether it still leads."

      - alert: ConnectDiskSlow
        expr: >
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(connect_write_stage_seconds_bucket{stage="log"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} takes longer than 250 ms for 1 of 100 writes of the log"
          description: "Give the data directory a disk of its own, or look for what else writes to this one."

      # It fires until the sync returns, and 10 minutes longer.
      - alert: ConnectDiskHung
        expr: >
          max by (job, instance) (increase(connect_events_total{kind="disk_hung"}[10m]) > 0
          or connect_events_total{kind="disk_hung"} > ignoring (kind) connect_events_total{kind="disk_returned"})
        labels: {severity: warning}
        annotations:
          summary: "A sync on {{ $labels.instance }} did not return in time"
          description: "The node has handed its leaderships over. Look at the disk and the kernel's log."

      # A new node soon takes the room for its log and its snapshots, and then little more.
      - alert: ConnectDiskFillsUp
        expr: predict_linear(connect_disk_free_bytes[6h], 24 * 3600) < 0
        for: 2h
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day"
          description: "Compare connect_log_disk_bytes and the snapshots with what else is on the disk."

      - alert: ConnectDiskFull
        expr: connect_log_full > 0
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} has no room for the log"
          description: "Remove other files or enlarge the disk. The node goes on by itself."

      - alert: ConnectDiskShort
        expr: connect_disk_shortage >= 2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The data has outgrown the disk of {{ $labels.instance }}: it refuses writes when it leads"
          description: "Enlarge the disk, or stop the clients that add data and delete some. connect status has the steps."

      - alert: ConnectDiskTight
        expr: connect_disk_shortage == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps only one snapshot to save disk space"
          description: "Enlarge the disk or delete data, before the node has to refuse writes."

      - alert: ConnectMemoryHigh
        expr: connect_memory_live_bytes / (connect_memory_limit_bytes > 0) > 0.6
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The live heap of {{ $labels.instance }} is above 60 % of its memory limit"
          description: "Raise the limit or delete data. Writes are rejected at 70 %."

      - alert: ConnectMemoryFull
        expr: connect_memory_full > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is near its memory limit: the cluster rejects writes that may grow the state"
          description: "Delete data, or raise the limit. connect status has the steps."

      # Most damage is found when a node starts, before Prometheus has seen its counter at 0.
      - alert: ConnectDamageFound
        expr: >
          increase(connect_events_total{kind="damage_found"}[1h]) > 0
          or (connect_events_total{kind="damage_found"} > 0
          and on (job, instance) time() - process_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot read a part of its log or of a snapshot"
          description: "The other members repair it. Replace the disk if it happens again."

      - alert: ConnectClockWrong
        expr: abs(connect_peer_clock_offset_seconds) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and of node {{ $labels.peer }} differ by {{ $value }} s"
          description: "Look at NTP on both machines. A clock that is more than a second off is not believed."

      - alert: ConnectCertificateExpires
        expr: connect_certificate_expires_timestamp_seconds{certificate!="ca"} - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.certificate }} certificate at {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "It is refused from then on. connect cert --renew makes new ones; copy them to the nodes, operators and clients."

      # Every client needs the new CA, which takes longer than a renewal.
      - alert: ConnectCAExpires
        expr: min by (job) (connect_certificate_expires_timestamp_seconds{certificate="ca"}) - time() < 30 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "A CA of {{ $labels.job }} expires in {{ $value | humanizeDuration }}"
          description: "All certificates that it has signed are refused from then on, renewed ones too. Replace it: docs/security.md has the steps."

      - alert: ConnectPeerLost
        expr: connect_peer_connected == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no connection to node {{ $labels.peer }}"
          description: "If both nodes run, look at the network between them and at connect status."

      - alert: ConnectSnapshotPauses
        expr: >
          histogram_quantile(0.99, sum by (job, instance, le)
          (rate(connect_snapshot_pause_seconds_bucket[1h]))) > 1
        labels: {severity: warning}
        annotations:
          summary: "Snapshots stop the state machine of {{ $labels.instance }} for longer than a second"
          description: "Keep the data in Maps, give the state machine the method Freeze, or keep its state on disk."

      - alert: ConnectClientsRefused
        expr: increase(connect_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses connections of clients"
          description: "Raise limits.connections, or look for clients that do not close theirs."

      - alert: ConnectSubscribersNearLimit
        expr: >
          connect_subscribers / connect_subscribers_limit >= 0.8
          or connect_subscribed_bytes / connect_subscribed_limit_bytes >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Subscribers on {{ $labels.instance }} use {{ $value | humanizePercentage }} of a limit"
          description: "Raise limits.subscribers or limits.subscribed_bytes, or spread the clients over more nodes."

      - alert: ConnectSubscribersRefused
        expr: increase(connect_subscribers_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses or ends subscribers"
          description: "Raise limits.subscribers or limits.subscribed_bytes, or look for a followed read with a large answer."
