package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file edits data, and calls grains. A row is a stored value as the page shows it, and its tag is a hash of that value, like
// an ETag.

var errConflict = httpError{
	errors.New("this row exists already, or has changed since you opened it, so nothing was saved. Look at its current value, and try again"),
	http.StatusConflict,
}

// put serves POST /put. The body is a row as it was read, with a new value. A new row has the tag "none".
func (q *request) put() (any, error) {
	var r records.Record
	if err := q.decode(&r); err != nil {
		return nil, err
	}

	from := q.auditRow("put", r)
	return outcomeOf(q.admin.Put(q.ctx, from, r))
}

// remove serves POST /remove. The body is an entry or the row of a file, as it was read.
func (q *request) remove() (any, error) {
	var r records.Record
	if err := q.decode(&r); err != nil {
		return nil, err
	}

	q.auditRow("remove", r)
	if q.Kinds[r.Kind].Files() == nil {
		return outcomeOf(q.admin.RemoveEntry(q.ctx, r))
	}

	var file struct{ Name string }
	if err := json.Unmarshal(r.Value, &file); err != nil {
		return nil, badRequest(err)
	}

	err := q.admin.Files.Host.Delete(q.ctx, wire.NewID(r.Kind, r.Key), func(currentName string) bool { return currentName == file.Name })
	if errors.Is(err, seam.ErrChanged) {
		return nil, errConflict
	}

	return records.Done{Outcome: records.Replaced}, withStatus(err)
}

// auditRow logs a change of a row, as audit does. The log line names the state, the key of a map's entry, or the element of a
// set.
func (q *request) auditRow(action string, r records.Record) actor.Peer {
	if r.Is != records.IsEntry {
		return q.audit(action, r.Kind, r.Key, "state", r.State, "was", r.Tag)
	}

	var entry map[string]json.RawMessage
	_ = json.Unmarshal(r.Value, &entry) // Put or RemoveEntry reports a malformed entry.
	name := entry["key"]
	if h := records.HostedAt(q.Engine, r.Kind); h != nil && hasEntries(h.Kind) && h.Value().Type().Lattice != "Map" {
		name = entry["value"]
	}

	return q.audit(action, r.Kind, r.Key, "entry", string(name), "was", r.Tag)
}

func outcomeOf(d records.Done) (any, error) {
	switch {
	case d.Outcome == records.Kept: // the stored value does not match the tag, and was not replaced
		return nil, errConflict
	case d.Outcome != "":
		return d, nil
	case d.Refusal != "":
		return nil, badRequest(errors.New(d.Refusal))
	case d.Unknown:
		return nil, withStatus(fmt.Errorf("%s: %w", d.Detail, wire.ErrUnknown))
	}

	return nil, errors.New(cmp.Or(d.Detail, "no silo can store it now"))
}

// maxElements is the maximum number of elements that a call of an iterator returns.
const maxElements = 100

var errIteratorLimit = errors.New("the limit for an iterator was reached")

type callResult struct {
	// Result is null for a method without a result, and an array for an iterator. IsCut reports that the iterator has not ended.
	Result json.RawMessage `json:"result"`
	IsCut  bool            `json:"isCut,omitempty"`
}

type callRequest struct {
	Kind, Method string
	Key          rawString
	Args         json.RawMessage
}

// call serves POST /call.
func (q *request) call() (any, error) {
	var c callRequest
	if err := q.decode(&c); err != nil {
		return nil, err
	}

	q.audit("call", c.Kind, string(c.Key), "method", c.Method)
	if err := q.checkKey(c.Kind, c.Key); err != nil {
		return nil, err
	}

	return q.callWithDeadline(func() (any, error) { return q.invoke(c) })
}

// checkKey applies Config.MaxKey. What is stored under a longer key could be neither edited nor erased.
func (q *request) checkKey(kind string, key rawString) error {
	if err := grainhost.CheckKey(wire.NewID(kind, string(key)), q.admin.Hosts.Grains.MaxKey); err != nil {
		return badRequest(err)
	}
	return nil
}

// callWithDeadline returns the result of a grain call, unless the call outlasts the request's context. A grain of this silo may
// run on its caller's goroutine, and may ignore the context. The goroutine then ends with the grain's turn.
func (q *request) callWithDeadline(call func() (any, error)) (any, error) {
	var answer any
	done := make(chan error, 1) // Buffered, because the receiver may have stopped waiting.
	go func() {
		var err error
		answer, err = call()
		done <- err
	}()

	select {
	case err := <-done:
		return answer, err
	case <-q.ctx.Done():
		return nil, withStatus(fmt.Errorf("the grain has not answered: %w: %w", q.ctx.Err(), wire.ErrUnknown))
	}
}

func (q *request) invoke(c callRequest) (any, error) {
	var answer callResult
	var err error
	elements := []json.RawMessage{}
	ctx, stop := context.WithCancelCause(q.ctx)
	defer stop(nil)

	answer.Result, err = q.Calls.Do(ctx, &front.Request{
		Op:     "call",
		Name:   c.Kind,
		Key:    string(c.Key),
		Method: c.Method,
		Body:   c.Args,
	}, func(u front.Update) error {
		answer.IsCut = len(elements) == maxElements
		if answer.IsCut {
			return errIteratorLimit
		}

		if len(elements) == 0 { // An iterator that follows changes may never end.
			time.AfterFunc(maxWait, func() { stop(errIteratorLimit) })
		}

		var element struct{ Value json.RawMessage }
		err := json.Unmarshal(u.JSON, &element)
		elements = append(elements, element.Value)

		return err
	})

	answer.IsCut = answer.IsCut || err != nil && errors.Is(context.Cause(ctx), errIteratorLimit)
	if err != nil && !answer.IsCut {
		return nil, withStatus(err)
	}

	if q.Calls.Table.Kind(c.Kind).Method(c.Method).Stream {
		answer.Result, err = json.Marshal(elements)
	}

	return answer, err
}
