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

// This file serves the requests about one run of a saga. It uses the ordinary txn.Run through the visitor, with the saga's
// data as encoded bytes.

// sagaMethods are the methods of a run's grain, by their names in requests.
var sagaMethods = map[string]string{
	"start": "Start", "status": "Status", "data": "Data", "result": "Wait",
	"signal": "Signal", "cancel": "Cancel", "resume": "Resume", "abandon": "Abandon",
}

func (c *caller) saga(ctx context.Context, r *front.Request) ([]byte, error) {
	name, method := strings.TrimPrefix(r.Name, txn.SagaPrefix), sagaMethods[r.Method]
	if method == "" {
		return nil, noMethod("a saga", r.Method)
	}
	k, err := c.kind(txn.SagaPrefix+name, wire.IsSaga, method)
	if err != nil {
		return nil, err
	}
	run := txn.Saga[wire.Encoded](name).At(wire.NewCaller(c.visitor), r.Key)
	var data wire.Encoded
	switch r.Method {
	case "status":
		status, err := run.Status(ctx)
		if err != nil {
			return nil, err
		}
		status.Problem, status.Cause = c.reception.Shown(status.Problem), c.reception.Shown(status.Cause)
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

// controlSaga starts, signals, cancels, resumes or abandons a run.
func (c *caller) controlSaga(ctx context.Context, r *front.Request, k *transcode.Kind, run txn.Run[wire.Encoded]) (err error) {
	var body wire.Encoded
	var own any // the codec of the body
	switch signal := k.Signal(r.Signal); {
	case r.Method == "start":
		body, err = c.encode(k.Value, r.Body)
		own = c.sagaProgram(k).Codec("")
	case r.Method == "signal" && signal == nil:
		err = front.Refuse(front.NotFound, "%s awaits no signal %.100q. Check the name", k.Name, r.Signal)
	case r.Method == "signal":
		body, err = c.encode(signal, r.Body)
		own = c.sagaProgram(k).Codec(r.Signal)
	}
	if err != nil {
		return err
	}
	ctx, cancel := c.bound(ctx, r.Once, r.Signal, body)
	defer cancel()
	if own != nil {
		if body, err = c.stored(codecOf(own), body); err != nil {
			return err
		}
	}
	switch r.Method {
	case "start":
		return run.Start(ctx, body)
	case "signal":
		return txn.Signal[wire.Encoded](r.Signal).Send(ctx, run, body)
	case "cancel":
		return run.Cancel(ctx)
	case "resume":
		return run.Resume(ctx)
	}
	return run.Abandon(ctx)
}

// sagaProgram is what the method Start of a hosted saga tells about it.
type sagaProgram interface {
	Causes() *wire.ErrorTable
	Codec(signal string) any
}

func (c *caller) sagaProgram(k *transcode.Kind) sagaProgram {
	hosted, _ := c.visitor.Hosted(k.Name)
	for _, m := range hosted.Grain().Methods {
		if start, ok := m.(sagaProgram); ok {
			return start
		}
	}
	return nil
}
