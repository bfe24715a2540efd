# promtool test rules docs/use/monitoring/alerts.test.yml: tests alarms that are hard to trigger on real servers, with their actual durations.
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - series: 'grainkeeper_databases_prepared_age_milliseconds{participant="postgres.a",instance="i"}'
        values: '0x20 400000x20 0x40'
      - series: 'grainkeeper_tree_enlisted_age_seconds{tree="root",ensemble="x",instance="i"}'
        values: '0x20 360x20 0x40'
      - series: 'grainkeeper_tree_enlisted_age_seconds{tree="root",ensemble="x",instance="j"}'
        values: '0x20 359x20 0x40'
      - series: 'grainkeeper_client_transactions_age_seconds{database="db1:5432/orders",instance="web"}'
        values: '20x40 600x20 20x40'
      - series: 'grainkeeper_transactions_contradictions_total{instance="i"}'
        values: '0x20 1x400'
      - series: 'grainkeeper_peers_strangers_total{instance="i"}'
        values: '0x20 5x200'
      - series: 'grainkeeper_tree_epoch{tree="root",instance="a",ensemble="x"}'
        values: '7x20 8 9 10 11 12x200'
      - series: 'process_start_time_seconds{job="grainkeeper",instance="a"}'
        values: '1x20 2 2 3 3 4x300'
      - series: 'grainkeeper_learner_lag{tree="root",server="2",instance="a"}'
        values: '5x20 20000x20 5x40'
      - series: 'grainkeeper_tree_irreplaceable{tree="root",instance="a"}'
        values: '0x20 1x20 0x40'
      # First the heap is nearly full, and later the container. Between them, the process is larger than its heap.
      - series: 'jvm_memory_bytes_used{job="grainkeeper",instance="a",area="heap"}'
        values: '100x20 900x40 100x140'
      - series: 'process_resident_memory_bytes{job="grainkeeper",instance="a"}'
        values: '1100x100 1940x40 1100x60'
      - { series: 'grainkeeper_memory_limit_bytes{job="grainkeeper",instance="a"}', values: '2000x200' }
      - series: 'jvm_memory_bytes_max{job="grainkeeper",instance="a",area="heap"}'
        values: '1000x200'
      # A Java program has series with the same names.
      - { series: 'jvm_memory_bytes_max{job="zookeeper",instance="z",area="heap"}', values: '1000x200' }
      - { series: 'jvm_memory_bytes_used{job="zookeeper",instance="z",area="heap"}', values: '999x200' }
      - { series: 'jvm_memory_bytes_max{job="zookeeper",instance="z",area="nonheap"}', values: '-1x200' }
      - { series: 'open_file_descriptor_count{job="zookeeper",instance="z"}', values: '99x200' }
      - { series: 'max_file_descriptor_count{job="zookeeper",instance="z"}', values: '100x200' }
      - { series: 'fsynctime_sum{job="zookeeper",instance="z"}', values: '0+900x200' }
      - { series: 'fsynctime_count{job="zookeeper",instance="z"}', values: '0+1x200' }
      - { series: 'open_file_descriptor_count{instance="a"}', values: '99x200' }
      - { series: 'max_file_descriptor_count{instance="a"}', values: '100x200' }
      - { series: 'fsynctime_sum{instance="a"}', values: '0+900x200' }
      - { series: 'fsynctime_count{instance="a"}', values: '0+1x200' }
      - { series: 'grainkeeper_tree_serves{tree="root",instance="a"}', values: '1x200' }
      - series: 'grainkeeper_tree_room_bytes{tree="root",instance="a"}'
        values: '500x20 -3x40 500x40'
      - series: 'grainkeeper_tree_epoch{tree="root",instance="b",ensemble="y"}'
        values: '32768x20 66560x200'
      - series: 'grainkeeper_tree_standby_age_milliseconds{tree="root",instance="b"}'
        values: '80x20 60000x20 80x40'
      - series: 'grainkeeper_tree_standby_connected{tree="root",instance="a"}'
        values: '1x20 0x20 1x40'
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname=~"GrainKeeper(Files|SlowDisk)",alertstate="firing"})
        eval_time: 15m
        exp_samples: [{ labels: '{instance="a"}', value: 2 }]
    alert_rule_test:
      - { eval_time: 5m, alertname: GrainKeeperDatabasePrepared, exp_alerts: [] }
      - eval_time: 7m
        alertname: GrainKeeperDatabasePrepared
        exp_alerts:
          - exp_labels: { severity: warn, participant: postgres.a, instance: i }
            exp_annotations:
              summary: "postgres.a has held a prepared transaction for minutes"
              description: "a database has held the locks of a prepared transaction for more than 5 minutes"
              remedy: "run `gk tx databases`"
              manual: "docs/use/transactions-servers.md"
      - { eval_time: 14m, alertname: GrainKeeperDatabasePrepared, exp_alerts: [] }
      - { eval_time: 5m, alertname: GrainKeeperUnfinished, exp_alerts: [] }
      - eval_time: 7m
        alertname: GrainKeeperUnfinished
        exp_alerts:
          - exp_labels: { severity: warn, tree: root, ensemble: x }
            exp_annotations:
              summary: "A program's transaction has not finished in its databases for 6m 0s, and may hold locks there"
              description: "a transaction over a program's own databases still holds locks"
              remedy: "run `gk tx list`"
              manual: "docs/use/transactions-in-doubt.md#locks-in-a-programs-own-databases"
      - eval_time: 12m
        alertname: GrainKeeperUnfinished
        exp_alerts:
          - exp_labels: { severity: warn, database: "db1:5432/orders" }
            exp_annotations:
              summary: "A program's transaction has not finished in db1:5432/orders for 10m 0s, and may hold locks there"
              description: "a transaction over a program's own databases still holds locks"
              remedy: "run `gk tx list`"
              manual: "docs/use/transactions-in-doubt.md#locks-in-a-programs-own-databases"
      - { eval_time: 17m, alertname: GrainKeeperUnfinished, exp_alerts: [] }
      - eval_time: 7m
        alertname: GrainKeeperContradiction
        exp_alerts:
          - exp_labels: { severity: page, instance: i }
            exp_annotations:
              summary: "Participants of a transaction have different outcomes"
              description: "participants have different outcomes"
              remedy: "repair the data manually"
              manual: "docs/use/transactions-in-doubt.md#when-participants-disagree"
      - { eval_time: 80m, alertname: GrainKeeperContradiction, exp_alerts: [] }
      - eval_time: 7m
        alertname: GrainKeeperStranger
        exp_alerts:
          - exp_labels: { severity: warn, instance: i }
            exp_annotations:
              summary: "A process without the secret claims to be a server to i"
              description: "a process without the secret claims to be a server"
              remedy: "restrict the ports; compare the servers' secrets"
      - { eval_time: 30m, alertname: GrainKeeperStranger, exp_alerts: [] }
      - { eval_time: 5m, alertname: GrainKeeperIrreplaceable, exp_alerts: [] }
      - eval_time: 7m
        alertname: GrainKeeperIrreplaceable
        exp_alerts:
          - exp_labels: { severity: warn, tree: root, instance: a }
            exp_annotations:
              summary: "If a fails, tree root has no leader: the witness has dropped writes that the other servers lack"
              description: "if the leader fails, no other server can lead: they lack writes that the witness has dropped"
              remedy: "start the others; do not restart the leader until one has caught up"
              manual: "docs/use/two-sites.md#when-the-witness-cannot-help"
      - { eval_time: 4m, alertname: GrainKeeperElections, exp_alerts: [] }
      - eval_time: 8m
        alertname: GrainKeeperElections
        exp_alerts:
          - exp_labels: { severity: warn, tree: root, ensemble: x }
            exp_annotations:
              summary: "Tree root changes its leader repeatedly"
              description: "leaders are lost repeatedly"
              remedy: "check their disks, processors and network"
      - { eval_time: 30m, alertname: GrainKeeperElections, exp_alerts: [] }
      - eval_time: 8m
        alertname: GrainKeeperRestarts
        exp_alerts:
          - exp_labels: { severity: warn, job: grainkeeper, instance: a }
            exp_annotations:
              summary: "a restarts repeatedly"
              description: "a process stops repeatedly"
              remedy: "follow the `FATAL` lines of its log"
      - { eval_time: 60m, alertname: GrainKeeperRestarts, exp_alerts: [] }
      - eval_time: 9m
        alertname: GrainKeeperLearnerBehind
        exp_alerts:
          - exp_labels: { severity: warn, tree: root, server: "2", instance: a }
            exp_annotations:
              summary: "Server 2 is behind in tree root"
              description: "a server cannot keep up"
              remedy: "check its disk and processor: under full load the others wait for it"
      - { eval_time: 15m, alertname: GrainKeeperLearnerBehind, exp_alerts: [] }
      - eval_time: 13m
        alertname: GrainKeeperMemory
        exp_alerts:
          - exp_labels: { severity: warn, instance: a }
            exp_annotations:
              summary: "a uses 90% of its memory"
              description: "the process needs nearly all memory"
              remedy: "add memory; after a deletion of millions of nodes, restart the server"
              manual: "docs/use/operations.md#capacity-for-data"
      - { eval_time: 22m, alertname: GrainKeeperMemory, exp_alerts: [] }
      - eval_time: 33m
        alertname: GrainKeeperMemory
        exp_alerts:
          - exp_labels: { severity: warn, instance: a }
            exp_annotations:
              summary: "a uses 97% of its memory"
              description: "the process needs nearly all memory"
              remedy: "add memory; after a deletion of millions of nodes, restart the server"
              manual: "docs/use/operations.md#capacity-for-data"
      - { eval_time: 40m, alertname: GrainKeeperMemory, exp_alerts: [] }
      - eval_time: 8m
        alertname: GrainKeeperNoRoom
        exp_alerts:
          - exp_labels: { severity: page, tree: root, instance: a }
            exp_annotations:
              summary: "a has no capacity left for more data in tree root"
              description: "new data is refused for lack of memory or disk space"
              remedy: "delete nodes, or add capacity"
              manual: "docs/use/operations.md#capacity-for-data"
      - { eval_time: 20m, alertname: GrainKeeperNoRoom, exp_alerts: [] }
      - eval_time: 8m
        alertname: GrainKeeperStandbyBehind
        exp_alerts:
          - exp_labels: { severity: warn, tree: root, instance: b }
            exp_annotations:
              summary: "The standby's copy of tree root is 60000 ms old"
              description: "the standby's copy is older than 10 s"
              remedy: "check the network and the standby's disks"
              manual: "docs/use/two-sites.md#a-standby-ensemble"
      - { eval_time: 15m, alertname: GrainKeeperStandbyBehind, exp_alerts: [] }
      - eval_time: 8m
        alertname: GrainKeeperStandbyAway
        exp_alerts:
          - exp_labels: { severity: warn, tree: root, instance: a }
            exp_annotations:
              summary: "No standby copies tree root"
              description: "no standby copies the tree"
              remedy: "start the standby, or run `gk standby detach`"
      - { eval_time: 15m, alertname: GrainKeeperStandbyAway, exp_alerts: [] }
