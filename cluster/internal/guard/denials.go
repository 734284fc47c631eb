package guard

import (
	"context"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/activity"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file adds denials to the request log, together with the rules or the authorization hook that caused them.

// shouldLog reports whether a decision is a final denial, and the request log is enabled (Keeps). A denial is not final if it came
// before the request's body had arrived (Early), and a rule has asked for that body (Looked).
func (g *Guard) shouldLog(ctx context.Context, err error) bool {
	if err == nil || !g.Activity.Keeps() || rules.Undecided(err) {
		return false
	}
	a := wire.AskedOf(ctx)
	return a == nil || !a.Early || !a.Looked.Load()
}

func (g *Guard) logAccess(a wire.Access, byRules bool, err error) {
	r := activity.Request{Op: "call", Method: a.Method, Principal: a.Principal, Rules: "Refused by a hook: Config.Authorize or Config.AuthorizeRead."}
	target := a.Grain
	if !a.Variable.IsZero() {
		r.Op = "write"
		target = a.Variable
	}

	if byRules {
		r.Rules = g.Rules.ExplainAccess(a)
	}

	g.logDenial(r, target, err)
}

func (g *Guard) logRead(reading wire.Reading, byRules bool, err error) {
	r := activity.Request{Op: "read", Principal: reading.Principal, Rules: "Refused by the hook Config.AuthorizeRead."}
	target := reading.Variable
	if reading.View != "" {
		target = wire.NewID(reading.View, "")
	}
	if byRules {
		r.Rules = g.Rules.ExplainRead(reading)
	}

	g.logDenial(r, target, err)
}

func (g *Guard) logDenial(r activity.Request, target wire.ID, err error) {
	r.At = time.Now()
	r.Kind = target.Kind()
	r.Key = target.Key()
	r.Result = activity.Denied
	r.Error = err.Error()
	g.Activity.Add(r)
}
