package api

import (
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/txn"
)

// recordActivity adds a request that has ended to the silo's activity log. p is its error, and nil after a success.
func (h *handler) recordActivity(via, principal string, r *front.Request, p *front.Problem) {
	if h.Activity == nil || r.Began.IsZero() || r.Op == "" && p == nil { // The last condition matches a gRPC health probe.
		return
	}

	elapsed := time.Since(r.Began)
	if !waitsForOthers(r) {
		h.Activity.Count(elapsed, p != nil)
	}

	if !h.Activity.Keeps() {
		return
	}

	entry := activity.Request{
		At: r.Began, Via: via, Op: r.Op, Kind: r.Name, Key: r.Key, Method: r.Method, Principal: principal, Seconds: elapsed.Seconds(),
		Result: activity.OK,
	}

	if r.Op == "saga" {
		entry.Kind = txn.SagaPrefix + strings.TrimPrefix(r.Name, txn.SagaPrefix)
	} else if k := h.table.Kind(r.Name); r.Op == "call" && k != nil && k.Method(r.Method) != nil {
		entry.Method = k.Method(r.Method).Name // Callers may spell it in other ways.
	}

	if p != nil {
		entry.Result = p.Name
		entry.Error = p.Detail
	}

	h.Activity.Add(entry)
}

// waitsForOthers reports whether the duration of a request depends on its client or on later events, and so is not a latency.
func waitsForOthers(r *front.Request) bool {
	switch r.Op {
	case "watch", "events", "observe", "upload", "download":
		return true
	}
	return r.Op == "saga" && (r.Method == "result" || r.Method == startAndWait)
}
