package silo

import (
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/grains"
)

// metricsOf answers with a silo's figures in Prometheus' format. They are read when they are asked for.
func metricsOf(m *Monitor) http.Handler {
	all := prometheus.NewRegistry()
	all.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), &figures{of: m})
	return promhttp.HandlerFor(all, promhttp.HandlerOpts{
		ErrorHandling:       promhttp.ContinueOnError, // the other figures are as good as ever
		ErrorLog:            complaints{m},
		MaxRequestsInFlight: scrapesAtOnce,
		DisableCompression:  true, // the middleware of some routers would compress it again
	})
}

// scrapesAtOnce bounds what asking costs: each scrape looks at every grain.
const scrapesAtOnce = 4

// complaints go to the silo's log.
type complaints struct{ *Monitor }

// Println implements promhttp.Logger.
func (c complaints) Println(v ...any) {
	if s := c.silo.Load(); s != nil {
		s.log.Warn("a figure of this silo could not be told", slog.Any("error", v))
	}
}

// figures are a silo's own metrics. Those that it has depend on what it hosts, so they are not announced.
type figures struct{ of *Monitor }

// Describe implements prometheus.Collector.
func (f *figures) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (f *figures) Collect(to chan<- prometheus.Metric) {
	out := sheet(to)
	out.gauge("martinelli_ready", "Whether the silo serves, as /readyz says: 1 or 0.", truth(f.of.unready() == nil))
	s := f.of.silo.Load()
	if s == nil || f.of.ill() != nil {
		return
	}
	for name, value := range s.config.Labels {
		out.gauge("martinelli_label_info", "The labels of the silo (Config.Labels), each with the value 1.", 1, "name", name, "value", value)
	}
	s.config.measureDisk(out)
	if r := s.serving.Load(); r != nil {
		r.measure(out)
	}
}

// sheet takes figures one by one. What is a text of the user's travels in the value of a label, where any text may be.
type sheet chan<- prometheus.Metric

func (s sheet) gauge(name, help string, value float64, labels ...string) {
	s.put(prometheus.GaugeValue, name, help, value, labels)
}

func (s sheet) counter(name, help string, value uint64, labels ...string) {
	s.put(prometheus.CounterValue, name, help, float64(value), labels)
}

// put tells one figure. Labels are names, each followed by its value.
func (s sheet) put(kind prometheus.ValueType, name, help string, value float64, labels []string) {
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

func truth(is bool) float64 {
	if is {
		return 1
	}
	return 0
}

// measure tells the figures of a run that serves.
func (s *run) measure(out sheet) {
	out.gauge("martinelli_info", "The silo's address, its store and the version of Martinelli in its build, with the value 1.", 1,
		"address", s.addr, "store", string(s.id), "version", version())
	s.measureCalls(out)
	out.gauge("martinelli_sessions", "Edge nodes and clients that are connected to this silo by WebSocket.", float64(s.edges.sessions()))
	s.measureQuotas(out)
	s.measureMembership(out)
	s.measureLedgers(out)
	s.measureLinks(out)
	s.measureVariables(out)
	s.measureMigrations(out)
	due := s.reminders.Backlog()
	out.gauge("martinelli_reminders", "Reminders that this silo delivers.", float64(due.Reminders))
	out.gauge("martinelli_durable_calls_pending", "Durable calls that this silo makes and that have not succeeded yet.", float64(due.Calls))
	out.gauge("martinelli_background_overdue_seconds", "For how long the oldest tick or durable call here has been due.", due.Overdue.Seconds())
	b := s.blockCounts()
	const blocks = "Atomic blocks that were begun here and have ended, by outcome. Unknown: they may have committed."
	out.counter("martinelli_blocks_total", blocks, b.Committed, "outcome", "committed")
	out.counter("martinelli_blocks_total", blocks, b.Aborted, "outcome", "aborted")
	out.counter("martinelli_blocks_total", blocks, b.Unknown, "outcome", "unknown")
	out.counter("martinelli_block_retries_total", "Further attempts of atomic blocks, because others were in their way.", b.Again)
	s.measureFlows(out)
	s.measureHealth(out)
}

func (s *run) measureFlows(out sheet) {
	operators := 0
	for kind, n := range s.flows.Operators() {
		operators += n
		out.gauge("martinelli_operators_active", "Dataflow operators that run here, by kind: the declared name.", float64(n), "kind", kind)
	}
	out.gauge("martinelli_operators", "Dataflow operators that run here.", float64(operators))
	for node, lag := range s.flows.Lags() {
		out.gauge("martinelli_flow_lag_seconds", "How long ago the operators and views here were known to have all of this output. Up to half a second is normal.",
			lag.Seconds(), "output", node)
	}
	for _, o := range s.outputs() {
		out.counter("martinelli_flow_elements_total", "Elements of this output that the operators and views here have received.", o.Elements, "output", o.Name)
		out.gauge("martinelli_flow_delay_seconds", "How long changes of this output wait for the operators and views here. 0 if none waits.", o.Delay, "output", o.Name)
		out.gauge("martinelli_flow_failed", "Whether the operator of this output has failed here: 1 or 0.", truth(o.Failed), "output", o.Name)
	}
}

func (s *run) measureCalls(out sheet) {
	load, survey := s.grains.Stats(), s.grains.Survey(1)
	out.counter("martinelli_calls_total", "Calls that have reached grains here, those too that were refused or gave up waiting.", s.grains.Arrived())
	out.gauge("martinelli_calls_active", "Calls that run or wait here.", float64(load.Calls))
	out.gauge("martinelli_calls_waiting", "Calls that wait here for their turn.", float64(load.Waiting))
	out.gauge("martinelli_queue_longest", "Calls that wait at the grain here at which the most wait.", float64(survey.Queue))
	longest := time.Duration(0)
	if len(survey.Turns) > 0 {
		longest = survey.Turns[0].For
	}
	out.gauge("martinelli_turn_longest_seconds", "How long the longest call that runs here has been running. The command siloctl grains names it.", longest.Seconds())
	out.gauge("martinelli_call_arguments_bytes", "Size of the arguments of calls from other nodes that run or wait here.", float64(load.Bytes))
	const refused = "Calls that were not executed, by reason: the queue of the grain was full, too many calls or bytes were at the silo, too many requests came over one connection, or the deadline had passed."
	for reason, n := range map[string]uint64{
		"grain": load.Refused.Grain, "silo": load.Refused.Calls, "bytes": load.Refused.Bytes, "connection": s.node.Refused(), "expired": load.Refused.Expired,
	} {
		out.counter("martinelli_calls_refused_total", refused, n, "reason", reason)
	}
	for kind, n := range survey.Kinds {
		out.gauge("martinelli_activations", "Grains that are in memory here, by kind.", float64(n), "kind", kind)
	}
	hottest := map[string]float64{}
	for _, g := range s.grains.Hot() {
		hottest[g.ID.Kind()] = max(hottest[g.ID.Kind()], g.Calls)
	}
	for kind, calls := range hottest {
		out.gauge("martinelli_hottest_grain_calls_per_second", "Calls that the busiest grain of this kind here gets, estimated from a sample. The live page can name it.", calls, "kind", kind)
	}
	for reason, n := range map[string]uint64{"idle": load.Collected.Idle, "memory": load.Collected.Memory, "requested": load.Collected.Requested} {
		out.counter("martinelli_deactivations_total", "Grains that have left memory though they did not move, by reason.", n, "reason", reason)
	}
	one := s.grains.OneWay()
	out.gauge("martinelli_oneway_pending", "One-way calls that are on their way, or wait for their turn here.", float64(one.Pending))
	s.measureOneWay(out, one)
	out.counter("martinelli_messages_dropped_total", "Messages from other nodes that were lost, because there was no room for them or no receiver. They are repaired or sent again.", s.node.Dropped())
}

func (s *run) measureOneWay(out sheet, one grains.OneWayCounts) {
	for became, n := range map[string]uint64{
		"delivered": one.Delivered, "failed": one.Failed, "undelivered": one.Undelivered, "unknown": one.Unknown, "refused": one.Refused,
	} {
		out.counter("martinelli_oneway_calls_total", "One-way calls, by what became of them.", n, "became", became)
	}
}

func (s *run) measureMembership(out sheet) {
	v := s.views.Current()
	held, moving := v.Held(s.membership.self)
	out.gauge("martinelli_membership_version", "Version of the membership that the silo knows.", float64(v.Number))
	out.gauge("martinelli_slots", "Slots of the key space that the silo holds.", float64(held))
	out.gauge("martinelli_slots_moving", "Slots that are moving from this silo to others.", float64(moving))
	left := s.membership.Standing().Left(s.membership.now())
	out.gauge("martinelli_lease_seconds", "Time left of the silo's lease, without which it serves no grains.", left.Seconds())
	for name, log := range s.logs() {
		stats := log.Stats()
		out.gauge("martinelli_log_position", "Position up to which the silo has applied the log.", float64(stats.Applied), "log", name)
		out.gauge("martinelli_log_leads", "Whether this silo leads the log: 1 or 0.", truth(stats.Leadership.Self), "log", name)
		out.gauge("martinelli_log_leader_known", "Whether the silo knows a leader of the log: 1 or 0. Without one nothing is decided.", truth(stats.Leadership.Leader.ID != ""), "log", name)
		out.gauge("martinelli_log_waiting", "Entries that wait here to be appended to the log.", float64(stats.Waiting), "log", name)
		out.gauge("martinelli_log_snapshot_bytes", "Size of the newest snapshot of the log that the silo has taken or read since it started.", float64(log.SnapshotSize()), "log", name)
	}
}

func (s *run) measureLinks(out sheet) {
	told := map[string]bool{s.addr: true} // a store that has died and its successor may have one address
	for _, m := range s.views.Current().Members {
		if !m.Alive() || told[m.Addr] {
			continue
		}
		told[m.Addr] = true
		t := s.node.Received(m.Addr)
		out.counter("martinelli_received_messages_total", "Messages that have arrived from another silo, apart from those of the Raft logs.", t.Messages, "from", m.Addr)
		out.counter("martinelli_received_bytes_total", "Size of the payloads that have arrived from another silo, apart from those of the Raft logs.", t.Bytes, "from", m.Addr)
	}
}

func (s *run) measureVariables(out sheet) {
	kept, synced := s.variables.Kept()
	out.gauge("martinelli_variables", "Variables that the silo keeps.", float64(kept))
	for kind, n := range s.variables.Active() {
		out.gauge("martinelli_variables_active", "Variables that are in memory here, by kind.", float64(n), "kind", kind)
	}
	out.gauge("martinelli_variables_synced", "Whether the variables here are the same as on all silos that are up and keep them too: 1 or 0.", truth(synced))
	v := s.views.Current()
	for id, lag := range s.variables.Lags() {
		to := string(id)
		if m, ok := v.Member(id); ok {
			to = m.Addr
		}
		out.gauge("martinelli_replication_pending_changes", "Changes of variables that another silo has not acknowledged yet.", float64(lag.Changes), "to", to)
		out.gauge("martinelli_replication_pending_bytes", "Size of the changes of variables that another silo has not acknowledged yet.", float64(lag.Bytes), "to", to)
		out.gauge("martinelli_replication_differing_variables", "Variables that are known to differ from those of another silo, or may, and are being compared.", float64(lag.Variables), "to", to)
		out.gauge("martinelli_replication_lag_seconds", "For how long another silo has not acknowledged any of the changes that wait for it.", lag.Silent.Seconds(), "to", to)
	}
}

// measureDisk tells how full the disk of the DataDir is. There is none in memory.
func (c Config) measureDisk(out sheet) {
	if c.DataDir == "" {
		return
	}
	if size, err := bytesBelow(c.on(), c.DataDir); err == nil {
		out.gauge("martinelli_data_bytes", "Size of the files in the data directory.", float64(size))
	}
	if u, err := c.on().GetDiskUsage(c.DataDir); err == nil {
		out.gauge("martinelli_disk_free_bytes", "Room that is left for the silo on the disk of the data directory.", float64(u.AvailBytes))
		out.gauge("martinelli_disk_used_bytes", "Room that is taken on the disk of the data directory, by whatever.", float64(u.UsedBytes))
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
