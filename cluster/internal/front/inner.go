package front

import (
	"context"
	"time"
)

// Inner marks an internal HTTP request to Silo.API, which comes from another endpoint of the same process, such as package
// grpcapi. It is carried in the request's context. The API reads the body only after the login and the rules have admitted the
// caller. An iterator that the request has started ends with the request, because it is never resumed.
type Inner struct {
	// Refusal, if set, is the response for a caller who is logged in.
	Refusal *Problem
	// Probe means that the request only checks whether the silo is serving, and needs no login.
	Probe bool
	// KeyInBody means that the request names its grain in its message. The endpoint then sets Key while the body is read, and the
	// rules are evaluated only afterwards.
	KeyInBody bool
	Key       string

	// The API sets Reserve and MaxBody before it reads the body. Reserve charges the memory that the endpoint uses to build the
	// body.
	Reserve func(total int) error
	MaxBody int
	// Deadline is the caller's deadline. The endpoint may set it while the body is read.
	Deadline time.Time
}

type innerKey struct{}

// In returns a context that carries i.
func (i *Inner) In(ctx context.Context) context.Context { return context.WithValue(ctx, innerKey{}, i) }

// InnerOf returns the Inner that ctx carries, or nil if the request is not internal.
func InnerOf(ctx context.Context) *Inner {
	i, _ := ctx.Value(innerKey{}).(*Inner)
	return i
}

// Count returns how many objects a JSON text has, and approximately how many values. It allocates nothing.
func Count(json []byte) (objects, values int) {
	inString := false
	for i := 0; i < len(json); i++ {
		switch c := json[i]; {
		case c == '"':
			inString = !inString
		case inString && c == '\\':
			i++
		case inString:
		case c == '{':
			objects++
		case c == ',' || c == '[':
			values++
		}
	}

	return objects, values
}
