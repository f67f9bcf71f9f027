groups:
  - name: ringmain
    rules:
      - alert: RingmainDown
        expr: up{job="ringmain"} == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "Clients cannot reach this node; in a cluster, other nodes lead its partitions. Run `ringmain cluster health` on its host. If the broker is down, find the cause (`journalctl -u ringmain`) and start it. If it is up, Prometheus cannot reach its HTTP port: check `--http` and the firewall."
      - alert: RingmainPartitionsDamaged
        expr: sum by (instance) (ringmain_partitions_damaged) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} damaged partitions, which reject writes"
          description: "Their remaining records can be read. A cluster repairs them once all nodes are up: start the nodes that `ringmain cluster health` reports as down. On a single node, producers get errors: stop the broker and locate the corruption with `ringmain debug verify DIR`. See docs/operations.md#health."
      - alert: RingmainPartitionsDiverged
        expr: sum by (instance) (ringmain_partitions_diverged) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} keeps committed records that the leaders of {{ $value }} partitions lack"
          description: "Another node was rolled back. These replicas neither replicate nor serve until you choose which history continues. The broker's log names the partitions and offsets. See docs/cluster.md#snapshots-and-restored-nodes."
      - alert: RingmainRotFound
        expr: sum by (instance) (increase(ringmain_segments_damaged_total[1h])) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} found corrupt segments"
          description: "The disk returned different bytes than were written. Corrupt records are never served, and a cluster restores them from other replicas. The broker's log names the files. Check the disk first (`dmesg`, `smartctl -a DEVICE`), and replace it if it reports errors."
      - alert: RingmainRotNotRepaired
        expr: sum by (instance) (ringmain_segments_corrupt) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has had {{ $value }} corrupt segments for an hour"
          description: "Consumers may miss records from them. A cluster repairs them once all nodes are up: start the nodes that `ringmain cluster health` reports as down. On a single node, stop the broker, find the files with `ringmain debug verify DIR`, and restore them from a backup."
      - alert: RingmainMasterKeyMissing
        expr: sum by (instance) (ringmain_master_key_missing) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} lacks a key of an encrypted topic"
          description: "It cannot serve that topic's records, which are intact. Restart it with a --master-key-file that has all keys. See docs/encryption.md#without-the-key."
      - alert: RingmainSegmentsUnserved
        expr: sum by (instance) (ringmain_segments_unserved) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot serve {{ $value }} of its segments: files are missing, unreadable or corrupt"
          description: "Consumers that reach these records get errors. A cluster repairs them once all nodes are up: start the nodes that `ringmain cluster health` reports as down. On a single node, the broker's log names the files: stop the broker and restore them from a backup."
      - alert: RingmainInspectionsHeldUp
        expr: max by (instance) (ringmain_inspections_held_up) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot index or scrub segments, so corruption may go undetected"
          description: "Reads of old records are slower, and corruption is detected only when a consumer reaches it. Raise the open file and thread limits and restart the broker: `LimitNOFILE=65536` and `TasksMax=infinity` in its systemd unit, or `ulimit -Hn 65536` and `ulimit -u unlimited`. If the disk is full, free space instead."
      - alert: RingmainErasureOverdue
        expr: max by (instance) (ringmain_erasure_overdue) > 0 or max by (instance) (ringmain_erasure_overdue_log_files) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} may still have erased records on its disk"
          description: "They should be gone within an hour. A full disk or a damaged partition delays that, and a corrupt WAL stays until you delete it. `ringmain cluster health` names the remedy. See docs/operations.md#erased-records."
      - alert: RingmainClockAhead
        expr: sum by (instance) (ringmain_partitions_held_by_clock) > 0
        labels:
          severity: critical
        annotations:
          summary: "The clock of {{ $labels.instance }} jumped ahead: retention will delete records in {{ $value }} of its partitions within an hour"
          description: "Check the clock now (`timedatectl`). If it is wrong, correct it within the hour to keep the records. If it is right, the records have expired and no action is needed."
      - alert: RingmainWithoutLeader
        expr: sum by (instance) (ringmain_partitions_without_leader) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} offline partitions (no leader), which reject writes"
          description: "Producers get errors, and Kafka and HTTP clients cannot read these partitions. A majority of their replicas must be up: start the nodes that `ringmain cluster health` reports as down. See docs/cluster.md#troubleshooting."
      - alert: RingmainPartitionHot
        expr: max by (instance, topic, partition) (ringmain_partition_hot) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Partition {{ $labels.partition }} of {{ $labels.topic }} is saturating its shard, or has a hot key"
          description: "Its producers may be delayed, and its consumers may lag. `ringmain topic hot` identifies the key and suggests remedies. See docs/hot-partitions.md."
      - alert: RingmainOutsideCluster
        expr: max by (instance) (ringmain_outside_cluster) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has not joined the cluster of its peers"
          description: "Clients of this node cannot access the cluster's topics. `ringmain cluster health` on its host shows the cause, usually a node that was never started or a different `--peers`. Every node must connect once. See docs/cluster.md#troubleshooting."
      - alert: RingmainNodesUnreachable
        expr: max by (instance) (ringmain_nodes_unreachable) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $value }} of the other nodes"
          description: "Clients are served while a majority of the nodes is connected, but one more failure may cause an outage. `ringmain cluster health` on this host shows which nodes are unreachable and why: start them or repair the network. Do not stop another node until then."
      - alert: RingmainWithoutQuorum
        expr: max by (instance) (ringmain_without_quorum) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no quorum, and rejects writes and topic changes"
          description: "A majority of the nodes must be connected. `ringmain cluster health` shows which are unreachable: start them or repair the network. No acknowledged record is lost in the meantime. If their disks are permanently lost, see docs/cluster.md#when-most-disks-are-lost."
      - alert: RingmainClocksDiffer
        expr: max by (instance) (ringmain_clock_difference_seconds) > 10
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The clocks of {{ $labels.instance }} and another node differ by {{ $value | humanizeDuration }}"
          description: "The partition leader's clock determines timestamps and retention, so records may be deleted too early or too late. `ringmain cluster health` shows which clock differs. Synchronize it with NTP (`timedatectl set-ntp true`)."
      - alert: RingmainCertificateEnds
        expr: min by (instance) (ringmain_certificate_days_left) <= 14
        labels:
          severity: warning
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value }} days"
          description: "TLS clients will then reject this node. Write a new certificate and key to the `--tls-cert` and `--tls-key` files: the broker reloads them within seconds, without a restart. See docs/security.md#renew-certificates."
      - alert: RingmainCertificateNotRenewed
        expr: max by (instance) (ringmain_certificate_renewal_refused) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot load its new certificate files, and still uses the old certificate"
          description: "Clients are unaffected until the old certificate expires, but a restart will fail. The broker's log names the invalid file and the reason. See docs/security.md#renew-certificates."
      - alert: RingmainTokensRefused
        expr: max by (instance) (ringmain_oidc_keys_missing) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has no keys of the identity provider, and refuses all tokens"
          description: "The node is not ready, so a load balancer may keep all clients away from it. The broker's log says why the keys cannot be loaded. See docs/oidc.md."
      - alert: RingmainUnderReplicated
        expr: sum(ringmain_partitions_under_replicated) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
          description: "Their newest records have fewer replicas than configured, and one more failure may block producers. `ringmain cluster health` on their leaders lists the nodes that are not in the ISR: start those that are down, free space on full disks, and wait for those that are catching up. Do not stop another node until then."
      - alert: RingmainCopiesLeaveOften
        expr: max by (instance) (changes(ringmain_copies_left_sync_total[30m])) > 5
        labels:
          severity: warning
        annotations:
          summary: "The ISR of partitions led by {{ $labels.instance }} shrank {{ $value }} times in 30 minutes"
          description: "Each time, new records temporarily have fewer replicas. Unless you are restarting many nodes, one node keeps failing or has a slow disk or network. `ringmain cluster health` on this host identifies it while it lags; then read its log and run `ringmain tune check --dir DIR` there."
      - alert: RingmainCatchingUp
        expr: sum by (instance) (ringmain_partitions_catching_up) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has been catching up for 30 minutes, currently in {{ $value }} of its partitions"
          description: "The other nodes serve clients. Do not stop any of them until this node is in sync: `ringmain cluster health --wait 600` on its host waits for that. If the number does not fall, check that this node reaches the leaders, and raise `--catch-up-rate` on the other nodes. See docs/configuration.md#broker."
      - alert: RingmainConsumersLag
        expr: sum by (consumergroup, topic) (max by (consumergroup, topic, partition) (kafka_consumergroup_lag)) > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.consumergroup }} has a consumer lag of {{ $value }} records in {{ $labels.topic }}"
          description: "Its consumers receive new records late, and miss any that expire before they are read. `ringmain group explain {{ $labels.consumergroup }}` shows the cause and suggests a fix."
      - alert: RingmainGroupLostRecords
        expr: sum by (group, topic) (max by (group, topic, partition) (ringmain_group_records_lost)) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.group }} has lost {{ $value }} records of {{ $labels.topic }}, which were deleted before it had finished them"
          description: "Retention or DeleteRecords has overtaken it. Raise the topic's retention or add consumers, and then accept the loss with `ringmain group acknowledge {{ $labels.group }}`. See docs/operations.md#lost-records."
      - alert: RingmainQueueJobsOld
        expr: max by (group, topic) (ringmain_queue_oldest_job_age_seconds) > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The oldest job of {{ $labels.group }} in {{ $labels.topic }} is {{ $value | humanizeDuration }} old"
          description: "Its workers are missing, too slow, or keep failing. `ringmain group explain GROUP` shows the cause and suggests a fix."
      - alert: RingmainJobsFailed
        expr: sum by (instance) (increase(ringmain_queue_dead_letters_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Jobs on {{ $labels.instance }} have failed, and wait as dead letters"
          description: "They no longer count as lag. `ringmain group redrive GROUP --dry-run` counts a queue's letters. Once the cause is removed, send them back without --dry-run."
      - alert: RingmainFailedJobsLost
        expr: sum by (instance) (increase(ringmain_queue_records_dropped_total[1h])) > 0
        labels:
          severity: critical
        annotations:
          summary: "Failed jobs on {{ $labels.instance }} cannot be redriven"
          description: "Retention or compaction removed their records before the dead letters were written, or the records could not be decoded. `ringmain group redrive GROUP --dry-run` names them."
      - alert: RingmainDeadLettersDeleted
        expr: max by (instance) (delta(ringmain_dead_letters_deleted[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports that dead letters were deleted"
          description: "Those that were not redriven are lost. `ringmain group redrive GROUP --dry-run` counts them. To keep letters, unset the retention of their topic."
      - alert: RingmainDeadLettersStuck
        expr: sum by (instance) (ringmain_queue_dead_letters_stuck) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot write the dead letters of a queue"
          description: "They stay pending, and stop their partition once they reach its limit of record locks. `ringmain group explain GROUP` shows the cause."
      - alert: RingmainKeyIndexFull
        expr: sum by (instance) (ringmain_key_index_full) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects new keys and schedules"
          description: "Delete keys, or raise --key-index-memory."
      - alert: RingmainKeyIndexFailed
        expr: sum by (instance) (ringmain_key_indexes_failed) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot use a key index"
          description: "Its lookups, key conditions and schedules fail. The broker's log says why."
      - alert: RingmainSchedulesStuck
        expr: sum by (instance) (ringmain_schedule_partitions_stuck) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot deliver due schedules"
          description: "They stay pending. The broker's log names the topic, and `ringmain topic describe TOPIC` the cause."
      - alert: RingmainDiskFull
        expr: max by (instance) (ringmain_disk_full) > 0
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full: it rejects writes until space is freed"
          description: "Producers get errors, unless other nodes with free space can lead its partitions. Reads continue. Check for other files that fill the disk (`df -h`, `df -i`), purge deleted topics (`ringmain topic list --deleted`, `ringmain topic purge NAME`), or reduce retention: `ringmain topic alter NAME --set retention.ms=3600000` keeps the last hour. The broker needs no restart."
      - alert: RingmainDiskFilling
        expr: 1 - ringmain_storage_disk_free_bytes / ringmain_storage_disk_total_bytes > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          description: "Clients are not affected yet, but a full disk rejects writes. Free space or reduce retention: `ringmain topic alter NAME --set retention.ms=86400000` keeps the last day. See docs/operations.md#full-disk."
      - alert: RingmainTierUnavailable
        expr: max by (instance) (ringmain_tier_unavailable) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot use the object store"
          description: "Consumers of old records wait, no backup completes, and tiered topics outgrow their local retention, so the disk may fill. `ringmain tier status` shows the error: check the store, the network and the credentials. Uploads resume without a restart once the store responds."
      - alert: RingmainTierClosed
        expr: max by (instance) (ringmain_tier_closed) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} serves no clients, because its bucket may have a later history"
          description: "`ringmain tier status` says whether it waits for the object store, or for you to choose between --adopt-later-records and `ringmain tier claim`."
      - alert: RingmainTierNotOwner
        expr: max by (instance) (ringmain_tier_not_owner) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot confirm that its cluster owns the tier's prefix, and uploads nothing"
          description: "No backup completes, and tiered topics outgrow their local retention. `ringmain tier status` shows the cause. If a copy of this cluster uses the same prefix, stop the copy and run `ringmain tier claim` on the cluster that you keep."
      - alert: RingmainTierUploadsOverdue
        expr: sum by (instance) (ringmain_tier_overdue_partitions) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is behind with the uploads of {{ $value }} partitions"
          description: "Their local retention and backups wait. `ringmain tier status` shows the backlog and any errors. Records are uploaded only up to the oldest open transaction: `ringmain txn list --open` lists those."
      - alert: RingmainTierObjectsDamaged
        expr: sum by (instance) (increase(ringmain_tier_damaged_reads_total[1h])) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} found missing or corrupt objects in the tier"
          description: "Consumers that reach these records get errors. The broker's log names the objects, and `ringmain backup verify --read` checks the latest backup. Make sure that no lifecycle rule or other program changes the prefix, and restore the objects if the bucket keeps versions."
      - alert: RingmainBucketIncomplete
        expr: max by (instance) (ringmain_tier_missing_ranges) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} finds records missing from the bucket"
          description: "The latest backup cannot be restored whole, or consumers of a tiered topic get errors. `ringmain tier status` names the records, and says whether they are being uploaded again."
      - alert: RingmainPartitionsResuming
        expr: sum by (instance) (ringmain_tier_resuming_partitions) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} have lost their replicas, and wait for their records from the bucket"
          description: "They accept no producers or consumers until then. `ringmain tier status` shows any error of the object store."
      - alert: RingmainRestoreIncomplete
        expr: max by (instance) (ringmain_restore_gaps) > 0
        labels:
          severity: warning
        annotations:
          summary: "The cluster of {{ $labels.instance }} was restored without {{ $value }} ranges of records"
          description: "`ringmain backup gaps` lists them, and its `--acknowledge` ends this alert."
      - alert: RingmainBackupOverdue
        expr: max by (instance) (ringmain_tier_backup_overdue) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has seen no backup for more than three backup intervals"
          description: "A restore would lack everything since the latest backup. `ringmain tier status` shows its time and any errors. A backup also waits for open transactions: `ringmain txn list --open` lists those."
      - alert: RingmainMirrorLagging
        expr: max by (instance) (ringmain_mirror_lag_seconds) > 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A mirror on {{ $labels.instance }} is {{ $value | humanizeDuration }} behind its source"
          description: "A forced promotion would lose the records of that time. This is expected during the first copy. Otherwise `ringmain mirror status` shows the topics and any errors: check the throttle, the network, and open transactions at the source."
      - alert: RingmainMirrorStopped
        expr: sum by (instance) (ringmain_mirror_stopped_partitions) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has stopped mirroring {{ $value }} partitions"
          description: "Their source no longer continues them, and they will not resume. `ringmain mirror status` gives the reason. Save the records that only this cluster has, then delete the topic here: the mirror copies it again. See docs/mirrors.md#stopped-partitions."
      - alert: RingmainMirrorFailing
        expr: sum by (instance) (ringmain_mirror_failing_partitions) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot copy {{ $value }} mirrored partitions"
          description: "They fall behind their source. `ringmain mirror status` shows the error: check the source, the network, and the credentials and permissions of the mirror. Copying resumes without a restart."
      - alert: RingmainMirrorProblems
        expr: max by (instance) (ringmain_mirror_problems) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} problems with mirrors"
          description: "Records, topics, settings, group offsets, ACLs or quotas of the source may be missing here. `ringmain mirror status` lists the problems."
      - alert: RingmainConnectionsNearLimit
        expr: max by (instance) (ringmain_node_connections / ringmain_node_connections_limit) > 0.8 or max by (instance) (ringmain_connections / ringmain_connections_limit) > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is at {{ $value | humanizePercentage }} of its node or shard connection limit"
          description: "At the limit, new clients are rejected, including the command line; the console is exempt from `--connections-max`. `ss -tn` on the host shows where connections come from: look for programs that create a client per request. Otherwise raise `--connections-max` or the open file limit. See docs/configuration.md#connections."
      - alert: RingmainProducersHeldBack
        expr: sum by (instance) (rate(ringmain_produces_held_back_total[5m])) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is applying backpressure: the disk cannot keep up with producers"
          description: "Produce requests wait for up to 5 s and then fail. `ringmain tune check --dir DIR` on its host lists settings that slow the disk down, and how to change them. If it lists none, the load needs a faster disk."
      - alert: RingmainProduceSlow
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(ringmain_produce_request_latency_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The p99 produce latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}"
          description: "Producers that wait for each response slow down. On its host, `ringmain cluster info --stages` breaks the latency down by stage, and `ringmain tune check --dir DIR` lists host settings that add latency and how to change them."
