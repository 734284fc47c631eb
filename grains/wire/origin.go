package wire

import "context"

// The Values of a request (values.go) also carry its Origin. A call that a client has made itself is Direct, and the calls
// that a grain makes while it serves that call are not. So such Values come as a pair: those that came with the call
// (OriginKey), and a copy without Direct for further calls (Onward, ValuesKey).

// Origin says who has begun a request; see grains.Origin.
//
// It is field 2 of a request's values. Earlier releases drop that field, so they pass on no false origin. The silo that
// takes a client's call overwrites it, also in the arguments of a durable call.
type Origin struct {
	Principal               string
	Client, Session, Direct bool
}

// OriginKey is the key of the *Values that came with the call which a context serves. Those of ValuesKey go on with
// further calls.
type OriginKey struct{}

// OriginOf returns who has begun the request that ctx serves.
func OriginOf(ctx context.Context) Origin {
	v, _ := ctx.Value(OriginKey{}).(*Values)
	return v.Origin()
}

// WithOrigin returns the context of something that a turn does for o.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	v := ValuesOf(ctx).From(o)
	return &valuesContext{ctx, v.Onward(), v}
}

// Origin returns who has begun the request. v may be nil.
func (v *Values) Origin() (o Origin) {
	if v != nil {
		o = v.origin
	}
	return o
}

// Written returns what the session that makes the call has changed lately. v may be nil.
func (v *Values) Written() Written {
	if v == nil {
		return 0
	}
	return v.written
}

// From returns the values with another origin, and without claims or Work. v may be nil. A silo calls it for all values that a
// client has sent.
func (v *Values) From(o Origin) *Values { return v.FromSession(o, 0) }

// FromSession is From for a session that has changed variables lately.
func (v *Values) FromSession(o Origin, w Written) *Values {
	if v.Origin() == o && v.Written() == w && v.Claims() == nil && v.workOrNil() == nil {
		return v
	}

	both := new([2]Values) // one allocation
	if v != nil {
		both[0].all = v.all
		both[0].size = v.size
		both[0].cause = v.cause
	}

	if o == (Origin{}) && len(both[0].all) == 0 && both[0].cause == nil {
		return nil
	}

	// both[0] is the result. both[1] is used only for a Direct origin, as the Onward values: the same texts and origin, but
	// without Direct and without w.
	both[0].origin, both[1] = o, both[0]
	both[0].written = w
	if o.Direct {
		o.Direct = false
		both[0].onward = &both[1]
		both[1].origin = o
	}

	return &both[0]
}

// Onward returns the values of the calls that a grain makes while it serves a call with v. v may be nil.
func (v *Values) Onward() *Values {
	if v == nil || v.onward == nil {
		return v
	}
	return v.onward
}
