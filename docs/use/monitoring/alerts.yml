# Rules for Prometheus. docs/use/operations.md, Alarms, explains each one and its remedy.
groups:
  - name: grainkeeper
    rules:
      - alert: GrainKeeperNoLeader
        expr: max by (ensemble, tree) (grainkeeper_tree_leads) == 0
        for: 30s
        labels: { severity: page }
        annotations: { summary: "Tree {{ $labels.tree }} has no leader and accepts no writes" }
      - alert: GrainKeeperDown
        expr: up{job="grainkeeper"} == 0
        for: 1m
        labels: { severity: page }
        annotations: { summary: "{{ $labels.instance }} does not answer" }
      - alert: GrainKeeperNotServing
        expr: grainkeeper_tree_serves == 0
        for: 2m
        labels: { severity: warn }
        annotations: { summary: "{{ $labels.instance }} does not serve tree {{ $labels.tree }}" }
      - alert: GrainKeeperDamaged
        expr: grainkeeper_tree_damaged == 1
        labels: { severity: warn }
        annotations: { summary: "The data of tree {{ $labels.tree }} is damaged on {{ $labels.instance }}" }
      - alert: GrainKeeperPeerAway
        expr: grainkeeper_peer_up == 0
        for: 2m
        labels: { severity: warn }
        annotations: { summary: "{{ $labels.instance }} cannot reach server {{ $labels.server }}" }
      - alert: GrainKeeperLearnerBehind
        expr: grainkeeper_learner_lag > 10000 or grainkeeper_learner_synchronized == 0
        for: 2m
        labels: { severity: warn }
        annotations: { summary: "Server {{ $labels.server }} is behind in tree {{ $labels.tree }}" }
      - alert: GrainKeeperIrreplaceable
        expr: grainkeeper_tree_irreplaceable == 1
        for: 1m
        labels: { severity: warn }
        annotations: { summary: "If {{ $labels.instance }} fails, tree {{ $labels.tree }} has no leader: the witness has dropped what the other servers lack" }
      - alert: GrainKeeperElections
        # Each new leader increases the epoch, and unlike a counter the epoch survives restarts. A switch to a standby skips thousands.
        expr: max by (ensemble, tree) (max_over_time(grainkeeper_tree_epoch[10m]) - min_over_time(grainkeeper_tree_epoch[10m])) > 3 < 1000
        labels: { severity: warn }
        annotations: { summary: "Tree {{ $labels.tree }} changes its leader repeatedly" }
      - alert: GrainKeeperRestarts
        expr: changes(process_start_time_seconds{job="grainkeeper"}[30m]) > 2
        labels: { severity: warn }
        annotations: { summary: "{{ $labels.instance }} restarts repeatedly" }
      - alert: GrainKeeperDiskLow
        expr: grainkeeper_disk_low == 1
        for: 1m
        labels: { severity: warn }
        annotations: { summary: "The disk of {{ $labels.instance }} fills up: {{ with printf `grainkeeper_disk_free_bytes{instance='%s'}` $labels.instance | query }}{{ . | first | value | humanize1024 }}{{ end }}B are free" }
      - alert: GrainKeeperDiskFullSoon
        expr: predict_linear(grainkeeper_disk_free_bytes[30m], 4 * 3600) < 0 and grainkeeper_disk_free_bytes < 0.25 * grainkeeper_disk_size_bytes
        for: 5m
        labels: { severity: page }
        annotations: { summary: "The disk of {{ $labels.instance }} will be full within four hours; new data is refused earlier" }
      - alert: GrainKeeperSlowDisk
        expr: rate(fsynctime_sum[5m]) / rate(fsynctime_count[5m]) > 50
        for: 5m
        labels: { severity: warn }
        annotations: { summary: "A flush on {{ $labels.instance }} takes {{ $value | humanize }} ms" }
      - alert: GrainKeeperSlowRequests
        expr: histogram_quantile(0.99, sum by (instance, kind, le) (rate(grainkeeper_request_duration_seconds_bucket{kind!="other"}[5m]))) > 0.5
        for: 5m
        labels: { severity: warn }
        annotations: { summary: "One of a hundred {{ $labels.kind }}s on {{ $labels.instance }} takes {{ $value | humanizeDuration }}" }
      - alert: GrainKeeperOverloaded
        expr: max_over_time(grainkeeper_tree_clients_held_back[1m]) > 0 or increase(grainkeeper_clients_closed_total[5m]) > 0
        for: 1m
        labels: { severity: warn }
        annotations: { summary: "{{ $labels.instance }} gets more requests than it can serve" }
      - alert: GrainKeeperMemory
        expr: process_resident_memory_bytes{job="grainkeeper"} / on (instance) jvm_memory_bytes_max > 0.85
        for: 5m
        labels: { severity: warn }
        annotations: { summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory" }
      - alert: GrainKeeperNoRoom
        expr: grainkeeper_tree_room_bytes < 16e6 and grainkeeper_tree_room_bytes / on (instance) group_left jvm_memory_bytes_max < 0.02
        for: 1m
        labels: { severity: page }
        annotations: { summary: "{{ $labels.instance }} has no room left for more data in tree {{ $labels.tree }}" }
      - alert: GrainKeeperFiles
        expr: open_file_descriptor_count / max_file_descriptor_count > 0.8
        labels: { severity: warn }
        annotations: { summary: "{{ $labels.instance }} runs out of file descriptors" }
      - alert: GrainKeeperInDoubt
        expr: grainkeeper_tree_in_doubt_age_seconds > 60
        for: 1m
        labels: { severity: warn }
        annotations: { summary: "A transaction of tree {{ $labels.tree }} has been in doubt for {{ $value | humanizeDuration }}, and holds its locks" }
      - alert: GrainKeeperDatabasePrepared
        expr: grainkeeper_databases_prepared_age_milliseconds > 300000
        labels: { severity: warn }
        annotations: { summary: "{{ $labels.participant }} has held a prepared transaction for minutes" }
      - alert: GrainKeeperUnfinished
        expr: max by (ensemble, tree) (grainkeeper_tree_enlisted_age_seconds) > 300 or max by (database) (grainkeeper_client_transactions_age_seconds) > 300
        labels: { severity: warn }
        annotations: { summary: "A program's transaction has not finished in {{ or $labels.database `its databases` }} for {{ $value | humanizeDuration }}, and may hold locks there" }
      - alert: GrainKeeperContradiction
        expr: increase(grainkeeper_transactions_contradictions_total[1h]) > 0
        labels: { severity: page }
        annotations: { summary: "Participants of a transaction disagree for good" }
      - alert: GrainKeeperStandbyBehind
        expr: grainkeeper_tree_standby_age_milliseconds > 10000
        for: 30s
        labels: { severity: warn }
        annotations: { summary: "The standby's copy of tree {{ $labels.tree }} is {{ $value }} ms old" }
      - alert: GrainKeeperStandbyAway
        expr: grainkeeper_tree_standby_connected == 0
        for: 1m
        labels: { severity: warn }
        annotations: { summary: "No standby copies tree {{ $labels.tree }}" }
      - alert: GrainKeeperStranger
        expr: increase(grainkeeper_peers_strangers_total[10m]) > 0
        labels: { severity: warn }
        annotations: { summary: "A process without the secret claims to be a server to {{ $labels.instance }}" }
