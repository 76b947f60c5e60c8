# promtool test rules alerts.test.yaml
# A series has one value a minute. `1x9` is ten values, and `_x5` is five gaps.
rule_files: [../../../deploy/monitoring/alerts.yaml]
tests:
  - name: a topic without a leader pages after a minute, until it has one
    interval: 1m
    input_series:
      - series: 'up{job="nsquorum",instance="a"}'
        values: '1x30'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="no_leader",severity="unavailable"}'
        values: '_x5 2x4 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="node_down",severity="degraded"}'
        values: '1x30'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumUnavailable",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumUnavailable",alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumUnavailable",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumUnavailable",alertstate="firing"})
        eval_time: 11m
        exp_samples: []

  - name: one node that is not scraped is no outage, and all of them are
    interval: 1m
    input_series:
      - series: 'up{job="nsquorum",instance="a"}'
        values: '0x20'
      - series: 'up{job="nsquorum",instance="b"}'
        values: '1x9 0x10'
      - series: 'up{job="other",instance="c"}'
        values: '0x20'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumUnavailable",alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumUnavailable",alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}

  - name: a job that is missing pages
    interval: 1m
    input_series:
      - series: 'up{job="other",instance="c"}'
        values: '1x5'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumUnavailable",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{severity="page"}', value: 1}

  - name: half a percent of failures is tolerated, and two percent are not
    interval: 1m
    input_series:
      - series: 'nsquorum_frontend_publishes_total{job="nsquorum",instance="a",result="ok"}'
        values: '0+1000x20'
      - series: 'nsquorum_frontend_publishes_total{job="nsquorum",instance="a",result="failed"}'
        values: '0+5x10 70+20x9'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumPublishesFail",alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumPublishesFail",alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}

  - name: a cluster without publishes has no failures
    interval: 1m
    input_series:
      - series: 'nsquorum_frontend_publishes_total{job="nsquorum",instance="a",result="ok"}'
        values: '0x10'
      - series: 'nsquorum_frontend_publishes_total{job="nsquorum",instance="a",result="failed"}'
        values: '0x10'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumPublishesFail",alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  - name: a single refusal pages once for all nodes
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="producer_refused",severity="warning"}'
        values: '1x4 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="b",code="producer_refused",severity="warning"}'
        values: '1x4 stale'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumProducerRefused",alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumProducerRefused",alertstate="firing"})
        eval_time: 5m
        exp_samples: []

  - name: a node that would refuse publishes pages, unless that ends within a minute
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="refuses_publishes",severity="degraded"}'
        values: '1 stale _x3 1x5'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumProducerRefused",alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumProducerRefused",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumProducerRefused",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}

  - name: a node that could not start again pages once for all nodes after two minutes, until its files are repaired
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="next_start_fails",severity="warning"}'
        values: '1x4 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="b",code="next_start_fails",severity="warning"}'
        values: '1x4 stale'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNextStartFails",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNextStartFails",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNextStartFails",alertstate="firing"})
        eval_time: 5m
        exp_samples: []

  - name: a certificate that is replaced a minute before its key pages nobody
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="next_start_fails",severity="warning"}'
        values: '1 1 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="node_setup",severity="warning"}'
        values: '1x5'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNextStartFails",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNextStartFails",alertstate="firing"})
        eval_time: 3m
        exp_samples: []

  - name: a channel that goes from stuck to without consumer pages once for all nodes
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="dead_letters",severity="warning"}'
        values: '1x20'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="stuck",severity="warning"}'
        values: '_x10 1x2 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="no_consumer",severity="warning"}'
        values: '_x13 1x7'
      - series: 'nsquorum_problems{job="nsquorum",instance="b",code="no_consumer",severity="warning"}'
        values: '_x13 1x7'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumChannelLate",alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumChannelLate",alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumChannelLate",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}

  - name: a missing channel, failing deliveries and full keys add up to one page
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="no_channel",severity="warning"}'
        values: '1x1 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="failing",severity="warning"}'
        values: '_x2 1x1 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="keys_full",severity="warning"}'
        values: '_x4 1x1 stale'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumChannelLate",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumChannelLate",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumChannelLate",alertstate="firing"})
        eval_time: 6m
        exp_samples: []

  - name: a late channel pages
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="late",severity="warning"}'
        values: '1x10'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumChannelLate",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}

  - name: a backlog that does not leave pages for its host until it has left, and a short outage does not
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum-forwarding",instance="a",code="not_forwarding",severity="warning"}'
        values: '2x9 stale'
      - series: 'nsquorum_problems{job="nsquorum-forwarding",instance="b",code="not_forwarding",severity="warning"}'
        values: '1x3 stale'
      - series: 'nsquorum_problems{job="nsquorum-forwarding",instance="c",code="dead_letters",severity="warning"}'
        values: '1x15'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNotForwarding",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNotForwarding",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{job="nsquorum-forwarding",instance="a",host="a",severity="page"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumChannelLate",alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNotForwarding",alertstate="firing"})
        eval_time: 10m
        exp_samples: []

  - name: a host that dies with its backlog pages for an hour, and one that has forwarded it first does not
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum-forwarding",instance="a",code="not_forwarding",severity="warning"}'
        values: '1x9 stale'
      - series: 'up{job="nsquorum-forwarding",instance="a"}'
        values: '1x9 stale'
      - series: 'nsquorum_problems{job="nsquorum-forwarding",instance="b",code="not_forwarding",severity="warning"}'
        values: '1x9 stale'
      - series: 'up{job="nsquorum-forwarding",instance="b"}'
        values: '1x12 stale'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNotForwarding",alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{job="nsquorum-forwarding",instance="a",host="a",severity="page"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNotForwarding",alertstate="firing"})
        eval_time: 75m
        exp_samples: []

  - name: a silent host with a backlog and an incomplete resend are tickets, and an unknown backlog is none
    interval: 1m
    input_series:
      - series: 'nsquorum_advice{job="nsquorum",instance="a",code="host_silent"}'
        values: '1x9 stale'
      - series: 'nsquorum_advice{job="nsquorum",instance="a",code="resend_incomplete"}'
        values: '1x9 stale'
      - series: 'nsquorum_advice{job="nsquorum",instance="a",code="backlog_unknown"}'
        values: '1x20'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumHostSilent",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumHostSilent",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumHostSilent",alertstate="firing"})
        eval_time: 15m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumResendIncomplete",alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumResendIncomplete",alertstate="firing"})
        eval_time: 15m
        exp_samples: []

  - name: a disk that fills in five hours pages, as does a full one, and one that fills in a day does not
    interval: 1m
    input_series:
      - series: 'nsquorum_storage_free_bytes{job="nsquorum",instance="a"}'
        values: '4000-10x60'
      - series: 'nsquorum_storage_free_bytes{job="nsquorum",instance="b"}'
        values: '4000-2x60'
      - series: 'nsquorum_storage_free_bytes{job="nsquorum",instance="c"}'
        values: '900+1x60'
      - series: 'nsquorum_storage_reserve_bytes{job="nsquorum",instance="a"}'
        values: '1000x60'
      - series: 'nsquorum_storage_reserve_bytes{job="nsquorum",instance="b"}'
        values: '1000x60'
      - series: 'nsquorum_storage_reserve_bytes{job="nsquorum",instance="c"}'
        values: '1000x60'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDiskFilling",alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDiskFilling",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{job="nsquorum",instance="a",severity="page"}', value: 1}
          - {labels: '{job="nsquorum",instance="c",severity="page"}', value: 1}

  - name: the first damage of each kind pages at once, and for an hour
    interval: 1m
    input_series:
      - series: 'nsquorum_scrub_damages_total{job="nsquorum",instance="a"}'
        values: '0x4 1x70'
      - series: 'nsquorum_quarantined_groups_total{job="nsquorum",instance="b"}'
        values: '0x4 1x70'
      - series: 'nsquorum_state_comparisons_total{job="nsquorum",instance="c",outcome="diverged"}'
        values: '0x4 1x70'
      - series: 'nsquorum_contradictions_total{job="nsquorum",instance="d",in="topics"}'
        values: '0x4 1x70'
      - series: 'nsquorum_problems{job="nsquorum",instance="e",code="lost_commits",severity="unavailable"}'
        values: '_x5 1x5 stale'
      - series: 'nsquorum_state_comparisons_total{job="nsquorum",instance="f",outcome="confirmed"}'
        values: '0+1x75'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDataDamaged",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDataDamaged",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{job="nsquorum",instance="a",severity="page"}', value: 1}
          - {labels: '{job="nsquorum",instance="b",severity="page"}', value: 1}
          - {labels: '{job="nsquorum",instance="c",severity="page"}', value: 1}
          - {labels: '{job="nsquorum",instance="d",severity="page"}', value: 1}
          - {labels: '{job="nsquorum",instance="e",severity="page"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDataDamaged",alertstate="firing"})
        eval_time: 70m
        exp_samples: []

  - name: a node that was replaced between two scrapes pages once, and no healthy node is blamed
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="damaged",severity="warning"}'
        values: '_x5 1x59 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="b",code="damaged",severity="warning"}'
        values: '_x5 1x59 stale'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDataDamaged",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDataDamaged",alertstate="firing"})
        eval_time: 65m
        exp_samples: []

  - name: a restart does not page, and a replica that stays away does
    interval: 1m
    input_series:
      - series: 'up{job="nsquorum",instance="a"}'
        values: '1x30'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="node_down",severity="degraded"}'
        values: '1x5 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="moving",severity="degraded"}'
        values: '1x30'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="under_replicated",severity="degraded"}'
        values: '_x15 3x15'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDegraded",alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDegraded",alertstate="firing"})
        eval_time: 24m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDegraded",alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}

  - name: a node that is not scraped pages
    interval: 1m
    input_series:
      - series: 'up{job="nsquorum",instance="a"}'
        values: '1x30'
      - series: 'up{job="nsquorum",instance="b"}'
        values: '0x30'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDegraded",alertstate="firing"})
        eval_time: 9m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDegraded",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}

  - name: dead letters stay one alert over a change of leader
    interval: 1m
    input_series:
      - series: 'nsquorum_channel_dead{job="nsquorum",instance="a",topic="t",channel="c"}'
        values: '3x2 stale'
      - series: 'nsquorum_channel_dead{job="nsquorum",instance="b",topic="t",channel="c"}'
        values: '_x4 3x4 0x5'
      - series: 'nsquorum_channel_dead{job="nsquorum",instance="a",topic="t",channel="fine"}'
        values: '0x15'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDeadLetters",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDeadLetters",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{job="nsquorum",topic="t",channel="c",severity="ticket"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDeadLetters",alertstate="firing"})
        eval_time: 12m
        exp_samples: []

  - name: a topic that stays near its max_bytes makes a ticket, and a burst does not
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="topic_full",severity="warning"}'
        values: '1x3 stale _x5 1x5'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumTopicFilling",alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumTopicFilling",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}

  - name: a doubtful key makes a ticket at once, because a change of leader ends the warning
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="doubtful_keys",severity="warning"}'
        values: '_ 1 stale'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDoubtfulKeys",alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumDoubtfulKeys",alertstate="firing"})
        eval_time: 2m
        exp_samples: []

  - name: only the disk with a tenth of its syncs above 50 ms is slow
    interval: 1m
    input_series:
      - series: 'nsquorum_storage_sync_seconds_bucket{job="nsquorum",instance="a",le="0.05"}'
        values: '0+900x20'
      - series: 'nsquorum_storage_sync_seconds_bucket{job="nsquorum",instance="a",le="0.1"}'
        values: '0+1000x20'
      - series: 'nsquorum_storage_sync_seconds_bucket{job="nsquorum",instance="a",le="+Inf"}'
        values: '0+1000x20'
      - series: 'nsquorum_storage_sync_seconds_bucket{job="nsquorum",instance="b",le="0.05"}'
        values: '0+995x20'
      - series: 'nsquorum_storage_sync_seconds_bucket{job="nsquorum",instance="b",le="0.1"}'
        values: '0+1000x20'
      - series: 'nsquorum_storage_sync_seconds_bucket{job="nsquorum",instance="b",le="+Inf"}'
        values: '0+1000x20'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumSlowDisk",alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumSlowDisk",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{job="nsquorum",instance="a",severity="ticket"}', value: 1}

  - name: one failover and the spreading of leaders are no churn
    interval: 1m
    input_series:
      - series: 'nsquorum_campaigns_total{job="nsquorum",instance="a",why="gone"}'
        values: '0 500x30'
      - series: 'nsquorum_leaderships_lost_total{job="nsquorum",instance="a",why="spread"}'
        values: '0+5x30'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumLeaderChurn",alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumLeaderChurn",alertstate="firing"})
        eval_time: 17m
        exp_samples: []

  - name: elections that go on are churn
    interval: 1m
    input_series:
      - series: 'nsquorum_campaigns_total{job="nsquorum",instance="a",why="silent"}'
        values: '0+1x30'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumLeaderChurn",alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumLeaderChurn",alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}

  - name: leaders that keep giving up are churn
    interval: 1m
    input_series:
      - series: 'nsquorum_leaderships_lost_total{job="nsquorum",instance="a",why="slow_disk"}'
        values: '0+1x30'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumLeaderChurn",alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}

  - name: a clock that is two seconds behind is wrong, and half a second ahead is not
    interval: 1m
    input_series:
      - series: 'nsquorum_clock_error_seconds{job="nsquorum",instance="a"}'
        values: '-2+0x20'
      - series: 'nsquorum_clock_error_seconds{job="nsquorum",instance="b"}'
        values: '0.5x20'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumClockWrong",alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumClockWrong",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{job="nsquorum",instance="a",severity="ticket"}', value: 1}

  - name: the newest backup that any node knows counts. Tests begin at time 0, so the past is negative
    interval: 1m
    input_series:
      - series: 'nsquorum_last_backup_timestamp_seconds{job="nsquorum",instance="a"}'
        values: '-900000+0x60'
      - series: 'nsquorum_last_backup_timestamp_seconds{job="nsquorum",instance="b"}'
        values: '-171000+0x60'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumBackupOld",alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumBackupOld",alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}

  - name: without any backup the two days count from the start of the nodes
    interval: 1m
    input_series:
      - series: 'nsquorum_build_info{job="nsquorum",instance="a"}'
        values: '1x60'
      - series: 'process_start_time_seconds{job="nsquorum",instance="a"}'
        values: '-171000+0x60'
      - series: 'process_start_time_seconds{job="other",instance="c"}'
        values: '-900000+0x60'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumBackupOld",alertstate="firing"})
        eval_time: 30m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumBackupOld",alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}

  - name: forwarding nodes need no backup
    interval: 1m
    input_series:
      - series: 'nsquorum_build_info{job="nsquorum-forwarding",instance="a"}'
        values: '1x60'
      - series: 'process_start_time_seconds{job="nsquorum-forwarding",instance="a"}'
        values: '-900000+0x60'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumBackupOld",alertstate="firing"})
        eval_time: 50m
        exp_samples: []

  - name: restore points that end make a ticket, also when the nodes forget them. A cluster without any makes none
    interval: 1m
    input_series:
      - series: 'nsquorum_last_restore_point_timestamp_seconds{job="nsquorum",instance="a"}'
        values: '0+60x20 stale'
      - series: 'nsquorum_last_restore_point_timestamp_seconds{job="nsquorum",instance="b"}'
        values: '0x20 stale'
      - series: 'nsquorum_last_backup_timestamp_seconds{job="nsquorum-daily",instance="c"}'
        values: '0x40'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumRestorePointOld",alertstate="firing"})
        eval_time: 34m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumRestorePointOld",alertstate="firing"})
        eval_time: 37m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}

  - name: a certificate of unknown lifetime with 13 days left makes a ticket, and one with 15 does not
    interval: 1m
    input_series:
      - series: 'nsquorum_certificate_expiry_timestamp_seconds{job="nsquorum",instance="a"}'
        values: '1123200x20'
      - series: 'nsquorum_certificate_expiry_timestamp_seconds{job="nsquorum",instance="b"}'
        values: '1296000x20'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumCertificateEnds",alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumCertificateEnds",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{job="nsquorum",instance="a",severity="ticket"}', value: 1}

  - name: a certificate makes a ticket only after cert-manager would have renewed it
    interval: 1m
    input_series:
      - series: 'nsquorum_certificate_expiry_timestamp_seconds{job="nsquorum",instance="15d-of-90d"}'
        values: '1296000x20'
      - series: 'nsquorum_certificate_lifetime_seconds{job="nsquorum",instance="15d-of-90d"}'
        values: '7776000x20'
      - series: 'nsquorum_certificate_expiry_timestamp_seconds{job="nsquorum",instance="13d-of-90d"}'
        values: '1123200x20'
      - series: 'nsquorum_certificate_lifetime_seconds{job="nsquorum",instance="13d-of-90d"}'
        values: '7776000x20'
      - series: 'nsquorum_certificate_expiry_timestamp_seconds{job="nsquorum",instance="8h-of-24h"}'
        values: '28800x20'
      - series: 'nsquorum_certificate_lifetime_seconds{job="nsquorum",instance="8h-of-24h"}'
        values: '86400x20'
      - series: 'nsquorum_certificate_expiry_timestamp_seconds{job="nsquorum",instance="5h-of-24h"}'
        values: '18000x20'
      - series: 'nsquorum_certificate_lifetime_seconds{job="nsquorum",instance="5h-of-24h"}'
        values: '86400x20'
      - series: 'nsquorum_certificate_expiry_timestamp_seconds{job="nsquorum",instance="expired"}'
        values: '0x20'
      - series: 'nsquorum_certificate_lifetime_seconds{job="nsquorum",instance="expired"}'
        values: '86400x20'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumCertificateEnds",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{job="nsquorum",instance="13d-of-90d",severity="ticket"}', value: 1}
          - {labels: '{job="nsquorum",instance="5h-of-24h",severity="ticket"}', value: 1}
          - {labels: '{job="nsquorum",instance="expired",severity="ticket"}', value: 1}

  - name: a node that stays sick pages once, and a single stall does not
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="node_sick",severity="degraded"}'
        values: '1 1 stale _x2 1x4 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="b",code="node_sick",severity="degraded"}'
        values: '1 1 stale _x2 1x4 stale'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNodeSick",alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNodeSick",alertstate="firing"})
        eval_time: 6m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNodeSick",alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNodeSick",alertstate="firing"})
        eval_time: 11m
        exp_samples: []

  - name: missing copies count as advice and as a problem, and other advice does not
    interval: 1m
    input_series:
      - series: 'nsquorum_advice{job="nsquorum",instance="a",code="few_copies"}'
        values: '1x19 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="few_copies",severity="warning"}'
        values: '_x20 1x9 stale'
      - series: 'nsquorum_advice{job="nsquorum",instance="a",code="zone_majority"}'
        values: '1x40'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumFewCopies",alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumFewCopies",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumFewCopies",alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumFewCopies",alertstate="firing"})
        eval_time: 31m
        exp_samples: []

  - name: nodes that differ make one ticket after 15 minutes, as advice and as a problem
    interval: 1m
    input_series:
      - series: 'nsquorum_advice{job="nsquorum",instance="a",code="nodes_differ"}'
        values: '1x19 stale'
      - series: 'nsquorum_advice{job="nsquorum",instance="b",code="nodes_differ"}'
        values: '1x19 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="nodes_differ",severity="degraded"}'
        values: '_x20 1x9 stale'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNodesDiffer",alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNodesDiffer",alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNodesDiffer",alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumNodesDiffer",alertstate="firing"})
        eval_time: 31m
        exp_samples: []

  - name: overdue erasing makes a ticket after five minutes
    interval: 1m
    input_series:
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="erase_overdue",severity="warning"}'
        values: '1x5'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumEraseOverdue",alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumEraseOverdue",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{job="nsquorum",severity="ticket"}', value: 1}

  - name: a named subject hides neither another code nor another node's problem without a subject
    interval: 1m
    input_series:
      - series: 'nsquorum_affected{job="nsquorum",instance="a",code="producer_refused",topic="t"}'
        values: '1x5'
      - series: 'nsquorum_problems{job="nsquorum",instance="a",code="refuses_publishes",severity="degraded"}'
        values: '1x2 stale'
      - series: 'nsquorum_problems{job="nsquorum",instance="b",code="producer_refused",severity="warning"}'
        values: '_x3 1x2'
    promql_expr_test:
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumProducerRefused",alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}
          - {labels: '{job="nsquorum",topic="t",severity="page"}', value: 1}
      - expr: sum without (alertname, alertstate) (ALERTS{alertname="NsquorumProducerRefused",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{job="nsquorum",severity="page"}', value: 1}
          - {labels: '{job="nsquorum",topic="t",severity="page"}', value: 1}
