package site

import (
	"bytes"
	"encoding/base64"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/integration/internal/web"
)

// The tests in cluster/web send the sketches of real pages.
func TestAnEditorSaysWhatItHas(t *testing.T) {
	simulate(t, three, func(t *testing.T, w *world) {
		long := strings.Repeat("x", 3000)
		require.NoError(t, web.Texts.At(w, "k").Append(t.Context(), long))
		require.NoError(t, web.Columns.At(w, "k").Append(t.Context(), long))

		watch := func(name, after string) *socket {
			editor := w.at(0).socket("ann")
			editor.conn.SetReadLimit(-1)
			editor.send(`{"id":1,"op":"watch","name":%q,"key":"k","method":"deltas","after":%q}`, name, after)
			return editor
		}

		filled := func(cells int, with byte) string {
			return "sketch:" + base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{with}, 4+12*cells))
		}
		const again = `{"id":1,"update":{"again":true}}`
		for _, c := range []struct{ name, after, want string }{
			{"texts", filled(3000, 0), `"sum":`},
			{"texts", filled(3, 0), again},
			{"texts", filled(3000, 7), again},
			{"texts", filled(0, 0), "1 BadRequest not-run after"},
			{"texts", filled(4, 0), "1 BadRequest not-run after"},
			{"texts", "sketch:?", "1 BadRequest not-run after"},
			{"columns", filled(3000, 0), `"seed":`},
		} {
			require.Contains(t, watch(c.name, c.after).next(), c.want, "%s %.20s", c.name, c.after)
		}

		// The replica has no room to keep this change for watchers. An editor that knows no sketches gets the whole state.
		plain := watch("texts", "")
		sketching := watch("texts", "sketch:")
		require.Contains(t, plain.next(), `"seed":`)
		require.Contains(t, sketching.next(), `"seed":`)
		require.NoError(t, web.Texts.At(w, "k").Append(t.Context(), strings.Repeat("y", 1<<20-20)))
		require.Equal(t, again, sketching.next())
		require.Contains(t, plain.next(), `"seed":`)
	})
}
