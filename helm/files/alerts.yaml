# Alert rules for `rule_files` in Prometheus.
#
# The rules select targets with job="weir". If your job has another name, replace it everywhere:
#   sed -i 's/job="weir"/job="my-kafka"/g' alerts.yaml
#
# Severities: critical needs immediate action, warning needs action within a day.
groups:
  - name: weir
    rules:
      - alert: ClusterDown # no other alert can report the cluster's state then
        expr: max by (namespace, job) (up{job="weir"}) == 0 or absent(up{job="weir"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No node of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} responds to Prometheus.
          description: >-
            All nodes are down, or Prometheus has no matching targets. Check a node with `curl http://NODE:9644/readyz`
            and `weir broker list`. If the cluster is healthy, compare `weir.http.address` and the job name with the
            Prometheus configuration.

      - alert: NodeDown
        expr: up{job="weir"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The node {{ $labels.instance }} of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} does not respond.
          description: >-
            Other brokers lead its partitions, but each partition has one replica fewer. `weir broker list` shows
            whether the cluster also considers the node down. Restart it. If it cannot start, the last line of its log
            gives the reason.

      - alert: NodeRestarts # outages that are too short for NodeDown
        expr: changes(process_start_time_seconds{job="weir"}[30m]) > 2
        labels:
          severity: warning
        annotations:
          summary: The node {{ $labels.instance }} of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} has started {{ $value }} times in half an hour.
          description: >-
            The node keeps exiting, and systemd or Kubernetes restarts it. Check its log for the reason. If the log
            shows none, the out-of-memory killer may have stopped it.

      - alert: PartitionsWithoutLeader
        expr: max by (namespace, job) (kafka_controller_kafkacontroller_offlinepartitionscount{job="weir"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Partitions of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} have no leader: {{ $value }}.'
          description: >-
            Clients cannot write or read these partitions, because no in-sync replica is online. `weir partition list
            --unavailable` lists them and their brokers. Start one of these brokers. Only if none can be recovered, run
            `weir partition elect unclean TOPIC:PARTITION`, which elects any replica and can lose records.

      - alert: WritesRefused
        expr: sum by (namespace, job) (kafka_server_replicamanager_underminisrpartitioncount{job="weir"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'Partitions of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} reject writes with acks=all: {{ $value }}.'
          description: >-
            Fewer than min.insync.replicas replicas are in sync, so producers get NOT_ENOUGH_REPLICAS. `weir partition
            list --under-min-isr` lists the partitions and their brokers. Start the missing brokers.

      - alert: ReplicasNotInSync
        expr: sum by (namespace, job) (kafka_server_replicamanager_underreplicatedpartitions{job="weir"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Partitions of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} have replicas that are not in sync: {{ $value }}.'
          description: >-
            A broker is down, has lost a disk, or cannot keep up. Find the partitions with `weir partition list
            --under-replicated` and the broker with `weir broker list`.

      - alert: NoActiveController
        expr: sum by (namespace, job) (kafka_controller_kafkacontroller_activecontrollercount{job="weir"}) != 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} has {{ $value }} active controllers instead of one.'
          description: >-
            Without an active controller, clients continue to use the current leaders, but the cluster cannot elect
            leaders or create anything. `weir cluster quorum` shows the controllers. Start them until a majority is
            running.

      - alert: BrokerFenced
        expr: max by (namespace, job) (kafka_controller_kafkacontroller_fencedbrokercount{job="weir"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Brokers of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} are fenced: {{ $value }}.'
          description: >-
            The controllers receive no heartbeats from these brokers, and clients do not use them. Find them with `weir
            broker list`. Start them, or check that they can reach the controllers. If a broker is lost, `weir cluster
            balancer` shows when its replicas are replaced, and `weir broker drain ID --execute` replaces them now.
            Afterwards, run `weir broker unregister ID`.

      - alert: HealingBlocked
        expr: max by (namespace, job) (weir_balancer_healing_blocked{job="weir"}) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'The balancer of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} cannot heal the cluster.'
          description: >-
            Replicas are lost or a disk is filling up, and the balancer cannot or may not move them. `weir cluster
            balancer` names the obstacle, such as a missing rack or a lack of disk space.

      - alert: RackPlacementBroken
        expr: max by (namespace, job) (weir_balancer_rack_violations{job="weir"}) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'Partitions of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} are in too few racks: {{ $value }}.'
          description: >-
            The loss of one rack can stop their writes. `weir cluster balancer` shows why the replicas have not moved,
            and `weir cluster rebalance` plans the repair.

      - alert: BrokersSkewed
        expr: max by (namespace, job) (weir_balancer_skew_percent{job="weir"}) > 50
        for: 6h
        labels:
          severity: warning
        annotations:
          summary: 'A broker of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} is {{ $value }} % away from its share of the load.'
          description: >-
            Run `weir cluster rebalance`, or set weir.balancer.mode=balance. If one partition causes the skew, give its
            topic more partitions or better keys.

      - alert: BrokerSlow
        expr: max by (namespace, job) (weir_balancer_slow_brokers{job="weir"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: 'A broker of {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }} is much slower than the others.'
          description: >-
            Other brokers lead its partitions until it recovers. `weir cluster balancer` names it. Check its disks, its
            CPU and its network.

      - alert: ReplicationBypassesBucket
        expr: >-
          sum by (namespace, job, instance) (rate(weir_replication_bytes_total{job="weir",path="fallback"}[5m]))
          > 0.2 * sum by (namespace, job, instance) (rate(weir_replication_bytes_total{job="weir"}[5m]))
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} replicates over the network instead of through the bucket.'
          description: >-
            Records are safe, but they cross zones. The store is slow or unavailable, or the broker lacks a permission.
            Check its log. For a store that is always slow, raise weir.replication.bucket.timeout.ms.

      - alert: DiskDamagesRecords
        expr: weir_log_dir_damage_found_total{job="weir"} > 0
        labels:
          severity: warning
        annotations:
          summary: The log directory {{ $labels.logDirectory }} on {{ $labels.instance }} has damaged records.
          description: >-
            The broker repairs them from another replica or the bucket. Check the disk, and look for more damage with
            `weir partition verify`. The alert ends when the node restarts.

      - alert: DamagedRecordsNotRepaired
        expr: weir_log_dir_damaged_ranges{job="weir"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Records in {{ $labels.logDirectory }} on {{ $labels.instance }} are damaged and not repaired.
          description: >-
            Consumers stop at them. `weir partition verify` lists the offsets. Start any stopped replica, or give the
            offsets up with `weir partition discard-damaged`.

      - alert: StrayLogs
        expr: weir_log_dir_stray_bytes{job="weir"} > 0
        labels:
          severity: warning
        annotations:
          summary: Records in {{ $labels.logDirectory }} on {{ $labels.instance }} were set aside.
          description: >-
            No partition serves them, and they may be the only copy. `weir storage stray list` shows them. Adopt or
            discard them with `weir storage stray`.

      - alert: PartitionCopiesDiffer
        expr: weir_log_dir_differing_ranges{job="weir"} > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Replicas in {{ $labels.logDirectory }} on {{ $labels.instance }} differ from another copy.
          description: >-
            Consumers may get other records after a leader election. `weir partition verify` lists the offsets and the
            other replica or the object in the bucket. The alert ends when a comparison finds no difference.

      - alert: LogDirectoryStalled
        expr: max_over_time(weir_log_dir_stalled{job="weir"}[5m]) == 1
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.logDirectory }} on {{ $labels.instance }} has stopped responding.
          description: >-
            Other in-sync replicas lead its partitions; partitions without one are unavailable. Check the disk or the
            mount. The replicas catch up when it responds again.

      - alert: RetentionPaused
        expr: weir_retention_paused{job="weir"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Retention is paused on {{ $labels.instance }} ({{ $labels.reason }}).
          description: >-
            The broker has a new disk, and the other brokers have not confirmed its clock. Start the brokers that are
            down or run `weir broker unregister ID`, and check the time synchronization.

      - alert: LogDirectoryFailed
        expr: kafka_log_logmanager_logdirectoryoffline{job="weir"} == 1
        labels:
          severity: warning
        annotations:
          summary: The log directory {{ $labels.logDirectory }} on {{ $labels.instance }} has failed.
          description: >-
            Other brokers lead its partitions. `weir cluster log-dirs` shows the failure. Repair or replace the disk and
            restart the node, which then copies the replicas again.

      - alert: DiskNearlyFull
        expr: weir_log_dir_full_seconds{job="weir"} < 3600
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The disk of {{ $labels.logDirectory }} on {{ $labels.instance }} will be full in {{ $value | humanizeDuration }}.
          description: &disk >-
            While the disk is full, producers get errors. `weir cluster log-dirs` shows every directory, and
            `--partitions` adds its partitions. Free space with `weir config set topic TOPIC retention.ms=...` or `weir
            topic delete-records TOPIC --before latest`, or move replicas with `weir cluster rebalance --execute`.

      - alert: DiskNearlyFull
        expr: weir_log_dir_free_bytes{job="weir"} / weir_log_dir_size_bytes{job="weir"} < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.logDirectory }} on {{ $labels.instance }} has only {{ $value | humanizePercentage }} left.
          description: *disk

      - alert: DiskNearlyOutOfInodes
        expr: weir_log_dir_free_inodes{job="weir"} / weir_log_dir_inodes{job="weir"} < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.logDirectory }} on {{ $labels.instance }} has only {{ $value | humanizePercentage }} of its inodes left.
          description: >-
            Without inodes, producers get errors although bytes are free. Each segment needs about four. Expand the
            volume, lower the retention, or raise `segment.ms` and `segment.bytes` of topics with many small segments.

      - alert: VolumeDoesNotGrow
        expr: weir_log_dir_cannot_grow{job="weir"} == 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The volume of {{ $labels.logDirectory }} on {{ $labels.instance }} needs more space but cannot be expanded.
          description: >-
            `weir storage autoscaling` shows the reason, and `weir storage autoscaling --history` lists the attempts.

      - alert: MirrorStopped
        expr: weir_mirror_stopped{job="weir"} == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Mirror {{ $labels.mirror }} has stopped copying {{ $labels.topic }}-{{ $labels.partition }}.
          description: >-
            The source does not have the next records to copy. `weir mirror describe {{ $labels.mirror }}` shows the
            offsets and the possible actions.

      - alert: MirrorBehind
        expr: max by (namespace, job, mirror) (weir_mirror_possible_loss_seconds{job="weir"}) > 60
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Mirror {{ $labels.mirror }} may lack more than a minute of records.
          description: >-
            They are lost if its source is lost now. `weir mirror describe {{ $labels.mirror }}` shows the cause.

      - alert: MirrorIncomplete
        expr: max by (namespace, job, mirror) (weir_mirror_incomplete{job="weir"}) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Mirror {{ $labels.mirror }} does not copy some topics, objects or group offsets.
          description: >-
            `weir mirror describe {{ $labels.mirror }}` names them, with the reasons.

      - alert: PairUnconfirmed
        expr: max by (namespace, job, mirror) (weir_pair_unconfirmed{job="weir"}) == 1
        labels:
          severity: critical
        annotations:
          summary: The primary has started and accepts writes without a response of its partner.
          description: >-
            If the partner was promoted, both clusters accept writes. Check it with `weir mirror list`.

      - alert: PairPartnerSilent
        expr: min by (namespace, job, mirror) (weir_pair_partner_silent_seconds{job="weir"}) > 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: No broker reaches the other cluster of pair {{ $labels.mirror }}.
          description: >-
            `weir mirror list` shows the error. Fail-over is never automatic.

      - alert: PairWithoutRole
        expr: max by (namespace, job, mirror, state) (weir_pair_state{job="weir",state!~"primary|standby"}) == 1
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: This cluster of a pair is in state {{ $labels.state }}, and neither accepts writes nor copies.
          description: >-
            A deposed cluster needs `weir mirror rejoin`, and a waiting one its partner. Repeat an interrupted command.

      - alert: DeliveryStopped
        expr: max by (namespace, job, delivery) (weir_delivery_state{job="weir",state=~"stopped|waiting"}) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Delivery {{ $labels.delivery }} has stopped or has no worker.
          description: >-
            `weir delivery describe {{ $labels.delivery }}` shows the reason. The delivery continues by itself when it
            is fixed.

      - alert: DeliveryBehind # 15 minutes after its interval; adjust the threshold as needed
        expr: >-
          max by (namespace, job, delivery) (weir_delivery_oldest_undelivered_age_seconds{job="weir"})
          > max by (namespace, job, delivery) (weir_delivery_interval_seconds{job="weir"}) + 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The oldest undelivered record of {{ $labels.delivery }} is {{ $value | humanizeDuration }} old.
          description: >-
            The destination is unavailable, or the delivery is slow or paused. `weir delivery describe
            {{ $labels.delivery }}` shows the last error and the rate. Retention waits for it only for
            weir.delivery.retention.hold.ms.

      - alert: DeliveryHasDeadLetters
        expr: >-
          max by (namespace, job, delivery) (increase(weir_delivery_dead_letters_total{job="weir"}[1h])) > 0
          or (max by (namespace, job, delivery) (weir_delivery_dead_letters_total{job="weir"}) > 0
          unless max by (namespace, job, delivery) (weir_delivery_dead_letters_total{job="weir"} offset 1h))
        labels:
          severity: warning
        annotations:
          summary: Delivery {{ $labels.delivery }} has rejected records in the last hour.
          description: >-
            They are in its dead-letter topic, with the reason in a header. `weir delivery describe
            {{ $labels.delivery }}` names the topic, and `weir delivery resend {{ $labels.delivery }}` sends them again.

      - alert: DeliveryDeadLettersWait
        expr: max by (namespace, job, delivery) (weir_delivery_waiting_dead_letters{job="weir"}) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: Delivery {{ $labels.delivery }} has {{ $value }} dead letters that were not handled.
          description: >-
            `weir delivery resend {{ $labels.delivery }}` sends them again, and `weir delivery dismiss
            {{ $labels.delivery }}` marks them as handled.

      - alert: DeliveryRejectsMostRecords
        expr: max by (namespace, job, delivery) (weir_delivery_mostly_rejected{job="weir"}) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Delivery {{ $labels.delivery }} has rejected most records of a batch.
          description: >-
            The records or the destination may have changed. `weir delivery describe {{ $labels.delivery }}` shows the
            reason.

      - alert: DeliveryMaintenanceFails
        expr: max by (namespace, job, delivery) (weir_delivery_maintenance_failing{job="weir"}) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Delivery {{ $labels.delivery }} cannot maintain its table.
          description: >-
            Records are still delivered, but small files and snapshots accumulate. `weir delivery describe
            {{ $labels.delivery }}` shows the reason.

      - alert: DeliveryLostRecords
        expr: >-
          max by (namespace, job, delivery) (increase(weir_delivery_lost_offsets_total{job="weir"}[1h])) > 0
          or (max by (namespace, job, delivery) (weir_delivery_lost_offsets_total{job="weir"}) > 0
          unless max by (namespace, job, delivery) (weir_delivery_lost_offsets_total{job="weir"} offset 1h))
        labels:
          severity: critical
        annotations:
          summary: Records were deleted before {{ $labels.delivery }} had delivered them.
          description: >-
            `weir delivery describe {{ $labels.delivery }}` lists their offsets. If the topic is tiered, `weir topic
            restore TOPIC --expired --as NAME` brings them back within the grace period.

      - alert: TieredStorageFails
        expr: sum by (namespace, job, instance) (weir_remote_failing_partitions{job="weir",topic=""}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'Partitions on {{ $labels.instance }} cannot use the object store: {{ $value }}.'
          description: >-
            Their segments stay on disk, and their old records may be unreadable. `weir topic describe` shows the error
            and the setting to check.

      - alert: TieredRecordsSetAside
        expr: sum by (namespace, job, topic) (weir_remote_set_aside_bytes{job="weir",topic!=""}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The object store has {{ $value | humanize1024 }}B of {{ $labels.topic }} that consumers cannot read.'
          description: >-
            A leader lacks these records, after an unclean election or a restore of old disks. `weir topic set-aside`
            lists them. Restore them with `weir topic restore {{ $labels.topic }} --set-aside --as NAME`. The alert ends
            after `weir topic set-aside {{ $labels.topic }} --discard`, which deletes them.

      - alert: RecordsOnlyOnDisks # for topics with weir.remote.copy.max.delay.ms
        expr: >-
          max by (namespace, job, topic) (weir_remote_uncopied_age_seconds{job="weir",topic!=""})
          > max by (namespace, job, topic) (weir_remote_uncopied_age_limit_seconds{job="weir"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Records of {{ $labels.topic }} have been only on disks for {{ $value | humanizeDuration }}.'
          description: >-
            A restore from the object store would lack them. `weir topic describe {{ $labels.topic }}` shows any error.
            An open transaction also stops the copy: see `weir transaction find-hanging --all --topic
            {{ $labels.topic }}`.

      - alert: BackupIsOld # raise the limit if weir.remote.backup.interval.ms is above five minutes
        expr: max by (namespace, job, instance) (weir_remote_backup_age_seconds{job="weir"}) > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The last backup of {{ $labels.instance }} is {{ $value | humanizeDuration }} old.'
          description: >-
            A restore would lack the changes of topics, settings and offsets since then. The log of the broker has the
            reason, in a line with `cannot back up`.

      - alert: ObjectStoreRequestsFail # also covers reads and backups
        expr: >-
          sum by (namespace, job, instance) (rate(weir_remote_request_failures_total{job="weir"}[10m]))
          / sum by (namespace, job, instance) (rate(weir_remote_requests_total{job="weir"}[10m])) > 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: '{{ $value | humanizePercentage }} of the requests from {{ $labels.instance }} to the object store fail.'
          description: >-
            The node logs the errors. Check the credentials, the network, and the rate limits of the store.

      - alert: TieredCopyFallsBehind # exclude topics that set remote.copy.lag.* or remote.log.copy.disable
        expr: >-
          sum by (namespace, job, topic) (kafka_server_brokertopicmetrics_remotecopylagbytes{job="weir",topic!=""})
          > sum by (namespace, job, topic) (kafka_server_brokertopicmetrics_remotecopylagbytes{job="weir",topic!=""} offset 1h)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: 'Segments of {{ $labels.topic }} are written faster than they are copied. Backlog: {{ $value | humanize1024 }}B.'
          description: >-
            Segments stay on disk until they are in the object store. `weir topic describe {{ $labels.topic }}` shows the
            backlog of each partition and any error. An open transaction also stops the copy: see `weir transaction
            find-hanging --all --topic {{ $labels.topic }}`.

      - alert: CompactionStuck
        expr: sum by (namespace, job, instance) (kafka_log_logcleanermanager_uncleanable_partitions_count{job="weir"}) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: 'Logs on {{ $labels.instance }} cannot be compacted: {{ $value }}.'
          description: >-
            These logs keep growing. The node logs the partition and the reason: a corrupt segment, or more keys than
            fit in the cleaner's buffer. A larger buffer takes effect immediately: `weir config set broker default
            log.cleaner.dedupe.buffer.size=BYTES`.

      - alert: CertificateExpires
        expr: weir_certificate_not_after_seconds{job="weir"} - time() < 30 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The certificate of {{ $labels.subject }} on {{ $labels.instance }} expires soon. Time left: {{ $value | humanizeDuration }}.'
          description: &certificate >-
            The certificate is in the {{ $labels.store }} of the listener {{ $labels.listener }}. After it expires,
            clients and other nodes reject connections. Replace the file; nodes reload it within 10 seconds, without a
            restart. If `weir security init` created the authority, `weir security certificate` issues a new
            certificate. Remove authorities that are no longer needed from the truststore.

      - alert: CertificateExpires
        expr: weir_certificate_not_after_seconds{job="weir",store="keystore"} - time() < 3 * 86400
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'The certificate of {{ $labels.subject }} on {{ $labels.instance }} is about to expire. Time left: {{ $value | humanizeDuration }}.'
          description: *certificate

      - alert: OpenFilesNearLimit
        expr: process_open_fds{job="weir"} / process_max_fds{job="weir"} > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The node {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open file limit.
          description: >-
            At the limit, requests fail and new connections are refused. Raise LimitNOFILE of the service (`ulimit -n`) and restart the node, or spread
            partitions with `weir cluster rebalance --execute`.

      - alert: SlowProduce
        expr: kafka_network_requestmetrics_totaltimems{job="weir",request="Produce",quantile="0.99"} > 500
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The p99 latency of produce requests is {{ $value | printf "%.0f" }} ms on {{ $labels.instance }}.
          description: >-
            The request time metrics show whether the node waits for followers or for its own disk and CPU. `weir
            partition list --under-replicated` and `weir broker list` show lagging followers.

      - alert: TransactionBlocksConsumers # raise the threshold above your longest checkpoint or commit interval
        expr: max by (namespace, job, topic) (weir_transaction_blocking_seconds{job="weir"}) > 300
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A transaction has blocked read_committed consumers of {{ $labels.topic }} for {{ $value | humanizeDuration }}.
          description: >-
            `weir transaction find-hanging --all --topic {{ $labels.topic }}` shows its transactional id. Check that
            application. The coordinator aborts the transaction when its time-out expires.

      - alert: TransactionHanging
        expr: kafka_server_replicamanager_partitionswithlatetransactionscount{job="weir"} > 0
        for: 2m # the leader first tries to end the transaction itself
        labels:
          severity: critical
        annotations:
          summary: The node {{ $labels.instance }} leads {{ $value }} partitions with a transaction that has outlived every time-out.
          description: >-
            Compaction and read_committed consumers of these partitions have stopped. `weir transaction find-hanging`
            shows the transaction or reports that its coordinator is offline. `weir transaction abort` ends it.

      - alert: ConsumerBehind # five minutes; adjust the threshold as needed
        expr: max by (namespace, job, consumergroup, topic) (weir_consumergroup_lag_seconds{job="weir",consumergroup!~"weir[.]delivery[.].*"}) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}.
          description: >-
            This is the age of the group's oldest unread record. `weir group lag GROUP --why` explains the problem of
            each partition, and `weir group describe GROUP --members` shows the assigned consumers. Delete an unused
            group with `weir group delete GROUP`.

      - alert: ConsumerLosesData
        expr: max by (namespace, job, consumergroup) (weir_consumergroup_verdict{job="weir",verdict="losing-data"}) == 1
        labels:
          severity: critical
        annotations:
          summary: The group {{ $labels.consumergroup }} is losing unread records.
          description: >-
            Retention has deleted unread records, or will delete them within an hour. `weir group lag GROUP --why` lists
            the partitions. To gain time, increase the retention with `weir config set topic TOPIC retention.ms=...`.
            Delete an unused group with `weir group delete GROUP`.

      - alert: ConsumersNotShown
        expr: sum by (namespace, job, instance) (weir_consumergroup_omitted_offsets{job="weir"}) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Alerts do not cover all consumer groups of {{ $labels.instance }}.
          description: >-
            The node omits {{ $value }} committed offsets from its metrics because of the response limit. `weir group
            lag` shows all groups. Delete unused groups with `weir group delete GROUP`.
