package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/cluster/link"
)

// The Operator's commands for dead letters. Each finds the silos that are up, and asks each in turn until one answers, in JSON
// over link.ServiceDeadLetters. Any one silo answers for the whole cluster.

// DeadLetter is an event, a durable call or a tick that has run out of attempts.
type DeadLetter struct {
	ID     string `json:"id"`
	Source string `json:"source"` // "event", "call" or "tick"
	// Kind and Key name the grain, and Method its method that has failed.
	Kind   string `json:"kind"`
	Key    string `json:"key"`
	Method string `json:"method"`
	// Stream and Position are set for an event.
	Stream   string `json:"stream,omitempty"`
	Position uint64 `json:"position,omitempty"`
	// Due is when the event was published, the call was made or the tick was due.
	Due     time.Time `json:"due,omitzero"`
	GivenUp time.Time `json:"given_up"`
	Tries   int       `json:"tries"`
	Error   string    `json:"error"` // the error of the last attempt, shortened
	// Retrying reports whether another attempt was requested, and has not finished.
	Retrying bool `json:"retrying"`
	// Size is the length of the encoded arguments. Args has them if the query names an ID.
	Size int    `json:"size"`
	Args []byte `json:"args,omitempty"`
}

// DeadLetterQuery selects the dead letters that match all its fields. An empty field matches any.
type DeadLetterQuery struct {
	ID     string `json:"id,omitempty"`
	Source string `json:"source,omitempty"` // "event", "call" or "tick"
	// Kind may leave out the package: "billing.Account" or "Account".
	Kind string `json:"kind,omitempty"`
	Key  string `json:"key,omitempty"`
	// Method may have a kind before it, as in the name of a health warning ([Trouble]): "Charge" or "billing.Account.Charge".
	Method string `json:"method,omitempty"`
	// After is the Next of the previous page.
	After string `json:"after,omitempty"`
	// Limit bounds the page: 100 by default, and 1,000 at most.
	Limit int `json:"limit,omitempty"`
}

// DeadLetterPage is a part of the dead letters that a query selects, oldest first.
type DeadLetterPage struct {
	Letters []DeadLetter `json:"letters"`
	Total   int          `json:"total"`          // across all pages
	Next    string       `json:"next,omitempty"` // empty on the last page
}

type (
	deadLetterRequest = link.DeadLetterRequest[DeadLetterQuery]
	deadLetterReply   = link.DeadLetterReply[DeadLetterPage]
)

// ErrNoDeadLetter means that no dead letter has the given ID.
var ErrNoDeadLetter = link.ErrNoDeadLetter

// DeadLetters lists the dead letters of the cluster. It requires a majority of the silos. Errors: *NoSilo, and *Refused with
// ErrNotOperator or ErrNotNow.
func (o *Operator) DeadLetters(ctx context.Context, q DeadLetterQuery) (DeadLetterPage, error) {
	silos, err := o.silosUp(ctx)
	if err != nil {
		return DeadLetterPage{}, err
	}

	reply, err := o.askForDeadLetters(ctx, "list", silos, deadLetterRequest{List: &q})
	return reply.Page, err
}

// RetryDeadLetters requests one more attempt of each dead letter, and returns when the requests are stored. A dead letter is
// removed when its method has returned nil. Otherwise it stays, with the new error.
//
// The errors are those of DeadLetters, and [ErrNoDeadLetter] if some ids are unknown. In that case the known dead letters are still
// retried.
func (o *Operator) RetryDeadLetters(ctx context.Context, ids ...string) error {
	return o.changeDeadLetters(ctx, "retry", ids, func(batch []string) deadLetterRequest { return deadLetterRequest{Retry: batch} })
}

// DropDeadLetters removes dead letters permanently. Its errors are those of RetryDeadLetters.
func (o *Operator) DropDeadLetters(ctx context.Context, ids ...string) error {
	return o.changeDeadLetters(ctx, "drop", ids, func(batch []string) deadLetterRequest { return deadLetterRequest{Drop: batch} })
}

// deadLettersPerRequest bounds a request. Each dead letter is one write to the ledger.
const deadLettersPerRequest = 100

func (o *Operator) changeDeadLetters(ctx context.Context, command string, ids []string, request func([]string) deadLetterRequest) error {
	silos, err := o.silosUp(ctx)
	if err != nil {
		return err
	}

	var missing []string
	for batch := range slices.Chunk(ids, deadLettersPerRequest) {
		reply, err := o.askForDeadLetters(ctx, command, silos, request(batch))
		if err != nil {
			return err
		}
		missing = append(missing, reply.Missing...)
	}

	return link.NoDeadLetters(missing)
}

// silosUp returns the addresses of the silos that answer.
func (o *Operator) silosUp(ctx context.Context) (addrs []string, err error) {
	r, err := inspect(ctx, nodeOf(o), o.seeds, Inspection{})
	if err != nil {
		return nil, err
	}

	for _, s := range r.Silos {
		if s.State != stateDead && s.State != stateAbsent && s.Silent == "" { // Silent is the reason why a silo did not answer
			addrs = append(addrs, s.Addr)
		}
	}

	return addrs, nil
}

// askForDeadLetters asks each silo in turn, until one answers. Silos of earlier releases do not support the request.
func (o *Operator) askForDeadLetters(ctx context.Context, command string, silos []string, r deadLetterRequest) (deadLetterReply, error) {
	request, err := json.Marshal(r)
	if err != nil {
		return deadLetterReply{}, err
	}

	reasons := []string{"run siloctl status to see whether a majority of the silos is up, and has this release"}
	for _, addr := range silos {
		var reply deadLetterReply
		b, err := nodeOf(o).Request(ctx, addr, link.ServiceDeadLetters, request)
		if err == nil {
			err = json.Unmarshal(b, &reply)
		}

		switch {
		case err != nil:
			reply.Detail = err.Error()
		case reply.Status == link.AdminOK:
			return reply, nil
		case reply.Status == link.AdminDenied:
			return deadLetterReply{}, &Refused{command, "dead letters", ErrNotOperator, reply.Detail}
		}

		reasons = append(reasons, fmt.Sprintf("%s: %s", addr, reply.Detail))
	}

	return deadLetterReply{}, &Refused{command, "dead letters", ErrNotNow, strings.Join(reasons, "; ")}
}
