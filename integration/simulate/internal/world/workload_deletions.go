package world

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/app"
)

// startDeletions writes variables and deletes them. A deleted one must stay empty, and refuse writes.
func startDeletions(w *world) workload {
	type deletion struct {
		*operation
		key string
	}

	var deletions list[deletion]
	w.repeat(1, time.Second, func() {
		key := fmt.Sprint("deleted-", w.tick())
		write := func(ctx context.Context, c grains.Caller) error { return app.Notes.At(c, key).Add(ctx, 1) }
		w.do(w.begin("add to notes/%s", key), write)
		w.work.Go(func() { w.do(w.begin("add to notes/%s", key), write) })

		if silos := w.main.serving(); len(silos) > 0 { // Clients may not delete.
			o := w.begin("delete notes/%s", key)
			deletions.add(deletion{o, key})
			w.doAt(&pick(silos...).place, o, func(ctx context.Context, c grains.Caller) error { return app.Notes.Delete(ctx, c, key) })
		}
	})

	return w.checkedBy("deletions", func(ctx context.Context, c grains.Caller, readAt int64) error {
		for _, d := range deletions.all() {
			if !d.succeededBefore(readAt) {
				continue
			}
			if err := app.Notes.At(c, d.key).Add(ctx, 2); !errors.Is(err, variable.ErrDeleted) {
				return fmt.Errorf("a write returns %v after %v", err, d)
			}
			if err := expectElements(ctx, app.Notes.At(c, d.key), nil); err != nil {
				return err
			}
		}

		return nil
	})
}

// startErasure stores secrets and erases them. Once an erasure has succeeded, no silo's disk may have the secret.
func startErasure(w *world) workload {
	type erasure struct {
		*operation
		key, secret string
	}

	var erasures list[erasure]
	erase := func(ctx context.Context, key string) error {
		data, err := w.main.admin.Data(ctx)
		if err == nil {
			_, err = data.Erase(ctx, []cluster.EraseKey{{Kind: "app.Person", Key: key}, {Kind: app.Secrets.Name, Key: key}}, cluster.EraseOptions{})
		}
		return err
	}

	w.repeat(1, 4*time.Second, func() {
		key, secret := fmt.Sprint("person-", w.tick()), newSecret()
		// A call with an unknown outcome could store the secret after the erasure.
		if !w.do(w.begin("keep %s", key), func(ctx context.Context, c grains.Caller) error { return app.GetPerson(c, key).Keep(ctx, secret) }) {
			return
		}

		if found, _ := searchDisks(secret, w.main); len(found) > 0 {
			w.count("a secret is found before its erasure")
		}

		w.hold(upTo(2 * time.Second))
		o := w.begin("erase %s", key)
		erasures.add(erasure{o, key, secret})

		if w.finish(o, "admin", w.within(o.what, 20*time.Second, func(ctx context.Context) error { return erase(ctx, key) })) {
			w.note("the disks were searched for the secret of %s: %v", key, w.checkErased(key, secret, w.main))
		}
	})

	isGone := func(ctx context.Context, c grains.Caller, key string) error {
		state, err := app.GetPerson(c, key).Secret(ctx)
		elements, lenErr := app.Secrets.At(c, key).Len(ctx)
		if state != "" || elements > 0 {
			w.fail("erasure", "the erased %s has the state %q and %d elements", key, state, elements)
		}

		return errors.Join(err, lenErr)
	}

	return workload{
		check: func() {
			for _, e := range erasures.all() {
				if e.outcome() != succeeded {
					// One silo after another rewrites its files, which takes long on slow disks.
					w.eventuallyWithin("erasure", patience, func(ctx context.Context) error { return erase(ctx, e.key) })
				}

				w.eventually("erasure", func(context.Context) error { return w.checkErased(e.key, e.secret, w.main) })
				w.everywhere("erasure", func(ctx context.Context, c grains.Caller) error { return isGone(ctx, c, e.key) })
			}
		},
		checkRestored: func(ctx context.Context, c grains.Caller, readAt int64) (err error) {
			for _, e := range erasures.all() {
				if e.succeededBefore(readAt) {
					err = errors.Join(err, isGone(ctx, c, e.key))
				}
			}

			return err
		},
	}
}

// newSecret returns random text, which stays readable in compressed files.
func newSecret() string { return strconv.FormatUint(rand.Uint64()|1<<63, 36) }

// searchDisks returns the files of the sites' silos that have a text. It may fail while a silo removes files.
func searchDisks(text string, sites ...*site) (found []string, err error) {
	var nodes []*node
	for _, s := range sites {
		nodes = append(nodes, s.nodes()...)
	}

	for _, n := range nodes {
		if n.leaving.Load() { // The administrator destroys the directory of a removed silo.
			continue
		}

		names, searchErr := n.disk.Load().Search(dataDir, text)
		for _, name := range names {
			found = append(found, n.addr+" "+name)
		}

		err = errors.Join(err, searchErr)
	}

	return found, err
}

// checkErased returns an error if it could not search all disks.
func (w *world) checkErased(key, secret string, sites ...*site) error {
	found, err := searchDisks(secret, sites...)
	if len(found) > 0 {
		w.fail("erasure", "the secret of %s is still in %v", key, found)
	}
	return err
}
