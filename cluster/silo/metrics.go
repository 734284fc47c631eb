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

// This file serves /metrics. It adapts package reports, which has nearly all figures, to the Prometheus client.

// metricsOf answers with a silo's figures in Prometheus' format. They are read when they are asked for.
func metricsOf(m *Monitor) http.Handler {
	all := prometheus.NewRegistry()
	all.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), &figures{of: m})

	return promhttp.HandlerFor(all, promhttp.HandlerOpts{
		ErrorHandling:       promhttp.ContinueOnError, // the other figures are as good as ever
		ErrorLog:            errorLog{m},
		MaxRequestsInFlight: scrapesAtOnce,
		DisableCompression:  true, // the middleware of some routers would compress it again
	})
}

// scrapesAtOnce bounds what asking costs: each scrape looks at every grain.
const scrapesAtOnce = 4

// errorLog passes the errors of a scrape to the silo's log.
type errorLog struct{ *Monitor }

// Println implements promhttp.Logger.
func (c errorLog) Println(v ...any) {
	if s := serverAt(c.Monitor); s != nil {
		s.log.Warn("a figure of this silo could not be told", slog.Any("error", v))
	}
}

// figures collects a silo's own metrics. Which there are depends on what the silo hosts, so Describe announces none.
type figures struct{ of *Monitor }

// Describe implements prometheus.Collector.
func (f *figures) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (f *figures) Collect(to chan<- prometheus.Metric) {
	out := sink(to)
	out.Gauge("martinelli_ready", "Whether the silo serves, as /readyz says: 1 or 0.", reports.Truth(f.of.unready() == nil))
	s := serverAt(f.of)
	if s == nil || f.of.unhealthy() != nil {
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

// sink passes figures to Prometheus one by one. Texts of the application appear only as values of labels, where any text is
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

// put tells one figure. Labels are names, each followed by its value.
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

// measureDisk tells how full the disk of the DataDir is. There is none in memory.
func (c Config) measureDisk(out sink) {
	if c.DataDir == "" {
		return
	}

	if size, err := bytesBelow(c.on(), c.DataDir); err == nil {
		out.Gauge("martinelli_data_bytes", "Size of the files in the data directory.", float64(size))
	}

	if u, err := c.on().GetDiskUsage(c.DataDir); err == nil {
		out.Gauge("martinelli_disk_free_bytes", "Room that is left for the silo on the disk of the data directory.", float64(u.AvailBytes))
		out.Gauge("martinelli_disk_used_bytes", "Room that is taken on the disk of the data directory, by whatever.", float64(u.UsedBytes))
	}
}

// bytesBelow adds up the files below a directory. Those that go meanwhile do not count.
func bytesBelow(on disk.FS, dir string) (size int64, err error) {
	names, err := on.List(dir)
	if err != nil {
		return 0, err
	}

	for _, name := range names {
		path := on.PathJoin(dir, name)
		info, err := on.Stat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
			continue
		case err != nil:
			return 0, err
		case !info.IsDir():
			size += info.Size()
			continue
		}

		below, err := bytesBelow(on, path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}

		size += below
	}

	return size, nil
}

// Stats returns the silo's current counters, or the zero Stats while it joins again. It looks at each of its grains.
func (s *Silo) Stats() grains.Stats {
	r := serverOf(s).serving.Load()
	if r == nil {
		return grains.Stats{}
	}

	load := r.hosts.Grains.Stats()
	load.Refused.Node = r.self.Node.Refused()
	kept, synced := r.variables.Kept()
	return grains.Stats{
		Variables: kept, VariablesSynced: synced, ActiveVariables: r.variables.Active(), ActiveOperators: r.hosts.Flows.Operators(),
		Activations: r.hosts.Grains.Counts(), Calls: load.Calls, Waiting: load.Waiting, ArgumentBytes: load.Bytes,
		Refused: load.Refused, Collected: load.Collected, OneWay: r.hosts.Grains.OneWay(),
		Observers: r.hosts.Observers.Counts(), Dropped: r.self.Node.Dropped(),
	}
}
