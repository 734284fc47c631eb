package front

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
	"github.com/martinelli-go/martinelli/txn"
)

// This file converts Go errors into the problems that clients receive, with an HTTP status, a name and an execution status (Fate:
// whether the request has run). Explain is the entry point. Refuse and Wrong create the problem for a request that is rejected
// before it runs.

// Problem is an error in the form that a client receives: see RFC 9457.
type Problem struct {
	Status       int
	Name, Detail string
	// Fate is "not-run", "run" or "unknown". ID identifies a call or a transaction whose outcome can be queried.
	Fate, ID string
	// Field is the path of the invalid part of the request. Step is the step at which a saga has failed. At is the position after
	// which a reader of events resumes.
	Field, Step, At string
	// Reason is the application's own message, either from the rule that refused the request, or from the error that made a saga
	// fail.
	Reason string
	// Data is an error struct of the application, as JSON.
	Data []byte
	// GRPCStatus is the encoded google.rpc.Status that the method has returned. Only package grpcapi gets it.
	GRPCStatus []byte
	// Retry is true if sending the same request again is safe, and may help. RetryAfter is how long to wait first.
	Retry      bool
	RetryAfter time.Duration
	// Shown is true if the caller may see all of Detail.
	Shown bool

	keyUnused bool // see KeyUnused
}

// The values of Problem.Fate.
const (
	NotRun  = "not-run"
	Run     = "run"
	Unknown = "unknown"
)

// Class is a category of problems: its name and its HTTP status.
type Class struct {
	Name   string
	Status int
}

// The classes that several packages use.
var (
	BadRequest  = Class{"BadRequest", 400}
	NotFound    = Class{"NotFound", 404}
	TooLarge    = Class{"TooLarge", 413}
	Failed      = Class{"Failed", 422}
	Internal    = Class{"Internal", 500}
	Unsupported = Class{"Unsupported", 501}
)

// Refuse returns the problem of a request that has not run.
func Refuse(c Class, format string, args ...any) *Problem {
	return &Problem{Status: c.Status, Name: c.Name, Fate: NotRun, Detail: fmt.Sprintf(format, args...)}
}

// Wrong returns the problem of a request with an invalid field.
func Wrong(field, format string, args ...any) *Problem {
	field = fmt.Sprintf("%.100s", field)
	p := Refuse(BadRequest, "%s: %s", field, fmt.Sprintf(format, args...))
	p.Field = field
	return p
}

func (p *Problem) Error() string { return p.Detail }

// Append appends the problem as JSON.
func (p *Problem) Append(b []byte) []byte {
	o := Object{}.Text("type", "urn:martinelli:problem:"+p.Name).Text("title", p.Name).Int("status", int64(p.Status))
	o = o.Text("detail", p.Detail).Text("name", p.Name).Text("fate", p.Fate).Raw("data", p.Data)
	for _, m := range []struct{ name, text string }{{"id", p.ID}, {"field", p.Field}, {"step", p.Step}, {"reason", p.Reason}, {"at", p.At}} {
		if m.text != "" {
			o = o.Text(m.name, m.text)
		}
	}

	if p.GRPCStatus != nil {
		o = o.Text("grpcStatus", base64.StdEncoding.EncodeToString(p.GRPCStatus))
	}
	if p.Retry {
		o = o.Raw("retry", []byte("true"))
	}
	if p.RetryAfter > 0 {
		o = o.Int("retryAfter", int64(p.RetryAfter/time.Second))
	}

	return append(b, o.End()...)
}

// Ran marks the error of a method that has run. The error that it wraps may be about other calls, which that method has
// made, so it does not decide the execution status.
type Ran struct{ Err error }

func (e Ran) Error() string { return e.Err.Error() }
func (e Ran) Unwrap() error { return e.Err }

// KeyUnused marks the error of a request whose idempotency key was looked up. No attempt under that key has had an effect.
type KeyUnused struct{ Err error }

func (e KeyUnused) Error() string { return e.Err.Error() }
func (e KeyUnused) Unwrap() error { return e.Err }

// UnderKey returns p as the problem of an HTTP request with an idempotency key. A silo that is stopping or overloaded refuses
// such a request without looking the key up. An earlier attempt may have run, so the execution status is unknown. A permanent
// refusal keeps its execution status, because clients would repeat the request if that were unknown.
func (p *Problem) UnderKey() *Problem {
	if p.Fate != NotRun || !p.Retry || p.keyUnused {
		return p
	}

	unknown := *p
	unknown.Fate = Unknown
	unknown.Detail = wire.WithoutFate(p.Detail) + ". An earlier request with this idempotency key may have run, so use the same key"

	return &unknown
}

var deniedClass = Class{"Denied", 403}

// causes maps errors to problems. The first matching entry wins.
var causes = []struct {
	err       error
	class     Class
	execution string
	retry     bool
}{
	{wire.ErrUnknown, Class{"Unknown", 504}, Unknown, false},
	{wire.ErrPanic, Class{"Panic", 500}, Run, false},
	{wire.ErrReplyLost, Class{"ReplyLost", 409}, Run, false},
	{wire.ErrStreamLost, Class{"StreamLost", 410}, Run, false},
	{wire.ErrDeleted, Class{"Deleted", 410}, NotRun, false},
	{wire.ErrTooLarge, TooLarge, NotRun, false},
	{wire.ErrNoSuchKind, NotFound, NotRun, false},
	{wire.ErrNoSuchMethod, NotFound, NotRun, false},
	{wire.ErrIncompatible, Unsupported, NotRun, false},
	{wire.ErrUnsupported, Unsupported, NotRun, false},
	{wire.ErrOverloaded, Class{"Overloaded", 503}, NotRun, true},
	{wire.ErrNotExecuted, Class{"Unavailable", 503}, NotRun, true}, // before ErrDenied: a rule that could not read its data has not refused the request
	{wire.ErrDenied, deniedClass, NotRun, false},
	{wire.ErrAborted, Class{"Aborted", 503}, NotRun, true},
	{context.DeadlineExceeded, Class{"Unknown", 504}, Unknown, false},
	{context.Canceled, Class{"Unknown", 504}, Unknown, false},
}

// Explain returns a new problem that describes err.
func Explain(err error) *Problem {
	if p, ok := errors.AsType[*Problem](err); ok {
		return new(*p)
	}

	p := classify(err)
	p.keyUnused = errors.As(err, new(KeyUnused))
	if p.Status == deniedClass.Status {
		p.Reason = wire.DenialReason(err)
	}
	if call, ok := errors.AsType[*wire.CallError](err); ok && call.Cause == wire.ErrDenied && strings.Contains(call.Detail, call.To.String()) {
		p.Detail = strings.Replace(p.Detail, call.Error(), call.Detail+": "+call.Cause.Error(), 1) // The detail of the refusal already names the call.
	}
	if id, ok := txn.IDOf(err); ok {
		p.ID = id.String()
	}

	if errors.As(err, new(Ran)) && !errors.Is(err, wire.ErrUnknown) {
		p.Fate = Run
		p.Retry = false
		if p.Name == Internal.Name || p.Name == "Unknown" {
			p.Name = Failed.Name
			p.Status = Failed.Status
		}
	}

	return p
}

func classify(err error) *Problem {
	newProblem := func(c Class) *Problem { return Refuse(c, "%v", err) }
	transcodeErr, malformed := errors.AsType[*transcode.Error](err)
	quotaErr, overQuota := errors.AsType[*wire.OverQuota](err)
	switch {
	case errors.Is(err, wire.ErrUnknown), errors.Is(err, wire.ErrTooLarge): // the table causes decides, whatever else the error wraps
	case malformed:
		p := newProblem(BadRequest)
		p.Field = transcodeErr.Field
		return p
	case overQuota:
		p := newProblem(Class{"OverQuota", 429})
		p.Retry, p.RetryAfter = true, quotaErr.Wait.Truncate(time.Second)+time.Second
		return p
	case errors.As(err, new(*crdt.NoRights)):
		return newProblem(Class{"NoRights", 409})
	case errors.As(err, new(*wire.Invalid)):
		return newProblem(BadRequest)
	}

	for _, c := range causes {
		if errors.Is(err, c.err) {
			p := newProblem(c.class)
			p.Fate = c.execution
			p.Retry = c.retry
			return p
		}
	}

	// A change that no replica will ever accept (crdt.Hopeless, crdt.ForeignChange) is the client's fault, unless a method has made
	// it.
	r, inadmissible := errors.AsType[*crdt.Inadmissible](err)
	neverAdmissible := inadmissible && r.Fault == crdt.Hopeless || errors.As(err, new(*crdt.ForeignChange))
	if neverAdmissible && !errors.As(err, new(Ran)) {
		return newProblem(BadRequest)
	}

	p := newProblem(Internal)
	p.Fate = Unknown
	return p
}
