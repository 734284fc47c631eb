package dashboard

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn"
)

// This file lists and controls the runs of sagas. A saga is named by its kind, such as "saga:buy". A signal is a value that is
// sent to a run. A repair replaces the data or the signals of a run that has paused after a failure. A tag is a hash of a stored
// value, like an ETag.

type runStatus struct {
	txn.Status
	ID       rawString `json:"id"`
	WaitsFor string    `json:"waits_for,omitempty"`
}

func statusOfRun(s txn.Status) runStatus { return runStatus{s, rawString(s.ID), s.WaitsFor()} }

func (q *request) saga(kind string) (txn.SagaOf[wire.Encoded], error) {
	name, isSaga := strings.CutPrefix(kind, txn.SagaPrefix)
	if !isSaga || q.Kinds[kind].Grain() == nil {
		return txn.SagaOf[wire.Encoded]{}, badRequestf("this silo's build has no saga %.100q", kind)
	}
	return txn.Saga[wire.Encoded](name), nil
}

// runs serves GET /runs?kind=KIND&which=unfinished|stuck|finished&after=NEXT.
func (q *request) runs() (any, error) {
	saga, err := q.saga(q.query.Get("kind"))
	if err != nil {
		return nil, err
	}

	which, known := map[string]txn.Selection{"unfinished": txn.Unfinished, "stuck": txn.Stuck, "finished": txn.Finished}[q.query.Get("which")]
	if !known {
		return nil, badRequestf("which must be unfinished, stuck or finished")
	}

	page, err := saga.List(q.ctx, wire.NewCaller(q.Engine), which, q.query.Get("after"), pageSize)
	runs := []runStatus{}
	for _, s := range page.Runs {
		runs = append(runs, statusOfRun(s))
	}

	return struct {
		Runs  []runStatus `json:"runs"`
		Total int         `json:"total"`
		Next  rawString   `json:"next,omitempty"`
	}{runs, page.Total, rawString(page.Next)}, err
}

type runDetails struct {
	Status runStatus `json:"status"`
	// Steps are the steps of the run's version, in their order. They are missing if this silo's build lacks that version.
	Steps []string `json:"steps,omitempty"`
	// Record is the run's stored state, as siloctl get shows it. Its value has the steps that are "done", the one that has
	// "failed", "data" and "signals". A repair must send its tag.
	Record records.Record `json:"record"`
}

// run serves GET /run?kind=KIND&key=ID.
func (q *request) run() (any, error) {
	d := runDetails{Record: records.Record{Kind: q.query.Get("kind"), Key: q.query.Get("key")}}
	saga, err := q.saga(d.Record.Kind)
	if err != nil {
		return nil, err
	}

	status, err := saga.At(wire.NewCaller(q.Engine), d.Record.Key).Status(q.ctx)
	if errors.Is(err, txn.ErrNoRun) {
		return nil, badRequest(err)
	} else if err != nil {
		return nil, err
	}

	d.Status = statusOfRun(status)
	for _, m := range q.Kinds[d.Record.Kind].Grain().Methods {
		if definition, ok := m.(interface{ Steps(version uint32) []string }); ok {
			d.Steps = definition.Steps(status.Version)
		}
	}

	err = q.loadRecord(q.ctx, &d.Record)
	d.Record.Tag = tagOfRun(d.Record)
	return d, err
}

// tagOfRun returns a tag that identifies the values that a repair replaces, and how far the run has come. A retry that fails
// again does not change the tag.
func tagOfRun(r records.Record) string {
	var run struct{ Data, Signals, Done, Rounds json.RawMessage }
	_ = json.Unmarshal(r.Value, &run) // A run that is missing or unreadable has no values.
	return records.TagOf(fmt.Appendf(nil, "%q", run))
}

type runRequest struct {
	Kind string
	Key  rawString
	// Action is "start", "signal", "cancel", "resume", "abandon" or "repair". A repair also resumes the run.
	Action string
	// Data is for start and repair. Signals has one signal to send, or those to repair.
	Data    json.RawMessage
	Signals map[string]json.RawMessage
	// Tag is that of the record on which a repair is based.
	Tag string
}

// controlRun serves POST /run.
func (q *request) controlRun() (any, error) {
	var body runRequest
	if err := q.decode(&body); err != nil {
		return nil, err
	}

	saga, err := q.saga(body.Kind)
	if err != nil {
		return nil, err
	}

	q.audit(body.Action, body.Kind, string(body.Key))
	r := &front.Request{Op: "saga", Name: body.Kind, Key: string(body.Key), Method: body.Action, Body: body.Data}
	run := saga.At(wire.NewCaller(q.Engine), r.Key)
	switch body.Action {
	case "repair":
		r.Method, err = "resume", q.repair(run, body)
	case "start":
		if err := q.checkKey(body.Kind, body.Key); err != nil {
			return nil, err
		}

		_, err = run.Status(q.ctx)
		if err == nil { // Start would succeed, and ignore the data.
			err = badRequestf("a run with this id exists already. Choose another id")
		} else if errors.Is(err, txn.ErrNoRun) {
			err = nil
		}
	case "signal":
		for r.Signal, r.Body = range body.Signals {
			r.Round, err = q.iterationOf(body, r.Signal)
		}
	}

	if err != nil {
		return nil, err
	}

	_, err = q.Calls.Do(q.ctx, r, nil)
	return struct{}{}, withStatus(err)
}

// iterationOf returns the current loop iteration of a signal. It may differ from that of the current step, because each step
// counts its own iterations.
func (q *request) iterationOf(body runRequest, signal string) (int64, error) {
	record := records.Record{Kind: body.Kind, Key: string(body.Key)}
	var run struct{ Rounds map[string]int64 }
	err := q.loadRecord(q.ctx, &record)
	if err == nil && record.Value != nil {
		err = json.Unmarshal(record.Value, &run)
	}

	return max(run.Rounds[signal], 1), err
}

var errRunChanged = httpError{
	errors.New("the run has changed since you began the repair, so nothing was saved. Close this dialog, look at the run, and try again"),
	http.StatusConflict,
}

// repair first checks the tag and encodes all values, so that a mistake changes nothing. The check and the writes are not atomic.
func (q *request) repair(run txn.Run[wire.Encoded], body runRequest) error {
	current := records.Record{Kind: body.Kind, Key: string(body.Key)}
	if err := q.loadRecord(q.ctx, &current); err != nil {
		return err
	}
	if body.Tag != tagOfRun(current) {
		return errRunChanged
	}

	reader, err := q.admin.Reader()
	if err != nil {
		return err
	}

	values := map[string]json.RawMessage{}
	if body.Data != nil {
		values[""] = body.Data
	}

	for signal, value := range body.Signals {
		values[signal] = value
	}

	encoded := map[string]wire.Encoded{}
	for signal, value := range values {
		encoded[signal], err = reader.EncodeRepair(q.ctx, strings.TrimPrefix(body.Kind, txn.SagaPrefix), string(body.Key), signal, value)
		if err != nil {
			return badRequest(err)
		}
	}

	for signal, value := range encoded {
		if signal == "" {
			err = run.Repair(q.ctx, value)
		} else {
			err = txn.Signal[wire.Encoded](signal).Repair(q.ctx, run, value)
		}

		if errors.Is(err, txn.ErrNotPaused) || errors.Is(err, txn.ErrNoRun) {
			return badRequest(err)
		} else if err != nil {
			return fmt.Errorf("the run is not resumed: %w", err)
		}
	}

	return nil
}
