package edge

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/fnv"
	"iter"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/bench/internal/edge/things"
)

// This file has the test data of all parts. A filling says what to write at first, and an edit is one later change. contents
// is a checksum of what the variables must then show, so that a silo or a device can wait for a million elements without
// getting a list of them. All three types travel as JSON to the silo processes.

const (
	elementSize = 24
	// keySize is how many bytes of an element are the key, in a map. The rest is the value.
	keySize = 16
	// batch is how many elements one write of a filling adds.
	batch = 5000
)

// element returns the element of a number. Elements share no prefix, and have no order.
func element(i int) string {
	sum := sha256.Sum256(binary.AppendUvarint(nil, uint64(i)))
	return hex.EncodeToString(sum[:elementSize/2])
}

func elements(from, to int) (all []string) {
	for i := from; i < to; i++ {
		all = append(all, element(i))
	}
	return all
}

// shape says what holds elements.
type shape string

const (
	inSets shape = "sets" // things.Sets
	inMaps shape = "maps" // things.Maps
	inView shape = "view" // written to things.Source, read from things.Passed; it has no keys
)

func (s shape) handle(p variable.Place, key int) edge.Holdable {
	switch s {
	case inMaps:
		return things.Maps.At(p, int64(key))
	case inView:
		return dataflow.On(p, things.Passed)
	}

	return things.Sets.At(p, int64(key))
}

func (s shape) read(ctx context.Context, p variable.Place, key int) (iter.Seq[string], error) {
	switch s {
	case inSets:
		return things.Sets.At(p, int64(key)).All(ctx)
	case inView:
		return dataflow.On(p, things.Passed).All(ctx)
	}

	entries, err := things.Maps.At(p, int64(key)).All(ctx)
	return func(yield func(string) bool) {
		for k, v := range entries {
			if !yield(k + v) {
				return
			}
		}
	}, err
}

// edit is one change. In a map, an element takes the place of one with the same key.
type edit struct {
	Shape       shape
	Key         int
	Add, Remove []string
}

func (e edit) write(ctx context.Context, p variable.Place) error {
	switch e.Shape {
	case inSets:
		return things.Sets.At(p, int64(e.Key)).Change(ctx, e.Add, e.Remove)
	case inView:
		return things.Source.On(p).Change(ctx, e.Add, e.Remove)
	}

	// This is the operation of the handle's Set and Remove. Set takes one entry, and a million writes would take minutes.
	var op crdt.RegisterMapOp[string, string]
	for _, removed := range e.Remove {
		op.Remove = append(op.Remove, crdt.RegisterMapRemove[string]{Key: removed[:keySize]})
	}

	for _, added := range e.Add {
		op.Set = append(op.Set, crdt.RegisterMapSet[string, string]{Key: added[:keySize], Value: added[keySize:]})
	}

	text := wire.StringCodec[string]()
	return wire.Of(p).Mutate(ctx, e.Shape.handle(p, e.Key).ID(), crdt.AppendRegisterMapOp(nil, op, text, text))
}

// filling gives the keys from 0 on Each elements. Key k gets those from k*Each on.
type filling struct {
	Shape      shape
	Keys, Each int
}

func (f filling) write(ctx context.Context, p variable.Place) error {
	const writers = 4
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(writers)

	for key := range f.Keys {
		for i, end := key*f.Each, (key+1)*f.Each; i < end && ctx.Err() == nil; i += batch {
			g.Go(func() error { return edit{Shape: f.Shape, Key: key, Add: elements(i, min(i+batch, end))}.write(ctx, p) })
		}
	}

	return g.Wait()
}

func (f filling) contents() contents {
	c := contents{f.Shape, make([]uint64, f.Keys)}
	for i := range f.Keys * f.Each {
		c.Sums[i/f.Each] += hash(element(i))
	}
	return c
}

// contents is what variables must show: for each key, the sum of the hashes of its elements.
type contents struct {
	Shape shape
	Sums  []uint64
}

func hash(e string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(e))
	return h.Sum64()
}

// apply notes an edit that adds only what is missing, and removes only what is there.
func (c contents) apply(e edit) {
	for _, added := range e.Add {
		c.Sums[e.Key] += hash(added)
	}

	for _, removed := range e.Remove {
		c.Sums[e.Key] -= hash(removed)
	}
}

func (c contents) handles(p variable.Place) (all []edge.Holdable) {
	for key := range c.Sums {
		all = append(all, c.Shape.handle(p, key))
	}
	return all
}

// await returns when p has shown the contents. It looks every two milliseconds, or less often if looking takes long.
func (c contents) await(ctx context.Context, p variable.Place) error {
	for key := 0; key < len(c.Sums); {
		began := time.Now()
		all, err := c.Shape.read(ctx, p, key)
		if err != nil {
			return err
		}

		var sum uint64
		for e := range all {
			sum += hash(e)
		}

		if sum == c.Sums[key] {
			key++
		} else if err := backoff.Wait(ctx, max(2*time.Millisecond, time.Since(began))); err != nil {
			return fmt.Errorf("key %d of the %s does not show what was written: %w", key, c.Shape, err)
		}
	}

	return nil
}

// awaitEntry returns when the first map has the key of an element.
func awaitEntry(ctx context.Context, p variable.Place, e string) error {
	for {
		if _, held, err := things.Maps.At(p, 0).Get(ctx, e[:keySize]); held || err != nil {
			return err
		}
		if err := backoff.Wait(ctx, 2*time.Millisecond); err != nil {
			return err
		}
	}
}
