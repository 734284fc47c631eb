package copies

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// replica has one list of words, under every name. It counts the work that copies cause.
type replica struct {
	mu       sync.Mutex
	words    []string
	bufferID uint64
	err      error
	mute     bool // it answers no long poll
	changed  chan struct{}

	states, joins int
	held          map[string]int // by principal
}

const quota = 100 << 20

var errQuota = errors.New("over the quota")

type encoded struct {
	wire.Object
	state string
}

func (e encoded) State() []byte { return []byte(e.state) }

func (p *replica) read(ctx context.Context, _ wire.ID, use func(wire.Object)) error {
	p.mu.Lock()
	defer p.mu.Unlock()

	how := wire.ConsistencyOf(ctx)
	at := how.Tail
	for !at.Now && p.err == nil && ctx.Err() == nil && (p.mute || at.Trail == p.bufferID && int(at.Number) == len(p.words)) {
		changed := p.changed
		p.mu.Unlock()

		select {
		case <-changed:
		case <-ctx.Done():
		}

		p.mu.Lock()
	}

	if p.err != nil || ctx.Err() != nil {
		return errors.Join(p.err, ctx.Err())
	}

	next := wire.Tail{Trail: p.bufferID, Number: uint64(len(p.words))}
	if state := strings.Join(p.words, " "); at.Trail == p.bufferID {
		for _, word := range p.words[at.Number:] {
			next.Novelties = append(next.Novelties, []byte(word))
		}
	} else if how.Raw.Max > 0 && len(state) > how.Raw.Max {
		how.Raw.Withheld = len(state)
	} else {
		p.states++
		use(encoded{state: state})
	}

	*at = next
	return nil
}

// change changes the replica, and waits until the copies have followed.
func (p *replica) change(f func()) {
	p.mu.Lock()
	f()
	close(p.changed)
	p.changed = make(chan struct{})
	p.mu.Unlock()

	synctest.Wait()
}

func (p *replica) add(word string) { p.change(func() { p.words = append(p.words, word) }) }

// wordForm is a set of words. Each of its bytes takes ten in memory.
type wordForm struct {
	of         *replica
	all, added []string
}

func (*wordForm) Weigh(size int, _ []byte) (int, error) { return 10 * size, nil }
func (f *wordForm) Bytes() int                          { return 10 * len(strings.Join(f.all, " ")) }

func (f *wordForm) Join(delta []byte, _ bool) error {
	f.of.mu.Lock()
	defer f.of.mu.Unlock()

	f.of.joins++
	for word := range strings.FieldsSeq(string(delta)) {
		if word == "panic" {
			panic("in a codec")
		}
		if !slices.Contains(f.all, word) {
			f.all, f.added = append(f.all, word), append(f.added, word)
		}
	}

	return nil
}

func (f *wordForm) Flush() (any, int) {
	added := strings.Join(f.added, " ")
	f.added = nil
	if added == "" {
		return nil, 0
	}

	return added, len(added)
}

type fixture struct {
	*testing.T
	*replica
	set *Set
}

func run(t *testing.T, limit int64, test func(fixture)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := &replica{words: []string{"tea"}, bufferID: 1, changed: make(chan struct{}), held: map[string]int{}}
		s := New(p.read, limit)
		defer s.Close(context.Canceled)
		test(fixture{t, p, s})
	})
}

func keyOf(name string) Key { return Key{Variable: wire.NewID("words", name)} }

func (f fixture) try(name, principal string) (*Reader, error) {
	r, _, err := f.set.Open(f.Context(), Request{
		Key: keyOf(name), New: func() Form { return &wordForm{of: f.replica} }, Payer: principal,
		Hold: func(bytes int) (func(), error) {
			f.mu.Lock()
			defer f.mu.Unlock()

			if principal == "poor" || f.held[principal]+bytes > quota {
				return nil, errQuota
			}

			f.held[principal] += bytes
			return func() {
				f.mu.Lock()
				defer f.mu.Unlock()
				f.held[principal] -= bytes
			}, nil
		},
	})

	return r, err
}

func (f fixture) open(name, principal string) *Reader {
	r, err := f.try(name, principal)
	require.NoError(f, err)
	return r
}

// next prints the changes of a reader, or the whole decoded state after "=".
func next(r *Reader) (got string) {
	if err := r.Next(func(f Form, changes []any, complete bool) {
		got = fmt.Sprint(changes)
		if !complete {
			got = "=" + strings.Join(f.(*wordForm).all, " ")
		}
	}); err != nil {
		return err.Error()
	}

	return got
}

func TestReadersShareTheWorkAndEachPayerPaysOnce(t *testing.T) {
	run(t, 0, func(f fixture) {
		readers := []*Reader{f.open("a", "ada"), f.open("a", "ada"), f.open("a", "bob")}
		for _, r := range readers {
			require.Equal(f, "=tea", next(r))
		}

		f.add("milk")
		for _, r := range readers {
			require.Equal(f, "[milk]", next(r))
		}

		require.Equal(f, []int{1, 2}, []int{f.states, f.joins})
		require.Equal(f, map[string]int{"ada": 80, "bob": 80}, f.held)
		readers[0].Close()
		readers[2].Close()
		require.Equal(f, map[string]int{"ada": 80, "bob": 0}, f.held)
	})
}

func TestOpeningCatchesTheCopyUp(t *testing.T) {
	run(t, 0, func(f fixture) {
		f.mute = true
		watcher := f.open("a", "ada")
		require.Equal(f, "=tea", next(watcher))

		f.add("milk")
		require.Equal(f, "[]", next(watcher))
		require.Equal(f, "=tea milk", next(f.open("a", "bob")))
		require.Equal(f, "[milk]", next(watcher))
		require.Equal(f, 1, f.states)
	})
}

func TestWithoutAReplicaAReadFailsAndAWatchGoesOn(t *testing.T) {
	run(t, 0, func(f fixture) {
		watcher := f.open("a", "ada")
		require.Equal(f, "=tea", next(watcher))
		f.change(func() { f.err = wire.ErrNotExecuted })
		_, err := f.try("a", "bob")
		require.ErrorIs(f, err, wire.ErrNotExecuted)
		require.Equal(f, "[]", next(watcher))

		time.Sleep(Patience + time.Second)
		require.Equal(f, wire.ErrNotExecuted.Error(), next(watcher))
	})
}

func TestASlowReaderStartsAgainAndDelaysNobody(t *testing.T) {
	run(t, 0, func(f fixture) {
		slow, fast := f.open("a", "ada"), f.open("a", "bob")
		require.Equal(f, next(slow), next(fast))

		for _, letter := range []string{"x", "y", "z"} {
			word := strings.Repeat(letter, maxLogBytes/2)
			f.add(word)
			require.True(f, next(fast) == "["+word+"]")
			require.LessOrEqual(f, slow.copy.logBytes, maxLogBytes)
		}

		require.True(f, next(slow) == "="+strings.Join(f.words, " "))
	})
}

func TestAnIdleCopyStaysForAWhile(t *testing.T) {
	run(t, 0, func(f fixture) {
		for range 3 {
			f.open("a", "ada").Close()
			time.Sleep(IdleTime - time.Second)
		}
		require.Equal(f, 1, f.states)
		time.Sleep(2 * time.Second)
		require.False(f, f.set.Has(keyOf("a")))

		f.open("a", "ada").Close()
		f.change(func() { f.err = wire.ErrDeleted })
		require.False(f, f.set.Has(keyOf("a")), "it ends with its variable")
		require.Zero(f, f.set.bytes)
	})
}

func TestIdleCopiesAreFew(t *testing.T) {
	run(t, 0, func(f fixture) {
		for i := range 2 * maxIdle {
			f.open(fmt.Sprint(i), "ada").Close()
		}
		synctest.Wait()
		require.Len(f, f.set.byKey, maxIdle)
	})
}

func TestAllCopiesAreBoundedTogether(t *testing.T) {
	run(t, 70, func(f fixture) {
		a := f.open("a", "ada")
		f.open("b", "bob")
		_, err := f.try("c", "cy")
		require.ErrorIs(f, err, wire.ErrOverloaded)
		require.Equal(f, 2, f.joins)

		a.Close()
		f.open("c", "cy")
		require.False(f, f.set.Has(keyOf("a")), "an idle copy makes room")
	})
}

func TestOnePayerGetsHalfOfTheSet(t *testing.T) {
	run(t, 130, func(f fixture) {
		a, again := f.open("a", "ada"), f.open("a", "ada")
		f.open("b", "ada")
		_, err := f.try("c", "ada")
		require.ErrorIs(f, err, wire.ErrOverloaded)
		require.ErrorContains(f, err, "of one principal")
		require.Equal(f, 2, f.joins)

		f.open("c", "bob")
		a.Close()
		again.Close()
		f.open("d", "ada")
		require.Equal(f, map[string]int64{"ada": 60, "bob": 30}, f.set.used)
	})
}

func TestAReaderThatStallsPaysForGrowth(t *testing.T) {
	run(t, 200, func(f fixture) {
		stalled := f.open("a", "ada")
		require.Equal(f, "=tea", next(stalled))
		f.add("lemonade")
		require.Zero(f, f.set.bytes, "the copy has ended")
		require.Contains(f, next(stalled), "of one principal")

		stalled.Close()
		require.Empty(f, f.set.used)
	})
}

func TestAStateThatNobodyPaysForIsNotDecoded(t *testing.T) {
	run(t, 0, func(f fixture) {
		_, err := f.try("a", "poor")
		require.ErrorIs(f, err, errQuota)
		f.add(strings.Repeat("x", uncheckedBytes))
		_, err = f.try("a", "ada")
		require.ErrorIs(f, err, errQuota)
		require.Equal(f, []int{1, 0}, []int{f.states, f.joins}, "the large state is not even fetched")
	})
}

func TestAPayerOverItsQuotaEndsAlone(t *testing.T) {
	run(t, 0, func(f fixture) {
		ada := f.open("a", "ada")
		require.Equal(f, errQuota.Error(), next(f.open("a", "poor")))
		require.Equal(f, "=tea", next(ada))
	})
}

func TestANewReaderDoesNotSeeAWriteThatWasLost(t *testing.T) {
	run(t, 0, func(f fixture) {
		f.mute = true
		watcher := f.open("a", "ada")
		require.Equal(f, "=tea", next(watcher))

		f.change(func() { f.bufferID, f.words = 2, []string{"milk"} })
		require.Equal(f, "=milk", next(f.open("a", "bob")))
		require.Equal(f, "[milk]", next(watcher), "a watch never goes back")
	})
}

func TestAPanicOrCloseEndsTheReaders(t *testing.T) {
	run(t, 0, func(f fixture) {
		r := f.open("a", "ada")
		f.add("panic")
		require.Contains(f, next(r), "in a codec")

		f.change(func() { f.words = []string{"tea"} })
		r = f.open("a", "ada")
		stopped := errors.New("stopped")
		f.set.Close(stopped)
		synctest.Wait()
		require.Equal(f, "stopped", next(r))
		_, err := f.try("a", "ada")
		require.ErrorIs(f, err, stopped)
	})
}

func TestNoReaderSeesAPartOfAnAnswer(t *testing.T) {
	run(t, 0, func(f fixture) {
		r := f.open("a", "ada")
		synctest.Wait()
		// The reader comes before the copy's goroutine has acted on the error.
		require.ErrorIs(f, r.copy.applyAnswer(Answer{At: wire.Tail{Novelties: [][]byte{[]byte("milk panic")}}}), wire.ErrPanic)
		require.Contains(f, next(r), "in a codec")
	})
}

func TestEntriesAreCountedWithoutDecoding(t *testing.T) {
	t.Parallel()

	text := crdt.StringCodec[string]()
	m := crdt.NewRegisterMap(text, text)
	set := crdt.NewSet[string]()
	rw := crdt.NewRWSet[string]()
	as := crdt.NewDraft()
	m.Set(1, 1, "a", "")
	m.Set(1, 1, "b", "x")
	m.Remove(1, 1, "gone")
	set.Add(as, "a", "b", "gone")
	set.Remove("gone")
	rw.Add(as, "a", "b")
	rw.Remove(as, "gone")

	for lattice, c := range map[string]struct {
		state   []byte
		removed int
	}{
		"Map": {m.Append(nil, text, text), 1}, "RWSet": {rw.Append(nil, text), 1},
		"Set": {set.Append(nil, text), 0}, "GSet": {crdt.NewGSet(text).Add("a", "b").Append(nil, text), 0},
	} {
		live, removed := Count(lattice, c.state)
		require.Equal(t, []int{2, c.removed}, []int{live, removed}, lattice)
		var kept Tombstones
		kept.Note(lattice, c.state)
		kept.Note(lattice, c.state)
		require.Equal(t, c.removed*(EntryBytes+len("gone")), kept.Bytes(), lattice)
	}

	var kept Tombstones
	kept.Note("Map", m.Append(nil, text, text))
	kept.Note("Map", m.Set(2, 1, "gone", "back").Append(nil, text, text))
	require.Zero(t, kept.Bytes())
}
