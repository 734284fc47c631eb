package crdt

import (
	"compress/gzip"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// recording is a trace of real editing, from github.com/josephg/editing-traces.
type recording struct {
	EndContent string
	NumAgents  int
	Txns       []struct {
		Agent   int
		Parents []int
		Patches [][3]any
	}
}

func recordings(t testing.TB, kind string) []string {
	files, _ := filepath.Glob(filepath.Join("../../shared/data/traces", kind, "*.json.gz"))
	if len(files) == 0 || testing.Short() {
		t.Skip("it needs the traces in ../shared/data/traces, and is not short")
	}
	return files
}

func readRecording(t testing.TB, file string) (r recording) {
	f, err := os.Open(file)
	require.NoError(t, err)
	defer f.Close()

	unpacked, err := gzip.NewReader(f)
	require.NoError(t, err)
	require.NoError(t, json.NewDecoder(unpacked).Decode(&r))
	return r
}

func patched(text *Text, m *Minter, p [3]any) *Text {
	return sure(text.Splice(m, int(p[0].(float64)), int(p[1].(float64)), p[2].(string)))
}

func (r recording) replay() *Text {
	text := NewText()
	m := NewPen("", 1, 0).Draft()
	for _, txn := range r.Txns {
		for _, p := range txn.Patches {
			patched(text, m, p)
		}
	}

	return text
}

func TestSequentialTracesGiveTheirTexts(t *testing.T) {
	t.Parallel()
	for _, file := range recordings(t, "sequential") {
		r := readRecording(t, file)
		text := r.replay()
		saved := text.Append(nil)
		loaded := sure(DecodeText(saved))
		require.True(t, text.Value() == r.EndContent && loaded.Value() == r.EndContent && loaded.Equal(text), file)

		t.Logf("%s: %d bytes of text, %d saved, %d in the digest", filepath.Base(file), len(r.EndContent), len(saved), len(text.Digest()))
	}
}

func TestConcurrentTracesGiveTheirTexts(t *testing.T) {
	t.Parallel()
	for _, file := range recordings(t, "concurrent") {
		r := readRecording(t, file)
		texts := make([]Text, r.NumAgents)
		deltas := make([]Text, len(r.Txns))
		has := map[[2]int]bool{}
		minters := make([]Minter, r.NumAgents)
		for i, txn := range r.Txns {
			// The newest come first, so most have to wait for their parents.
			for lacking := txn.Parents; len(lacking) > 0; lacking = lacking[1:] {
				if key := [2]int{txn.Agent, lacking[0]}; !has[key] {
					texts[txn.Agent].Join(&deltas[lacking[0]])
					has[key], lacking = true, append(lacking, r.Txns[lacking[0]].Parents...)
				}
			}

			minters[txn.Agent].Actor = Actor(txn.Agent + 1)
			for _, p := range txn.Patches {
				deltas[i].Join(patched(&texts[txn.Agent], &minters[txn.Agent], p))
			}
		}

		for i := range texts {
			for j := range texts {
				texts[i].Join(&texts[j])
			}
			require.True(t, texts[i].Value() == r.EndContent, file)
		}
	}
}

func BenchmarkTextTraces(b *testing.B) {
	for _, file := range recordings(b, "sequential") {
		r := readRecording(b, file)
		b.Run(filepath.Base(file)+"/apply", func(b *testing.B) {
			for b.Loop() {
				r.replay()
			}
		})

		b.Run(filepath.Base(file)+"/load", func(b *testing.B) {
			saved := r.replay().Append(nil)
			for b.Loop() {
				sure(sure(DecodeText(saved)).Splice(&Minter{Actor: 1}, 0, 0, "x"))
			}
		})
	}
}
