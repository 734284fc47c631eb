package reports

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file defines most of a silo's metrics, with their help texts. Package silo calls Measure for each scrape, which reads the
// values from the other components. Background work adds its own metrics through package health (measureHealth).

// Sink receives metric values one at a time. Labels are alternating names and values.
type Sink interface {
	Gauge(name, help string, value float64, labels ...string)
	Counter(name, help string, value uint64, labels ...string)
}

// Truth converts a boolean to the value of a gauge: 1 or 0.
func Truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Measure writes the metrics of a serving incarnation to out.
func (s *Reporter) Measure(out Sink) {
	out.Gauge("martinelli_info", "The silo's address, its cluster, its store and the version of Martinelli in its build, with the value 1.", 1,
		"address", s.Self.Addr, "cluster_id", s.Self.Cluster(), "store", string(s.Self.ID), "version", versions.Module())
	s.measureCalls(out)
	out.Gauge("martinelli_sessions", "Edge nodes and clients that are connected to this silo by WebSocket.", float64(s.Edges.Sessions()))
	s.measureQuotas(out)
	s.measureMembership(out)
	s.measureSilos(out)
	s.measureLedgers(out)
	s.measureLinks(out)
	s.measureRegion(out)
	s.measureVariables(out)
	s.measureMigrations(out)
	backlog := s.Hosts.Reminders.Backlog()
	out.Gauge("martinelli_reminders", "Reminders that this silo has in memory: those that are nearly due, or whose ticks fail.", float64(backlog.Reminders))
	out.Gauge("martinelli_durable_calls_pending",
		"Durable calls that this silo makes and that have not succeeded yet.", float64(backlog.Calls+backlog.Sleeping))
	out.Gauge("martinelli_durable_calls_in_memory", "Pending durable calls that this silo has in memory.", float64(backlog.Calls))
	out.Gauge("martinelli_background_overdue_seconds", "How long the oldest tick or durable call here has been due.", backlog.Overdue.Seconds())
	counts := s.Record.BlockCounts()
	const transactionsHelp = "Finished transactions that began on this silo, by outcome. Those with the outcome unknown may have committed."
	out.Counter("martinelli_blocks_total", transactionsHelp, counts.Committed, "outcome", "committed")
	out.Counter("martinelli_blocks_total", transactionsHelp, counts.Aborted, "outcome", "aborted")
	out.Counter("martinelli_blocks_total", transactionsHelp, counts.Unknown, "outcome", "unknown")
	out.Counter("martinelli_block_retries_total", "Retries of transactions, for example after conflicts or failovers.", counts.Again)
	out.Counter("martinelli_block_lane_total", "Transaction attempts that ran serially because of conflicts.", counts.InLane)
	s.measureFlows(out)
	s.measureHealth(out)
}

func (s *Reporter) measureFlows(out Sink) {
	operators := 0
	for kind, n := range s.Hosts.Flows.Operators() {
		operators += n
		out.Gauge("martinelli_operators_active", "Dataflow operators that run here, by kind: the declared name.", float64(n), "kind", kind)
	}

	out.Gauge("martinelli_operators", "Dataflow operators that run here.", float64(operators))
	for node, lag := range s.Hosts.Flows.Lags() {
		out.Gauge("martinelli_flow_lag_seconds",
			"How long ago the operators and views here were known to have all of this output. Up to half a second is normal.",
			lag.Seconds(), "output", node)
	}

	for _, o := range s.outputs() {
		out.Counter("martinelli_flow_elements_total", "Elements of this output that the operators and views here have received.", o.Elements, "output", o.Name)
		out.Gauge("martinelli_flow_delay_seconds",
			"How long changes of this output wait for the operators and views here. 0 if none waits.", o.Delay, "output", o.Name)
		out.Gauge("martinelli_flow_failed", "Whether the operator of this output has failed here: 1 or 0.", Truth(o.Failed), "output", o.Name)
	}
}

func (s *Reporter) measureCalls(out Sink) {
	load := s.Hosts.Grains.Stats()
	scan := s.Hosts.Grains.Survey(1)
	out.Counter("martinelli_calls_total",
		"Calls that have reached grains here, including those that were refused or timed out in the queue.", s.Hosts.Grains.Arrived())
	out.Gauge("martinelli_calls_active", "Calls that run or wait here.", float64(load.Calls))
	out.Gauge("martinelli_calls_waiting", "Calls that wait here for their turn.", float64(load.Waiting))
	out.Gauge("martinelli_queue_longest", "Length of the longest queue of calls at one grain here.", float64(scan.Queue))
	longest := time.Duration(0)
	if len(scan.Turns) > 0 {
		longest = scan.Turns[0].For
	}

	out.Gauge("martinelli_turn_longest_seconds",
		"How long the longest call that runs here has been running. The command siloctl grains names it.", longest.Seconds())
	out.Gauge("martinelli_call_arguments_bytes", "Size of the arguments of calls from other nodes that run or wait here.", float64(load.Bytes))
	const refusedHelp = "Calls that were not executed, by reason: the queue of the grain was full, too many calls or bytes were at the silo, " +
		"too many requests came over one connection, or the deadline had passed."
	for reason, n := range map[string]uint64{
		"grain": load.Refused.Grain, "silo": load.Refused.Calls, "bytes": load.Refused.Bytes,
		"connection": s.Self.Node.Refused(), "expired": load.Refused.Expired,
	} {
		out.Counter("martinelli_calls_refused_total", refusedHelp, n, "reason", reason)
	}

	for kind, n := range scan.Kinds {
		out.Gauge("martinelli_activations", "Grains that are in memory here, by kind.", float64(n), "kind", kind)
	}

	hottest := map[string]float64{}
	for _, g := range s.Hosts.Grains.Hot() {
		hottest[g.ID.Kind()] = max(hottest[g.ID.Kind()], g.Calls)
	}

	for kind, calls := range hottest {
		out.Gauge("martinelli_hottest_grain_calls_per_second",
			"Calls that the busiest grain of this kind here gets, estimated from a sample. The dashboard can name it.", calls, "kind", kind)
	}

	for reason, n := range map[string]uint64{"idle": load.Collected.Idle, "memory": load.Collected.Memory, "requested": load.Collected.Requested} {
		out.Counter("martinelli_deactivations_total", "Deactivations of grains that did not move to another silo, by reason.", n, "reason", reason)
	}

	oneWay := s.Hosts.Grains.OneWay()
	out.Gauge("martinelli_oneway_pending", "One-way calls that are on their way, or wait for their turn here.", float64(oneWay.Pending))
	s.measureOneWay(out, oneWay)
	out.Counter("martinelli_messages_dropped_total",
		"Messages from other nodes that were lost, because there was no room for them or no receiver. They are repaired or sent again.", s.Self.Node.Dropped())
}

func (s *Reporter) measureOneWay(out Sink, counts grains.OneWayCounts) {
	for outcome, n := range map[string]uint64{
		"delivered": counts.Delivered, "failed": counts.Failed, "undelivered": counts.Undelivered, "unknown": counts.Unknown, "refused": counts.Refused,
	} {
		out.Counter("martinelli_oneway_calls_total", "One-way calls, by outcome.", n, "became", outcome)
	}
}

func (s *Reporter) measureMembership(out Sink) {
	v := s.Self.Views.Current()
	held, moving := v.Held(s.Self.Run())
	out.Gauge("martinelli_membership_version", "Version of the membership that the silo knows.", float64(v.Number))
	out.Gauge("martinelli_slots", "Slots of the key space that the silo holds.", float64(held))
	out.Gauge("martinelli_slots_moving", "Slots that are moving from this silo to others.", float64(moving))

	// Standing is a snapshot of this silo's lease and slots. Left returns the remaining time of the lease.
	remaining := s.Membership.Standing().Left(s.Membership.Now())
	out.Gauge("martinelli_lease_seconds", "Time left of the silo's lease, without which it serves no grains.", remaining.Seconds())

	for name, log := range s.Ledgers.Logs() {
		stats := log.Stats()
		out.Gauge("martinelli_log_position", "Position up to which the silo has applied the log.", float64(stats.Applied), "log", name)
		out.Gauge("martinelli_log_leads", "Whether this silo leads the log: 1 or 0.", Truth(stats.Leadership.Self), "log", name)
		out.Gauge("martinelli_log_leader_known", "Whether the silo knows a leader of the log: 1 or 0. Without one nothing is decided.",
			Truth(stats.Leadership.Leader.ID != ""), "log", name)
		out.Gauge("martinelli_log_waiting", "Entries that wait here to be appended to the log.", float64(stats.Waiting), "log", name)
		out.Gauge("martinelli_log_snapshot_bytes", "Size of the newest snapshot of the log that the silo has taken or read since it started.",
			float64(log.SnapshotSize()), "log", name)
	}
}

// measureSilos reports the silos that are down, since they cannot report that themselves. As in siloctl status, a silo that has
// handed over its variables and its votes does not count as down.
func (s *Reporter) measureSilos(out Sink) {
	v := s.Self.Views.Current()
	stores, ledger := s.Ledgers.Members()

	down := map[string]bool{} // by address, because a new store may have the address of a dead one
	for _, store := range slices.Concat(stores.List, ledger.List) {
		m, known := v.Member(view.SiloID(store.ID))
		addr := m.Addr
		if !known {
			addr, _ = address.OfSilo(store.Addr) // the address was validated when the store was admitted
		}

		running := known && m.Alive()
		needed := store.Voter || known && !s.HandedOver(m)
		down[addr] = down[addr] || !running && needed
	}

	for addr, isDown := range down {
		out.Gauge("martinelli_silo_down", "Whether a silo is down, and the cluster lacks its vote or its data: 1 or 0.", Truth(isDown), "silo", addr)
	}
}

// measureLedgers adds the metrics of sharded ledgers that the per-log metrics do not cover.
func (s *Reporter) measureLedgers(out Sink) {
	if s.Ledgers.Layout.Count == 0 {
		return
	}

	out.Gauge("martinelli_ledgers", "Ledgers among which the cluster divides transactional state (Config.Ledgers).", float64(s.Ledgers.Layout.Count))
	for _, l := range s.Ledgers.Report() {
		log := ledgers.PartOf(l.Number) // the ledger's name
		current := 0
		out.Gauge("martinelli_ledger_prepares",
			"Transactions across several ledgers that are prepared in this one and not decided yet.", float64(l.Prepares), "log", log)

		for _, r := range l.Replicas {
			out.Gauge("martinelli_ledger_replica_votes", "The replicas of a ledger, by store, and whether each votes: 1 or 0.",
				Truth(r.Voter), "log", log, "store", string(r.ID))
			if r.Voter && r.Current {
				current++
			}
		}

		if l.Leads {
			out.Gauge("martinelli_ledger_replicas_current",
				"Voting replicas of a ledger that answer and are up to date. Only its leader reports this.", float64(current), "log", log)
		}
	}
}

func (s *Reporter) measureLinks(out Sink) {
	reported := map[string]bool{s.Self.Addr: true} // a new store may have the address of a dead one
	for _, m := range s.Self.Views.Current().Members {
		if !m.Alive() || reported[m.Addr] {
			continue
		}

		reported[m.Addr] = true
		traffic := s.Self.Node.Received(m.Addr)
		out.Counter("martinelli_received_messages_total",
			"Messages that have arrived from another silo, apart from those of the Raft logs.", traffic.Messages, "from", m.Addr)
		out.Counter("martinelli_received_bytes_total",
			"Size of the payloads that have arrived from another silo, apart from those of the Raft logs.", traffic.Bytes, "from", m.Addr)
	}
}

func (s *Reporter) measureVariables(out Sink) {
	count, synced := s.Variables.Kept()
	out.Gauge("martinelli_variables", "Variables that the silo keeps.", float64(count))

	for kind, n := range s.Variables.Active() {
		out.Gauge("martinelli_variables_active", "Variables that are in memory here, by kind.", float64(n), "kind", kind)
	}

	out.Gauge("martinelli_variables_synced", "Whether the variables here are the same as on all silos that are up and keep them too: 1 or 0.", Truth(synced))
	v := s.Self.Views.Current()
	for id, lag := range s.Variables.Lags() {
		peer := string(id)
		if m, ok := v.Member(id); ok {
			peer = m.Addr
		}

		out.Gauge("martinelli_replication_pending_changes",
			"Changes of variables that another silo has not acknowledged yet.", float64(lag.Changes), "to", peer)
		out.Gauge("martinelli_replication_pending_bytes",
			"Size of the changes of variables that another silo has not acknowledged yet.", float64(lag.Bytes), "to", peer)
		out.Gauge("martinelli_replication_differing_variables",
			"Variables that are known to differ from those of another silo, or may, and are being compared.", float64(lag.Variables), "to", peer)
		out.Gauge("martinelli_replication_lag_seconds",
			"For how long another silo has not acknowledged any of the changes that wait for it.", lag.Silent.Seconds(), "to", peer)
	}
}

func (s *Reporter) measureMigrations(out Sink) {
	for _, m := range s.Hosts.Backfill.Report() {
		labels := []string{"kind", m.Kind, "part", m.Part, "version", strconv.Itoa(int(m.Version))}
		out.Gauge("martinelli_migration_done", "Whether no old value is left in the cluster: 1 or 0. Version 0 is a move to another provider.",
			Truth(m.Phase == link.MigrationDone), labels...)
		out.Gauge("martinelli_migration_progress_ratio", "The share of the cluster's slots that the backfill has finished.", float64(m.Percent)/100, labels...)
		out.Gauge("martinelli_migration_failed_values", "Values in the cluster that failed at their last attempt. The command siloctl migrations names them.",
			float64(m.Failed), labels...)
	}
}

func (s *Reporter) measureQuotas(out Sink) {
	var quotas *gateway.Quotas
	if host := s.Edges.Present(); host != nil {
		quotas = host.Quotas
	}

	stats := quotas.Stats()
	out.Gauge("martinelli_principals", "Principals that have a session with this silo, or had one lately.", float64(stats.Principals))
	out.Counter("martinelli_quota_paced_seconds_total",
		"How long requests and sessions have waited here, because other principals competed.", uint64(stats.Paced/time.Second))

	for name, n := range stats.Refused {
		out.Counter("martinelli_quota_refusals_total",
			"Sessions, requests and changes that were refused or postponed, by the field of Config.Quota.", n, "quota", name)
	}
}

// measureHealth writes the metrics of health warnings and of background work.
func (s *Reporter) measureHealth(out Sink) {
	all, metrics := s.Health.Examine()
	out.Gauge("martinelli_troubles",
		"Health warnings here: background work that has been failing for five seconds or longer. The command siloctl status describes them.", float64(len(all)))

	reported := map[[2]string]bool{}
	for _, t := range all {
		// Prometheus accepts one value per label set, so only the first warning with a given area and name is reported.
		if key := [2]string{t.Area, t.Name}; !reported[key] {
			reported[key] = true
			out.Gauge("martinelli_trouble_seconds", "How long the oldest health warning of this area and name has lasted here.",
				t.Seconds, "area", t.Area, "name", t.Name)
		}
	}

	compare := func(a, b wire.Figure) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), slices.Compare(a.Labels, b.Labels))
	}
	slices.SortFunc(metrics, compare)

	// Several sources may report a metric with the same name and labels. Such values are summed and reported once.
	for i, f := range metrics {
		switch {
		case i+1 < len(metrics) && compare(f, metrics[i+1]) == 0:
			metrics[i+1].Value += f.Value
		case strings.HasSuffix(f.Name, "_total"):
			out.Counter(f.Name, f.Help, uint64(f.Value), f.Labels...)
		default:
			out.Gauge(f.Name, f.Help, f.Value, f.Labels...)
		}

		if i+1 < len(metrics) && metrics[i+1].Name == f.Name {
			metrics[i+1].Help = f.Help // Prometheus accepts only one help text per name
		}
	}
}
