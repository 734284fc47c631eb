package silo

import (
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/reports"
	"github.com/martinelli-go/martinelli/grains"
)

// This file serves /metrics. It adapts package reports, which provides nearly all metrics, to the Prometheus client.

// metricsHandler returns a handler that serves a silo's metrics in the Prometheus format. The values are read at each scrape.
func metricsHandler(m *Monitor) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), &siloCollector{monitor: m})

	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		ErrorHandling:       promhttp.ContinueOnError, // the other metrics are still valid
		ErrorLog:            errorLog{m},
		MaxRequestsInFlight: maxConcurrentScrapes,
		DisableCompression:  true, // the middleware of some routers would compress it again
	})
}

// maxConcurrentScrapes limits the cost of scraping: each scrape visits every grain.
const maxConcurrentScrapes = 4

// errorLog passes the errors of a scrape to the silo's log.
type errorLog struct{ *Monitor }

// Println implements promhttp.Logger.
func (c errorLog) Println(v ...any) {
	if s := serverAt(c.Monitor); s != nil {
		s.log.Warn("cannot report a metric of this silo", slog.Any("error", v))
	}
}

// siloCollector collects a silo's own metrics. The set of metrics depends on what the silo hosts, so Describe announces none.
type siloCollector struct{ monitor *Monitor }

// Describe implements prometheus.Collector.
func (f *siloCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (f *siloCollector) Collect(metrics chan<- prometheus.Metric) {
	out := sink(metrics)
	out.Gauge("martinelli_ready", "Whether the silo serves, as /readyz says: 1 or 0.", reports.Truth(f.monitor.unready() == nil))
	s := serverAt(f.monitor)
	if s == nil || f.monitor.unhealthy() != nil {
		return
	}

	for name, value := range s.config.Labels {
		out.Gauge("martinelli_label_info", "The labels of the silo (Config.Labels), each with the value 1.", 1, "name", name, "value", value)
	}

	s.config.measureDisk(out)
	if r := s.serving.Load(); r != nil {
		r.reporter.Measure(out)
	}
}

// sink passes metrics to Prometheus one by one. Strings from the application appear only as label values, where any text is
// valid.
type sink chan<- prometheus.Metric

// Gauge implements reports.Sink.
func (s sink) Gauge(name, help string, value float64, labels ...string) {
	s.put(prometheus.GaugeValue, name, help, value, labels)
}

// Counter implements reports.Sink.
func (s sink) Counter(name, help string, value uint64, labels ...string) {
	s.put(prometheus.CounterValue, name, help, float64(value), labels)
}

// put sends one metric. labels holds alternating names and values.
func (s sink) put(kind prometheus.ValueType, name, help string, value float64, labels []string) {
	var names, values []string
	for i := 0; i < len(labels); i += 2 {
		names, values = append(names, labels[i]), append(values, strings.ToValidUTF8(labels[i+1], "\uFFFD"))
	}

	desc := prometheus.NewDesc(name, help, names, nil)
	m, err := prometheus.NewConstMetric(desc, kind, value, values...)
	if err != nil {
		m = prometheus.NewInvalidMetric(desc, err)
	}

	s <- m
}

// measureDisk reports how full the disk of the DataDir is. An in-memory silo has no such disk.
func (c Config) measureDisk(out sink) {
	if c.DataDir == "" {
		return
	}

	if size, err := dirSize(c.fileSystem(), c.DataDir); err == nil {
		out.Gauge("martinelli_data_bytes", "Size of the files in the data directory.", float64(size))
	}

	if u, err := c.fileSystem().GetDiskUsage(c.DataDir); err == nil {
		out.Gauge("martinelli_disk_free_bytes", "Space available to the silo on the disk of the data directory.", float64(u.AvailBytes))
		out.Gauge("martinelli_disk_used_bytes", "Space used by all files on the disk of the data directory.", float64(u.UsedBytes))
	}
}

// dirSize returns the total size of the files below a directory. Files that are deleted meanwhile do not count.
func dirSize(fileSystem disk.FS, dir string) (size int64, err error) {
	names, err := fileSystem.List(dir)
	if err != nil {
		return 0, err
	}

	for _, name := range names {
		path := fileSystem.PathJoin(dir, name)
		info, err := fileSystem.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			return 0, err
		case !info.IsDir():
			size += info.Size()
			continue
		}

		subdirSize, err := dirSize(fileSystem, path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}

		size += subdirSize
	}

	return size, nil
}

// Stats returns the silo's current counters, or the zero Stats while the silo rejoins. It visits each of the silo's grains.
func (s *Silo) Stats() grains.Stats {
	r := serverOf(s).serving.Load()
	if r == nil {
		return grains.Stats{}
	}

	load := r.hosts.Grains.Stats()
	load.Refused.Node = r.self.Node.Refused()
	stored, synced := r.variables.Kept() // how many variables this silo stores, and whether it has caught up with the other replicas
	return grains.Stats{
		Variables: stored, VariablesSynced: synced, ActiveVariables: r.variables.Active(), ActiveOperators: r.hosts.Flows.Operators(),
		Activations: r.hosts.Grains.Counts(), Calls: load.Calls, Waiting: load.Waiting, ArgumentBytes: load.Bytes,
		Refused: load.Refused, Collected: load.Collected, OneWay: r.hosts.Grains.OneWay(),
		Observers: r.hosts.Observers.Counts(), Dropped: r.self.Node.Dropped(),
	}
}
