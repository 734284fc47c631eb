package pairs_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/state"
	club "github.com/martinelli-go/martinelli/integration/internal/club/v1"
	second "github.com/martinelli-go/martinelli/integration/internal/club/v2"
)

// These pairs are beyond the model of TestPairs.

func simulate(t *testing.T, config graintest.Config, test func(t *testing.T, c *graintest.Cluster)) {
	t.Parallel()
	config.Grains = club.Grains()
	synctest.Test(t, func(t *testing.T) { test(t, graintest.StartWith(t, config)) })
}

// requireAbsent searches all files under a directory.
func requireAbsent(t *testing.T, root string, texts ...string) {
	_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error {
		b, _ := os.ReadFile(path)
		for _, text := range texts {
			require.False(t, bytes.Contains(b, []byte(text)), "%s has %s", path, text)
		}
		return nil
	})
}

func TestAJournalGoesOnWithAStateThatFitsNoSnapshot(t *testing.T) {
	simulate(t, graintest.Config{MaxMessage: 256 << 10}, func(t *testing.T, c *graintest.Cluster) {
		ada, name := club.GetMember(c, "ada"), "a "+strings.Repeat("x", 80_000) // each event fills a segment
		write := func(n int) (warnings string) {
			for range n {
				require.NoError(t, ada.Write(t.Context(), "diary", name))
			}

			time.Sleep(time.Minute)
			report, err := c.Inspect(t.Context(), cluster.Inspection{})
			require.NoError(t, err)
			return strings.Join(report.Warnings, "\n")
		}

		const warning = "a journal's state is too large for a snapshot"
		require.NotContains(t, write(3), warning)
		require.Contains(t, write(1), warning)

		c.Advance(2 * time.Hour)
		require.Contains(t, write(2), warning, "in the next activation too")

		c.UpgradeWith(graintest.Config{Grains: club.Grains(), MaxMessage: 1 << 20}, 0)
		require.NotContains(t, write(1), warning)
		shown, err := ada.Show(t.Context())
		require.NoError(t, err)
		require.Equal(t, 7, strings.Count(shown["diary"], name))
	})
}

// More are denied than one receipt lists, and than the ledger counts for one device.
func TestDenialsKeepTheirCauseAndGoWithAnErasure(t *testing.T) {
	const principal, inReason = "7f3a9c0d51e8b246", "c81d44e07ab9f325"
	deny := func(_ context.Context, c grains.Call) error {
		if c.Principal == principal {
			return errors.New(inReason + " is no member")
		}
		return nil
	}

	simulate(t, graintest.Config{Authorize: deny}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		d := c.Device(principal)
		d.Disconnect()
		require.NoError(t, club.Tags.At(d, "first").Add(ctx, "a")) // so that a push ends between two changes of one variable

		for key := range 3000 {
			tags := club.Tags.At(d, fmt.Sprint(key))
			require.NoError(t, errors.Join(tags.Add(ctx, "a"), tags.Add(ctx, "b")))
		}

		d.Connect()
		require.NoError(t, d.Flush(ctx))
		require.NotEmpty(t, d.Refused())

		for _, r := range d.Refused() {
			require.ErrorIs(t, r, grains.ErrDenied)
		}

		backUp := func() string {
			dir := filepath.Join(t.TempDir(), "backup")
			_, err := c.Operator().Backup(ctx, dir, cluster.BackupOptions{})
			require.NoError(t, err)
			return dir
		}

		requireAbsent(t, backUp(), principal)
		data, err := c.Operator().Data(ctx)
		require.NoError(t, err)
		_, err = data.Erase(ctx, []cluster.EraseKey{{Kind: "Member", Key: principal}}, cluster.EraseOptions{})
		require.NoError(t, err)
		requireAbsent(t, backUp(), inReason)
	})
}

func TestAValueExpiresThatAProviderGetsBack(t *testing.T) {
	provider := &rewinding{saved: map[state.Entry][]byte{}}
	simulate(t, graintest.Config{States: provider}, func(t *testing.T, c *graintest.Cluster) {
		cart := club.GetCart(c, "ada")
		user := func() string {
			shown, err := cart.Show(t.Context())
			require.NoError(t, err)
			return shown["login"]
		}

		require.NoError(t, cart.Write(t.Context(), "login", "Ada Lovelace"))
		c.Advance(time.Minute)
		then := provider.copy(t)
		require.NoError(t, cart.Delete(t.Context()))
		time.Sleep(time.Minute) // the silo stamps the provider, which it does not during Advance
		c.Advance(3 * time.Minute)
		c.Kill(0)
		provider.now.Store(then)
		c.Restart(0)
		time.Sleep(time.Minute)
		c.Advance(3 * time.Minute)
		require.Equal(t, "Ada Lovelace", user())

		c.Advance(2 * time.Minute)
		require.Empty(t, user())
	})
}

func TestTheMigrationOfEventsEndsWithTheLastOldOne(t *testing.T) {
	simulate(t, graintest.Config{}, func(t *testing.T, c *graintest.Cluster) {
		ctx := t.Context()
		require.NoError(t, club.Arrivals.At(c, "ada").Publish(ctx, club.Person{Name: "Ada Lovelace"}))
		c.Upgrade(0, second.Grains())
		require.NoError(t, second.Arrivals.At(c.Silo(0), "bob").Publish(ctx, second.Person{First: "Bob"}))

		phase := func() any {
			c.Advance(2 * time.Hour)
			all, err := c.Operator().Migrations(ctx)
			require.NoError(t, err)

			for _, m := range all.All {
				if strings.Contains(m.Kind, "arrivals") {
					return m.Phase
				}
			}

			return all
		}
		require.Equal(t, cluster.MigrationOnUse, phase())
		require.NoError(t, second.Arrivals.At(c.Silo(0), "ada").Delete(ctx))
		require.Equal(t, cluster.MigrationDone, phase())
	})
}

// rewinding is a provider that can be put back to a copy. It notes its saves, because no list has the silos' own records.
type rewinding struct {
	now atomic.Pointer[state.Memory]

	mu    sync.Mutex
	saved map[state.Entry][]byte
}

func (p *rewinding) memory() *state.Memory {
	p.now.CompareAndSwap(nil, &state.Memory{})
	return p.now.Load()
}

func (*rewinding) Ping(context.Context) error { return nil }

func (p *rewinding) Load(ctx context.Context, by state.Owner, fields []state.Field) ([]state.Record, error) {
	return p.memory().Load(ctx, by, fields)
}

func (p *rewinding) List(ctx context.Context, kind string) iter.Seq2[state.Entry, error] {
	return p.memory().List(ctx, kind)
}

func (p *rewinding) Save(ctx context.Context, by state.Owner, f state.Field, r state.Record) (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	version, err := p.memory().Save(ctx, by, f, r)
	if err == nil {
		p.saved[state.Entry{Grain: by.Grain, Field: f.Number}] = r.Value
	}

	return version, err
}

func (p *rewinding) copy(t *testing.T) *state.Memory {
	p.mu.Lock()
	defer p.mu.Unlock()

	to := &state.Memory{}
	for e, value := range p.saved {
		_, err := to.Save(t.Context(), state.Owner{Grain: e.Grain}, state.Field{Number: e.Field}, state.Record{Value: value})
		require.NoError(t, err)
	}

	return to
}
