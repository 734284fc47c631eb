package api

import (
	"context"
	"errors"
	"net/http"

	"github.com/martinelli-go/martinelli/cluster/internal/conceal"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/idempotency"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
	"github.com/martinelli-go/martinelli/txn"
)

// This file turns errors into problems, the JSON errors of the API. The field Fate of a problem states whether the request has run.
// Package front knows the errors of variables and calls. The errors of logins, idempotency keys, streams, sagas and files are added
// here, because front also builds for browsers.

var (
	unauthenticated  = front.Class{Name: "Unauthenticated", Status: http.StatusUnauthorized}
	wrongOrigin      = front.Class{Name: "WrongOrigin", Status: http.StatusForbidden}
	methodNotAllowed = front.Class{Name: "MethodNotAllowed", Status: http.StatusMethodNotAllowed}
	unsupportedMedia = front.Class{Name: "UnsupportedMediaType", Status: http.StatusUnsupportedMediaType}
	sagaFailed       = front.Class{Name: "SagaFailed", Status: http.StatusUnprocessableEntity}
	unavailable      = front.Class{Name: "Unavailable", Status: http.StatusServiceUnavailable}
)

// refusals are the errors that occur only on silos.
var refusals = []struct {
	err   error
	class front.Class
}{
	{idempotency.ErrReused, front.Class{Name: "KeyReused", Status: http.StatusUnprocessableEntity}},
	{stream.ErrExpired, front.Class{Name: "Expired", Status: http.StatusGone}},
	{txn.ErrNoRun, front.Class{Name: "NoRun", Status: http.StatusNotFound}},
	{txn.ErrTooLate, front.Class{Name: "TooLate", Status: http.StatusConflict}},
	{txn.ErrRound, front.Class{Name: "WrongRound", Status: http.StatusConflict}},
	{txn.ErrNoSignal, front.NotFound},
	{txn.ErrRunLimit, front.BadRequest},
	{seam.ErrNotFound, front.Class{Name: "NoFile", Status: http.StatusNotFound}},
	{seam.ErrTooLarge, front.TooLarge},
	{seam.ErrQuota, front.Class{Name: "FileQuota", Status: http.StatusRequestEntityTooLarge}},
	{seam.ErrChanged, front.Class{Name: "FileChanged", Status: http.StatusPreconditionFailed}},
	{seam.ErrDamaged, front.Class{Name: "FileDamaged", Status: http.StatusInternalServerError}},
}

// explain converts an error to a problem. It extends front.Explain with the errors that occur only on silos.
func explain(err error) *front.Problem {
	for _, r := range refusals {
		if errors.Is(err, r.err) {
			return front.Refuse(r.class, "%v", err)
		}
	}

	switch refused, ok := errors.AsType[*session.Refused](err); {
	case !ok:
		return front.Explain(err)
	case refused.Reason == session.Denied:
		return front.Refuse(unauthenticated, "%s", refused.Detail)
	case refused.Reason == session.Misconfigured:
		return front.Refuse(front.Internal, "%s", refused.Detail)
	default:
		return tryAgain(refused.Detail)
	}
}

// redactProblem returns a problem without the details that callers must not see (package conceal). The problem may be nil. Every
// problem passes through redactProblem before it is sent. Problem.Shown means that nothing needs to be hidden, and Reception.Shown
// returns the redacted form of a text.
func (h *handler) redactProblem(p *front.Problem) *front.Problem {
	if p == nil || p.Shown {
		return p
	}

	redacted := *p
	redacted.Detail, redacted.Reason = h.authenticator.Shown(p.Detail), h.authenticator.Shown(p.Reason)
	redacted.GRPCStatus = conceal.Status(p.GRPCStatus, h.authenticator.Shown)

	return &redacted
}

func tryAgain(reason string) *front.Problem {
	p := front.Refuse(unavailable, "%s. Try again", reason)
	p.Retry = true
	return p
}

// explainEnd explains why the silo has ended a long-lived request.
func explainEnd(ctx context.Context) *front.Problem {
	cause := context.Cause(ctx)
	if cause == context.Canceled {
		return tryAgain("the server closes the connection")
	}
	if p := explain(cause); p.Fate == front.NotRun {
		return p
	}

	return tryAgain(cause.Error())
}

// withErrorName gives a problem the name of the application's error, if err is one.
func withErrorName(p *front.Problem, err error, k *transcode.Kind, table *wire.ErrorTable) *front.Problem {
	if name, data := k.Error(wire.AppendError(nil, err, table)); name != "" && p.Fate == front.Run {
		p.Name, p.Data, p.Status = name, data, front.Failed.Status
	}
	return p
}

// withStatus gives the problem of a gRPC call the status of the method's error, if that has one.
func (c *caller) withStatus(p *front.Problem, err error, table *wire.ErrorTable) *front.Problem {
	if p.Fate == front.Run && c.isInProcess {
		p.GRPCStatus = table.StatusOf(err)
	}
	return p
}

// resultJSON converts a value that the application has produced to JSON. The request is not at fault if that fails.
func resultJSON(t *transcode.Type, encoded []byte) ([]byte, error) {
	json, err := t.ToJSON(make([]byte, 0, 64+3*len(encoded)), encoded)
	if err != nil {
		p := front.Refuse(front.Internal, "the answer has no JSON form: %v", err)
		p.Fate = front.Run
		return nil, p
	}

	return json, nil
}
