# Alert rules for Prometheus. They expect the job name "coterie".
groups:
  - name: coterie
    rules:
      - alert: CoterieMemberDown
        expr: up{job="coterie"} == 0
        for: 3m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} does not answer. Start or replace it."}
      # A member can answer Prometheus, and still be cut off from its leader. Prometheus may also have dropped it from its targets.
      - alert: CoterieMemberSilent
        expr: raft_peers_silent == 1 or paxos_peers_silent == 1
        for: 3m
        labels: {severity: warning}
        annotations: {summary: "Member {{ $labels.peer }} does not respond to its leader {{ $labels.instance }}. Start, replace or remove it."}
      - alert: CoterieNoLeader
        expr: embed_has_leader == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} knows no leader. Run coterie status."}
      # These two rules measure lag in time, because a number of entries depends on the load. Scrape at least once a minute.
      - alert: CoterieMemberLags
        expr: raft_peers_match < ignoring (peer) group_left raft_commit_index offset 1m
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Member {{ $labels.peer }} is over a minute behind its leader {{ $labels.instance }}. Run coterie status."}
      - alert: CoterieAppliesSlowly
        expr: raft_applied_index < raft_commit_index offset 1m
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} applies its log over a minute late. Run coterie status."}
      - alert: CoterieWarns
        expr: embed_warnings > 0
        for: 30m
        labels: {severity: info}
        annotations: {summary: "{{ $labels.instance }} has a warning. Run coterie health."}
      - alert: CoterieFilesDamaged
        expr: embed_files_damaged == 1
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} has a damaged file, and may not restart. Run coterie backup before you stop it."}
      - alert: CoterieReplicaDiffers
        expr: increase(raft_diverged_total[1h]) > 0 or increase(paxos_diverged_total[1h]) > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} has other results or another state than its leader. Run coterie member compare."}
      - alert: CoterieDiskLost
        expr: raft_disk_lost == 1
        for: 15m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} has not caught up on its new disk. Run coterie status."}
      - alert: CoterieSnapshotsFail
        expr: increase(driver_snapshot_failures_total[10m]) > 0
        labels: {severity: critical}
        annotations: {summary: "{{ $labels.instance }} cannot write snapshots. Check its disk."}
      - alert: CoterieDiskTooSmall
        expr: (embed_disk_free_bytes >= 0) < embed_disk_needed_bytes
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} may fill its disk. Enlarge it, or run coterie compact."}
      - alert: CoterieDiskSlow
        expr: histogram_quantile(0.99, rate(driver_host_sync_latency_seconds_bucket[5m])) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} syncs slowly. Check its disk."}
      - alert: CoterieKeysNearlyFull
        expr: kv_fill > 0.8
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is nearly full. Delete keys, or raise -kv-max-bytes."}
      - alert: CoterieQueuesNearlyFull
        expr: mq_fill > 0.8
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} is nearly full. Work the queues off, or raise -queues-max-bytes."}
      - alert: CoterieIdempotencyKeysFull
        expr: increase(embed_idempotency_refusals_total[10m]) > 0
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} rejects Idempotency-Keys. Raise -idempotency-bytes."}
      - alert: CoterieCertificateEnds
        expr: embed_tls_left_seconds < 14 * 86400
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} needs a new certificate for {{ $labels.subject }}."}
      - alert: CoterieRequestsFail
        expr: >-
          sum without (code) (rate(embed_http_requests_total{code=~"internal|unavailable|unknown_outcome|overloaded|full"}[5m]))
          > 0.05 * sum without (code) (rate(embed_http_requests_total[5m]))
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "{{ $labels.instance }} fails over 5% of its requests. Run coterie health."}
