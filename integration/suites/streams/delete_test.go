package streams

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/internal/inbox"
	"github.com/martinelli-go/martinelli/txn"
)

func failsIfBad(ctx context.Context, key, text string) error {
	if err := wait(ctx, key, text); err != nil || text != "bad" {
		return err
	}
	return errBad
}

func (d *desk) stored(of stream.Family[string, string], key string) (all []string) {
	ctx, cancel := context.WithTimeout(d.t.Context(), time.Second)
	defer cancel()

	for e, err := range of.At(d.Silo(0), key).Events(ctx, stream.Start) {
		if err != nil {
			require.ErrorIs(d.t, err, context.DeadlineExceeded)
			break
		}
		all = append(all, e.Value)
	}

	return all
}

// Each key has a dead letter, an event that fails, and many that wait behind it.
func TestDeletedEventsReachNobody(t *testing.T) {
	for name, of := range map[string]stream.Family[string, string]{"method": inbox.Notes, "Subscribe": inbox.Tips} {
		t.Run(name, func(t *testing.T) {
			atDesk(t, graintest.Config{Silos: 3}, failsIfBad, func(t *testing.T, d *desk) {
				keys := []string{d.Key("a"), d.Key("b"), d.Key("c")}
				other := d.neighbour(keys[0])
				for _, key := range append(keys, other) {
					require.NoError(t, inbox.GetInbox(d, key).Follow(t.Context(), 0, ""))
					d.publish(of, key, "bad", "bad", "waits")
				}

				d.publish(of, keys[0], numbers(1100)...)
				d.Advance(9 * time.Minute)
				require.Len(t, d.letters(), 4)

				for i, key := range keys {
					require.NoError(t, of.At(d.Silo(i), key).Delete(t.Context()))
					tried := d.tried(key)
					d.publish(of, key, "new")
					require.Equal(t, []string{"new"}, d.stored(of, key))
					require.Equal(t, []string{"new"}, d.got(key))
					require.Equal(t, tried+1, d.tried(key))
				}

				require.Equal(t, []string{"bad", "bad", "waits"}, d.stored(of, other))
				require.Len(t, d.letters(), 1)
				require.Equal(t, other, d.letters()[0].Key)
				require.NotContains(t, d.warnings(), "expired")
			})
		})
	}
}

func TestADeletionDuringTheLastTryLeavesNoLetter(t *testing.T) {
	atDesk(t, graintest.Config{Silos: 3}, wait, func(t *testing.T, d *desk) {
		d.publish(inbox.Jobs, d.Key("a"), "3m")
		d.Advance(5 * time.Minute)
		require.Equal(t, 3, d.tried(d.Key("a")))
		require.NoError(t, inbox.Jobs.At(d.Silo(0), d.Key("a")).Delete(t.Context()))
		d.Advance(2 * time.Minute)
		require.Empty(t, d.letters())
	})
}

// lateLetter cuts a silo off during the last try of an event, and calls remove. Then its letter reaches the ledger. It tries each
// silo and several keys, since the letter is late only if that silo writes it.
func lateLetter(t *testing.T, remove func(ctx context.Context, d *desk, paused int, key string)) {
	for paused := range 3 {
		for _, n := range numbers(3) {
			t.Run(fmt.Sprint("silo ", paused, " and key ", n), func(t *testing.T) {
				var tries atomic.Int32
				var pause func()
				do := func(context.Context, string, string) error {
					try := tries.Add(1)
					if try > 3 { // the next silo keeps no letter
						return nil
					}

					if try == 3 {
						pause()
					}

					return errBad
				}

				atDesk(t, graintest.Config{Silos: 3}, do, func(t *testing.T, d *desk) {
					last := make(chan struct{})
					pause = func() {
						d.Pause(paused)
						close(last)
					}

					d.publish(inbox.Jobs, d.Key(n), "bad")
					<-last
					patient, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
					defer cancel()

					remove(patient, d, paused, d.Key(n))
					d.Resume(paused)
					time.Sleep(10 * time.Second)
					page, err := d.Silo((paused+1)%3).DeadLetters(t.Context(), silo.DeadLetterQuery{})
					require.NoError(t, err)
					require.Empty(t, page.Letters)
				})
			})
		}
	}
}

func TestALetterOfARemovedSiloIsRefusedAfterADeletion(t *testing.T) {
	lateLetter(t, func(ctx context.Context, d *desk, paused int, key string) {
		require.NoError(d.t, inbox.Jobs.At(d.Silo((paused+1)%3), key).Delete(ctx))
	})
}

func TestALetterOfARemovedSiloIsRefusedAfterAnErasure(t *testing.T) {
	lateLetter(t, func(ctx context.Context, d *desk, paused int, key string) {
		time.Sleep(5 * time.Second) // the others find a leader
		require.NoError(d.t, d.Operator().Remove(ctx, d.Silo(paused).Addr(), true, nil))
		data, err := d.Operator().Data(ctx)
		require.NoError(d.t, err)
		_, err = data.Erase(ctx, []cluster.EraseKey{{Kind: "Worker", Key: key}}, cluster.EraseOptions{})
		require.NoError(d.t, err)
	})
}

// shutLog takes no events while it is shut.
type shutLog struct {
	wire.EventLog
	stream.Deleter
	shut, backingUp atomic.Bool
	told            atomic.Int32
}

func (l *shutLog) BeforeDelete() error {
	if l.backingUp.Load() {
		return errBad
	}
	return nil
}

func (l *shutLog) AfterDelete(context.Context) error {
	l.told.Add(1)
	return nil
}

func (l *shutLog) Open(wire.EventSite) (wire.EventLog, error) { return l, nil }

func (l *shutLog) Append(ctx context.Context, to string, e wire.Event) (uint64, error) {
	if l.shut.Load() {
		return 0, errBad
	}
	return l.EventLog.Append(ctx, to, e)
}

func TestADeletionWaitsForTheEventsOfBlocks(t *testing.T) {
	for name, ledgers := range map[string]int{"one ledger": 0, "several": 2} {
		t.Run(name, func(t *testing.T) {
			memory := stream.NewMemory()
			log := &shutLog{EventLog: memory.(wire.EventLog), Deleter: memory.(stream.Deleter)}
			atDesk(t, graintest.Config{Silos: 3, Ledgers: ledgers, Streams: log}, nil, func(t *testing.T, d *desk) {
				ctx := t.Context()
				key := d.Key("a")
				notes := inbox.Notes.At(d.Silo(0), key)
				require.ErrorIs(t, inbox.Notes.At(d, key).Delete(ctx), txn.ErrUnsupported, "a client")
				require.ErrorIs(t, txn.Atomic(ctx, d.Silo(0), notes.Delete), txn.ErrUnsupported)

				log.shut.Store(true)
				require.NoError(t, inbox.GetInbox(d, key).Send(ctx, 1, true))
				require.NoError(t, inbox.Notes.At(d.Silo(0), d.Key("b")).Delete(ctx))
				soon, cancel := context.WithTimeout(ctx, 10*time.Second)
				defer cancel()
				require.ErrorContains(t, notes.Delete(soon), "Inbox still keeps 1")

				log.shut.Store(false)
				d.Kill(2)
				patient, cancel := context.WithTimeout(ctx, 5*time.Minute)
				defer cancel()
				require.NoError(t, notes.Delete(patient))
				time.Sleep(20 * time.Second)
				require.Empty(t, d.stored(inbox.Notes, key))
			})
		})
	}
}

func TestADeletionWaitsForABackup(t *testing.T) {
	memory := stream.NewMemory()
	log := &shutLog{EventLog: memory.(wire.EventLog), Deleter: memory.(stream.Deleter)}
	atDesk(t, graintest.Config{Silos: 3, Streams: log}, nil, func(t *testing.T, d *desk) {
		key := d.Key("a")
		d.publish(inbox.Notes, key, "captured")
		log.backingUp.Store(true)
		done := make(chan error, 1)
		go func() { done <- inbox.Notes.At(d.Silo(0), key).Delete(t.Context()) }()
		time.Sleep(time.Second)
		require.Equal(t, []string{"captured"}, d.stored(inbox.Notes, key))

		log.backingUp.Store(false)
		require.NoError(t, <-done)
		require.Empty(t, d.stored(inbox.Notes, key))
		require.EqualValues(t, 3, log.told.Load())
	})
}

// The keys are in several ledgers.
func TestADeletionWaitsForAKindThatNoSiloHosts(t *testing.T) {
	memory := stream.NewMemory()
	log := &shutLog{EventLog: memory.(wire.EventLog), Deleter: memory.(stream.Deleter)}
	atDesk(t, graintest.Config{Ledgers: 2, Streams: log}, nil, func(t *testing.T, d *desk) {
		log.shut.Store(true)
		for _, n := range numbers(6) {
			require.NoError(t, inbox.GetInbox(d, d.Key(n)).Send(t.Context(), 1, true))
		}

		d.Upgrade(0, inbox.Shared())
		log.shut.Store(false)

		for _, n := range numbers(6) {
			soon, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			require.ErrorContains(t, inbox.Notes.At(d.Silo(0), d.Key(n)).Delete(soon), "Inbox still keeps 1")
			cancel()
		}

		d.Upgrade(0, inbox.Grains())
		for _, n := range numbers(6) {
			require.NoError(t, inbox.Notes.At(d.Silo(0), d.Key(n)).Delete(t.Context()))
			require.Empty(t, d.stored(inbox.Notes, d.Key(n)))
		}
	})
}
