# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 15s

tests:
  - name: all is well
    interval: 15s
    input_series:
      - {series: 'pawl_lost_total{class="invoice",reason="expired",instance="a"}', values: '3x80'} # long ago
      - {series: 'pawl_lost_total{class="invoice",reason="closed",instance="a"}', values: '0+1x80'}
      - {series: 'pawl_renew_margin_seconds_bucket{class="invoice",le="7.5",instance="a"}', values: '0x80'}
      - {series: 'pawl_renew_margin_seconds_bucket{class="invoice",le="20",instance="a"}', values: '0+2x80'}
      - {series: 'pawl_renew_margin_seconds_bucket{class="invoice",le="+Inf",instance="a"}', values: '0+2x80'}
      - {series: 'pawl_acquire_wait_seconds_bucket{class="invoice",le="60",instance="a"}', values: '0+96x80'}
      - {series: 'pawl_acquire_wait_seconds_bucket{class="invoice",le="300",instance="a"}', values: '0+100x80'}
      - {series: 'pawl_acquire_wait_seconds_bucket{class="invoice",le="+Inf",instance="a"}', values: '0+100x80'}
      # Busy: each scrape comes between two holds.
      - {series: 'pawl_waiting{class="invoice",instance="a"}', values: '5x80'}
      - {series: 'pawl_held{class="invoice",instance="a"}', values: '0x80'}
      - {series: 'pawl_acquire_total{class="invoice",result="acquired",instance="a"}', values: '0+100x80'}
      # Another process leads.
      - {series: 'pawl_waiting{class="leader",instance="a"}', values: '1x80'}
      - {series: 'pawl_held{class="leader",instance="a"}', values: '0x80'}
      - {series: 'pawl_held{class="leader",instance="b"}', values: '1x80'}
      - {series: 'pawl_acquire_total{class="leader",result="acquired",instance="a"}', values: '0x80'}
      - {series: 'pawl_store_up{store="redis",instance="a"}', values: '1 1 0 1 1x76'} # one request failed
    alert_rule_test:
      - {eval_time: 15m, alertname: PawlLockLost}
      - {eval_time: 15m, alertname: PawlRenewalsLate}
      - {eval_time: 15m, alertname: PawlWaitsLong}
      - {eval_time: 15m, alertname: PawlNoLeader}
      - {eval_time: 45s, alertname: PawlStoreDown}
      - {eval_time: 15m, alertname: PawlStoreDown}

  - name: all goes wrong
    interval: 15s
    input_series:
      - {series: 'pawl_lost_total{class="invoice",reason="expired",instance="a"}', values: '0x55 1x24'}
      - {series: 'pawl_renew_margin_seconds_bucket{class="invoice",le="5",instance="a"}', values: '0x80'}
      - {series: 'pawl_renew_margin_seconds_bucket{class="invoice",le="7.5",instance="a"}', values: '0+1x80'}
      - {series: 'pawl_renew_margin_seconds_bucket{class="invoice",le="20",instance="a"}', values: '0+2x80'}
      - {series: 'pawl_renew_margin_seconds_bucket{class="invoice",le="+Inf",instance="a"}', values: '0+2x80'}
      - {series: 'pawl_acquire_wait_seconds_bucket{class="invoice",le="60",instance="a"}', values: '0+90x80'}
      - {series: 'pawl_acquire_wait_seconds_bucket{class="invoice",le="300",instance="a"}', values: '0+100x80'}
      - {series: 'pawl_acquire_wait_seconds_bucket{class="invoice",le="+Inf",instance="a"}', values: '0+100x80'}
      - {series: 'pawl_waiting{class="leader",instance="a"}', values: '1x80'}
      - {series: 'pawl_held{class="leader",instance="a"}', values: '0x80'}
      - {series: 'pawl_held{class="leader",instance="b"}', values: '1x40 stale'} # the leader dies
      - {series: 'pawl_acquire_total{class="leader",result="acquired",instance="a"}', values: '0x80'}
      - {series: 'pawl_store_up{store="redis",instance="a"}', values: '1x50 0x29'}
    alert_rule_test:
      - eval_time: 15m
        alertname: PawlLockLost
        exp_alerts:
          - exp_labels: {severity: critical, class: invoice, reason: expired}
            exp_annotations:
              summary: A lock of class invoice was lost (expired).
              description: Its holder was told to stop, and another process may have the lock now. Check that the work was finished or can be repeated.
      - eval_time: 15m
        alertname: PawlRenewalsLate
        exp_alerts:
          - exp_labels: {severity: warning, class: invoice}
            exp_annotations:
              summary: Locks of class invoice are renewed only 5.05s before they expire.
              description: If it gets worse, they are lost. The store is slow, or the processes get too little CPU time.
      - eval_time: 15m
        alertname: PawlWaitsLong
        exp_alerts:
          - exp_labels: {severity: warning, class: invoice}
            exp_annotations:
              summary: One in 20 callers waits 2m 59s or longer for a lock of class invoice.
              description: Too many callers want the same lock, or its holders keep it too long.
      - eval_time: 10m
        alertname: PawlNoLeader
      - eval_time: 11m30s
        alertname: PawlNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, class: leader}
            exp_annotations:
              summary: Nobody holds a lock of class leader, but callers wait for one.
              description: Either the store is down, or a process has the lock that Prometheus doesn't scrape. `pawl show` names the holder.
      - eval_time: 15m
        alertname: PawlStoreDown
        exp_alerts:
          - exp_labels: {severity: critical, store: redis, instance: a}
            exp_annotations:
              summary: The lock store redis has not served a for 90 seconds.
              description: Locks that can't be renewed are lost when their TTL expires. `pawl doctor` examines the store.

  - name: single events never fire
    interval: 1m
    input_series:
      # A standby takes over eight elections, and another one a few minutes later.
      - {series: 'pawl_acquire_wait_seconds_bucket{class="leader",le="60",instance="a"}', values: '0x40'}
      - {series: 'pawl_acquire_wait_seconds_bucket{class="leader",le="1800",instance="a"}', values: '0x9 8x3 9x26'}
      - {series: 'pawl_acquire_wait_seconds_bucket{class="leader",le="+Inf",instance="a"}', values: '0x9 8x3 9x26'}
      # One request of a nightly job fails. For b it is the first request.
      - {series: 'pawl_store_up{store="redis",instance="a"}', values: '1x9 0x30'}
      - {series: 'pawl_store_request_seconds_count{store="redis",op="acquire",instance="a"}', values: '4x9 5x30'}
      - {series: 'pawl_store_up{store="redis",instance="b"}', values: '_x10 0x30'}
      - {series: 'pawl_store_request_seconds_count{store="redis",op="acquire",instance="b"}', values: '_x10 1x30'}
    promql_expr_test:
      - {eval_time: 40m, expr: 'count_over_time(ALERTS{alertstate="firing"}[40m])'}

  - name: lasting trouble fires without a break
    interval: 1m
    input_series:
      # Every five minutes a caller has waited long.
      - {series: 'pawl_acquire_wait_seconds_bucket{class="leader",le="60",instance="a"}', values: '0x40'}
      - {series: 'pawl_acquire_wait_seconds_bucket{class="leader",le="1800",instance="a"}', values: '0x4 1x4 2x4 3x4 4x4 5x4 6x4 7x4 8x4'}
      - {series: 'pawl_acquire_wait_seconds_bucket{class="leader",le="+Inf",instance="a"}', values: '0x4 1x4 2x4 3x4 4x4 5x4 6x4 7x4 8x4'}
      # The store stays down under a leader, which stops renewing and campaigns again.
      - {series: 'pawl_store_up{store="redis",instance="a"}', values: '1x9 0x30'}
      - {series: 'pawl_store_request_seconds_count{store="redis",op="acquire",instance="a"}', values: '1x9 20+20x30'}
      - {series: 'pawl_store_request_seconds_count{store="redis",op="renew",instance="a"}', values: '0+6x10 60x29'}
    promql_expr_test:
      - eval_time: 40m5s
        expr: sum by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))
        exp_samples:
          - {labels: '{alertname="PawlWaitsLong"}', value: 80}
          - {labels: '{alertname="PawlStoreDown"}', value: 80}

  - name: a failed job fires until it has succeeded
    interval: 1m
    input_series:
      # a fails, and b succeeds ten minutes later.
      - {series: 'pawl_run_exit_code{lock="shared",instance="a"}', values: '3x20'}
      - {series: 'pawl_run_exit_timestamp_seconds{command="once",lock="shared",instance="a"}', values: '200x20'}
      - {series: 'pawl_run_exit_code{lock="shared",instance="b"}', values: '0x20'}
      - {series: 'pawl_run_exit_timestamp_seconds{command="once",lock="shared",instance="b"}', values: '100x9 300x10'}
      # Each machine has its own job.
      - {series: 'pawl_run_exit_code{lock="each",instance="a"}', values: '79x20'}
      - {series: 'pawl_run_exit_timestamp_seconds{command="run",lock="each",instance="a"}', values: '200x20'}
      - {series: 'pawl_run_exit_code{lock="each",instance="b"}', values: '0x20'}
      - {series: 'pawl_run_exit_timestamp_seconds{command="run",lock="each",instance="b"}', values: '300x20'}
    promql_expr_test:
      - eval_time: 5m
        expr: count by (lock, instance) (ALERTS{alertname="PawlJobFailed",alertstate="firing"})
        exp_samples:
          - {labels: '{lock="shared",instance="a"}', value: 1}
          - {labels: '{lock="each",instance="a"}', value: 1}
    alert_rule_test:
      - eval_time: 15m
        alertname: PawlJobFailed
        exp_alerts:
          - exp_labels: {severity: warning, lock: each, instance: a}
            exp_annotations:
              summary: The job each exited with 79 on a.
              description: Read the job's log on that machine. `pawl help exit-codes` lists pawl's own codes.
