# Alerting rules for Prometheus. Add this file to its rule_files. docs/monitoring.md says what the metrics mean.
# Clusters may share a job. The label namespace, if your targets have one, then says which cluster an alert is about.
groups:
  - name: martinelli-cluster
    rules:
      - alert: SiloDoesNotServe
        expr: martinelli_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations: {summary: "Silo {{ $labels.instance }} is not ready. Its /readyz says why."}
      - alert: SiloIsDown
        expr: max by (job, namespace, silo) (martinelli_silo_down) == 1
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "Silo {{ $labels.silo }} is down, so the next failure may stop the cluster. Start it, or remove it with siloctl remove."}
      # No silo is left to report the others. This fires for a day, also after you have shut the cluster down for good.
      - alert: AllSilosAreDown
        expr: max by (job, namespace) (max_over_time(martinelli_ready[1d])) unless max by (job, namespace) (martinelli_ready)
        for: 5m
        labels: {severity: critical}
        annotations: {summary: "No silo of job {{ $labels.job }} reports metrics any more. See whether they run."}
      - alert: LogHasNoLeader
        expr: martinelli_log_leader_known == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "Silo {{ $labels.instance }} knows no leader of the log {{ $labels.log }}. Run siloctl status."}
      - alert: CertificateIsDue
        expr: martinelli_trouble_seconds{area="silo", name="certificate"} > 0
        labels: {severity: warning}
        annotations: {summary: "Renew or fix the certificate or the CA of silo {{ $labels.instance }}. The command siloctl status says which."}
      # Three days ahead. The health warning keeps this quiet for short-lived certificates that are renewed in time.
      - alert: CertificateExpires
        expr: martinelli_certificate_expiry_seconds < 259200 and on (job, instance) martinelli_trouble_seconds{area="silo", name="certificate"}
        labels: {severity: critical}
        annotations: {summary: "The {{ $labels.certificate }} certificate of {{ $labels.instance }} is about to expire, or has expired. Replace it now."}
      - alert: CallsAreRefused
        expr: rate(martinelli_calls_refused_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Silo {{ $labels.instance }} refuses calls ({{ $labels.reason }}). The dashboard shows the hot grains."}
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
        expr: max by (job, namespace, name) (martinelli_trouble_seconds{area="provider", name=~"states|streams"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The storage of {{ $labels.name }} fails. The command siloctl status has the cause."}
      - alert: BrokenLink
        expr: max by (job, namespace, name) (martinelli_trouble_seconds{area="network"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The link from silo {{ $labels.name }} is broken. Check firewalls and routes in both directions."}
      - alert: BackgroundWorkFails
        expr: max by (job, namespace, area, name) (martinelli_trouble_seconds{area!="dead letter"} unless martinelli_trouble_seconds{area="silo", name="certificate"}) > 300
        labels: {severity: warning}
        annotations: {summary: "Health warning for {{ $labels.area }} {{ $labels.name }}. The command siloctl status has the cause and the next step."}
      - alert: DeadLetters
        expr: sum by (job, namespace, source, name) (martinelli_dead_letters) > 0
        labels: {severity: warning}
        annotations: {summary: "There are dead letters for {{ $labels.name }}. List them with siloctl dead-letters, then retry or drop them."}
      - alert: StreamLags
        expr: max by (job, namespace, stream, method) (martinelli_stream_lag_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Events of {{ $labels.stream }} wait for {{ $labels.method }}. See whether the method is slow or fails."}
      # increase misses what a counter had at its first scrape. The other terms find that in a new series, and after a restart.
      - alert: EventsExpiredUnread
        expr: >-
          sum by (job, namespace, stream, method) (
            increase(martinelli_stream_expired_total[1h]) > 0
            or (martinelli_stream_expired_total unless max_over_time(martinelli_stream_expired_total[1d] offset 1h))
            or (martinelli_stream_expired_total and on (job, instance) time() - process_start_time_seconds < 3600)
          ) > 0
        labels: {severity: critical}
        annotations: {summary: "Events of {{ $labels.stream }} expired before {{ $labels.method }} received them. Raise the stream's limits, or speed the method up."}
  - name: martinelli-regions
    rules:
      - alert: RegionLinkDown
        expr: max by (job, namespace, cluster_id, region) (martinelli_region_link_up * on (job, instance) group_left (cluster_id) martinelli_info) == 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "The link from region {{ $labels.region }} does not work. The command siloctl status has the cause and the next step."}
      - alert: RegionLags
        expr: max by (job, namespace, region) (martinelli_region_lag_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "Writes of region {{ $labels.region }} arrive late. See its link in siloctl status, and the network."}
      - alert: ErasureUnconfirmed
        expr: min by (job, namespace, cluster_id, region) (martinelli_region_erasure_due * on (job, instance) group_left (cluster_id) martinelli_info) == 1
        for: 1h
        labels: {severity: warning}
        annotations: {summary: "Region {{ $labels.region }} has not confirmed an erasure. Run siloctl status there."}
