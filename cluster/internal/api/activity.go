package api

import (
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/txn"
)

// note adds a request that has ended to the silo's activity. p is nil after a success.
func (h *handler) note(via, principal string, r *front.Request, p *front.Problem) {
	if h.Activity == nil || r.Began.IsZero() || r.Op == "" && p == nil { // The last is a health probe of gRPC.
		return
	}

	took := time.Since(r.Began)
	if !waitsForOthers(r) {
		h.Activity.Count(took, p != nil)
	}

	if !h.Activity.Keeps() {
		return
	}

	one := activity.Request{
		At: r.Began, Via: via, Op: r.Op, Kind: r.Name, Key: r.Key, Method: r.Method, Principal: principal, Seconds: took.Seconds(),
		Result: activity.OK,
	}

	if r.Op == "saga" {
		one.Kind = txn.SagaPrefix + strings.TrimPrefix(r.Name, txn.SagaPrefix)
	} else if k := h.table.Kind(r.Name); r.Op == "call" && k != nil && k.Method(r.Method) != nil {
		one.Method = k.Method(r.Method).Name // Callers may spell it in other ways.
	}

	if p != nil {
		one.Result = p.Name
		one.Error = p.Detail
	}

	h.Activity.Add(one)
}

// waitsForOthers says that the duration of a request depends on its client or on later events, and is no latency.
func waitsForOthers(r *front.Request) bool {
	switch r.Op {
	case "watch", "events", "observe", "upload", "download":
		return true
	}
	return r.Op == "saga" && (r.Method == "result" || r.Method == startAndWait)
}
