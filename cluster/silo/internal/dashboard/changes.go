package dashboard

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file edits data, and calls grains.

var errConflict = failure{errors.New("this row exists already, or has changed since you opened it, so nothing was saved. Look at its present value, and try again"), http.StatusConflict}

// put serves POST /put. The body is a row as it was read, with a new value. A new row has the tag "none".
func (q *request) put() (any, error) {
	var r records.Record
	if err := q.decode(&r); err != nil {
		return nil, err
	}
	from := q.audit("put", r.Kind, r.Key, "state", r.State, "was", r.Tag)
	return outcomeOf(q.admin.Put(q.ctx, from, r))
}

// remove serves POST /remove. The body is an entry or the row of a file, as it was read.
func (q *request) remove() (any, error) {
	var r records.Record
	if err := q.decode(&r); err != nil {
		return nil, err
	}
	q.audit("remove", r.Kind, r.Key, "was", r.Tag)
	if q.Kinds[r.Kind].Files() == nil {
		return outcomeOf(q.admin.RemoveEntry(q.ctx, r))
	}
	var file struct{ Name string }
	if err := json.Unmarshal(r.Value, &file); err != nil {
		return nil, wrong(err)
	}
	err := q.admin.Files.Host.Delete(q.ctx, wire.NewID(r.Kind, r.Key), func(present string) bool { return present == file.Name })
	if errors.Is(err, seam.ErrChanged) {
		return nil, errConflict
	}
	return records.Done{Outcome: records.Replaced}, explained(err)
}

func outcomeOf(d records.Done) (any, error) {
	switch {
	case d.Outcome == records.Kept:
		return nil, errConflict
	case d.Outcome != "":
		return d, nil
	case d.Refusal != "":
		return nil, wrong(errors.New(d.Refusal))
	case d.Unknown:
		return nil, explained(fmt.Errorf("%s: %w", d.Detail, wire.ErrUnknown))
	}
	return nil, errors.New(cmp.Or(d.Detail, "no silo can store it now"))
}

// mostElements is how many elements of an iterator a call returns.
const mostElements = 100

var errEnough = errors.New("that is enough")

type callResult struct {
	// Result is null for a method without one, and an array for an iterator. IsCut says that the iterator has not ended.
	Result json.RawMessage `json:"result"`
	IsCut  bool            `json:"isCut,omitempty"`
}

// call serves POST /call.
func (q *request) call() (any, error) {
	var c struct {
		Kind, Method string
		Key          text
		Args         json.RawMessage
	}
	if err := q.decode(&c); err != nil {
		return nil, err
	}
	q.audit("call", c.Kind, string(c.Key), "method", c.Method)
	var answer callResult
	var err error
	elements := []json.RawMessage{}
	ctx, stop := context.WithCancelCause(q.ctx)
	defer stop(nil)
	answer.Result, err = q.Calls.Do(ctx, &front.Request{Op: "call", Name: c.Kind, Key: string(c.Key), Method: c.Method, Body: c.Args}, func(u front.Update) error {
		if answer.IsCut = len(elements) == mostElements; answer.IsCut {
			return errEnough
		}
		if len(elements) == 0 { // An iterator that follows something may never end.
			time.AfterFunc(longestWait, func() { stop(errEnough) })
		}
		var element struct{ Value json.RawMessage }
		err := json.Unmarshal(u.JSON, &element)
		elements = append(elements, element.Value)
		return err
	})
	answer.IsCut = answer.IsCut || err != nil && errors.Is(context.Cause(ctx), errEnough)
	if err != nil && !answer.IsCut {
		return nil, explained(err)
	}
	if q.Calls.Table.Kind(c.Kind).Method(c.Method).Stream {
		answer.Result, err = json.Marshal(elements)
	}
	return answer, err
}
