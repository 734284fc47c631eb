package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
	"github.com/martinelli-go/martinelli/txn"
)

// This file serves the requests about one run of a saga. It uses the ordinary txn.Run through the API session, with the saga's
// data as encoded bytes. The round of a signal is the number of the loop iteration that it is meant for (txn.SignalOf.InRound).

// startAndWait is the method of a request that starts a run and then waits for its result.
const startAndWait = "startAndWait"

var errWrongRound = front.Wrong("round", "rounds count from 1. Give a positive number")

// sagaMethods are the methods of a run's grain, by their names in requests.
var sagaMethods = map[string]string{
	"start": "Start", "status": "Status", "data": "Data", "result": "Wait", startAndWait: "Start",
	"signal": "Signal", "cancel": "Cancel", "resume": "Resume", "abandon": "Abandon",
}

func (c *caller) saga(ctx context.Context, r *front.Request) ([]byte, error) {
	name := strings.TrimPrefix(r.Name, txn.SagaPrefix)
	method := sagaMethods[r.Method]
	if method == "" {
		return nil, noMethod("a saga", r.Method)
	}

	k, err := c.kind(txn.SagaPrefix+name, wire.IsSaga, method)
	if err != nil {
		return nil, err
	}

	run := txn.Saga[wire.Encoded](name).At(wire.NewCaller(c.data.Engine), r.Key)
	var data wire.Encoded
	switch r.Method {
	case startAndWait:
		return c.startAndWait(ctx, *r)
	case "status":
		status, err := run.Status(ctx)
		if err != nil {
			return nil, err
		}

		// Shown redacts the details that callers must not see.
		status.Problem, status.Cause = c.authenticator.Shown(status.Problem), c.authenticator.Shown(status.Cause)
		return json.Marshal(status)
	case "data":
		data, err = run.Data(ctx)
	case "result":
		data, err = run.Wait(ctx)
	default:
		return nil, c.controlSaga(ctx, r, k, run)
	}

	if failure, ok := errors.AsType[*txn.Failure](err); ok {
		p := front.Refuse(sagaFailed, "%v", err)
		p.Fate, p.Step, p.Reason = front.Run, failure.Step, fmt.Sprint(failure.Cause)
		return nil, withErrorName(p, failure.Cause, k, c.sagaProgram(k).Causes())
	} else if err != nil {
		return nil, err
	}

	return resultJSON(k.Value, data)
}

// startAndWait starts no run whose result is not served, or is denied by the rules. The application's authorization hooks run
// only when a call is actually made, so they can still refuse the wait after the start.
func (c *caller) startAndWait(ctx context.Context, start front.Request) ([]byte, error) {
	start.Method = "start"
	wait := front.Request{Op: start.Op, Name: start.Name, Key: start.Key, Method: "result"}
	if _, err := c.kind(txn.SagaPrefix+strings.TrimPrefix(wait.Name, txn.SagaPrefix), wire.IsSaga, "Wait"); err != nil {
		return nil, err
	}
	if err := c.mayBegin(ctx, &wait); err != nil {
		return nil, err
	}
	if _, err := c.saga(ctx, &start); err != nil {
		return nil, err
	}

	result, err := c.saga(ctx, &wait)
	if err == nil {
		return result, nil
	}

	p := explain(err)
	if p.Fate != front.Run && ctx.Err() != nil {
		p = explainEnd(ctx)
	}

	// The run is stored, so the execution status (Fate) cannot be "not-run". Clients retry a request after an unknown status, so
	// a permanent refusal must not have that status either.
	if p.Fate == front.NotRun && p.Retry {
		p.Fate = front.Unknown
	} else if p.Fate == front.NotRun {
		p.Fate = front.Run
	}

	return nil, p
}

// controlSaga starts, signals, cancels, resumes or abandons a run.
func (c *caller) controlSaga(ctx context.Context, r *front.Request, k *transcode.Kind, run txn.Run[wire.Encoded]) (err error) {
	var body wire.Encoded
	var appCodec any // the codec of the body
	switch signal := k.Signal(r.Signal); {
	case r.Method == "start":
		body, err = c.encode(k.Value, r.Body)
		appCodec = c.sagaProgram(k).Codec("")
	case r.Round < 0 || int64(int(r.Round)) != r.Round:
		err = errWrongRound
	case r.Method == "signal" && signal == nil:
		err = front.Refuse(front.NotFound, "%s awaits no signal %.100q. Check the name", k.Name, r.Signal)
	case r.Method == "signal":
		body, err = c.encode(signal, r.Body)
		appCodec = c.sagaProgram(k).Codec(r.Signal)
	}

	if err != nil {
		return err
	}

	operation := r.Signal
	if r.Round != 0 {
		operation += fmt.Sprint("/", r.Round)
	}

	ctx, cancel := c.requestContext(ctx, r.Once, operation, body)
	defer cancel()

	if appCodec != nil {
		body, err = c.encodeForStorage(codecOf(appCodec), body)
		if err != nil {
			return err
		}
	}

	switch r.Method {
	case "start":
		return run.Start(ctx, body)
	case "signal":
		return txn.Signal[wire.Encoded](r.Signal).InRound(int(r.Round)).Send(ctx, run, body)
	case "cancel":
		return run.Cancel(ctx)
	case "resume":
		return run.Resume(ctx)
	}

	return run.Abandon(ctx)
}

// sagaProgram is the information about a hosted saga that the handler of its method Start provides.
type sagaProgram interface {
	Causes() *wire.ErrorTable
	Codec(signal string) any
}

func (c *caller) sagaProgram(k *transcode.Kind) sagaProgram {
	hosted, _ := c.data.Engine.Hosted(k.Name)
	for _, m := range hosted.Grain().Methods {
		if start, ok := m.(sagaProgram); ok {
			return start
		}
	}

	return nil
}
