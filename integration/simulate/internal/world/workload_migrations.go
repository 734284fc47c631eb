package world

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	club1 "github.com/martinelli-go/martinelli/integration/internal/club/v1"
)

// startMigrations runs with the fault upgrade. A client of the first build writes states and journals, whose type the second
// build migrates in both directions.
func startMigrations(w *world) workload {
	fields := []string{"profile", "listed", "diary"}
	writes := map[string]map[string]*list[*operation]{}
	for _, field := range fields {
		writes[field] = w.writesByKey()
	}

	nameOf := func(o *operation) string { return fmt.Sprint(o.id, " Lovelace") }
	show := func(ctx context.Context, key string, readAt int64) error {
		shown, err := club1.GetMember(w.main.client, key).Show(ctx)
		if err != nil {
			return err
		}

		for _, field := range fields[:2] {
			var id int64
			if _, err := fmt.Sscanf(shown[field], "%d Lovelace", &id); err != nil && shown[field] != "" {
				w.fail("migrations", "the %s of %s is %q", field, key, shown[field])
			}
			w.verify("migrations", isLatest(writes[field][key].all(), id, readAt))
		}

		for _, o := range writes["diary"][key].all() {
			if o.outcome() != failed { // An Append that fails may have been saved.
				w.verify("migrations", o.tookEffect(strings.Count(","+shown["diary"], ","+nameOf(o)), readAt))
			}
		}

		return nil
	}

	w.repeat(2, 400*time.Millisecond, func() {
		field, key := pick(fields...), pick(w.keys()...)
		o := w.begin("write-member %s of %s", field, key)
		writes[field][key].add(o)
		w.doAt(w.main.clientPlace(), o, func(ctx context.Context, c grains.Caller) error {
			return club1.GetMember(c, key).Write(ctx, field, nameOf(o))
		})
	})

	w.repeat(1, 600*time.Millisecond, func() {
		o := w.begin("show-member")
		w.doAt(w.main.clientPlace(), o, func(ctx context.Context, _ grains.Caller) error { return show(ctx, pick(w.keys()...), o.id) })
	})

	return workload{check: func() {
		for _, key := range w.keys() {
			w.eventually("migrations", func(ctx context.Context) error { return show(ctx, key, never) })
		}
	}}
}
