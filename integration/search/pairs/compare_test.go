package pairs_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	club "github.com/martinelli-go/martinelli/integration/internal/club/v1"
)

// compare requires that the application, an operator, the feed and a backup all show what the model has.
func (w *world) compare() {
	began := time.Now()
	d := w.data()
	backup, err := cluster.OpenBackup(w.backUp())
	require.NoError(w, err)

	var backedUp []cluster.Record
	for r, err := range backup.Records() {
		require.NoError(w, err)
		backedUp = append(backedUp, r)
	}

	inFeed := w.readFeed()
	for _, key := range w.keys() {
		shown, err := club.GetMember(w.client, key).Show(w.Context())
		require.NoError(w, err)
		cart, err := club.GetCart(w.client, key).Show(w.Context())
		require.NoError(w, err)
		maps.Copy(shown, cart)
		w.requireAllowed("the application", key, shown, began)
		w.requireAllowed("get", key, w.fieldsOf(key, w.get(d, key), "item", "login", "tags"), began)
		w.requireAllowed("the backup", key, w.fieldsOf(key, backedUp, "tags"), began)
		w.requireAllowed("the feed", key, w.fieldsOf(key, inFeed), began)
	}

	for _, r := range slices.Concat(backedUp, inFeed) {
		require.Contains(w, w.model, r.Key, "%+v", r)
	}
}

func (w *world) requireAllowed(reader, key string, found map[string]string, began time.Time) {
	for field, text := range found {
		if v := w.model[key][field]; !w.model[key].allows(field, text, began) {
			run, _ := club.Joining.At(w.client, key).Status(w.Context())
			w.Fatalf("at %v %s has %q in %s of %s. The model has %q, and %q from %v on. The run: %+v",
				began, reader, text, field, key, v.now, v.then, v.at, run)
		}
	}
}

func (w *world) get(d *cluster.Data, key string) (all []cluster.Record) {
	for _, kind := range []string{"Member", "Cart", "tags"} {
		for r, err := range d.Get(w.Context(), kind, key) {
			require.NoError(w, err)
			all = append(all, r)
		}
	}

	return all
}

// fieldsOf returns what some records have of a person's states in the ledger, and of some more fields.
func (w *world) fieldsOf(key string, all []cluster.Record, more ...string) map[string]string {
	found := map[string]string{}
	for _, field := range append(more, "profile", "listed", "code", "diary", "letter", "rung", "welcomed") {
		found[field] = ""
	}

	for _, r := range all {
		field := r.State
		if r.Is == "variable" {
			field = r.Kind
		}

		if _, wanted := found[field]; wanted && r.Key == key {
			found[field] = strings.TrimPrefix(found[field]+","+textOf(w.T, r), ",")
			if isPerson := r.Value[0] == '{'; isPerson {
				require.Equal(w, w.second, r.Version == 2, "the version of %+v", r)
			}
		}
	}

	return found
}

// textOf returns the names in a value of either version.
func textOf(t *testing.T, r cluster.Record) (text string) {
	require.Empty(t, r.Problem)
	var p struct{ Name, First, Last string }
	var names []string
	switch {
	case json.Unmarshal(r.Value, &p) == nil:
		return strings.TrimSpace(p.Name + p.First + " " + p.Last)
	case json.Unmarshal(r.Value, &names) == nil:
		slices.Sort(names)
		return strings.Join(names, ",")
	}

	require.NoError(t, json.Unmarshal(r.Value, &text))
	return text
}

// fed is the copy of a reader of the feed.
type fed struct {
	position string
	places   map[string][]cluster.Record
}

// readFeed brings the copy up to date, and returns it.
func (w *world) readFeed() (all []cluster.Record) {
	feed, err := w.operator.Feed(w.Context(), cluster.FeedOptions{Kinds: []string{"Member"}, After: w.feed.position})
	require.NoError(w, err)
	if w.feed.places == nil {
		w.feed.places = map[string][]cluster.Record{}
	}

	for began, b := time.Now(), (cluster.FeedBatch{}); b.Position == "" || b.AsOf.Before(began); w.feed.position = b.Position {
		b, err = feed.Next(w.Context())
		require.NoError(w, err)
		if len(b.Drop) > 0 {
			clear(w.feed.places)
		}

		for _, c := range b.Changes {
			w.feed.places[fmt.Sprint(c.Key, " ", c.Place)] = c.Records
		}
	}

	for _, place := range slices.Sorted(maps.Keys(w.feed.places)) {
		all = append(all, w.feed.places[place]...)
	}

	return all
}
