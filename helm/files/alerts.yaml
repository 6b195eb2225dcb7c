# Alert rules for `rule_files` in Prometheus.
#
# The rules select targets with job="weir". If your job has another name, replace it everywhere:
#   sed -i 's/job="weir"/job="my-kafka"/g' alerts.yaml
#
# Severities: critical needs immediate action, warning needs action within a day.
#
# Nodes find their problems themselves, and export them as weir_problems. The first rules cover what no node can report.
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

      # The rest is written by `make settings`, from protocol/src/problems/kinds.rs.

      - alert: NoActiveController
        expr: >-
          max by (namespace, job) (weir_problems{job="weir",problem="NoActiveController",severity="critical"}) unless on
          (namespace, job) kafka_controller_kafkacontroller_activecontrollercount{job="weir"} == 1 or sum by (namespace,
          job) (kafka_controller_kafkacontroller_activecontrollercount{job="weir"}) > 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            No controller is reachable in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Start controllers until a majority is running. Until then, clients use the current leaders, but the cluster
            cannot elect leaders or change topics. See `weir cluster quorum`.

      - alert: PartitionsWithoutLeader
        expr: >-
          max by (namespace, job) (weir_problems{job="weir",problem="PartitionsWithoutLeader",severity="critical"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            Partitions have no leader in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Clients cannot write or read them. Start a broker that has an in-sync replica. Only if none can be
            recovered, run `weir partition elect unclean TOPIC:PARTITION`, which can lose records. See `weir partition
            list --unavailable`.

      - alert: WritesRefused
        expr: >-
          max by (namespace, job) (weir_problems{job="weir",problem="WritesRefused",severity="critical"})
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            Partitions reject writes with acks=all in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Too few replicas are in sync. Start the missing brokers. If they run, check that they can reach the leader,
            and that their disks respond. See `weir partition list --under-min-isr`.

      - alert: LogDirectoryFailed
        expr: >-
          weir_problems{job="weir",problem="LogDirectoryFailed",severity="warning"}
        labels:
          severity: warning
        annotations:
          summary: >-
            Log directories are offline: {{ $labels.logDirectory }} on {{ $labels.instance }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Other brokers lead their partitions. Repair or replace the disk, then restart the broker. Its log names the
            error. See `weir cluster log-dirs`.

      - alert: DiskFull
        expr: >-
          weir_problems{job="weir",problem="DiskFull",severity="critical"}
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            Disks are full and reject writes: {{ $labels.logDirectory }} on {{ $labels.instance }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Expand the volume, remove other files from it, or shorten the retention with `weir config set topic TOPIC
            retention.ms=MS`. See `weir cluster log-dirs --partitions`.

      - alert: BrokerFenced
        expr: >-
          max by (namespace, job, broker) (weir_problems{job="weir",problem="BrokerFenced",severity="warning"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            Nodes are down: {{ $labels.broker }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Start the node, or check that it can reach the controllers. If it is lost, start a new node with the same id
            and an empty disk. That restores its replicas and its vote. Or remove a broker without replicas with `weir
            broker unregister ID`. See `weir broker list`.

      - alert: ReplicasNotInSync
        expr: >-
          max by (namespace, job) (weir_problems{job="weir",problem="ReplicasNotInSync",severity="warning"})
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            Replicas are not in sync in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Replicas catch up when their broker runs. If it does, check its disk, network and replication throttle. See
            `weir partition list --under-replicated`.

      - alert: DiskFillsUp
        expr: >-
          weir_problems{job="weir",problem="DiskFillsUp",severity="warning"}
        for: 60m
        labels:
          severity: warning
        annotations:
          summary: >-
            Disks will be full within a day: {{ $labels.logDirectory }} on {{ $labels.instance }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Expand the volume, shorten the retention of large topics, or move replicas with `weir cluster rebalance
            --execute`. See `weir storage autoscaling`.

      - alert: CertificateExpires
        expr: >-
          weir_problems{job="weir",problem="CertificateExpires",severity="warning"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            Certificates need renewal: {{ $labels.subject }}, {{ $labels.listener }}, {{ $labels.store }} on {{
            $labels.instance }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Replace the certificate's file within 30 days. Nodes load it without a restart. Remove authorities that are
            no longer needed from the truststore. See `weir security certificate --help`.

      - alert: MirrorSourceUnreachable
        expr: >-
          max by (namespace, job, mirror)
          (weir_problems{job="weir",problem="MirrorSourceUnreachable",severity="warning"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            Mirrors cannot read their source: {{ $labels.mirror }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{
            $labels.job }}.
          description: >-
            Check the address and the credentials of the source cluster. See `weir mirror describe {{ $labels.mirror
            }}`.

      - alert: TransactionBlocksConsumers
        expr: >-
          max by (namespace, job, topic)
          (weir_problems{job="weir",problem="TransactionBlocksConsumers",severity="warning"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            Open transactions block readers: {{ $labels.topic }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{
            $labels.job }}.
          description: >-
            Consumers with read_committed wait until the transaction ends or times out. Check its application, and abort
            it if its producer will not return. See `weir transaction find-hanging --all --topic={{ $labels.topic }}`.

      - alert: ConsumerBehind
        expr: >-
          max by (namespace, job, consumergroup, topic)
          (weir_problems{job="weir",problem="ConsumerBehind",severity="warning"})
        for: 9m
        labels:
          severity: warning
        annotations:
          summary: >-
            Groups do not keep up: {{ $labels.consumergroup }}, {{ $labels.topic }} in {{ with $labels.namespace }}{{ .
            }}/{{ end }}{{ $labels.job }}.
          description: >-
            Start, fix or add consumers. Delete an unused group with `weir group delete GROUP`. See `weir group lag
            --why GROUP`.

      - alert: TieredStorageFails
        expr: >-
          weir_problems{job="weir",problem="TieredStorageFails",severity="warning"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            Tiered storage fails on {{ $labels.instance }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{
            $labels.job }}.
          description: >-
            Fix the cause that the error names. Brokers retry, and keep segments on their disks until they are copied.
            Older records may be unreadable until then. See `weir topic describe TOPIC`.

      - alert: ControllerMissing
        expr: >-
          max by (namespace, job, controller) (weir_problems{job="weir",problem="ControllerMissing",severity="warning"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            Controllers are offline: {{ $labels.controller }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{
            $labels.job }}.
          description: >-
            The quorum survives one failure fewer. Start the controller. If it is lost, start a new node with the same
            id and an empty disk, which gets its vote. See `weir cluster quorum`.

      - alert: LogDirectoryStalled
        expr: >-
          max_over_time(weir_problems{job="weir",problem="LogDirectoryStalled",severity="warning"}[5m])
        labels:
          severity: warning
        annotations:
          summary: >-
            Disks do not respond: {{ $labels.logDirectory }} on {{ $labels.instance }} in {{ with $labels.namespace }}{{
            . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Other in-sync replicas lead their partitions, if there are any. Check the disk or the mount. The replicas
            catch up when it responds again. See `weir cluster log-dirs`.

      - alert: DiskNearlyFull
        expr: >-
          weir_problems{job="weir",problem="DiskNearlyFull",severity="critical"}
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            Disks will be full within an hour: {{ $labels.logDirectory }} on {{ $labels.instance }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Expand the volume, shorten the retention with `weir config set topic TOPIC retention.ms=MS`, or move
            replicas with `weir cluster rebalance --execute`. See `weir cluster log-dirs --partitions`.

      - alert: DiskNearlyFull
        expr: >-
          weir_problems{job="weir",problem="DiskNearlyFull",severity="warning"}
        labels:
          severity: warning
        annotations:
          summary: >-
            Disks have less than a tenth left: {{ $labels.logDirectory }} on {{ $labels.instance }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Expand the volume, shorten the retention with `weir config set topic TOPIC retention.ms=MS`, or move
            replicas with `weir cluster rebalance --execute`. See `weir cluster log-dirs --partitions`.

      - alert: DiskNearlyOutOfInodes
        expr: >-
          weir_problems{job="weir",problem="DiskNearlyOutOfInodes",severity="warning"}
        labels:
          severity: warning
        annotations:
          summary: >-
            Disks have less than a tenth of their inodes left: {{ $labels.logDirectory }} on {{ $labels.instance }} in
            {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Each segment needs about four. Expand the volume, shorten the retention, or raise segment.ms and
            segment.bytes of topics with many small segments. See `weir cluster log-dirs --partitions`.

      - alert: VolumeDoesNotGrow
        expr: >-
          weir_problems{job="weir",problem="VolumeDoesNotGrow",severity="warning"}
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: >-
            Volumes need more space but cannot be expanded: {{ $labels.logDirectory }} on {{ $labels.instance }} in {{
            with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Fix the cause. The broker tries again after five minutes. `weir storage autoscaling --history` lists its
            attempts. See `weir storage autoscaling`.

      - alert: DiskDamagesRecords
        expr: >-
          weir_problems{job="weir",problem="DiskDamagesRecords",severity="warning"}
        labels:
          severity: warning
        annotations:
          summary: >-
            Disks have damaged records: {{ $labels.logDirectory }} on {{ $labels.instance }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            The broker repairs them from another replica or the bucket. Check the disk, and look for more damage. This
            problem ends when the node restarts. See `weir partition verify`.

      - alert: DamagedRecordsNotRepaired
        expr: >-
          weir_problems{job="weir",problem="DamagedRecordsNotRepaired",severity="critical"}
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            Damaged records are not repaired: {{ $labels.logDirectory }} on {{ $labels.instance }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Consumers stop at them. Start any stopped replica, or give the offsets up with `weir partition
            discard-damaged TOPIC:PARTITION --execute`. See `weir partition verify`.

      - alert: PartitionCopiesDiffer
        expr: >-
          weir_problems{job="weir",problem="PartitionCopiesDiffer",severity="critical"}
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            Replicas differ from another copy: {{ $labels.logDirectory }} on {{ $labels.instance }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Consumers may get other records after a leader election. Replace the wrong copy. This problem ends when a
            comparison finds no difference. See `weir partition verify`.

      - alert: StrayLogs
        expr: >-
          weir_problems{job="weir",problem="StrayLogs",severity="warning"}
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: >-
            Records were set aside: {{ $labels.logDirectory }} on {{ $labels.instance }} in {{ with $labels.namespace
            }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            No partition serves them, and they may be the only copy. Run `weir storage stray adopt LOG --execute` or
            `weir storage stray discard LOG --execute`. See `weir storage stray list`.

      - alert: RetentionPaused
        expr: >-
          weir_problems{job="weir",problem="RetentionPaused",severity="warning"}
        labels:
          severity: warning
        annotations:
          summary: >-
            Retention is paused: {{ $labels.reason }} on {{ $labels.instance }} in {{ with $labels.namespace }}{{ .
            }}/{{ end }}{{ $labels.job }}.
          description: >-
            The broker has a new disk, and the others have not confirmed its clock. Start the brokers that are down or
            run `weir broker unregister ID`, and check the time synchronization. See `weir broker list`.

      - alert: CompactionStuck
        expr: >-
          weir_problems{job="weir",problem="CompactionStuck",severity="warning"}
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: >-
            Logs cannot be compacted on {{ $labels.instance }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{
            $labels.job }}.
          description: >-
            They keep growing. The node logs the reason: a corrupt segment, or more keys than fit in the cleaner's
            buffer. For the latter, run `weir config set broker default log.cleaner.dedupe.buffer.size=BYTES`. See `weir
            cluster log-dirs --partitions`.

      - alert: HealingBlocked
        expr: >-
          max by (namespace, job) (weir_problems{job="weir",problem="HealingBlocked",severity="critical"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            The balancer cannot heal the cluster in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Replicas are lost or a disk is filling up. Remove the obstacle, such as a missing broker or a lack of disk
            space. The balancer then continues by itself. See `weir cluster balancer`.

      - alert: RackPlacementBroken
        expr: >-
          max by (namespace, job) (weir_problems{job="weir",problem="RackPlacementBroken",severity="warning"})
        labels:
          severity: warning
        annotations:
          summary: >-
            Partitions are in too few racks in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            The loss of one rack can stop their writes. Add a broker or disk space in the rack that lacks them. `weir
            cluster rebalance` plans the repair. See `weir cluster balancer`.

      - alert: BrokersSkewed
        expr: >-
          max by (namespace, job) (weir_problems{job="weir",problem="BrokersSkewed",severity="warning"})
        labels:
          severity: warning
        annotations:
          summary: >-
            A broker is far from its share of the load in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job
            }}.
          description: >-
            Run `weir cluster rebalance --execute`, or set weir.balancer.mode=balance. If one partition causes the skew,
            give its topic more partitions or better keys. See `weir cluster balancer`.

      - alert: BrokerSlow
        expr: >-
          max by (namespace, job) (weir_problems{job="weir",problem="BrokerSlow",severity="warning"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            A broker is much slower than the others in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Other brokers lead its partitions until it recovers. Check its disks, its CPU and its network. See `weir
            cluster balancer`.

      - alert: ConsumerLosesData
        expr: >-
          max by (namespace, job, consumergroup)
          (max_over_time(weir_problems{job="weir",problem="ConsumerLosesData",severity="critical"}[2m]))
        labels:
          severity: critical
        annotations:
          summary: >-
            Groups are losing unread records: {{ $labels.consumergroup }} in {{ with $labels.namespace }}{{ . }}/{{ end
            }}{{ $labels.job }}.
          description: >-
            Retention has deleted them, or will within an hour. Start or speed up the consumers. To gain time, run `weir
            config set topic TOPIC retention.ms=MS`. Delete an unused group with `weir group delete GROUP`. See `weir
            group lag --why GROUP`.

      - alert: ConsumersNotShown
        expr: >-
          weir_problems{job="weir",problem="ConsumersNotShown",severity="warning"}
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: >-
            Alerts do not cover all groups on {{ $labels.instance }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{
            $labels.job }}.
          description: >-
            The broker has more committed offsets than it measures. Delete unused groups with `weir group delete GROUP`.
            See `weir group lag`.

      - alert: TransactionHanging
        expr: >-
          weir_problems{job="weir",problem="TransactionHanging",severity="critical"}
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: >-
            Transactions have outlived every time-out on {{ $labels.instance }} in {{ with $labels.namespace }}{{ .
            }}/{{ end }}{{ $labels.job }}.
          description: >-
            Compaction and read_committed consumers of their partitions have stopped. Start the coordinator if it is
            offline, or end the transaction with `weir transaction abort`. See `weir transaction find-hanging`.

      - alert: CertificateExpires
        expr: >-
          weir_problems{job="weir",problem="CertificateExpires",severity="critical"}
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            Certificates of nodes expire within three days: {{ $labels.subject }}, {{ $labels.listener }}, {{
            $labels.store }} on {{ $labels.instance }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job
            }}.
          description: >-
            Clients and other nodes will reject the connections. Replace the certificate's file. Nodes load it without a
            restart. See `weir security certificate --help`.

      - alert: OpenFilesNearLimit
        expr: >-
          weir_problems{job="weir",problem="OpenFilesNearLimit",severity="warning"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            Nodes use most of their open files on {{ $labels.instance }} in {{ with $labels.namespace }}{{ . }}/{{ end
            }}{{ $labels.job }}.
          description: >-
            At the limit, requests fail and connections are refused. Raise LimitNOFILE of the service and restart the
            node, or spread the partitions with `weir cluster rebalance --execute`. See `weir broker list`.

      - alert: SlowProduce
        expr: >-
          weir_problems{job="weir",problem="SlowProduce",severity="warning"}
        labels:
          severity: warning
        annotations:
          summary: >-
            The p99 latency of produce requests is above 500 ms on {{ $labels.instance }} in {{ with $labels.namespace
            }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            The metrics of request times show whether the node waits for followers, or for its own disk and CPU. See
            `weir partition list --under-replicated`.

      - alert: ReplicationBypassesBucket
        expr: >-
          weir_problems{job="weir",problem="ReplicationBypassesBucket",severity="warning"}
        labels:
          severity: warning
        annotations:
          summary: >-
            Brokers replicate over the network instead of through the bucket on {{ $labels.instance }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Records are safe, but they cross zones. The store is slow or unavailable, or the broker lacks a permission.
            Check the broker's log. For a store that is always slow, raise weir.replication.bucket.timeout.ms.

      - alert: ObjectStoreRequestsFail
        expr: >-
          weir_problems{job="weir",problem="ObjectStoreRequestsFail",severity="warning"}
        labels:
          severity: warning
        annotations:
          summary: >-
            More than a tenth of the requests to the object store fail on {{ $labels.instance }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            The node logs the errors. Check the credentials, the network, and the rate limits of the store.

      - alert: TieredRecordsSetAside
        expr: >-
          max by (namespace, job, topic) (weir_problems{job="weir",problem="TieredRecordsSetAside",severity="warning"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The object store has records that consumers cannot read: {{ $labels.topic }} in {{ with $labels.namespace
            }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            A leader lacks them, after an unclean election or a restore of old disks. Restore them with `weir topic
            restore TOPIC --set-aside --as COPY`. Then delete them with `weir topic set-aside TOPIC --discard`. See
            `weir topic set-aside {{ $labels.topic }}`.

      - alert: RecordsOnlyOnDisks
        expr: >-
          max by (namespace, job, topic) (weir_problems{job="weir",problem="RecordsOnlyOnDisks",severity="warning"})
        labels:
          severity: warning
        annotations:
          summary: >-
            Records are not in the object store within weir.remote.copy.max.delay.ms: {{ $labels.topic }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            A restore would lack them. Fix the error of the store. An open transaction also stops the copy: see `weir
            transaction find-hanging --all`. See `weir topic describe {{ $labels.topic }}`.

      - alert: TieredCopyFallsBehind
        expr: >-
          max by (namespace, job, topic) (weir_problems{job="weir",problem="TieredCopyFallsBehind",severity="warning"})
        labels:
          severity: warning
        annotations:
          summary: >-
            Segments are written faster than they are copied: {{ $labels.topic }} in {{ with $labels.namespace }}{{ .
            }}/{{ end }}{{ $labels.job }}.
          description: >-
            They stay on disk until they are in the object store. Fix any error of the store. An open transaction also
            stops the copy: see `weir transaction find-hanging --all`. See `weir topic describe {{ $labels.topic }}`.

      - alert: BackupIsOld
        expr: >-
          weir_problems{job="weir",problem="BackupIsOld",severity="warning"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            The last backup is old on {{ $labels.instance }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{
            $labels.job }}.
          description: >-
            A restore would lack the changes of topics, settings and offsets since then. The log of the broker has the
            reason, in a line with "cannot back up". An open transaction also stops the backup of a compacted topic: see
            `weir transaction find-hanging --all`.

      - alert: MirrorStopped
        expr: >-
          weir_problems{job="weir",problem="MirrorStopped",severity="critical"}
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: >-
            Mirrors have stopped copying partitions: {{ $labels.mirror }}, {{ $labels.topic }}, {{ $labels.partition }}
            on {{ $labels.instance }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            The source does not have the next records to copy. The command shows the offsets and the possible actions.
            See `weir mirror describe {{ $labels.mirror }}`.

      - alert: MirrorBehind
        expr: >-
          max by (namespace, job, mirror) (weir_problems{job="weir",problem="MirrorBehind",severity="critical"})
        labels:
          severity: critical
        annotations:
          summary: >-
            Mirrors may lack more than a minute of records: {{ $labels.mirror }} in {{ with $labels.namespace }}{{ .
            }}/{{ end }}{{ $labels.job }}.
          description: >-
            They are lost if the source is lost now. Fix the cause that the command shows. See `weir mirror describe {{
            $labels.mirror }}`.

      - alert: MirrorIncomplete
        expr: >-
          max by (namespace, job, mirror) (weir_problems{job="weir",problem="MirrorIncomplete",severity="warning"})
        labels:
          severity: warning
        annotations:
          summary: >-
            Mirrors do not copy some topics, objects or group offsets: {{ $labels.mirror }} in {{ with $labels.namespace
            }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            The command names them, with the reasons. See `weir mirror describe {{ $labels.mirror }}`.

      - alert: PairUnconfirmed
        expr: >-
          max by (namespace, job, mirror) (weir_problems{job="weir",problem="PairUnconfirmed",severity="critical"})
        labels:
          severity: critical
        annotations:
          summary: >-
            The primary accepts writes without a response of its partner: {{ $labels.mirror }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            If the partner was promoted, both clusters accept writes. Check the partner. See `weir mirror list`.

      - alert: PairPartnerSilent
        expr: >-
          max by (namespace, job, mirror) (weir_problems{job="weir",problem="PairPartnerSilent",severity="warning"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: >-
            Brokers do not reach the other cluster of the pair: {{ $labels.mirror }} in {{ with $labels.namespace }}{{ .
            }}/{{ end }}{{ $labels.job }}.
          description: >-
            Check the link and the other cluster. A fail-over is never automatic. See `weir mirror list`.

      - alert: PairWithoutRole
        expr: >-
          max by (namespace, job, mirror, state)
          (weir_problems{job="weir",problem="PairWithoutRole",severity="critical"})
        labels:
          severity: critical
        annotations:
          summary: >-
            This cluster of a pair neither accepts writes nor copies: {{ $labels.mirror }}, {{ $labels.state }} in {{
            with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            A deposed cluster needs `weir mirror rejoin`, and a waiting one its partner. Repeat an interrupted command.
            See `weir mirror list`.

      - alert: DeliveryStopped
        expr: >-
          max by (namespace, job, delivery) (weir_problems{job="weir",problem="DeliveryStopped",severity="critical"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            Deliveries are failing: {{ $labels.delivery }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{
            $labels.job }}.
          description: >-
            Correct the cause. A delivery then continues by itself. Until then, its records wait in the topic for as
            long as retention keeps them. See `weir delivery describe {{ $labels.delivery }}`.

      - alert: DeliveryRetries
        expr: >-
          max by (namespace, job, delivery) (weir_problems{job="weir",problem="DeliveryRetries",severity="warning"})
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: >-
            Deliveries cannot reach their destination: {{ $labels.delivery }} in {{ with $labels.namespace }}{{ . }}/{{
            end }}{{ $labels.job }}.
          description: >-
            They retry, and continue when the outage ends. Check the destination. See `weir delivery describe {{
            $labels.delivery }}`.

      - alert: DeliveryBehind
        expr: >-
          max by (namespace, job, delivery) (weir_problems{job="weir",problem="DeliveryBehind",severity="warning"})
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: >-
            Deliveries do not keep up: {{ $labels.delivery }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{
            $labels.job }}.
          description: >-
            Resume a paused delivery. Otherwise check its destination, or give it more tasks. Retention waits for it
            only for weir.delivery.retention.hold.ms. See `weir delivery describe {{ $labels.delivery }}`.

      - alert: DeliveryHasDeadLetters
        expr: >-
          max by (namespace, job, delivery)
          (weir_problems{job="weir",problem="DeliveryHasDeadLetters",severity="warning"})
        labels:
          severity: warning
        annotations:
          summary: >-
            Deliveries have rejected records: {{ $labels.delivery }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{
            $labels.job }}.
          description: >-
            They are in the dead-letter topic, with the reason in a header. Correct the cause. Then run `weir delivery
            resend DELIVERY` or `weir delivery dismiss DELIVERY`. See `weir delivery describe {{ $labels.delivery }}`.

      - alert: DeliveryDeadLettersWait
        expr: >-
          max by (namespace, job, delivery)
          (weir_problems{job="weir",problem="DeliveryDeadLettersWait",severity="warning"})
        labels:
          severity: warning
        annotations:
          summary: >-
            Dead letters have waited for an hour: {{ $labels.delivery }} in {{ with $labels.namespace }}{{ . }}/{{ end
            }}{{ $labels.job }}.
          description: >-
            `weir delivery resend DELIVERY` sends them again, and `weir delivery dismiss DELIVERY` marks them as
            handled. See `weir delivery describe {{ $labels.delivery }}`.

      - alert: DeliveryRejectsMostRecords
        expr: >-
          max by (namespace, job, delivery)
          (weir_problems{job="weir",problem="DeliveryRejectsMostRecords",severity="critical"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: >-
            Deliveries have rejected most records of a batch: {{ $labels.delivery }} in {{ with $labels.namespace }}{{ .
            }}/{{ end }}{{ $labels.job }}.
          description: >-
            The records or the destination may have changed. Correct the cause, and run `weir delivery resend DELIVERY`.
            See `weir delivery describe {{ $labels.delivery }}`.

      - alert: DeliveryMaintenanceFails
        expr: >-
          max by (namespace, job, delivery)
          (weir_problems{job="weir",problem="DeliveryMaintenanceFails",severity="warning"})
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: >-
            Deliveries cannot maintain their tables: {{ $labels.delivery }} in {{ with $labels.namespace }}{{ . }}/{{
            end }}{{ $labels.job }}.
          description: >-
            Records are still delivered, but small files and snapshots accumulate. Correct the cause. See `weir delivery
            describe {{ $labels.delivery }}`.

      - alert: DeliveryLostRecords
        expr: >-
          max by (namespace, job, delivery)
          (weir_problems{job="weir",problem="DeliveryLostRecords",severity="critical"})
        labels:
          severity: critical
        annotations:
          summary: >-
            Records were deleted before their delivery: {{ $labels.delivery }} in {{ with $labels.namespace }}{{ . }}/{{
            end }}{{ $labels.job }}.
          description: >-
            If the topic is tiered, `weir topic restore TOPIC --expired --as COPY` brings them back within the grace
            period. This problem ends after an hour. See `weir delivery describe {{ $labels.delivery }}`.

      - alert: ConsumerNeverCommits
        expr: >-
          max by (namespace, job, consumergroup)
          (weir_problems{job="weir",problem="ConsumerNeverCommits",severity="warning"})
        for: 9m
        labels:
          severity: warning
        annotations:
          summary: >-
            Groups have never committed, although records arrive: {{ $labels.consumergroup }} in {{ with
            $labels.namespace }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Check whether the consumers are stuck at their first record. If they store their positions elsewhere, set
            enable.auto.commit=true too, so that their lag can be measured. See `weir group describe GROUP`.

      - alert: DeliveryOverflows
        expr: >-
          max by (namespace, job, delivery) (weir_problems{job="weir",problem="DeliveryOverflows",severity="warning"})
        labels:
          severity: warning
        annotations:
          summary: >-
            Deliveries have stored values in the overflow column: {{ $labels.delivery }} in {{ with $labels.namespace
            }}{{ . }}/{{ end }}{{ $labels.job }}.
          description: >-
            Queries of the fields' own columns miss these values. The delivery's description names the fields and the
            repair. `weir delivery dismiss DELIVERY` ends the problem. See `weir delivery describe {{ $labels.delivery
            }}`.
