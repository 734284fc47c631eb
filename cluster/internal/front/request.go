package front

import (
	"cmp"
	"context"
	"time"

	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Request is an operation, whichever transport has brought it. doc.go says which fields each has.
type Request struct {
	ID                                          int64
	Op, Name, Key, Method, Signal, After, Token string
	// Once is the idempotency key.
	Once string
	// Session has the session tokens of a socket's request. Over HTTP they are in a header.
	Session string
	// Body and Group are JSON, or nil.
	Body, Group           []byte
	Size, Window, Version int64
	// Round is the round of a saga's loop that Signal is for, or 0.
	Round int64
	// Local asks a device to compute a view from what it holds. Silos ignore it.
	Local bool
	// Admitted says that a rule has been asked who may, before the body was read.
	Admitted bool
	// Began is when the request arrived, if ConnConfig.Ended or its transport needs that.
	Began time.Time
}

// ParseRequest reads a message of a socket, and shares its memory. With an error it returns the fields that it could read.
func ParseRequest(message []byte) (*Request, error) {
	r := new(Request)
	var first error
	err := transcode.Members(message, func(name string, value []byte) error {
		first = cmp.Or(first, r.set(name, value))
		return nil // The id may follow.
	})

	return r, cmp.Or(err, first)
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
	// Content is equal for equal requests to one target.
	Content []byte
	// Effect says what a repetition of the write would do.
	Effect Effect
	// Refusal is what the present state has against a write, or why that could not be read. It counts only if the key is new,
	// because the first request may have passed. The operation is nil if it could not be made.
	Refusal error
}

// Effect says what it does to make a write twice.
type Effect uint8

// The effects, from the mildest on.
const (
	Settles Effect = iota // the value is the same as after one
	Counts                // it counts twice, and an atomic block can make it
	Spends                // it counts twice, and uses the rights of one replica
)

type onceKey struct{}

// WithOnce returns the context of a request with a key, or ctx if it has none.
func WithOnce(ctx context.Context, o Once) context.Context {
	if o.Key == "" {
		return ctx
	}
	return context.WithValue(ctx, onceKey{}, o)
}

// OnceOf returns what WithOnce was given, or zero.
func OnceOf(ctx context.Context) Once {
	o, _ := ctx.Value(onceKey{}).(Once)
	return o
}
