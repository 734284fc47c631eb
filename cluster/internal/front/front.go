package front

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// Data reads, watches and writes through an engine. Its methods may be called from any goroutine.
type Data struct {
	Engine wire.Engine
	Table  *transcode.Table // the schemas of the kinds
	Shapes Shapes           // the JSON adapters of the types of variables

	// The remaining fields are optional.

	// Serves reports whether a kind is served. By default, all kinds in Table are served.
	Serves func(kind string) bool
	// MaxSize limits a value, in bytes. The default is the transcoder's limit.
	MaxSize int
	// Follow watches a view, or a group (its rows with one key), until changed returns false. By default, Engine is used.
	Follow func(ctx context.Context, name string, changed func(Change) bool) error
	// Hold charges memory to the caller until release is called, or refuses to.
	Hold func(bytes int) (release func(), err error)
	// Guard checks permissions and quotas. It is set if the caller shares the cached copies of variables with other principals. By
	// default, reads go through the copies of Engine.
	Guard Guard
	// Pace charges the work of a query, expressed as the number of bytes that would cost as much to send. It throttles the caller
	// if others need the silo.
	Pace func(ctx context.Context, bytes int)
	// Admit is called before the body of a write is decoded. It charges the cost of decoding until release is called.
	Admit func(context.Context, *Request) (release func(), err error)
	// Sealer encrypts the cursor of a page whose rows have fields that JSON omits. A device needs no Sealer, because it holds the
	// rows anyway.
	Sealer Sealer
	// KeepsKeys is true if Engine stores idempotency keys, that is, if it honours the key that WithOnce attaches to a write.
	KeepsKeys bool
	// Friend is the principal of a device that has friends: devices of other principals, with which it exchanges changes directly.
	// Editors (clients with their own replica of a text or a list) then get a second seed, the secret from which their ids are
	// derived, for the edits that friends may see.
	Friend string
}

// Sealer encrypts rows of views, so that only silos can read them. Unseal returns ok == false for data that Seal has not produced
// for that view.
type Sealer interface {
	Seal(view string, row []byte) ([]byte, error)
	Unseal(view string, sealed []byte) (row []byte, ok bool, err error)
}

// Update is one message of a subscription.
type Update struct {
	JSON []byte
	// Position identifies how far the subscription has progressed. For a watch, it is a hash of the whole value.
	Position string
}

// Emit sends an update. It blocks while the reader is slow. An error ends the subscription.
type Emit = func(Update) error

// Kind returns the kind with the given name, if it is served and its category (wire.Sort) is one of sorts.
func (d *Data) Kind(name string, sorts ...wire.Sort) (*transcode.Kind, error) {
	if k := d.Table.Kind(name); k != nil && (d.Serves == nil || d.Serves(name)) {
		for _, sort := range sorts {
			if k.Is == sort {
				return k, nil
			}
		}
	}

	return nil, Refuse(NotFound, "no %s %.100q is served here. Check the name, and APIConfig.Serve", sorts[0], name)
}

// CheckKey returns an error if key is not a valid key of the kind.
func CheckKey(k *transcode.Kind, key string) error {
	if k.Key == "" && key != "" {
		return Wrong("key", "%s has no keys. Leave the key out", k.Name)
	}
	if err := k.CheckKey(key); err != nil {
		return Wrong("key", "%.300v", err)
	}

	return nil
}

// source is a variable, a view, a group, a page or a query.
type source interface {
	target() wire.ID
	read(context.Context) ([]byte, error)
	watch(context.Context, Emit) error
}

func (d *Data) source(r *Request) (source, error) {
	k, err := d.Kind(r.Name, wire.IsVariable, wire.IsView)
	switch {
	case err != nil:
		return nil, err
	case r.Method == deltasMethod:
		return d.deltas(r)
	case r.Method == QueryMethod:
		return d.query(k, r)
	case k.Is == wire.IsVariable:
		return d.variable(r)
	case r.Size != 0:
		return d.page(k, r)
	}

	return d.view(k, r)
}

func (d *Data) deltas(r *Request) (source, error) {
	v, err := d.variable(r)
	if err != nil {
		return nil, err
	}
	if s, ok := v.shape.(sequenceShape); ok {
		return s.deltas(v, r.After), nil
	}

	return nil, Wrong("method", "%s is neither a text nor a list. Leave the method out", r.Name)
}

// Target returns the id of the variable, the view or the group that a request refers to.
func (d *Data) Target(r *Request) (wire.ID, error) {
	s, err := d.source(r)
	if err != nil {
		return wire.ID{}, err
	}
	return s.target(), nil
}

// Read returns the value of a variable, a view, a group, a page or a query.
func (d *Data) Read(ctx context.Context, r *Request) ([]byte, error) {
	d.chargeCompilation(ctx, r)
	s, err := d.source(r)
	if err != nil {
		return nil, err
	}

	return s.read(ctx)
}

// Wrote is like Read, for an engine in which the variable's state is a single change, such as a change that the silos have
// refused. For a text or a list, it returns what that change inserts.
func (d *Data) Wrote(ctx context.Context, r *Request) ([]byte, error) {
	v, err := d.variable(r)
	if err != nil {
		return nil, err
	}
	if s, ok := v.shape.(sequenceShape); ok {
		return s.readInserted(ctx, v)
	}

	return v.read(ctx)
}

// Watch emits what Read returns, and then its changes, until there is an error. A slow reader gets several changes as one.
func (d *Data) Watch(ctx context.Context, r *Request, emit Emit) error {
	d.chargeCompilation(ctx, r)
	s, err := d.source(r)
	if err != nil {
		return err
	}

	return s.watch(ctx, emit)
}

// Write changes a variable, by one call of the engine's Mutate at most.
func (d *Data) Write(ctx context.Context, r *Request) error {
	v, err := d.variable(r)
	if err == nil {
		err = v.write(ctx, r)
	}
	return err
}

// Keys returns the keys of a family whose variables are not empty.
func (d *Data) Keys(ctx context.Context, r *Request) ([]byte, error) {
	if _, err := d.Kind(r.Name, wire.IsVariable); err != nil {
		return nil, err
	}

	keys, err := d.Engine.Keys(ctx, r.Name)
	if err != nil {
		return nil, err
	}

	texts := make([]string, len(keys))
	for i, key := range keys {
		texts[i] = string(transcode.AppendText(nil, key))
	}

	return array(texts), nil
}

// chargeMemory counts bytes against the caller's memory quota until release is called.
func (d *Data) chargeMemory(bytes int) (release func(), err error) {
	if d.Hold == nil {
		return func() {}, nil
	}
	return d.Hold(bytes)
}
