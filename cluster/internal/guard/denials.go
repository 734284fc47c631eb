package guard

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file adds denials to the request log, with the rules or the hook that have made them.

// logs says whether a decision is a final denial, and the log is on.
func (g *Guard) logs(ctx context.Context, err error) bool {
	if err == nil || !g.Activity.Keeps() || rules.Undecided(err) {
		return false
	}
	a := wire.AskedOf(ctx)
	return a == nil || !a.Early || !a.Looked.Load()
}

func (g *Guard) logAccess(a wire.Access, byRules bool, err error) {
	r := activity.Request{Op: "call", Method: a.Method, Principal: a.Principal, Rules: "Refused by a hook: Config.Authorize or Config.AuthorizeRead."}
	about := a.Grain
	if !a.Variable.IsZero() {
		r.Op = "write"
		about = a.Variable
	}

	if byRules {
		r.Rules = g.Rules.ExplainAccess(a)
	}

	g.logDenial(r, about, err)
}

func (g *Guard) logRead(reading wire.Reading, byRules bool, err error) {
	r := activity.Request{Op: "read", Principal: reading.Principal, Rules: "Refused by the hook Config.AuthorizeRead."}
	about := reading.Variable
	if reading.View != "" {
		about = wire.NewID(reading.View, "")
	}
	if byRules {
		r.Rules = g.Rules.ExplainRead(reading)
	}

	g.logDenial(r, about, err)
}

func (g *Guard) logDenial(r activity.Request, about wire.ID, err error) {
	r.At = time.Now()
	r.Kind = about.Kind()
	r.Key = about.Key()
	r.Result = activity.Denied
	r.Error = err.Error()
	g.Activity.Add(r)
}
