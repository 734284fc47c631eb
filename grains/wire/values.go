package wire

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// Request values are named strings that are sent with a call and with all calls that it causes, such as the headers of a trace.
// They are kept in the context, and applications use them through grains.Value. The same struct carries the request's origin
// (origin.go), claims (claims.go), cause (cause.go) and background work (work.go). A Values is never changed: each change makes a
// copy.

// Values is the metadata that a request carries in addition to its arguments: named strings, and its origin. It is immutable.
type Values struct {
	all  []value `pb:"1,read=.add"` // sorted by name
	size int

	// Earlier releases drop these, so a client cannot make an old silo forward a forged origin.
	origin   Origin  `pb:"2,if=v.origin.Client"`
	written  Written `pb:"3,cast"`
	work     *Work   `pb:"4,once"`
	outgoing *Values // the values for nested calls (Onward); set only if origin is Direct
	// The encoding of Values omits the claims, so nothing stores them, and no client sends them. Calls carry them in a separate
	// field.
	claims *Claims
	cause  *Cause // also omitted from the encoding
}

//pb:options decode=decodeValue 1=name 2=text
type value struct{ name, text string }

const (
	// MaxValues is the maximum number of values in a request.
	MaxValues = 32
	// MaxValueBytes is the maximum total size of their names and texts.
	MaxValueBytes = 8 << 10
)

// ValuesError is the error of calls under a context whose values exceed MaxValues or MaxValueBytes. The calls were not executed.
type ValuesError struct {
	Name  string // the name of the value that exceeded the limit
	Count int    // the number of values, including that one
	Bytes int    // their total size
}

func (e *ValuesError) Error() string {
	return fmt.Sprintf("with %q a request has %d values of %d bytes, of %d and %d at most", e.Name, e.Count, e.Bytes, MaxValues, MaxValueBytes)
}

// ValuesKey is the key of the *Values that calls under a context carry.
type ValuesKey struct{}

// valuesContext is a context with two sets of values: those that outgoing calls carry, and those that arrived with the call being
// served.
type valuesContext struct {
	context.Context
	outgoing, incoming *Values
}

func (c *valuesContext) Value(key any) any {
	switch key.(type) {
	case ValuesKey:
		return c.outgoing
	case OriginKey:
		return c.incoming
	}

	return c.Context.Value(key)
}

// BeforeValues returns the context from which WithValues derived ctx, or ctx itself if it does not come from WithValues.
func BeforeValues(ctx context.Context) context.Context {
	if c, ok := ctx.(*valuesContext); ok {
		return c.Context
	}
	return ctx
}

// ValuesOf returns the values of ctx, or nil if it has none.
func ValuesOf(ctx context.Context) *Values {
	v, _ := ctx.Value(ValuesKey{}).(*Values)
	return v
}

// WithValues returns a context that has those values and no others.
func WithValues(ctx context.Context, v *Values) context.Context {
	if v == nil {
		return ctx
	}
	return &valuesContext{ctx, v, v}
}

// WithValue returns a context with one more value, which replaces any value of the same name. If the values then exceed their
// limits, the returned context has already ended, and calls under it fail with a *ValuesError.
func WithValue(ctx context.Context, name, text string) context.Context {
	next, previous := &Values{}, ValuesOf(ctx)
	if previous != nil {
		next.all = slices.Clone(previous.all)
		next.size = previous.size
		next.cause = previous.cause
	}

	i, found := next.find(name)
	if found {
		next.size += len(text) - len(next.all[i].text)
		next.all[i].text = text
	} else {
		next.size += len(name) + len(text)
		next.all = slices.Insert(next.all, i, value{name, text})
	}

	if next.exceedsLimits() {
		ctx, cancel := context.WithCancelCause(ctx)
		cancel(&ValuesError{name, len(next.all), next.size})
		return ctx
	}

	return context.WithValue(ctx, ValuesKey{}, next.From(previous.Origin()).WithClaims(previous.Claims()).withWork(previous.workOrNil()))
}

// ValueOf returns the value of that name.
func ValueOf(ctx context.Context, name string) (text string, ok bool) {
	v := ValuesOf(ctx)
	if v == nil {
		return "", false
	}

	i, ok := v.find(name)
	if !ok {
		return "", false
	}

	return v.all[i].text, true
}

func (v *Values) find(name string) (int, bool) {
	return slices.BinarySearchFunc(v.all, name, func(v value, name string) int { return strings.Compare(v.name, name) })
}

// withChange returns a copy of the values to which change was applied. The values for nested calls (Onward) are changed in the
// same way. v may be nil.
func (v *Values) withChange(change func(*Values)) *Values {
	pair := new([2]Values) // one allocation
	if v != nil {
		pair[0] = *v
	}
	change(&pair[0])

	if pair[0].outgoing != nil {
		pair[1] = *v.outgoing
		change(&pair[1])
		pair[0].outgoing = &pair[1]
	}

	return &pair[0]
}

func (v *Values) exceedsLimits() bool { return len(v.all) > MaxValues || v.size > MaxValueBytes }

// Append appends the values as a field. It appends nothing if v is nil.
func (v *Values) Append(b []byte, n protowire.Number) []byte {
	if v == nil {
		return b
	}
	return AppendElement(b, n, v, putValues)
}

// DecodeValues reads what Append wrote. It returns an error if the values exceed their limits, or if a name occurs twice.
func DecodeValues(f Field) (*Values, error) {
	return DecodeMessage(f, func(b []byte) (*Values, error) {
		sent := new(Values)
		if err := consumeValues(b, sent); err != nil {
			return nil, err
		}
		if sent.origin.Client && !sent.origin.Direct { // not Direct, as in a call that a grain makes, so Onward needs no separate copy
			return sent, nil
		}
		v := &Values{all: sent.all, size: sent.size}
		v = cmp.Or(v.FromSession(sent.origin, sent.written), v) // never nil, so that a decoder can detect and refuse a repeated field of values

		return v.withWork(sent.work), nil
	})
}

func (v *Values) add(f Field) error {
	entry, err := DecodeMessage(f, decodeValue)
	if err != nil {
		return err
	}

	i, duplicate := v.find(entry.name)
	if duplicate {
		return f.Errorf("two values of one name, %q", entry.name)
	}

	v.all = slices.Insert(v.all, i, entry)
	v.size += len(entry.name) + len(entry.text)
	if v.exceedsLimits() {
		return f.Errorf("more than %d values, or %d bytes of them", MaxValues, MaxValueBytes)
	}

	return nil
}

// Ended returns the error of a call that was not made because its context had ended.
func Ended(ctx context.Context, to ID, method string) error {
	cause := context.Cause(ctx)
	e := &CallError{To: to, Method: method, Cause: ErrNotExecuted, Detail: "the context had ended before the call was made: " + cause.Error(), Ended: ctx.Err()}
	if valuesErr := (*ValuesError)(nil); errors.As(cause, &valuesErr) {
		e.Cause = fmt.Errorf("%w: %w", valuesErr, ErrNotExecuted)
		e.Detail = ""
		e.Ended = nil
	}

	return e
}
