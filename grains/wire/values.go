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

// Request values are named texts that travel with a call and with all calls that it causes, such as the headers of a trace.
// They are kept in the context, and applications use them through grains.Value. The same struct carries the request's origin
// (origin.go), claims (claims.go), cause (cause.go) and background work (work.go). A Values is never changed: each change makes a copy.

// Values are what a request carries beside its arguments: texts by name, and its origin. They do not change.
type Values struct {
	all  []value `pb:"1,read=.add"` // sorted by name
	size int

	// Earlier releases drop these, so a client cannot have an old silo pass on an origin that it has made up.
	origin  Origin  `pb:"2,if=v.origin.Client"`
	written Written `pb:"3,cast"`
	work    *Work   `pb:"4,once"`
	onward  *Values // set if origin is Direct
	// No encoding of Values has the claims, so nothing stores them, and no client sends them. Calls carry them in a field of their own.
	claims *Claims
	cause  *Cause // likewise
}

//pb:options decode=decodeValue 1=name 2=text
type value struct{ name, text string }

const (
	// MaxValues is how many values a request carries at most.
	MaxValues = 32
	// MaxValueBytes is what they measure at most, names and texts together.
	MaxValueBytes = 8 << 10
)

// ValuesError is the error of calls under a context that was given more values than may travel. They were not
// executed.
type ValuesError struct {
	Name  string // of the value that was too much
	Count int    // values, with it
	Bytes int    // that they measure
}

func (e *ValuesError) Error() string {
	return fmt.Sprintf("with %q a request has %d values of %d bytes, of %d and %d at most", e.Name, e.Count, e.Bytes, MaxValues, MaxValueBytes)
}

// ValuesKey is the key of the *Values that calls under a context carry.
type ValuesKey struct{}

// valuesContext is a context with two sets of values: those that further calls carry, and those that came with the call
// being served.
type valuesContext struct {
	context.Context
	values, came *Values
}

func (c *valuesContext) Value(key any) any {
	switch key.(type) {
	case ValuesKey:
		return c.values
	case OriginKey:
		return c.came
	}

	return c.Context.Value(key)
}

// BeforeValues returns the context that WithValues has made ctx of, or else ctx.
func BeforeValues(ctx context.Context) context.Context {
	if c, ok := ctx.(*valuesContext); ok {
		return c.Context
	}
	return ctx
}

// ValuesOf returns the values of ctx, nil for none.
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

// WithValue returns a context that has one more value, in the place of one of the same name. Where that is
// more than may travel the context has ended, and calls under it fail with the *ValuesError.
func WithValue(ctx context.Context, name, text string) context.Context {
	next, had := &Values{}, ValuesOf(ctx)
	if had != nil {
		next.all = slices.Clone(had.all)
		next.size = had.size
		next.cause = had.cause
	}

	i, found := next.find(name)
	if found {
		next.size += len(text) - len(next.all[i].text)
		next.all[i].text = text
	} else {
		next.size += len(name) + len(text)
		next.all = slices.Insert(next.all, i, value{name, text})
	}

	if next.over() {
		ctx, cancel := context.WithCancelCause(ctx)
		cancel(&ValuesError{name, len(next.all), next.size})
		return ctx
	}

	return context.WithValue(ctx, ValuesKey{}, next.From(had.Origin()).WithClaims(had.Claims()).withWork(had.workOrNil()))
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

// changed returns a copy of the values to which change was applied, and likewise of their Onward values. v may be nil.
func (v *Values) changed(change func(*Values)) *Values {
	both := new([2]Values) // one allocation
	if v != nil {
		both[0] = *v
	}
	change(&both[0])

	if both[0].onward != nil {
		both[1] = *v.onward
		change(&both[1])
		both[0].onward = &both[1]
	}

	return &both[0]
}

func (v *Values) over() bool { return len(v.all) > MaxValues || v.size > MaxValueBytes }

// Append appends the values as a field, nothing for nil.
func (v *Values) Append(b []byte, n protowire.Number) []byte {
	if v == nil {
		return b
	}
	return AppendElement(b, n, v, putValues)
}

// DecodeValues reads what Append wrote. More than may travel, and a name that comes twice, are errors.
func DecodeValues(f Field) (*Values, error) {
	return DecodeMessage(f, func(b []byte) (*Values, error) {
		sent := new(Values)
		if err := takeValues(b, sent); err != nil {
			return nil, err
		}
		if sent.origin.Client && !sent.origin.Direct { // as with a grain's call: there are no onward values to make
			return sent, nil
		}
		v := &Values{all: sent.all, size: sent.size}
		v = cmp.Or(v.FromSession(sent.origin, sent.written), v) // never nil, so a second list can be refused

		return v.withWork(sent.work), nil
	})
}

func (v *Values) add(f Field) error {
	one, err := DecodeMessage(f, decodeValue)
	if err != nil {
		return err
	}

	i, twice := v.find(one.name)
	if twice {
		return f.Errorf("two values of one name, %q", one.name)
	}

	v.all = slices.Insert(v.all, i, one)
	v.size += len(one.name) + len(one.text)
	if v.over() {
		return f.Errorf("more than %d values, or %d bytes of them", MaxValues, MaxValueBytes)
	}

	return nil
}

// Ended is the error of a call that was not made because its context had ended.
func Ended(ctx context.Context, to ID, method string) error {
	why := context.Cause(ctx)
	e := &CallError{To: to, Method: method, Cause: ErrNotExecuted, Detail: "the context had ended before the call was made: " + why.Error(), Ended: ctx.Err()}
	if over := (*ValuesError)(nil); errors.As(why, &over) {
		e.Cause = fmt.Errorf("%w: %w", over, ErrNotExecuted)
		e.Detail = ""
		e.Ended = nil
	}

	return e
}
