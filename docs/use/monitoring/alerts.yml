# Alerting rules for Prometheus. The table in docs/use/operations.md is generated from the annotations. alerts.test.yml tests some rules.
groups:
  - name: grainkeeper
    rules:
      - alert: GrainKeeperNoLeader
        expr: max by (ensemble, tree) (grainkeeper_tree_leads) == 0
        for: 30s
        labels: { severity: page }
        annotations:
          summary: "Tree {{ $labels.tree }} has no leader and accepts no writes"
          description: "the tree accepts no writes"
          remedy: "start servers until a majority runs. If a majority runs, each server's `/readyz` names the servers that it cannot reach"
      - alert: GrainKeeperDown
        expr: up{job="grainkeeper"} == 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "a server does not answer"
          remedy: "start it. The last line of its log has the reason"
      - alert: GrainKeeperNotServing
        expr: grainkeeper_tree_serves == 0
        for: 2m
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} does not serve tree {{ $labels.tree }}"
          description: "a server serves no clients"
          remedy: "check its `/readyz`"
      - alert: GrainKeeperDamaged
        expr: grainkeeper_tree_damaged == 1
        labels: { severity: warn }
        annotations:
          summary: "The data of tree {{ $labels.tree }} is damaged on {{ $labels.instance }}"
          description: "damaged data is being copied from other servers"
          remedy: "check the disk. This is urgent only if the alarm persists"
          manual: "docs/use/recovery.md"
      - alert: GrainKeeperReplicasDiffer
        expr: grainkeeper_tree_differs == 1
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has found that replicas of tree {{ $labels.tree }} differ"
          description: "servers have different data after the same transaction, or two histories"
          remedy: "check the server that its log names; for two histories, run `gk recover`"
          manual: "docs/use/recovery.md#replicas-that-differ"
      - alert: GrainKeeperRolledBack
        expr: grainkeeper_tree_rolled_back == 1
        labels: { severity: page }
        annotations:
          summary: "a client of {{ $labels.instance }} has seen writes that tree {{ $labels.tree }} lacks"
          description: "a client claims lost writes"
          remedy: "verify the claim"
          manual: "docs/use/operations.md#rollbacks"
      - alert: GrainKeeperSetAside
        expr: grainkeeper_tree_set_aside > 0
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has set aside writes that tree {{ $labels.tree }} lacks"
          description: "writes may be lost"
          remedy: "run `gk log export`"
          manual: "docs/use/operations.md#writes-that-are-set-aside"
      - alert: GrainKeeperDamagedFiles
        expr: delta(grainkeeper_tree_damaged_files[1h]) > 0
        labels: { severity: warn }
        annotations:
          summary: "Files of tree {{ $labels.tree }} were damaged on {{ $labels.instance }}"
          description: "a running server has found damaged files, and repairs them"
          remedy: "check the disk"
      - alert: GrainKeeperPeerAway
        expr: grainkeeper_peer_up == 0
        for: 2m
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} cannot reach server {{ $labels.server }}"
          description: "two servers cannot reach each other"
          remedy: "repair the network or firewall between them"
      - alert: GrainKeeperLearnerBehind
        expr: grainkeeper_learner_lag > 10000 or grainkeeper_learner_synchronized == 0
        for: 2m
        labels: { severity: warn }
        annotations:
          summary: "Server {{ $labels.server }} is behind in tree {{ $labels.tree }}"
          description: "a server cannot keep up"
          remedy: "check its disk and processor: under full load the others wait for it"
      - alert: GrainKeeperIrreplaceable
        expr: grainkeeper_tree_irreplaceable == 1
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "If {{ $labels.instance }} fails, tree {{ $labels.tree }} has no leader: the witness has dropped writes that the other servers lack"
          description: "if the leader fails, no other server can lead: they lack writes that the witness has dropped"
          remedy: "start the others; do not restart the leader until one has caught up"
          manual: "docs/use/two-sites.md#when-the-witness-cannot-help"
      - alert: GrainKeeperElections
        # Each new leader increases the epoch, and unlike a counter the epoch survives restarts. A switch to a standby skips thousands.
        expr: max by (ensemble, tree) (max_over_time(grainkeeper_tree_epoch[10m]) - min_over_time(grainkeeper_tree_epoch[10m])) > 3 < 1000
        labels: { severity: warn }
        annotations:
          summary: "Tree {{ $labels.tree }} changes its leader repeatedly"
          description: "leaders are lost repeatedly"
          remedy: "check their disks, processors and network"
      - alert: GrainKeeperRestarts
        expr: changes(process_start_time_seconds{job="grainkeeper"}[30m]) > 2
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} restarts repeatedly"
          description: "a process stops repeatedly"
          remedy: "follow the `FATAL` lines of its log"
      - alert: GrainKeeperCertificateExpires
        expr: grainkeeper_certificate_expiring == 1
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "A certificate or revocation list of {{ $labels.instance }} expires soon, or is unusable"
          description: "a certificate, authority or revocation list expires soon, or is unusable"
          remedy: "replace the file that `/readyz` names"
          manual: "docs/use/security.md#renew"
      - alert: GrainKeeperDiskLow
        expr: grainkeeper_disk_low == 1
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "The disk of {{ $labels.instance }} is filling up: {{ with printf `grainkeeper_disk_free_bytes{instance='%s'}` $labels.instance | query }}{{ . | first | value | humanize1024 }}{{ end }}B are free"
          description: "logs and snapshots may need more space than is free"
          remedy: "free space, or move the data"
          manual: "docs/use/operations.md#a-larger-disk"
      - alert: GrainKeeperDiskFullSoon
        expr: predict_linear(grainkeeper_disk_free_bytes[30m], 4 * 3600) < 0 and grainkeeper_disk_free_bytes < 0.25 * grainkeeper_disk_size_bytes
        for: 5m
        labels: { severity: page }
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within four hours; new data is refused earlier"
          description: "the disk will be full within four hours; new data is refused earlier"
          remedy: "free space or move the data immediately"
          manual: "docs/use/operations.md#a-larger-disk"
      - alert: GrainKeeperSlowDisk
        expr: rate(fsynctime_sum[5m]) / rate(fsynctime_count[5m]) > 50 and on (instance) grainkeeper_tree_serves
        for: 5m
        labels: { severity: warn }
        annotations:
          summary: "A flush on {{ $labels.instance }} takes {{ $value | humanize }} ms"
          description: "a flush takes over 50 ms"
          remedy: "find other writers (`iotop`), or replace the disk"
      - alert: GrainKeeperDiskHangs
        expr: grainkeeper_tree_write_age_seconds > 5
        labels: { severity: page }
        annotations:
          summary: "A write of tree {{ $labels.tree }} to the disk of {{ $labels.instance }} does not finish"
          description: "a write to the disk does not finish, so the server is in no quorum"
          remedy: "check the disk that the server's log names"
      - alert: GrainKeeperSlowRequests
        expr: histogram_quantile(0.99, sum by (instance, kind, le) (rate(grainkeeper_request_duration_seconds_bucket{kind!="other"}[5m]))) > 0.5
        for: 5m
        labels: { severity: warn }
        annotations:
          summary: "The 99th percentile of the {{ $labels.kind }} latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: "1 % of requests take half a second or more"
          remedy: "check the disks, processors and followers' lag"
          manual: "docs/use/operations.md#when-it-is-slow"
      - alert: GrainKeeperOverloaded
        expr: max_over_time(grainkeeper_tree_clients_held_back[1m]) > 0 or increase(grainkeeper_clients_closed_total[5m]) > 0
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} gets more requests than it can serve"
          description: "clients send too much, and are delayed"
          remedy: "`/readyz` names the busiest client"
          manual: "docs/use/operations.md#overload"
      - alert: GrainKeeperMemory
        expr: >-
          max by (instance) (jvm_memory_bytes_used{job="grainkeeper",area="heap"} / jvm_memory_bytes_max) > 0.75 or
          max by (instance) (process_resident_memory_bytes / grainkeeper_memory_limit_bytes) > 0.95
        for: 5m
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory"
          description: "the process needs nearly all memory"
          remedy: "add memory; after a deletion of millions of nodes, restart the server"
          manual: "docs/use/operations.md#capacity-for-data"
      - alert: GrainKeeperNoRoom
        expr: >-
          grainkeeper_tree_room_bytes < 16e6 and grainkeeper_tree_room_bytes / on (instance) group_left
          max by (instance) (jvm_memory_bytes_max{area="heap"}) < 0.02
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }} has no capacity left for more data in tree {{ $labels.tree }}"
          description: "new data is refused for lack of memory or disk space"
          remedy: "delete nodes, or add capacity"
          manual: "docs/use/operations.md#capacity-for-data"
      - alert: GrainKeeperQuota
        expr: max by (ensemble, tree) (grainkeeper_tree_quota_used) >= 0.9
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "A subtree of tree {{ $labels.tree }} uses {{ $value | humanizePercentage }} of its quota"
          description: "a quota is nearly full; at a hard limit writes fail"
          remedy: "find it with `gk listquota`; delete nodes, or raise it"
          manual: "docs/use/security.md#add-a-team"
      - alert: GrainKeeperFiles
        expr: open_file_descriptor_count / max_file_descriptor_count > 0.8 and on (instance) grainkeeper_tree_serves
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.instance }} is running out of file descriptors"
          description: "file descriptors run out: new clients and trees are refused, because the last descriptors are reserved for existing trees"
          remedy: "raise `LimitNOFILE`, or find the client with many connections in `/commands/connections`"
      - alert: GrainKeeperInDoubt
        expr: grainkeeper_tree_in_doubt_age_seconds > 60
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "A transaction of tree {{ $labels.tree }} has been in doubt for {{ $value | humanizeDuration }}, and holds its locks"
          description: "a transaction without outcome blocks others by its locks"
          remedy: "start the missing servers"
          manual: "docs/use/transactions-in-doubt.md"
      - alert: GrainKeeperDatabasePrepared
        expr: grainkeeper_databases_prepared_age_milliseconds > 300000
        labels: { severity: warn }
        annotations:
          summary: "{{ $labels.participant }} has held a prepared transaction for minutes"
          description: "a database has held the locks of a prepared transaction for more than 5 minutes"
          remedy: "run `gk tx databases`"
          manual: "docs/use/transactions-servers.md"
      - alert: GrainKeeperUnfinished
        expr: max by (ensemble, tree) (grainkeeper_tree_enlisted_age_seconds) > 300 or max by (database) (grainkeeper_client_transactions_age_seconds) > 300
        labels: { severity: warn }
        annotations:
          summary: "A program's transaction has not finished in {{ or $labels.database `its databases` }} for {{ $value | humanizeDuration }}, and may hold locks there"
          description: "a transaction over a program's own databases still holds locks"
          remedy: "run `gk tx list`"
          manual: "docs/use/transactions-in-doubt.md#locks-in-a-programs-own-databases"
      - alert: GrainKeeperNotApplied
        expr: grainkeeper_tree_participants_failing > 0
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "{{ $value }} participants with the log tree {{ $labels.tree }} cannot carry out a decision"
          description: "a grain or database fails to apply a decided transaction"
          remedy: "run `gk tx list`, and `gk tx show` for the exception"
          manual: "docs/use/transactions-servers.md#when-a-commit-cannot-be-applied"
      - alert: GrainKeeperContradiction
        expr: increase(grainkeeper_transactions_contradictions_total[1h]) > 0
        labels: { severity: page }
        annotations:
          summary: "Participants of a transaction have different outcomes"
          description: "participants have different outcomes"
          remedy: "repair the data manually"
          manual: "docs/use/transactions-in-doubt.md#when-participants-disagree"
      - alert: GrainKeeperStandbyBehind
        expr: grainkeeper_tree_standby_age_milliseconds > 10000
        for: 30s
        labels: { severity: warn }
        annotations:
          summary: "The standby's copy of tree {{ $labels.tree }} is {{ $value }} ms old"
          description: "the standby's copy is older than 10 s"
          remedy: "check the network and the standby's disks"
          manual: "docs/use/two-sites.md#a-standby-ensemble"
      - alert: GrainKeeperStandbyAway
        expr: grainkeeper_tree_standby_connected == 0
        for: 1m
        labels: { severity: warn }
        annotations:
          summary: "No standby copies tree {{ $labels.tree }}"
          description: "no standby copies the tree"
          remedy: "start the standby, or run `gk standby detach`"
      - alert: GrainKeeperStranger
        expr: increase(grainkeeper_peers_strangers_total[10m]) > 0
        labels: { severity: warn }
        annotations:
          summary: "A process without the secret claims to be a server to {{ $labels.instance }}"
          description: "a process without the secret claims to be a server"
          remedy: "restrict the ports; compare the servers' secrets"
