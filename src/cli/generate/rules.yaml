groups:
  - name: ringmain
    rules:
      - alert: RingmainDown
        expr: up{job="ringmain"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Clients of this node cannot reach it; in a cluster the other nodes lead its partitions. Run `ringmain cluster health` on its host. If no broker answers, read why it ended (`journalctl -u ringmain`) and start it. If one does, Prometheus cannot reach its HTTP port: check `--http` and the firewall."
      - alert: RingmainPartitionsDamaged
        expr: sum by (instance) (ringmain_partitions_damaged) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has damage in {{ $value }} of its partitions, and takes no records there"
          description: "What is left of them can be read. A cluster repairs them once all its nodes are up: start those that `ringmain cluster health` names. On a single node producers get errors: stop the broker, and `ringmain debug verify DIR` says where the damage is. See docs/operations.md#health."
      - alert: RingmainRotFound
        expr: sum by (instance) (increase(ringmain_segments_damaged_total[1h])) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} found damage in segments"
          description: "The disk returned other bytes than were written. Damaged records are never served, and a cluster fetches them again from other nodes. The broker's log names the files. Check the disk first (`dmesg`, `smartctl -a DEVICE`), and replace it if it reports errors."
      - alert: RingmainRotNotRepaired
        expr: sum by (instance) (ringmain_segments_corrupt) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has had damage in {{ $value }} of its segments for an hour"
          description: "Consumers may lack records of them. A cluster repairs them once all its nodes are up: start those that `ringmain cluster health` names. On a single node, stop the broker, find the files with `ringmain debug verify DIR`, and put them back from a backup."
      - alert: RingmainSegmentsUnserved
        expr: sum by (instance) (ringmain_segments_unserved) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} lacks records in {{ $value }} of its segments: files are missing, unreadable or damaged"
          description: "Consumers that reach these records get errors. A cluster repairs them once all its nodes are up: start those that `ringmain cluster health` names. On a single node, the broker's log names the files: stop the broker and put them back from a backup."
      - alert: RingmainInspectionsHeldUp
        expr: max by (instance) (ringmain_inspections_held_up) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot inspect segments, so that rot would go unnoticed"
          description: "Old records are read more slowly, and damage is found only when a consumer meets it. Raise the limits of open files and of threads and restart the broker: `LimitNOFILE=65536` and `TasksMax=infinity` in its systemd unit, else `ulimit -Hn 65536` and `ulimit -u unlimited`. If the disk is full, make room instead."
      - alert: RingmainClockAhead
        expr: sum by (instance) (ringmain_partitions_held_by_clock) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} deletes records in {{ $value }} of its partitions within an hour: its clock was set far ahead"
          description: "Look at the clock now (`timedatectl`). If it is wrong, put it right within the hour, and the records stay. If it is right, their retention is over, and there is nothing to do."
      - alert: RingmainWithoutLeader
        expr: sum by (instance) (ringmain_partitions_without_leader) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} knows no leader for {{ $value }} of its partitions, and no records are taken there"
          description: "Producers get errors, and Kafka and HTTP clients cannot read these partitions. More than half of their nodes have to be up: start those that `ringmain cluster health` names. See docs/cluster.md#what-is-wrong."
      - alert: RingmainPartitionHot
        expr: max by (instance, topic, partition) (ringmain_partition_hot) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Partition {{ $labels.partition }} of {{ $labels.topic }} gets as much as its shard can take"
          description: "Its producers wait, and its consumers may fall behind. `ringmain topic hot` names the key and says what helps. See docs/hot-partitions.md."
      - alert: RingmainOutsideCluster
        expr: max by (instance) (ringmain_outside_cluster) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has not joined the cluster of its peers"
          description: "Clients of this node do not get at the cluster's topics. `ringmain cluster health` on its host says what keeps them apart: mostly a node that was not started, or another `--peers`. Each node has to connect once. See docs/cluster.md#what-is-wrong."
      - alert: RingmainNodesUnreachable
        expr: max by (instance) (ringmain_nodes_unreachable) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $value }} of the other nodes"
          description: "Clients are served as long as more than half of the nodes reach each other, but one more failure may end that. `ringmain cluster health` on this host says which nodes are missing, and why: start them, or repair the network. Stop no other node before."
      - alert: RingmainWithoutQuorum
        expr: max by (instance) (ringmain_without_quorum) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} hears too few nodes of its cluster: records and changes of topics are refused there"
          description: "More than half of the nodes have to hear each other. `ringmain cluster health` says which are missing: start them, or repair the network. No acknowledged record is lost meanwhile. If their disks are lost for good, see docs/cluster.md#when-most-disks-are-lost."
      - alert: RingmainClocksDiffer
        expr: max by (instance) (ringmain_clock_difference_seconds) > 10
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The clocks of {{ $labels.instance }} and another node differ by {{ $value | humanizeDuration }}"
          description: "Records are dated, and expire, by the clock of their partition's leader: they may go too early or too late. `ringmain cluster health` says whose clock differs. Set it by NTP (`timedatectl set-ntp true`)."
      - alert: RingmainCertificateEnds
        expr: min by (instance) (ringmain_certificate_days_left) <= 14
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} is valid for {{ $value }} more days"
          description: "After that, clients with TLS refuse this node. Put a new certificate and its key into the files that `--tls-cert` and `--tls-key` name: the broker takes them within seconds, without a restart. See docs/security.md#renew-certificates."
      - alert: RingmainCertificateNotRenewed
        expr: max by (instance) (ringmain_certificate_renewal_refused) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps its old certificate: the files that are to renew it cannot be used"
          description: "Clients notice nothing until the old one ends, and a restart fails. The broker's log says which file is wrong, and why. See docs/security.md#renew-certificates."
      - alert: RingmainUnderReplicated
        expr: sum(ringmain_partitions_under_replicated) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Not all replicas are in sync in {{ $value }} of the partitions"
          description: "Their newest records are on fewer nodes than they should be, and one more failure may stop producers. `ringmain cluster health` on the nodes that lead them names the nodes whose replicas are not in sync: start those that are gone, make room on full disks, and wait for those that have not caught up. Stop no other node before."
      - alert: RingmainCopiesLeaveOften
        expr: max by (instance) (changes(ringmain_copies_left_sync_total[30m])) > 5
        labels:
          severity: warning
        annotations:
          summary: "Copies of partitions that {{ $labels.instance }} leads have left the in-sync set {{ $value }} times in half an hour"
          description: "Each time, new records are on fewer nodes for a while. Unless you are restarting many nodes, one of them keeps failing, or its disk or network is too slow. `ringmain cluster health` on this host names it while it is behind; then read its log, and run `ringmain tune check --dir DIR` there."
      - alert: RingmainCatchingUp
        expr: sum by (instance) (ringmain_partitions_catching_up) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has lacked records of other nodes for half an hour, now in {{ $value }} of its partitions"
          description: "Clients are served by the other nodes. Stop none of those before this one has all records: `ringmain cluster health --wait 600` on its host waits for that. If the number does not fall, raise `--catch-up-rate` on the other nodes. See docs/configuration.md#broker."
      - alert: RingmainConsumersLag
        expr: sum by (consumergroup, topic) (max by (consumergroup, topic, partition) (kafka_consumergroup_lag)) > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.consumergroup }} is {{ $value }} records behind in {{ $labels.topic }}"
          description: "Its consumers see new records late, and miss those that expire before they are read. `ringmain group explain {{ $labels.consumergroup }}` says why, and what to do."
      - alert: RingmainDiskFull
        expr: max by (instance) (ringmain_disk_full) > 0
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full: it takes no records until there is room"
          description: "Producers get errors, unless other nodes with room can lead its partitions. Reading goes on. Look for other files that fill the disk (`df -h`, `df -i`), or let old records go: `ringmain topic alter NAME --set retention.ms=3600000` keeps those of the last hour. The broker needs no restart."
      - alert: RingmainDiskFilling
        expr: 1 - ringmain_storage_disk_free_bytes / ringmain_storage_disk_total_bytes > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: "Clients notice nothing yet; a full disk takes no records. Make room, or keep fewer records: `ringmain topic alter NAME --set retention.ms=86400000` keeps those of the last day. See docs/operations.md#memory-and-disk."
      - alert: RingmainConnectionsNearLimit
        expr: max by (instance) (ringmain_node_connections / ringmain_node_connections_limit) > 0.8 or max by (instance) (ringmain_connections / ringmain_connections_limit) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of the connections that it, or one of its shards, takes"
          description: "At the limit new clients are refused, the command line too. Use the console then: `--connections-max` does not hold for it. `ss -tn` on its host shows where they come from: look for programs that make a client for each request. Else raise `--connections-max`, or the limit of open files. See docs/configuration.md#connections."
      - alert: RingmainProducersHeldBack
        expr: sum by (instance) (rate(ringmain_produces_held_back_total[5m])) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} holds producers back: the disk is slower than they are"
          description: "Produce requests wait for up to 5 s, and fail after that. `ringmain tune check --dir DIR` on its host lists what slows the disk down, and how to change it. If it lists nothing, the load needs a faster disk."
      - alert: RingmainProduceSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(ringmain_produce_request_latency_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "One in a hundred produce requests to {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: "Producers that wait for each answer slow down. `ringmain cluster info --stages` on its host shows in which stage requests spend that time, and `ringmain tune check --dir DIR` what on the host costs latency, and how to change it."
