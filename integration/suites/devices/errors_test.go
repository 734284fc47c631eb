package devices

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/store"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// rules answer for the notes and the shouts, and allow everything else.
type rules struct {
	answer atomic.Pointer[error]
	asked  atomic.Int32
	kind   string // default "notes"
}

func (r *rules) set(err error) { r.answer.Store(&err) }

func (r *rules) of(id grains.ID) error {
	if err := r.answer.Load(); err != nil && (id.Kind() == r.kind || r.kind == "" && id.Kind() == "notes") {
		r.asked.Add(1)
		return *err
	}
	return nil
}

func (r *rules) write(_ context.Context, c grains.Call) error   { return r.of(c.Variable) }
func (r *rules) read(_ context.Context, c grains.Reading) error { return r.of(c.Variable) }

var errFired = errors.New("ada works here no more")

func TestNotHeldIsNeverEmpty(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	ctx, p := f.ctx, f.phone("ada", offline)
	_, err := Notes.At(p, "ada").Len(ctx)
	require.ErrorIs(t, err, edge.ErrNotHeld)
	require.ErrorIs(t, err, edge.ErrOffline)
	require.ErrorContains(t, err, "notes/ada")
	require.ErrorContains(t, err, "call Create")
	require.ErrorIs(t, Notes.At(p, "ada").Remove(ctx, "x"), edge.ErrNotHeld, "it would remove nothing")
	require.NoError(t, Notes.At(p, "ada").Add(ctx, "x"))

	_, err = Notes.At(p, "ada").Len(ctx)
	require.ErrorIs(t, err, edge.ErrNotHeld)
	_, err = dataflow.On(p, Popular).Len(ctx)
	require.ErrorIs(t, err, edge.ErrNotHeld)

	for _, err := range Notes.At(p, "ada").Watch(ctx, nil) {
		require.ErrorIs(t, err, edge.ErrNotHeld)
	}

	require.ErrorIs(t, p.Hold(ctx, Clicks.At(p, "ada")), edge.ErrNotHeld)
	require.ErrorIs(t, variable.Counter("unknown").On(p).Add(ctx, 1), grains.ErrNoSuchKind)

	p.back()
	require.Eventually(t, func() bool { return slices.Contains(p.Held(), Clicks.At(p, "ada").ID()) }, patience, tick, "what was asked for comes")
	p.leave()
	p.Release(Clicks.At(p, "ada"))
	p.restart()
	require.NotContains(t, p.Held(), Clicks.At(p, "ada").ID())
}

func TestWhatNoSiloHasConfirmedIsHidden(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	var later atomic.Int64
	p := f.phone("ada", func(c *edge.Config, _ *radio) {
		c.Now = func() time.Time { return time.Now().Add(time.Duration(later.Load())) }
	})
	require.NoError(t, Clicks.At(p, "ada").Add(f.ctx, 1))

	f.counts(Clicks.At(p, "ada"), 1)
	p.leave()
	later.Store(int64(29 * 24 * time.Hour))
	p.restart()
	require.EqualValues(t, 1, must(Clicks.At(p, "ada").Value(f.ctx)))

	later.Store(int64(31 * 24 * time.Hour))
	_, err := Clicks.At(p, "ada").Value(f.ctx)
	require.ErrorIs(t, err, edge.ErrNotHeld)
	require.ErrorContains(t, err, "no silo has confirmed it")

	p.back()
	f.counts(Clicks.At(p, "ada"), 1)
}

func TestARefusedChangeIsTakenBackAndKept(t *testing.T) {
	t.Parallel()

	var rules rules
	f := start(t, 1, silo.Config{Authorize: rules.write})
	ctx, p := f.ctx, f.phone("ada")
	require.NoError(t, p.Hold(ctx, Notes.At(p, "ada")))
	rules.set(fmt.Errorf("the directory is down: %w", grains.ErrNotExecuted))
	require.NoError(t, Notes.At(p, "ada").Add(ctx, "secret"))
	require.NoError(t, Clicks.At(p, "ada").Add(ctx, 1))

	f.counts(Clicks.At(f.silos[0], "ada"), 1)
	require.Eventually(t, func() bool { return rules.asked.Load() > 1 }, patience, tick)
	require.Contains(t, p.Pending()[0].Waits, "the directory is down", "a hook that cannot decide refuses nothing")

	rules.set(errFired)
	require.NoError(t, p.Flush(ctx))
	require.Empty(t, f.now(Notes.At(p, "ada")))
	require.Empty(t, f.now(Notes.At(f.silos[0], "ada")))

	p.restart()
	refused := p.Refused()
	require.Len(t, refused, 1)
	require.ErrorIs(t, refused[0], edge.ErrRefused)
	require.ErrorIs(t, refused[0], grains.ErrDenied)
	require.ErrorContains(t, refused[0], errFired.Error())
	require.Equal(t, []string{"secret"}, f.now(Notes.At(refused[0], refused[0].Variable.Key())))

	p.Dismiss(refused...)
	p.restart()
	require.Empty(t, p.Refused())
}

// A build of the silos that lacks a variable may be replaced by one that has it.
func TestChangesOfAnUnknownVariableWait(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{Grains: slices.DeleteFunc(Grains(), func(k grains.Kind) bool { return k.Name() == "clicks" })})
	p := f.phone("ada")
	require.NoError(t, Clicks.At(p, "ada").Add(f.ctx, 1))
	require.NoError(t, Notes.At(p, "ada").Add(f.ctx, "not held up"))
	f.shows(Notes.At(f.silos[0], "ada"), "not held up")
	require.Eventually(t, func() bool { return len(p.Pending()) == 1 && p.Pending()[0].Waits != "" }, patience, tick)

	ctx, cancel := context.WithTimeout(f.ctx, 10*time.Millisecond)
	defer cancel()

	require.ErrorContains(t, p.Flush(ctx), "does not have variable clicks")
}

// revokes reports whether a revocation reaches a device that stays online, if authorization is asked at an interval.
func revokes(t *testing.T, every, within time.Duration) bool {
	var rules rules
	f := start(t, 1, silo.Config{AuthorizeRead: rules.read}, silo.EdgeConfig{Every: every})
	p := f.phone("ada")
	require.NoError(t, p.Hold(f.ctx, Notes.At(p, "ada"), Clicks.At(p, "ada")))
	ctx, cancel := context.WithTimeout(f.ctx, within)
	defer cancel()

	for _, err := range Notes.At(p, "ada").Watch(ctx, nil) {
		rules.set(errFired)
		if err != nil {
			require.Contains(t, p.Held(), Clicks.At(p, "ada").ID())
			return errors.Is(err, grains.ErrDenied) && !slices.Contains(p.Held(), Notes.At(p, "ada").ID())
		}
	}

	return false
}

func TestAuthorizationIsAskedAgain(t *testing.T) {
	t.Parallel()
	require.True(t, revokes(t, 50*time.Millisecond, patience))
	require.False(t, revokes(t, time.Hour, time.Second), "the mutation: it is not asked again")
}

func TestRevocationArrivesAtTheNextContact(t *testing.T) {
	t.Parallel()

	var rules rules
	f := start(t, 1, silo.Config{AuthorizeRead: rules.read})
	disk := store.NewMemory()
	ctx, p := f.ctx, f.phone("ada", func(c *edge.Config, _ *radio) {
		c.Dir = ""
		c.Store = disk
	})
	require.NoError(t, Notes.At(f.silos[0], "ada").Add(ctx, "confidential"))

	f.shows(Notes.At(p, "ada"), "confidential")
	p.leave()
	rules.set(errFired)
	f.shows(Notes.At(p, "ada"), "confidential")
	p.back()
	require.Eventually(t, func() bool { return !slices.Contains(p.Held(), Notes.At(p, "ada").ID()) }, patience, tick)

	_, err := Notes.At(p, "ada").Len(ctx)
	require.ErrorIs(t, err, grains.ErrDenied)
	require.ErrorContains(t, err, errFired.Error())
	require.NoError(t, Notes.At(p, "ada").Add(ctx, "written blindly"))
	f.shows(Notes.At(f.silos[0], "ada"), "confidential", "written blindly")

	require.NoError(t, p.Close())
	require.NoError(t, disk.Open())
	require.NoError(t, disk.Load(ctx, func(key string, value []byte) error {
		require.NotContains(t, string(value), "confidential", "record %q", key)
		return nil
	}))
}

// The record of a process says what it has written, and must not tell that to somebody who may not read it.
func TestTheRecordOfAProcessIsAsSecretAsItsOutputs(t *testing.T) {
	t.Parallel()

	rules := rules{kind: "shouts"}
	rules.set(errFired)
	f := start(t, 1, silo.Config{AuthorizeRead: rules.read})
	require.NoError(t, Notes.At(f.silos[0], "ada").Add(f.ctx, "tea"))
	f.shows(Shouts.At(f.silos[0], "ada"), "TEA")
	p := f.phone("ada")
	record := variable.By[string](variable.Set[string]("dataflow.outputs")).At(p, "shout\x00ada")
	require.ErrorIs(t, p.Hold(f.ctx, record), grains.ErrDenied)

	rules.set(nil)
	require.NoError(t, p.Hold(f.ctx, record))
	require.NoError(t, record.Add(f.ctx, "forged"))
	require.NoError(t, p.Flush(f.ctx))
	require.ErrorIs(t, p.Refused()[0], grains.ErrDenied)
}

func TestNoRoomLeft(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	disk := store.NewMemory()
	ctx, p := f.ctx, f.phone("ada", func(c *edge.Config, _ *radio) {
		c.Dir = ""
		c.Store = disk
		c.MaxPending = 100_000
	})
	require.NoError(t, p.Hold(ctx, Lonely.At(p, "ada")))

	disk.Limit(20_000)
	large := strings.Repeat("x", 30_000)
	require.NoError(t, Lonely.At(f.silos[0], "ada").Add(ctx, large))
	p.until(func(s edge.Status) bool { return errors.Is(s.Storage, edge.ErrFull) })
	require.Equal(t, []string{large}, f.now(Lonely.At(p, "ada")), "a copy that finds no room is kept in memory")

	p.leave()
	require.ErrorIs(t, Lonely.At(p, "ada").Add(ctx, large+"!"), edge.ErrFull)
	require.NoError(t, Lonely.At(p, "ada").Add(ctx, "small"), "a change is written without the copies")
	require.Equal(t, []string{"small", large}, f.now(Lonely.At(p, "ada")))

	disk.Limit(0)
	for range 3 {
		require.NoError(t, Lonely.At(p, "ada").Add(ctx, large))
	}

	err := Lonely.At(p, "ada").Add(ctx, large)
	require.ErrorIs(t, err, edge.ErrFull)
	require.ErrorContains(t, err, "MaxPending")
	require.ErrorIs(t, Lonely.At(p, "ada").Add(ctx, strings.Repeat(large, 40)), grains.ErrTooLarge)

	p.back()
	f.shows(Lonely.At(f.silos[0], "ada"), "small", large)
}

func TestOpeningAndAdmission(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	p := f.phone("stranger")
	_, err := edge.Open(f.ctx, p.config)
	require.ErrorIs(t, err, edge.ErrInUse)

	_, err = p.Online(f.ctx)
	require.ErrorAs(t, err, new(*edge.SessionRefused))
	require.ErrorIs(t, err, edge.ErrOffline)
	require.ErrorContains(t, p.Status().Offline, "no such user")

	for field, c := range map[string]edge.Config{
		"Sync": {Sync: "https://shop.example"}, "Store": {Dir: t.TempDir(), Store: store.NewMemory()},
		"Grains": {Grains: slices.Concat(Shared(), Shared())}, "WebRTC": {WebRTC: true}, "Peers": {Peers: []string{"no port"}},
	} {
		_, err := edge.Open(f.ctx, c)
		var wrong *edge.ConfigError
		require.ErrorAs(t, err, &wrong)
		require.Equal(t, field, wrong.Field)
	}

	for value, want := range map[string]any{"\x08\x63": new(*edge.NewerStore), "\xff": new(*edge.Damaged)} {
		disk := store.NewMemory()
		require.NoError(t, disk.Write(f.ctx, []store.Record{{Key: "m", Value: []byte(value)}}, true))
		_, err := edge.Open(f.ctx, edge.Config{Store: disk})
		require.ErrorAs(t, err, want)
	}
}

// The changes of one user must not be made in another's name, nor bases of two clusters be joined.
func TestAStoreStaysWithItsUserAndCluster(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	other := start(t, 1, silo.Config{})
	ctx, p := f.ctx, f.phone("ada")
	require.NoError(t, Notes.At(f.silos[0], "ada").Add(ctx, "here"))
	require.NoError(t, Notes.At(other.silos[0], "ada").Add(ctx, "there"))
	require.NoError(t, p.Hold(ctx, Notes.At(p, "ada")))

	p.leave()
	require.NoError(t, Notes.At(p, "ada").Add(ctx, "waits"))
	ada := p.config
	for what, change := range map[string]func(*edge.Config){
		"principal": func(c *edge.Config) { c.Token = func(context.Context) (string, error) { return "bob", nil } },
		"cluster":   func(c *edge.Config) { c.Sync = other.urls[0] },
	} {
		require.NoError(t, p.Close())
		p.config = ada
		change(&p.config)
		p.off.Store(false)
		p.open()
		_, err := p.Online(ctx)
		var mismatch *edge.Mismatch
		require.ErrorAs(t, err, &mismatch)
		require.Equal(t, what, mismatch.What)
		require.Equal(t, []string{"here", "waits"}, f.now(Notes.At(p, "ada")))
	}

	p.config = ada
	p.config.Sync = other.urls[0]
	p.restart()
	require.NoError(t, p.StartOver(ctx))
	f.shows(Notes.At(p, "ada"), "there")
	require.Equal(t, []string{"waits"}, f.now(Notes.At(p.Refused()[0], "ada")))
}
