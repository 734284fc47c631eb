package front

import (
	"cmp"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire/transcode"
)

// textForm shows a text as a string. Positions are UTF-16 units.
type textForm struct{}

func (textForm) codec(*variable) crdt.Codec[*crdt.Text] { return crdt.CodecOf(crdt.DecodeText) }

func (textForm) build(s crdt.Shape[string]) (*crdt.Text, error) { return crdt.TextOf(s) }

func (textForm) value(_ *variable, t *crdt.Text) []byte { return transcode.AppendText(nil, t.Value()) }

func (textForm) inserted(_ *variable, t *crdt.Text) []byte {
	return transcode.AppendText(nil, t.Inserted())
}

func (textForm) show(_ *variable, content string) string {
	return string(transcode.AppendText(nil, content))
}

func (textForm) parse(w *write, path string, json []byte) (text string) {
	if json != nil && string(json) != null {
		var err error
		text, err = transcode.Text(json)
		w.fail(misfit(path, err))
	}
	if w.note(text); !utf8.ValidString(text) {
		w.fail(Wrong(path, "the text has half of a surrogate pair. Send whole characters"))
	}
	return text
}

func (textForm) trace(_ *variable, state, delta *crdt.Text) (splices []string) {
	state.JoinTrace(delta, func(c crdt.TextChange) {
		splices = append(splices, spliceJSON(c.PosUTF16, c.DeleteUTF16, transcode.AppendText(nil, c.Insert)))
	})
	return splices
}

func (f textForm) edits(w *write) (all []edit[*crdt.Text]) {
	if json := w.take("set"); json != nil && string(json) != null {
		all = append(all, replacing(f.parse(w, "set", json)))
	}
	w.objects("splices", func(path string, part *write) {
		span, insert := part.span(path), f.parse(part, "insert", part.take("insert"))
		all = append(all, func(t *crdt.Text, as *crdt.Minter) (*crdt.Text, error) {
			from, to, outside := span.within(t.LenUTF16())
			from, badFrom := t.FromUTF16(from)
			to, badTo := t.FromUTF16(to)
			if err := cmp.Or(outside, misfit(path, cmp.Or(badFrom, badTo))); err != nil {
				return nil, err
			}
			delta, err := t.Splice(as, from, to-from, insert)
			return delta, misfit(path, err)
		})
	})
	return all
}

// replacing keeps the beginning and the end that two texts have in common.
func replacing(text string) edit[*crdt.Text] {
	return func(t *crdt.Text, as *crdt.Minter) (*crdt.Text, error) {
		old, now, at := []rune(t.Value()), []rune(text), 0
		for at < min(len(old), len(now)) && old[at] == now[at] {
			at++
		}
		for at < min(len(old), len(now)) && old[len(old)-1] == now[len(now)-1] {
			old, now = old[:len(old)-1], now[:len(now)-1]
		}
		delta, err := t.Splice(as, at, len(old)-at, string(now[at:]))
		return delta, misfit("set", err)
	}
}
