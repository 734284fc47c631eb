package pairs_test

import (
	"bytes"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	club "github.com/martinelli-go/martinelli/integration/internal/club/v1"
	second "github.com/martinelli-go/martinelli/integration/internal/club/v2"
	"github.com/martinelli-go/martinelli/txn"
)

// replace gives some silos a build, one after the other.
func (w *world) replace(kinds []grains.Kind, which ...int) {
	w.config.Grains = kinds
	for _, i := range which {
		w.stop(i)
		w.start(i)
		w.settle()
	}
}

// settle waits until the client knows that all silos serve, and no slot moves.
func (w *world) settle() {
	time.Sleep(time.Second)
	require.Eventually(w, func() bool {
		v := w.client.View()
		return len(v.Living()) == len(w.silos) && v.Settled()
	}, time.Minute, 100*time.Millisecond)
}

// markRuns reports whether the unfinished runs may have to wait for their build. One that waited until now is due now.
func (w *world) markRuns(late bool) {
	for _, p := range w.model {
		if v := p["welcomed"]; !v.at.IsZero() && (late || v.late) {
			v.late = late
			if !late && v.at.Before(time.Now()) {
				v.at = time.Now().Add(-time.Second)
			}
			p["welcomed"] = v
		}
	}
}

// migrate goes on to the second build, and waits for its backfills. That of one person fails.
func (w *world) migrate(string) {
	if w.second {
		w.replace(club.Grains(), 0)
	} else if len(w.odd) == 0 {
		w.odd = []string{w.unique()}
		require.NoError(w, club.GetCart(w.client, w.odd[0]).Write(w.Context(), "item", w.odd[0]))
	}

	w.replace(second.Grains(), w.all()...)
	w.second = true
	w.resumeRuns()

	var last cluster.Migrations
	for range 100 {
		var err error
		last, err = w.operator.Migrations(w.Context())
		require.NoError(w, err)
		require.NotEmpty(w, last.All)

		if !slices.ContainsFunc(last.All, w.isUnfinished) {
			return
		}

		require.NotContains(w, last.All[0].Detail, "older build")
		time.Sleep(500 * time.Millisecond)
	}

	w.Fatalf("not all migrations end: %+v", last)
}

func (w *world) isUnfinished(m cluster.Migration) bool {
	if m.Kind == "club.Cart" && m.Part == "item" && m.Version == 2 && len(w.odd) > 0 {
		return m.Percent < 99 || len(m.Failures) != 1 || m.Failures[0].Key != w.odd[0]
	}
	return m.Phase != cluster.MigrationDone
}

// resumeRuns has the runs go on that have waited for the second build.
func (w *world) resumeRuns() {
	for _, key := range w.keys() {
		if v := w.model[key]["welcomed"]; v.late && time.Now().After(v.at) {
			if err := club.Joining.At(w.client, key).Resume(w.Context()); !errors.Is(err, txn.ErrTooLate) {
				require.NoError(w, err)
			}
		}
	}

	w.markRuns(false)
}

// rollBack goes back to the first build, from a deployment of the second that is whole or has only begun.
func (w *world) rollBack(string) {
	which := w.all()
	if !w.second {
		which = which[:1]
		w.replace(second.Grains(), which...)
	}

	w.markRuns(true)
	w.replace(club.Grains(), which...)
	w.second = false
}

func (w *world) backUp() string {
	dir := filepath.Join(w.TempDir(), "backup")
	_, err := w.operator.Backup(w.Context(), dir, cluster.BackupOptions{})
	require.NoError(w, err)
	return dir
}

// restore goes back to a backup. The provider and the stream go on, with what was written after it.
func (w *world) restore(key string) {
	dir := w.backUp()
	then := w.model.clone()
	w.pass(4 * time.Minute)

	for _, feature := range []string{"states in the ledger", "states at a provider", "expiry", "events"} {
		w.use(key, feature)
	}

	late := w.newPerson()
	w.use(late, "expiry")
	then[late] = person{}

	for key, p := range w.model {
		for _, field := range []string{"item", "login"} {
			then[key][field] = p[field]
		}
	}

	then[key]["letter"] = w.model[key]["letter"]
	w.disconnect()
	w.kill(w.all()...)
	w.model, w.dir, w.feed = then, w.TempDir(), fed{}
	_, err := cluster.RestoreBackup(dir, w.dataDir(0))
	require.NoError(w, err)

	w.start(0)
	w.start(w.all()[1:]...)
	w.connect()
	w.settle()
	time.Sleep(slack / 3) // what was due since the backup happens now
}

// importToNewKey copies the states of a person to a new key.
func (w *world) importToNewKey(key string) {
	d := w.data()
	to := w.newPerson()
	var all []cluster.Record
	for _, r := range w.get(d, key) {
		if slices.Contains(imported, r.State) {
			r.Key, r.Value = to, bytes.ReplaceAll(r.Value, []byte(key), []byte(to))
			all = append(all, r)
			w.model[to].write(r.State, textOf(w.T, r))
		}
	}

	_, err := d.Import(w.Context(), all, cluster.PutOptions{Create: true})
	require.NoError(w, err)
}

func (w *world) remove(key string) {
	require.NoError(w, errors.Join(club.GetMember(w.client, key).Delete(w.Context()), club.GetCart(w.client, key).Delete(w.Context())))
	p := w.model[key]
	w.model[key] = person{"tags": p["tags"], "welcomed": p["welcomed"]}
}

// erase erases a person, and the one whose migration fails. Then it searches all files, and a new backup.
func (w *world) erase(key string) {
	if err := club.Joining.At(w.client, key).Abandon(w.Context()); !errors.Is(err, txn.ErrNoRun) && !errors.Is(err, txn.ErrTooLate) {
		require.NoError(w, err)
	}

	var keys []cluster.EraseKey
	for _, kind := range []string{"stream:letters", "Member", "Cart", "tags", "joining"} {
		keys = append(keys, cluster.EraseKey{Kind: kind, Key: key})
	}

	gone := append(w.odd, key)
	for _, odd := range w.odd {
		keys = append(keys, cluster.EraseKey{Kind: "Cart", Key: odd})
	}

	done, err := w.data().Erase(w.within(5*time.Minute), keys, cluster.EraseOptions{})
	require.ErrorIs(w, err, cluster.ErrNotErased)

	for _, text := range done.Remains { // neither has files here
		require.Contains(w, text, "their provider")
	}

	delete(w.model, key)
	w.odd = nil

	for _, root := range []string{w.dir, w.backUp()} {
		requireAbsent(w.T, root, gone...)
	}
}

// moveByLoad calls a person and a hotter grain of the same silo, until one of them is elsewhere.
func (w *world) moveByLoad(key string) {
	holder := func(key string) string {
		m, _ := w.client.View().Owner(club.GetMember(w.client, key).GrainID())
		return m.Addr
	}

	hot := w.unique()
	for holder(hot) != holder(key) || w.client.View().Slot(club.GetMember(w.client, hot).GrainID()) ==
		w.client.View().Slot(club.GetMember(w.client, key).GrainID()) {
		hot = w.unique()
	}

	at := w.silos[slices.IndexFunc(w.all(), func(i int) bool { return addr(i) == holder(key) })]
	for round := 0; holder(hot) == holder(key); round++ {
		require.Less(w, round, 20, "no slot moves")
		for i := range 5100 {
			w.touch(at, []string{hot, key, hot}[i%3])
		}
		time.Sleep(time.Second)
	}

	w.settle()
}

func (w *world) touch(at grains.Caller, key string) {
	if w.second {
		require.NoError(w, second.GetMember(at, key).Touch(w.Context()))
	} else {
		require.NoError(w, club.GetMember(at, key).Touch(w.Context()))
	}
}

func (w *world) crash(string) {
	which := w.Perm(len(w.silos))[w.IntN(len(w.silos)):]
	w.kill(which...)
	w.start(which...)
	w.settle()
}
