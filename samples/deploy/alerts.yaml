# Alerting rules for Prometheus. Add this file to its rule_files. docs/monitoring.md says what the metrics mean.
groups:
  - name: martinelli-cluster
    rules:
      - alert: SiloDoesNotServe
        expr: martinelli_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Silo {{ $labels.instance }} is not ready. Its /readyz says why."}
      - alert: LogHasNoLeader
        expr: sum by (job, log) (martinelli_log_leads) == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The log {{ $labels.log }} has no leader, so nothing is decided. Run siloctl status."}
      - alert: CallsAreRefused
        expr: rate(martinelli_calls_refused_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Silo {{ $labels.instance }} refuses calls ({{ $labels.reason }}). The live page shows the hot grains."}
      - alert: ReplicationLags
        expr: martinelli_replication_lag_seconds > 10
        for: 2m
        labels: {severity: warning}
        annotations: {summary: "Silo {{ $labels.to }} is not acknowledging changes to variables. Run siloctl status."}
      - alert: DiskIsAlmostFull
        expr: martinelli_disk_free_bytes < 5e9
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Silo {{ $labels.instance }} stops when its disk is full. Free some space, or enlarge the disk."}
  - name: martinelli-background
    rules:
      - alert: ProviderFails
        expr: max by (job, name) (martinelli_trouble_seconds{area="provider", name=~"states|streams"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The storage of {{ $labels.name }} fails. The command siloctl status has the cause."}
      - alert: BrokenLink
        expr: max by (job, name) (martinelli_trouble_seconds{area="network"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The link from silo {{ $labels.name }} is broken. Check firewalls and routes in both directions."}
      - alert: BackgroundWorkFails
        expr: max by (job, area, name) (martinelli_trouble_seconds{area!="dead letter"}) > 300
        labels: {severity: warning}
        annotations: {summary: "Health warning for {{ $labels.area }} {{ $labels.name }}. The command siloctl status has the cause and the next step."}
      - alert: DeadLetters
        expr: sum by (job, source, name) (martinelli_dead_letters) > 0
        labels: {severity: warning}
        annotations: {summary: "There are dead letters for {{ $labels.name }}. List them with siloctl dead-letters, then retry or drop them."}
      - alert: StreamLags
        expr: max by (job, stream, method) (martinelli_stream_lag_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Events of {{ $labels.stream }} wait for {{ $labels.method }}. See whether the method is slow or fails."}
      - alert: EventsExpiredUnread
        expr: sum by (job, stream, method) (increase(martinelli_stream_expired_total[1h])) > 0
        labels: {severity: critical}
        annotations: {summary: "Events of {{ $labels.stream }} expired before {{ $labels.method }} received them. Raise the stream's limits, or speed the method up."}
  - name: martinelli-regions
    rules:
      - alert: RegionLinkDown
        expr: max by (job, region) (martinelli_region_link_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The link from region {{ $labels.region }} does not work. The command siloctl status has the cause and the next step."}
      - alert: RegionLags
        expr: max by (job, region) (martinelli_region_lag_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Writes of region {{ $labels.region }} arrive late. See its link in siloctl status, and the network."}
      - alert: ErasureUnconfirmed
        expr: min by (job, region) (martinelli_region_erasure_due) == 1
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "Region {{ $labels.region }} has not confirmed an erasure. Run siloctl status there."}
