package migrations

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/integration/internal/board"
	v1 "github.com/martinelli-go/martinelli/integration/internal/board/v1"
	v2 "github.com/martinelli-go/martinelli/integration/internal/board/v2"
	v3 "github.com/martinelli-go/martinelli/integration/internal/board/v3"
)

const (
	silos, devices = 3, 2
	// roundsBetween is how many rounds each board sees between two steps of an upgrade.
	roundsBetween = 6
)

var (
	builds = map[int]board.Build{1: v1.Build, 2: v2.Build, 3: v3.Build}
	quiet  = slog.New(slog.DiscardHandler)
)

// machines run the silos, and connect clients and devices to them.
type machines interface {
	start(silo int, b board.Build) error
	stop(silo int) error
	// read returns a board from the silo's own replicas.
	read(ctx context.Context, silo int, key string) (board.Board, error)
	client(name string) cluster.Config
	// device says where a device has its store, and how it reaches the silos.
	device(i int) edge.Config
}

// deployment is the application on its machines, under load.
type deployment struct {
	*load
	machines machines
	client   *user // of the newest build
	devices  [devices]*user
}

// deploy starts everything in the first version, and lets it store some data.
func deploy(t *testing.T, m machines, fresh time.Duration) *deployment {
	d := &deployment{load: newLoad(t, fresh), machines: m}
	var starts sync.WaitGroup
	for i := range silos {
		starts.Go(func() { assert.NoError(t, m.start(i, v1.Build)) })
	}

	starts.Wait()
	require.False(t, t.Failed())

	t.Cleanup(func() {
		for _, u := range d.users {
			d.close(u)
		}
	})

	d.client = d.connect(v1.Build)
	d.users = append(d.users, d.client)
	for i := range devices {
		d.devices[i] = d.open(i, v1.Build, true)
		d.users = append(d.users, d.devices[i])
	}

	for _, l := range d.workers {
		for range mostTasks + 3*busyTasks {
			l.plan(d.client)
		}
	}
	t.Cleanup(d.start())
	d.more(roundsBetween)

	return d
}

func (d *deployment) connect(b board.Build) *user {
	ctx, cancel := context.WithTimeout(d.t.Context(), d.fresh)
	defer cancel()

	config := d.machines.client(fmt.Sprint("client-", b.Version()))
	config.Grains = b.Shared()
	config.Logger = quiet
	c, err := cluster.Connect(ctx, config)
	require.NoError(d.t, err)
	return &user{Build: b, name: "the client", place: c, caller: c}
}

func (d *deployment) open(i int, b board.Build, online bool) *user {
	ctx, cancel := context.WithTimeout(d.t.Context(), d.fresh)
	defer cancel()

	config := d.machines.device(i)
	config.Grains = b.Shared()
	if !online {
		config.Sync = ""
	}

	n, err := edge.Open(ctx, config)
	require.NoError(d.t, err)
	u := &user{Build: b, name: fmt.Sprint("device ", i), place: n}
	d.hold(u)

	return u
}

func (d *deployment) hold(u *user) {
	n := u.place.(*edge.Node)
	for _, l := range d.workers {
		l.call(u, "hold a board", func(ctx context.Context) error { return n.Hold(ctx, u.Held(n, l.key)...) })
	}
}

func (d *deployment) close(u *user) {
	assert.NoError(d.t, u.place.(interface{ Close() error }).Close(), u)
}

// throughAllBuilds upgrades twice. During the first upgrade it calls mixed: see upgrade.
func (d *deployment) throughAllBuilds(mixed func()) {
	d.upgrade(v2.Build, mixed)
	d.useTags()
	d.upgrade(v3.Build, func() {})
	d.t.Logf("%d calls, reads and queries: %d failed, %d stayed stale", d.calls.Load(), d.failed.Load(), d.stale.Load())
	require.Zero(d.t, d.failed.Load())
	require.Zero(d.t, d.stale.Load())
}

// useTags waits for the move of the labels, and lets the second version use the new variable.
func (d *deployment) useTags() {
	d.between(func() {
		await(d.workers[0], d.client, "find all labels moved", 0, func(ctx context.Context) (int, error) { return v2.Unmoved(ctx, d.client.caller) })
		for _, u := range d.users {
			u.Build = v2.Moved
		}

		for _, u := range d.devices {
			d.hold(u)
		}
	})

	d.more(roundsBetween)
}

// upgrade replaces silos, client and devices by a build, one by one. It calls mixed twice: while one silo and one device
// have that build, and while two silos have it.
func (d *deployment) upgrade(b board.Build, mixed func()) {
	old := d.client
	d.replaceSilo(0, b)
	d.client = d.connect(b)
	d.between(func() { d.users = append(d.users, d.client) })
	d.more(roundsBetween)
	d.replaceDevice(0, b)
	mixed()
	d.replaceSilo(1, b)
	mixed()
	d.replaceDevice(1, b)
	d.between(func() { old.blind = true }) // its graph ends with the last silo of its build
	d.replaceSilo(2, b)

	d.between(func() {
		await(d.workers[0], old, "be told that its view has ended", true, func(ctx context.Context) (bool, error) {
			_, err := old.Load(ctx, old.place, d.workers[0].key)
			return errors.As(err, new(*dataflow.BuildError)), nil
		})

		d.users = slices.DeleteFunc(d.users, func(u *user) bool { return u == old })
		d.close(old)
		d.compare(b)
	})
}

func (d *deployment) replaceSilo(i int, b board.Build) {
	d.t.Logf("silo %d gets version %d", i, b.Version())
	require.NoError(d.t, d.machines.stop(i))
	d.more(2)
	require.NoError(d.t, d.machines.start(i, b))
	d.more(roundsBetween)
}

// replaceDevice has the old build write while it is offline, so that the new one finds changes that wait.
func (d *deployment) replaceDevice(i int, b board.Build) {
	d.t.Logf("device %d gets version %d", i, b.Version())
	d.between(func() {
		old := d.devices[i]
		d.close(old)
		offline := d.open(i, old.Build, false)
		for _, l := range d.workers {
			l.write(offline)
		}

		assert.NotEmpty(d.t, offline.place.(*edge.Node).Pending())
		d.close(offline)
		d.devices[i] = d.open(i, b, true)
		d.users[slices.Index(d.users, old)] = d.devices[i]

		for _, l := range d.workers {
			for _, u := range d.users {
				l.look(u)
			}
		}
	})

	d.more(roundsBetween)
}

// compare holds each replica, each device and each grain against the model, when all have one build.
func (d *deployment) compare(b board.Build) {
	for _, u := range d.devices {
		n := u.place.(*edge.Node)
		d.workers[0].call(u, "hand in its changes", n.Flush)
		assert.Empty(d.t, n.Refused(), u)
	}

	for _, l := range d.workers {
		for _, u := range d.users {
			l.look(u)
		}

		for i := range silos {
			await(l, &user{Build: b, name: fmt.Sprint("silo ", i)}, "read its replicas", l.shownBy(b.Version()),
				func(ctx context.Context) (board.Board, error) { return d.machines.read(ctx, i, l.key) })
		}

		for key := range l.tasks {
			if b.Version() == len(builds) || key < fmt.Sprint(l.key, "/", 6) { // the others sleep through a version
				assert.True(d.t, l.ask(d.client, key).Rounded)
			}
		}
	}

	// Equal values are not enough: replicas that differ in their bytes would be repaired for ever.
	await(d.workers[0], d.client, "find the hashes of all replicas equal", true, func(ctx context.Context) (bool, error) {
		hashes, err := d.client.place.(*cluster.Client).Audit(ctx)
		distinct := map[string]bool{}
		for _, of := range hashes {
			distinct[fmt.Sprint(of)] = true
		}

		return len(hashes) == silos && len(distinct) == 1, err
	})
}
