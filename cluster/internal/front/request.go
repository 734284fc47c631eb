package front

import (
	"cmp"
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Request is an operation, independent of the transport that delivered it. doc.go lists the fields of each operation.
type Request struct {
	ID                                          int64
	Op, Name, Key, Method, Signal, After, Token string
	// Once is the idempotency key.
	Once string
	// Session holds the session tokens of a socket's request. Over HTTP they are in a header.
	Session string
	// Body and Group are JSON, or nil.
	Body, Group           []byte
	Size, Window, Version int64
	// Round is the round of a saga's loop that Signal is for, or 0.
	Round int64
	// Local asks a device to compute a view from what it holds. Silos ignore it.
	Local bool
	// Admitted is true if a rule has already authorized the caller, before the body was read.
	Admitted bool
	// Began is when the request arrived. It is set only if ConnConfig.Ended or the transport needs it.
	Began time.Time
}

// ParseRequest parses a socket message. The result shares memory with message. On an error it also returns the fields that it
// could parse.
func ParseRequest(message []byte) (*Request, error) {
	r := new(Request)
	var firstErr error
	err := transcode.Members(message, func(name string, value []byte) error {
		firstErr = cmp.Or(firstErr, r.set(name, value))
		return nil // Keep parsing, because the id may follow.
	})

	return r, cmp.Or(err, firstErr)
}

func (r *Request) set(name string, value []byte) (err error) {
	if string(value) == null && name != "body" {
		return nil
	}

	switch name {
	case "id":
		r.ID, err = transcode.Integer(value)
	case "size":
		r.Size, err = transcode.Integer(value)
	case "window":
		r.Window, err = transcode.Integer(value)
	case "round":
		r.Round, err = transcode.Integer(value)
	case "version":
		r.Version, err = transcode.Integer(value)
	case "op":
		r.Op, err = transcode.Text(value)
	case "name":
		r.Name, err = transcode.Text(value)
	case "key":
		r.Key, err = transcode.Text(value)
	case "method":
		r.Method, err = transcode.Text(value)
	case "signal":
		r.Signal, err = transcode.Text(value)
	case "after":
		r.After, err = transcode.Text(value)
	case "token":
		r.Token, err = transcode.Text(value)
	case "once":
		r.Once, err = transcode.Text(value)
	case "session":
		r.Session, err = transcode.Text(value)
	case "body":
		r.Body = value
	case "group":
		r.Group = value
	case "local":
		r.Local = string(value) == "true"
		if !r.Local && string(value) != "false" {
			return Wrong(name, "give true or false")
		}
	default:
		return Wrong(name, "a message has no such field")
	}

	if err != nil {
		return Wrong(name, "%v", err)
	}

	return nil
}

// Once tells an engine that a call or a write has an idempotency key.
type Once struct {
	Key string
	// Content is the canonical form of the request. It is equal for equal requests to the same target.
	Content []byte
	// Effect describes what repeating the write would do.
	Effect Effect
	// Refusal is the reason why the current state rejects the write, or why that state could not be read. It applies only if the
	// key is new, because the first request may have succeeded. The operation is nil if it could not be built.
	Refusal error
}

// Effect describes what happens if a write is applied twice.
type Effect uint8

// The effects, starting with the most harmless.
const (
	Settles Effect = iota // idempotent: the value is the same as after one write
	Counts                // the write counts twice, and can be made in a transaction
	Spends                // the write counts twice, and uses one replica's rights to a bounded counter
)

type onceKey struct{}

// WithOnce returns a context that carries o, or ctx itself if o has no key.
func WithOnce(ctx context.Context, o Once) context.Context {
	if o.Key == "" {
		return ctx
	}
	return context.WithValue(ctx, onceKey{}, o)
}

// OnceOf returns the value that was passed to WithOnce, or the zero value.
func OnceOf(ctx context.Context) Once {
	o, _ := ctx.Value(onceKey{}).(Once)
	return o
}
