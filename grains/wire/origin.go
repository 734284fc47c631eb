package wire

import "context"

// The Values of a request (values.go) also carry its Origin. A call that a client has made itself is Direct, and the calls that a
// grain makes while it serves that call are not. So such Values come as a pair: the values that arrived with the call
// (OriginKey), and a copy without Direct for nested calls (Onward, ValuesKey).

// Origin identifies who started a request. Client means that a client or a device did so, and not a silo. Session means that this
// client is connected through Silo.Edges or Silo.API. Direct means that it made this call itself, with no grain in between. See
// grains.Origin.
//
// It is field 2 of a request's values. Earlier releases drop that field, so they never forward a false origin. The silo that
// receives a client's call overwrites it, even in the arguments of a durable call.
type Origin struct {
	Principal               string
	Client, Session, Direct bool
}

// OriginKey is the context key of the *Values that arrived with the call that the context serves. The values under ValuesKey are
// the ones that propagate to nested calls.
type OriginKey struct{}

// OriginOf returns who started the request that ctx serves.
func OriginOf(ctx context.Context) Origin {
	v, _ := ctx.Value(OriginKey{}).(*Values)
	return v.Origin()
}

// WithOrigin returns a context for work that a turn does on behalf of o.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	v := ValuesOf(ctx).From(o)
	return &valuesContext{ctx, v.Onward(), v}
}

// Origin returns who started the request. v may be nil.
func (v *Values) Origin() (o Origin) {
	if v != nil {
		o = v.origin
	}
	return o
}

// Written returns the variables that the calling client has changed recently. v may be nil.
func (v *Values) Written() Written {
	if v == nil {
		return 0
	}
	return v.written
}

// From returns the values with another origin, and without claims or a description of background work ([Work]). v may be nil. A
// silo calls it for all values that a client has sent.
func (v *Values) From(o Origin) *Values { return v.FromSession(o, 0) }

// FromSession is like From, for a client whose connection has changed variables recently.
func (v *Values) FromSession(o Origin, w Written) *Values {
	if v.Origin() == o && v.Written() == w && v.Claims() == nil && v.workOrNil() == nil {
		return v
	}

	pair := new([2]Values) // one allocation
	if v != nil {
		pair[0].all = v.all
		pair[0].size = v.size
		pair[0].cause = v.cause
	}

	if o == (Origin{}) && len(pair[0].all) == 0 && pair[0].cause == nil {
		return nil
	}

	// pair[0] is the result. pair[1] is used only for a Direct origin, as the Onward values: it has the same strings and origin,
	// but without Direct and without w.
	pair[0].origin, pair[1] = o, pair[0]
	pair[0].written = w
	if o.Direct {
		o.Direct = false
		pair[0].outgoing = &pair[1]
		pair[1].origin = o
	}

	return &pair[0]
}

// Onward returns the values of the calls that a grain makes while it serves a call with v. v may be nil.
func (v *Values) Onward() *Values {
	if v == nil || v.outgoing == nil {
		return v
	}
	return v.outgoing
}
