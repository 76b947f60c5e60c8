# Prometheus' alert rules. A job is a cluster, and its name begins with "nsquorum".
# Forwarding nodes have a job of their own, whose name begins with "nsquorum-forwarding".
# Every node reports nsquorum_problems for the whole cluster, so rules take the maximum and not the sum.
# nsquorum_affected names a problem's topic, channel or host. The part of a rule with `unless` fires without those
# labels, for a problem that has no subject.
# If the targets have a label `host`, Prometheus renames a forwarding node's name to `exported_host`. A member's own
# `host` must not get into these alerts.
# After a change, make the copy for Kubernetes again: see the program prometheus-rule.
groups:
  - name: nsquorum
    rules:
      - alert: NsquorumUnavailable
        expr: |
          max by (job) (nsquorum_problems{severity="unavailable"}) > 0
          or max by (job) (up{job=~"nsquorum.*"}) == 0
          or absent(up{job=~"nsquorum.*"})
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Topics of {{ $labels.job }} are unavailable, or no node is scraped"
          manual: docs/operating/monitoring.md#nsquorumunavailable

      - alert: NsquorumPublishesFail
        expr: |
          sum by (job) (rate(nsquorum_frontend_publishes_total{result="failed"}[2m]))
          / sum by (job) (rate(nsquorum_frontend_publishes_total[2m])) > 0.01
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the publishes to {{ $labels.job }} fail"
          manual: docs/operating/monitoring.md#nsquorumpublishesfail

      # A refusal is a problem for 5 minutes. With a longer `for`, only repeated refusals fire.
      - alert: NsquorumProducerRefused
        expr: |
          max by (job, topic) (
            nsquorum_affected{job!~"nsquorum-forwarding.*",code=~"producer_refused|refuses_publishes"}
          )
          or max by (job, topic, host) (
            label_replace(
              nsquorum_affected{job=~"nsquorum-forwarding.*",code=~"producer_refused|refuses_publishes"},
              "host", "$1", "instance", "(.*)"
            )
          )
          or max by (job) (
            nsquorum_problems{code=~"producer_refused|refuses_publishes"}
            unless on (job, instance, code) nsquorum_affected
          ) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            Some publishes to {{ with $labels.topic }}topic {{ . }} of {{ end }}{{ $labels.job }} were refused
            {{- with $labels.host }} on host {{ . }}{{ end }}
          manual: docs/operating/monitoring.md#nsquorumproducerrefused

      # One rule for all these codes, so that `for` keeps counting when a channel goes from one to another.
      - alert: NsquorumChannelLate
        expr: |
          max by (job, topic, channel) (
            nsquorum_affected{code=~"late|stuck|failing|keys_full|no_consumer|no_channel"}
          )
          or max by (job) (
            nsquorum_problems{code=~"late|stuck|failing|keys_full|no_consumer|no_channel"}
            unless on (job, instance, code) nsquorum_affected
          ) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: >-
            Messages of {{ with $labels.channel }}channel {{ . }} of {{ end -}}
            {{ with $labels.topic }}topic {{ . }} of {{ end }}{{ $labels.job }} do not get finished
          manual: docs/operating/monitoring.md#nsquorumchannellate

      # A forwarding node reports only its own problems, so this rule names the instance. A node that had the
      # problem at its last good scrape counts for another hour: its death must not end the page.
      - alert: NsquorumNotForwarding
        expr: |
          max by (job, instance) (nsquorum_problems{code="not_forwarding"}) > 0
          or (
            max by (job, instance) (max_over_time(timestamp(nsquorum_problems{code="not_forwarding"} > 0)[1h:1m]))
            >= max by (job, instance) (max_over_time(timestamp(up == 1)[1h:1m]))
            unless on (job, instance) up == 1
          )
        for: 5m
        labels: {severity: page, host: "{{ $labels.instance }}"}
        annotations:
          summary: "Messages wait on the disk of {{ $labels.instance }}, and do not reach the cluster"
          manual: docs/operating/monitoring.md#nsquorumnotforwarding

      # A certificate and its key are not always replaced in the same moment.
      - alert: NsquorumNextStartFails
        expr: max by (job) (nsquorum_problems{code="next_start_fails"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "A node of {{ $labels.job }} could not start again with its present files"
          manual: docs/operating/monitoring.md#nsquorumnextstartfails

      - alert: NsquorumDiskFilling
        expr: |
          predict_linear(nsquorum_storage_free_bytes[1h], 6 * 3600) < nsquorum_storage_reserve_bytes
          or nsquorum_storage_free_bytes < nsquorum_storage_reserve_bytes
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, or will be within 6 hours"
          manual: docs/operating/monitoring.md#nsquorumdiskfilling

      # Healthy nodes report the problem `damaged` too, so that part names no instance.
      - alert: NsquorumDataDamaged
        expr: |
          sum by (job, instance) (
            increase(nsquorum_scrub_damages_total[1h]) > 0
            or increase(nsquorum_quarantined_groups_total[1h]) > 0
            or increase(nsquorum_state_comparisons_total{outcome=~"diverged|disputed"}[1h]) > 0
            or increase(nsquorum_contradictions_total[1h]) > 0
            or nsquorum_problems{code="lost_commits"} > 0
          )
          or max by (job) (nsquorum_problems{code="damaged"}) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ or $labels.instance $labels.job }} has found damaged data, or replicas that disagree"
          manual: docs/operating/monitoring.md#nsquorumdatadamaged

      # A node that recovers from a single stall is back before this fires.
      - alert: NsquorumNodeSick
        expr: max by (job) (nsquorum_problems{code="node_sick"}) > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: "A node of {{ $labels.job }} has a hanging disk or a stuck link"
          manual: docs/operating/monitoring.md#nsquorumnodesick

      - alert: NsquorumDegraded
        expr: |
          max by (job) (nsquorum_problems{code=~"node_down|under_replicated"}) > 0
          or min by (job) (up{job=~"nsquorum.*",job!~"nsquorum-forwarding.*"}) == 0
          or min by (job, host) (
            label_replace(up{job=~"nsquorum-forwarding.*"}, "host", "$1", "instance", "(.*)")
          ) == 0
        for: 10m
        labels: {severity: page}
        annotations:
          summary: >-
            {{ with $labels.host }}Host {{ . }}{{ else }}A node or a replica{{ end }} of {{ $labels.job }} is missing
          manual: docs/operating/monitoring.md#nsquorumdegraded

      # One rule for both metrics, so that `for` keeps counting when a second drain turns the advice into a problem.
      - alert: NsquorumFewCopies
        expr: |
          max by (job, topic) (nsquorum_affected{code="few_copies"})
          or max by (job) (
            (nsquorum_problems{code="few_copies"} or nsquorum_advice{code="few_copies"})
            unless on (job, instance, code) nsquorum_affected
          ) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Messages of {{ with $labels.topic }}topic {{ . }} of {{ end }}{{ $labels.job }}
            have fewer replicas than configured
          manual: docs/operating/monitoring.md#nsquorumfewcopies

      # Nodes differ while a rolling restart changes a setting.
      - alert: NsquorumNodesDiffer
        expr: max by (job) (nsquorum_problems{code="nodes_differ"} or nsquorum_advice{code="nodes_differ"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "Nodes of {{ $labels.job }} differ in their settings, tokens or keys"
          manual: docs/operating/monitoring.md#nsquorumnodesdiffer

      - alert: NsquorumHostSilent
        expr: |
          max by (job, host) (
            label_replace(nsquorum_affected{code="host_silent"}, "host", "$1", "exported_host", "(.+)")
          )
          or max by (job) (nsquorum_advice{code="host_silent"} unless on (job, instance, code) nsquorum_affected) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ with $labels.host }}Host {{ . }}{{ else }}A forwarding node{{ end }} of {{ $labels.job }}
            has gone silent with a backlog
          manual: docs/operating/monitoring.md#nsquorumhostsilent

      - alert: NsquorumResendIncomplete
        expr: |
          max by (job, topic, host) (
            label_replace(nsquorum_affected{code="resend_incomplete"}, "host", "$1", "exported_host", "(.+)")
          )
          or max by (job) (
            nsquorum_advice{code="resend_incomplete"}
            unless on (job, instance, code) nsquorum_affected
          ) > 0
        labels: {severity: ticket}
        annotations:
          summary: >-
            The cluster lacks messages {{ with $labels.topic }}of topic {{ . }} {{ end }}that
            {{ with $labels.host }}host {{ . }}{{ else }}a forwarding node{{ end }} of {{ $labels.job }}
            does not resend
          manual: docs/operating/monitoring.md#nsquorumresendincomplete

      # Only a topic's leader reports it. The range bridges a change of leader.
      - alert: NsquorumDeadLetters
        expr: |
          max by (job, topic, channel) (max_over_time(nsquorum_channel_dead{job!~"nsquorum-forwarding.*"}[2m])) > 0
          or max by (job, topic, channel, host) (
            label_replace(
              max_over_time(nsquorum_channel_dead{job=~"nsquorum-forwarding.*"}[2m]),
              "host", "$1", "instance", "(.*)"
            )
          ) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Channel {{ $labels.channel }} of topic {{ $labels.topic }} has dead letters ({{ $value }})
            {{- with $labels.host }} on host {{ . }}{{ end }}
          description: Those that a client has given up may have been handled.
          manual: docs/operating/monitoring.md#nsquorumdeadletters

      - alert: NsquorumTopicFilling
        expr: |
          max by (job, topic) (nsquorum_affected{code="topic_full"})
          or max by (job) (nsquorum_problems{code="topic_full"} unless on (job, instance, code) nsquorum_affected) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ with $labels.topic }}Topic {{ . }}{{ else }}A topic{{ end }} of {{ $labels.job }}
            has reached 80% of its max_bytes
          manual: docs/operating/monitoring.md#nsquorumtopicfilling

      - alert: NsquorumDoubtfulKeys
        expr: |
          max by (job, topic) (nsquorum_affected{code="doubtful_keys"})
          or max by (job) (
            nsquorum_problems{code="doubtful_keys"}
            unless on (job, instance, code) nsquorum_affected
          ) > 0
        labels: {severity: ticket}
        annotations:
          summary: >-
            {{ with $labels.topic }}Topic {{ . }}{{ else }}A topic{{ end }} of {{ $labels.job }}
            takes keys from ambiguous or malformed XML
          manual: docs/operating/monitoring.md#nsquorumdoubtfulkeys

      # A member names either a topic or a forwarding node.
      - alert: NsquorumEraseOverdue
        expr: |
          max by (job, topic) (nsquorum_affected{job!~"nsquorum-forwarding.*",code="erase_overdue",topic!=""})
          or max by (job, topic, host) (
            label_replace(
              nsquorum_affected{job!~"nsquorum-forwarding.*",code="erase_overdue",topic=""},
              "host", "$1", "exported_host", "(.+)"
            )
            or label_replace(
              nsquorum_affected{job=~"nsquorum-forwarding.*",code="erase_overdue"},
              "host", "$1", "instance", "(.*)"
            )
          )
          or max by (job) (
            nsquorum_problems{code="erase_overdue"}
            unless on (job, instance, code) nsquorum_affected
          ) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: >-
            Bodies of {{ with $labels.topic }}topic {{ . }} of {{ end }}{{ $labels.job }} are not erased in time
            {{- with $labels.host }} on host {{ . }}{{ end }}
          manual: docs/operating/monitoring.md#nsquorumeraseoverdue

      - alert: NsquorumSlowDisk
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (rate(nsquorum_storage_sync_seconds_bucket[5m]))) > 0.05
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "One in a hundred syncs of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          manual: docs/operating/monitoring.md#nsquorumslowdisk

      - alert: NsquorumLeaderChurn
        expr: |
          sum by (job) (increase(nsquorum_campaigns_total[5m])) > 0
          or sum by (job) (increase(nsquorum_leaderships_lost_total{why=~"silence|slow_disk"}[5m])) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "Topics of {{ $labels.job }} keep losing their leaders"
          manual: docs/operating/monitoring.md#nsquorumleaderchurn

      - alert: NsquorumClockWrong
        expr: abs(nsquorum_clock_error_seconds) > 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          manual: docs/operating/monitoring.md#nsquorumclockwrong

      # While no backup is known, the two days count from the earliest start of a node. Forwarding nodes need none.
      - alert: NsquorumBackupOld
        expr: |
          time() - (
            max by (job) (nsquorum_last_backup_timestamp_seconds)
            or min by (job) (
              process_start_time_seconds and on (job, instance) nsquorum_build_info{job!~"nsquorum-forwarding.*"}
            )
          ) > 2 * 86400
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "No backup of {{ $labels.job }} is known from the last two days"
          manual: docs/operating/monitoring.md#nsquorumbackupold

      # Nodes that were all down at once forget the time. The range remembers it until NsquorumBackupOld takes over.
      - alert: NsquorumRestorePointOld
        expr: time() - max by (job) (max_over_time(nsquorum_last_restore_point_timestamp_seconds[2d])) > 600
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The newest restore point of {{ $labels.job }} is {{ $value | humanizeDuration }} old"
          manual: docs/operating/monitoring.md#nsquorumrestorepointold

      - alert: NsquorumCertificateEnds
        # cert-manager renews when a third of the lifetime is left, or 15 days in its manual's example.
        expr: |
          nsquorum_certificate_expiry_timestamp_seconds - time() < 14 * 86400
          unless nsquorum_certificate_expiry_timestamp_seconds - time() > nsquorum_certificate_lifetime_seconds / 4
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: "The TLS certificate of {{ $labels.instance }} has expired, or expires soon"
          manual: docs/operating/monitoring.md#nsquorumcertificateends
