package front

import (
	"context"
	"time"
)

// Inner marks an HTTP request to Silo.API that another endpoint of the same process makes, such as package grpcapi. It travels
// in the request's context. The API reads the body only after the login and the rules have admitted the caller. An iterator
// that the request has begun ends with the request, because nobody resumes it.
type Inner struct {
	// Refusal, if it is set, is the answer to a caller who has a login.
	Refusal *Problem
	// Probe only asks whether the silo serves, and needs no login.
	Probe bool
	// KeyInBody says that the request names its grain in its message. The endpoint then sets Key while the body is read, and
	// the rules are asked only afterwards.
	KeyInBody bool
	Key       string

	// The API sets these two before it reads the body. Reserve counts the memory that the endpoint takes to make the body.
	Reserve func(total int) error
	MaxBody int
	// Deadline is the caller's. The endpoint may set it while the body is read.
	Deadline time.Time
}

type innerKey struct{}

// In returns a context that has i.
func (i *Inner) In(ctx context.Context) context.Context { return context.WithValue(ctx, innerKey{}, i) }

// InnerOf returns nil unless the request is an inner one.
func InnerOf(ctx context.Context) *Inner {
	i, _ := ctx.Value(innerKey{}).(*Inner)
	return i
}

// Count returns how many objects a JSON text has, and about how many values. It allocates nothing.
func Count(json []byte) (objects, values int) {
	inText := false
	for i := 0; i < len(json); i++ {
		switch c := json[i]; {
		case c == '"':
			inText = !inText
		case inText && c == '\\':
			i++
		case inText:
		case c == '{':
			objects++
		case c == ',' || c == '[':
			values++
		}
	}

	return objects, values
}
