package devices

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/rig"
)

// site is silos on real disks, which are stopped and started from other directories. Devices reach the last silo.
type site struct {
	*fixture
	root    string
	serving atomic.Pointer[silo.Silo]
}

func newSite(t *testing.T) *site {
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	t.Cleanup(cancel)
	s := &site{fixture: &fixture{t: t, ctx: ctx, urls: []string{"wss://silo/edge"}}, root: t.TempDir()}
	t.Cleanup(s.stop)
	return s
}

func (s *site) dir(name string, i int) string {
	return filepath.Join(s.root, name, string(rune('a'+i)))
}

func (s *site) run(name string, silos int) {
	c := rig.New(silo.Config{Grains: Grains(), Friends: &silo.Friends{}}, rig.Addrs(silos, "silo-%d:7000")...)
	for i := range c.Configs {
		c.Configs[i].DataDir = s.dir(name, i)
		c.Configs[i].Memory = nil
	}

	s.network, s.silos = c.Network, c.Silos
	require.NoError(s.t, c.Start(s.ctx))
	s.serving.Store(s.silos[silos-1])
}

func (s *site) stop() {
	ended, end := context.WithCancel(s.ctx)
	end() // nobody waits for grains to move
	s.serving.Store(nil)

	for _, one := range s.silos {
		if one != nil {
			_ = one.Stop(ended)
		}
	}

	s.silos = nil
}

// as has a device connect as a principal.
func (s *site) as(principal string) func(*edge.Config, *radio) {
	return func(c *edge.Config, _ *radio) {
		c.Dial = func(context.Context, string) (session.Conn, error) {
			if serving := s.serving.Load(); serving != nil {
				return serving.EdgePipe(principal), nil
			}
			return nil, errors.New("no silo")
		}
	}
}

// friend returns a device that shares the notes of "us".
func (s *site) friend(principal string) *phone {
	p := s.phone(principal, s.as(principal), withFriends)
	require.NoError(s.t, p.Share(s.ctx, Notes.At(p, "us")))
	return p
}

func (s *site) device() *phone {
	p := s.phone("ada", s.as("ada"))
	require.NoError(s.t, p.Hold(s.ctx, Notes.At(p, "ada")))
	return p
}

// note adds a note and a click, and waits for the silos.
func (p *phone) note(text string) {
	require.NoError(p.f.t, errors.Join(Notes.At(p, "ada").Add(p.f.ctx, text), Clicks.At(p, "ada").Add(p.f.ctx, 1), p.Flush(p.f.ctx)))
}

// requireEarlier opens a device again, and checks that it notices.
func (p *phone) requireEarlier() {
	p.open()
	mismatch, ok := errors.AsType[*edge.Mismatch](p.CatchUp(p.f.ctx))
	require.True(p.f.t, ok && mismatch.Earlier, "%v", p.Status().Offline)
}

func TestDevicesAfterTheirSilosWentBack(t *testing.T) {
	t.Parallel()
	for name, backUp := range map[string]func(s *site) (restore func()){
		"a backup": func(s *site) func() {
			dir := filepath.Join(s.root, "backup")
			operator := must(cluster.Operate(s.ctx, cluster.Config{Silos: address(0), Listen: "operator:1", Network: s.network.Messages, Logger: quiet}, ""))
			defer operator.Close()

			must(operator.Backup(s.ctx, dir, cluster.BackupOptions{}))
			return func() {
				must(cluster.RestoreBackup(dir, s.dir("restored", 0)))
				s.run("restored", 1)
			}
		},
		"copies of the directories": func(s *site) func() {
			s.stop()
			require.NoError(s.t, os.CopyFS(filepath.Join(s.root, "copy"), os.DirFS(filepath.Join(s.root, "data"))))
			s.run("data", 3)
			return func() { s.run("copy", 3) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			s := newSite(t)
			s.run("data", 3)
			ctx, mobile := s.ctx, s.device()
			mobile.note("monday")
			mobile.note("sunday")
			restore := backUp(s)

			mobile.note("tuesday")
			mobile.note("brief")
			require.NoError(t, errors.Join(Notes.At(mobile, "ada").Remove(ctx, "brief", "sunday"), mobile.Flush(ctx)))
			alice := s.friend("alice")
			require.NoError(t, errors.Join(Notes.At(alice, "us").Add(ctx, "lost", "brief"), alice.Flush(ctx), alice.Close()))
			tablet := s.device()
			tablet.note("of the tablet")
			s.stop()
			require.NoError(t, errors.Join(Clicks.At(mobile, "ada").Add(ctx, 100), mobile.Close(), tablet.Close()))

			twin := *mobile
			twin.config.Dir = t.TempDir()
			require.NoError(t, os.CopyFS(twin.config.Dir, os.DirFS(mobile.config.Dir)))
			restore()

			laptop := s.device()
			laptop.note("wednesday") // it gets the dot that tuesday had
			laptop.note("thursday")

			for _, p := range []*phone{mobile, &twin} {
				p.requireEarlier()
				require.NoError(t, errors.Join(p.HandBack(ctx), p.Flush(ctx), p.HandBack(ctx)))
				require.Empty(t, p.Refused())
				s.shows(Notes.At(p, "ada"), "monday", "tuesday", "wednesday", "thursday")
			}

			s.shows(Notes.At(s.silos[0], "ada"), "monday", "tuesday", "wednesday", "thursday")
			s.counts(Clicks.At(s.silos[0], "ada"), 106)

			tablet.requireEarlier()
			require.NoError(t, tablet.StartOver(ctx))
			tablet.restart()
			s.shows(Notes.At(tablet, "ada"), "monday", "tuesday", "wednesday", "thursday")
			left := tablet.Leftovers()
			require.Len(t, left, 2)
			require.EqualValues(t, 1, must(Clicks.At(left[0], "ada").Value(ctx)))
			require.Equal(t, []string{"monday", "of the tablet", "tuesday"}, s.now(Notes.At(left[1], "ada")))

			tablet.Discard(left...)
			tablet.restart()
			require.Zero(t, tablet.Status().Leftovers)

			s.requireApart(alice)
		})
	}
}

// requireApart checks that a friend from the lost time mixes with no other, until it has resubmitted its changes.
func (s *site) requireApart(alice *phone) {
	t, bob, url := s.t, s.friend("bob"), alice.config.Sync
	require.NoError(t, errors.Join(Notes.At(bob, "us").Add(s.ctx, "new", "newer"), bob.Flush(s.ctx))) // with the dots that were lost
	alice.config.Sync = ""
	alice.open()
	require.NoError(t, Notes.At(alice, "us").Remove(s.ctx, "brief"))
	if part, err := alice.Pipe(bob.Node); err == nil {
		time.Sleep(300 * time.Millisecond) // nothing is to happen
		part()
	} else {
		require.ErrorContains(t, err, "another cluster")
	}

	require.Equal(t, []string{"lost"}, s.now(Notes.At(alice, "us")))
	require.Equal(t, []string{"new", "newer"}, s.now(Notes.At(bob, "us")))

	require.NoError(t, alice.Close())
	alice.config.Sync = url
	alice.requireEarlier()
	require.NoError(t, errors.Join(alice.HandBack(s.ctx), alice.Flush(s.ctx), alice.Share(s.ctx, Notes.At(alice, "us"))))
	s.stop()
	defer must(alice.Pipe(bob.Node))()

	require.NoError(t, Notes.At(alice, "us").Add(s.ctx, "again"))
	s.shows(Notes.At(bob, "us"), "lost", "new", "newer", "again")
}

func TestARefusalSaysThatItRemoves(t *testing.T) {
	t.Parallel()

	f := start(t, 1, silo.Config{})
	p := f.phone("ada")
	notes := Notes.At(p, "ada")
	require.NoError(t, p.Hold(f.ctx, notes))
	p.leave()
	require.NoError(t, errors.Join(notes.Add(f.ctx, "milk"), notes.Remove(f.ctx, "milk")))
	require.ErrorIs(t, p.HandBack(f.ctx), edge.ErrOffline)
	require.NoError(t, p.StartOver(f.ctx))
	require.Equal(t, []bool{false, true}, []bool{p.Refused()[0].Removes, p.Refused()[1].Removes})
}

// A device whose silos went back asks them seldom, and connects at once when it has started over.
func TestADeviceThatIsAheadWaits(t *testing.T) {
	simulated(t, func(t *testing.T) {
		s := newSite(t)
		s.run("data", 1)
		s.stop()
		require.NoError(t, os.CopyFS(filepath.Join(s.root, "copy"), os.DirFS(filepath.Join(s.root, "data"))))
		s.run("data", 1)
		p := s.device()
		p.note("lost")
		require.NoError(t, p.Close())
		s.stop()
		s.run("copy", 1)
		var dials atomic.Int32
		dial := p.config.Dial
		p.config.Dial = func(ctx context.Context, url string) (session.Conn, error) {
			dials.Add(1)
			return dial(ctx, url)
		}
		p.requireEarlier()
		time.Sleep(20 * time.Second)
		dials.Store(0)
		time.Sleep(10 * time.Second)
		require.LessOrEqual(t, dials.Load(), int32(3))

		began := time.Now()
		require.NoError(t, p.StartOver(s.ctx))
		p.until(edge.Status.Online)
		require.Less(t, time.Since(began), 100*time.Millisecond)

		left := p.Leftovers()[1]
		require.Equal(t, []string{"lost"}, s.now(Notes.At(left, "ada")))
		p.Discard(left)
		_, err := Notes.At(left, "ada").All(s.ctx)
		require.ErrorIs(t, err, edge.ErrNotHeld)
	})
}
