package features

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
)

// contacts has a person and a firm with the same key, so a reference that loses its kind reaches another grain.
func contacts(c grains.Caller) Contacts {
	return Contacts{
		Owner:  GetPerson(c, "ada"),
		All:    []Party{GetFirm(c, "ada"), GetPerson(c, "ada")},
		ByRole: map[string]Party{"bank": GetFirm(c, "")},
	}
}

var namesOfContacts = []string{"person ada", "nil", "firm ", "firm ada", "firm ada", "person ada", "firm ada", "person ada"}

func TestStoredReferencesKeepTheirKindAndCallAsTheirGrain(t *testing.T) {
	callers := new(Notes)
	noteCaller := func(ctx context.Context, c grains.CallInfo, next func(context.Context) error) error {
		callers.Add(c.Method, c.Caller.String())
		return next(ctx)
	}

	run(t, graintest.Config{Outgoing: []grains.Interceptor{noteCaller}, Ledgers: 2}, func(t *testing.T, w *world) {
		book := GetBook(w, "mine")
		require.NoError(t, book.Keep(w.ctx, contacts(w)))
		require.Equal(t, namesOfContacts, must(book.Names(w.ctx)))

		w.crashAll()

		require.Equal(t, namesOfContacts, must(book.Names(w.ctx)))
		require.True(t, must(book.IsOwner(w.ctx, GetPerson(w, "ada"))))
		require.False(t, must(book.IsOwner(w.ctx, GetPerson(w, "bob"))))

		names := callers.Take("Name")
		require.Len(t, names, 14)
		for _, caller := range names {
			require.Equal(t, "features.Book/mine", caller)
		}
	})
}

func TestReferencesSurviveAnExportAndAnImport(t *testing.T) {
	run(t, graintest.Config{}, func(t *testing.T, w *world) {
		require.NoError(t, GetBook(w, "mine").Keep(w.ctx, contacts(w)))

		saved := w.record("features.Book", "mine", "saved")
		require.JSONEq(t, `{
			"owner": "ada", "nobody": null,
			"all": [{"kind": "features.Firm", "key": "ada"}, {"kind": "features.Person", "key": "ada"}],
			"byRole": {"bank": {"kind": "features.Firm", "key": ""}}
		}`, string(saved.Value))

		committed := w.record("features.Book", "mine", "committed")
		require.NoError(t, w.put(saved, "copy"))
		require.NoError(t, w.put(committed, "copy"))
		require.Equal(t, namesOfContacts[:6], must(GetBook(w, "copy").Names(w.ctx)))

		for _, wrong := range []string{`{"key": "ada"}`, `{"kind": "features.Firm"}`, `{"kind": "a", "key": "b", "key": "c"}`, `{"kind": 1}`} {
			committed.Value = []byte(wrong)
			require.Error(t, w.put(committed, "copy"), wrong)
		}
	})
}
