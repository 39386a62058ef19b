# The step alerts of .ci/run gives this file to promtool.
rule_files: [alerts.yml]
tests:
  - name: a dead member of an idle cluster
    interval: 1m
    input_series:
      # Member b restarts. Member c is down for six minutes, and so is the member y of a Paxos cluster.
      - {series: 'raft_peers_silent{job="coterie",instance="a",peer="b"}', values: 0 0 0 0 1 1 0 0 0}
      - {series: 'raft_peers_silent{job="coterie",instance="a",peer="c"}', values: 0 1 1 1 1 1 1 0 0}
      - {series: 'paxos_peers_silent{job="coterie",instance="x",peer="y"}', values: 0 1 1 1 1 1 1 0 0}
    alert_rule_test:
      - {eval_time: 3m, alertname: CoterieMemberSilent}
      - eval_time: 5m
        alertname: CoterieMemberSilent
        exp_alerts:
          - exp_labels: {severity: warning, job: coterie, instance: a, peer: c}
            exp_annotations: {summary: "Member c does not respond to its leader a. Start, replace or remove it."}
          - exp_labels: {severity: warning, job: coterie, instance: x, peer: "y"}
            exp_annotations: {summary: "Member y does not respond to its leader x. Start, replace or remove it."}
      - {eval_time: 7m, alertname: CoterieMemberSilent}
  - name: a member that falls behind
    interval: 1m
    input_series:
      # The leader a is busy. Member b is always 5,000 entries behind, which is three seconds. Member c gets half of the entries.
      - {series: 'raft_commit_index{job="coterie",instance="a"}', values: 100000+100000x20}
      - {series: 'raft_applied_index{job="coterie",instance="a"}', values: 99000+100000x20}
      - {series: 'raft_peers_match{job="coterie",instance="a",peer="b"}', values: 95000+100000x20}
      - {series: 'raft_peers_match{job="coterie",instance="a",peer="c"}', values: 100000+50000x10 1200000+100000x9}
      # Another cluster of the same job is idle, and has a much shorter log.
      - {series: 'raft_commit_index{job="coterie",instance="x"}', values: 7+0x20}
      - {series: 'raft_applied_index{job="coterie",instance="x"}', values: 7+0x20}
      - {series: 'raft_peers_match{job="coterie",instance="x",peer="y"}', values: 7+0x20}
    alert_rule_test:
      - {eval_time: 6m, alertname: CoterieMemberLags}
      - eval_time: 10m
        alertname: CoterieMemberLags
        exp_alerts:
          - exp_labels: {severity: warning, job: coterie, instance: a, peer: c}
            exp_annotations: {summary: Member c is over a minute behind its leader a. Run coterie status.}
      - {eval_time: 12m, alertname: CoterieMemberLags}
      - {eval_time: 10m, alertname: CoterieAppliesSlowly}
  - name: a member that has the log, but lacks one entry in its state
    interval: 15s
    input_series:
      - {series: 'raft_commit_index{job="coterie",instance="b"}', values: 8+0x40}
      - {series: 'raft_applied_index{job="coterie",instance="b"}', values: 7+0x40}
    alert_rule_test:
      - eval_time: 10m
        alertname: CoterieAppliesSlowly
        exp_alerts:
          - exp_labels: {severity: warning, job: coterie, instance: b}
            exp_annotations: {summary: b applies its log over a minute late. Run coterie status.}
  - name: a replica that differs
    interval: 1m
    input_series:
      - {series: 'raft_diverged_total{job="coterie",instance="a"}', values: 0 0 1 1}
      - {series: 'paxos_diverged_total{job="coterie",instance="x"}', values: 0 0 0 1}
    alert_rule_test:
      - {eval_time: 1m, alertname: CoterieReplicaDiffers}
      - eval_time: 3m
        alertname: CoterieReplicaDiffers
        exp_alerts:
          - exp_labels: {severity: critical, job: coterie, instance: a}
            exp_annotations: {summary: a has other results or another state than its leader. Run coterie member compare.}
          - exp_labels: {severity: critical, job: coterie, instance: x}
            exp_annotations: {summary: x has other results or another state than its leader. Run coterie member compare.}
  - name: a damaged file
    interval: 1m
    input_series:
      - {series: 'embed_files_damaged{job="coterie",instance="a"}', values: 0 0 1 1}
    alert_rule_test:
      - {eval_time: 1m, alertname: CoterieFilesDamaged}
      - eval_time: 2m
        alertname: CoterieFilesDamaged
        exp_alerts:
          - exp_labels: {severity: critical, job: coterie, instance: a}
            exp_annotations: {summary: "a has a damaged file, and may not restart. Run coterie backup before you stop it."}
