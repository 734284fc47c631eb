package gateway

import (
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file adds the requests of sessions and the changes of devices to the silo's activity. Package api does that for visitors.

// noteRequest notes a call, a write or a read. A read that waits for a change is none.
func (g *Guest) noteRequest(service session.Service, r *protocol.Request, reply protocol.Reply, began time.Time) {
	op := "call"
	switch {
	case service == session.ServiceCalls:
	case service == session.ServiceVariables && r.Op == protocol.Mutate:
		op = "write"
	case service == session.ServiceVariables && r.Op == protocol.Read && !r.Tail:
		op = "read"
	default:
		return
	}

	took := time.Since(began)
	g.activity.Count(took, reply.Error != nil || reply.Status == protocol.MethodError)
	if !g.activity.Keeps() {
		return
	}

	one := activity.Request{
		At: began, Via: "session", Op: op, Kind: r.To.Kind(), Key: r.To.Key(), Method: r.Method.Name, Principal: g.Principal,
		Seconds: took.Seconds(), Result: activity.OK,
	}

	if err := errorOf(reply); err != nil {
		if hasRun(reply) {
			err = front.Ran{Err: err}
		}
		one.Result, one.Error = front.Explain(err).Name, err.Error()
	}

	g.activity.Add(one)
}

// noteChanges notes what the ledger has made of some changes, or that it has failed.
func (d *holder) noteChanges(changes []commit.Change, handed commit.Handed, failure error) {
	if !d.guest.activity.Keeps() {
		return
	}

	answers := map[commit.Sequence]*commit.Answered{}
	for i := range handed.Sequences {
		answers[handed.Sequences[i].Sequence] = &handed.Sequences[i]
	}

	for i := range changes {
		c := &changes[i]
		one := activity.Request{
			At: d.began, Via: "device", Op: "write", Kind: c.Variable.Kind(), Key: c.Variable.Key(), Principal: d.guest.Principal,
			Seconds: time.Since(d.began).Seconds(),
		}

		one.Result, one.Error = resultOfChange(c, answers[c.Sequence()])
		if failure != nil {
			one.Result = "Unknown"
			one.Error = failure.Error()
		}

		d.guest.activity.Add(one)
	}
}

func resultOfChange(c *commit.Change, a *commit.Answered) (result, reason string) {
	if a == nil {
		return "Postponed", ""
	}

	at := slices.IndexFunc(a.Receipt.Refusals, func(r commit.Refusal) bool { return r.First <= c.Number && c.Number <= r.Last })
	switch {
	case at >= 0 && a.Receipt.Refusals[at].Cause == commit.CauseDenied:
		return activity.Denied, a.Receipt.Refusals[at].Reason
	case at >= 0:
		return "Rejected", a.Receipt.Refusals[at].Reason
	case c.Number > a.Receipt.Count:
		return "Postponed", a.Reason
	}

	return activity.OK, ""
}
