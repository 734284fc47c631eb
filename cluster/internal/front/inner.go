package front

import (
	"context"
	"time"
)

// Inner is a request of Silo.API that another door of the process makes, such as gRPC. The API reads its body only after the
// login and the rules have admitted the caller. Its iterator ends with it, because nobody resumes that.
type Inner struct {
	// Refusal, if it is set, is the answer to a caller who has a login.
	Refusal *Problem
	// Probe only asks whether the silo serves, and needs no login.
	Probe bool

	// The API sets these two before it reads the body. Reserve counts the memory that the door takes to make the body.
	Reserve func(total int) error
	MaxBody int
	// Deadline is the caller's. The door may set it while the body is read.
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
