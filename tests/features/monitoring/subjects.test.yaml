# promtool test rules subjects.test.yaml
rule_files: [../../../deploy/monitoring/alerts.yaml]
tests:
  - name: a problem with a subject fires one alert, which has its labels and names it
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="producer_refused"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",code="producer_refused",topic="t"}'
        values: '1x15'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="late"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",code="late",topic="t",channel="c"}'
        values: '1x15'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="few_copies"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",code="few_copies",topic="t"}'
        values: '1x15'
      - series: 'nsquorum_advice{job="nsquorum",instance="a",code="host_silent"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",code="host_silent",host="h"}'
        values: '1x15'
      - series: 'nsquorum_advice{job="nsquorum",instance="a",code="resend_incomplete"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",code="resend_incomplete",host="h"}'
        values: '1x15'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="topic_full"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",code="topic_full",topic="t"}'
        values: '1x15'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="doubtful_keys"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",code="doubtful_keys",topic="t"}'
        values: '1x15'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="erase_overdue"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",code="erase_overdue",topic="t"}'
        values: '1x15'
    alert_rule_test:
      - alertname: NsquorumProducerRefused
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: nsquorum, topic: t, severity: page}
            exp_annotations:
              summary: Some publishes to topic t of nsquorum were refused
              manual: docs/operating/monitoring.md#nsquorumproducerrefused
      - alertname: NsquorumChannelLate
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: nsquorum, topic: t, channel: c, severity: page}
            exp_annotations:
              summary: Messages of channel c of topic t of nsquorum do not get finished
              manual: docs/operating/monitoring.md#nsquorumchannellate
      - alertname: NsquorumFewCopies
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: nsquorum, topic: t, severity: ticket}
            exp_annotations:
              summary: Messages of topic t of nsquorum have fewer replicas than configured
              manual: docs/operating/monitoring.md#nsquorumfewcopies
      - alertname: NsquorumHostSilent
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: nsquorum, host: h, severity: ticket}
            exp_annotations:
              summary: Host h of nsquorum has gone silent with a backlog
              manual: docs/operating/monitoring.md#nsquorumhostsilent
      - alertname: NsquorumResendIncomplete
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: nsquorum, host: h, severity: ticket}
            exp_annotations:
              summary: The cluster lacks messages that host h of nsquorum does not resend
              manual: docs/operating/monitoring.md#nsquorumresendincomplete
      - alertname: NsquorumTopicFilling
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: nsquorum, topic: t, severity: ticket}
            exp_annotations:
              summary: Topic t of nsquorum has reached 80% of its max_bytes
              manual: docs/operating/monitoring.md#nsquorumtopicfilling
      - alertname: NsquorumDoubtfulKeys
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: nsquorum, topic: t, severity: ticket}
            exp_annotations:
              summary: Topic t of nsquorum takes keys from ambiguous or malformed XML
              manual: docs/operating/monitoring.md#nsquorumdoubtfulkeys
      - alertname: NsquorumEraseOverdue
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: nsquorum, topic: t, severity: ticket}
            exp_annotations:
              summary: Bodies of topic t of nsquorum are not erased in time
              manual: docs/operating/monitoring.md#nsquorumeraseoverdue

  - name: the alerts of a forwarding node name it as their host
    interval: 1m
    input_series:
      - series: 'up{job="nsquorum-forwarding",instance="h"}'
        values: '0x15'
      - series: 'nsquorum_channel_dead{job="nsquorum-forwarding",instance="h",topic="t",channel="c"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum-forwarding",instance="h",code="producer_refused",topic="t"}'
        values: '1x15'
    alert_rule_test:
      - alertname: NsquorumDegraded
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: nsquorum-forwarding, host: h, severity: page}
            exp_annotations:
              summary: Host h of nsquorum-forwarding is missing
              manual: docs/operating/monitoring.md#nsquorumdegraded
      - alertname: NsquorumDeadLetters
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: nsquorum-forwarding, topic: t, channel: c, host: h, severity: ticket}
            exp_annotations:
              summary: Channel c of topic t has dead letters (1) on host h
              description: Those that a client has given up may have been handled.
              manual: docs/operating/monitoring.md#nsquorumdeadletters
      - alertname: NsquorumProducerRefused
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: nsquorum-forwarding, topic: t, host: h, severity: page}
            exp_annotations:
              summary: Some publishes to topic t of nsquorum-forwarding were refused on host h
              manual: docs/operating/monitoring.md#nsquorumproducerrefused

  - name: a label host on the members neither multiplies an alert nor replaces a forwarding node's name
    interval: 1m
    input_series:
      - series: 'nsquorum_affected{job="nsquorum",instance="a",host="a",code="producer_refused",topic="t"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="b",host="b",code="producer_refused",topic="t"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",host="a",code="host_silent",exported_host="h"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="b",host="b",code="host_silent",exported_host="h"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",host="a",code="resend_incomplete",exported_host="h"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="b",host="b",code="resend_incomplete",exported_host="h"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",host="a",code="erase_overdue",exported_host="h"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="b",host="b",code="erase_overdue",exported_host="h"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="a",host="a",code="erase_overdue",topic="t"}'
        values: '1x15'
      - series: 'nsquorum_affected{job="nsquorum",instance="b",host="b",code="erase_overdue",topic="t"}'
        values: '1x15'
      - series: 'nsquorum_channel_dead{job="nsquorum",instance="a",host="a",topic="t",channel="c"}'
        values: '1x15'
      - series: 'nsquorum_channel_dead{job="nsquorum",instance="b",host="b",topic="t",channel="c"}'
        values: '1x15'
    promql_expr_test:
      - expr: sum by (alertname, topic, host) (ALERTS{job="nsquorum",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="NsquorumProducerRefused",topic="t"}', value: 1}
          - {labels: '{alertname="NsquorumHostSilent",host="h"}', value: 1}
          - {labels: '{alertname="NsquorumResendIncomplete",host="h"}', value: 1}
          - {labels: '{alertname="NsquorumEraseOverdue",host="h"}', value: 1}
          - {labels: '{alertname="NsquorumEraseOverdue",topic="t"}', value: 1}
          - {labels: '{alertname="NsquorumDeadLetters",topic="t"}', value: 1}
