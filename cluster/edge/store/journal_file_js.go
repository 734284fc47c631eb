package store

import (
	"context"
	_ "embed"
	"errors"
	"syscall/js"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
)

//go:embed journal_worker.js
var workerSource string

// journalAge is how old a journal's file must be before it is used. A browser syncs what a file has, but not its name, so a
// power cut may lose a new file. Systems write such data back within about half a minute.
var journalAge = time.Minute

var errNoWorker = errors.New("the journal's worker has failed")

// journalFile is a file in the origin's private file system, and the worker that writes it. One request runs at a time.
type journalFile struct {
	worker  js.Value
	answers chan answer // one: an answer, or the failure of the worker
	stop    func()

	request js.Value // of write
	entry   reused
}

type answer struct {
	number float64
	err    error
}

func journalName(store string) string {
	return "martinelli-journal-" + js.Global().Call("encodeURIComponent", store).String()
}

// loadJournalFile returns what the file has. That needs no worker.
func loadJournalFile(ctx context.Context, store string) ([]byte, error) {
	v := js.Global().Get("navigator").Get("storage")
	for _, step := range []struct {
		method string
		args   []any
	}{{"getDirectory", nil}, {"getFileHandle", []any{journalName(store)}}, {"getFile", nil}, {"arrayBuffer", nil}} {
		var err error
		if v, err = script.Await(ctx, v, step.method, step.args...); err != nil {
			return nil, err
		}
	}
	return script.Bytes(v), nil
}

// openJournalFile returns the file and its age. It fails in a browser without workers or private files, and on a page whose
// Content-Security-Policy forbids workers from blob: URLs.
func openJournalFile(ctx context.Context, store string) (f *journalFile, age time.Duration, err error) {
	global := js.Global()
	if !global.Get("Worker").Truthy() {
		return nil, 0, errNoWorker
	}
	f = &journalFile{answers: make(chan answer, 1), request: js.ValueOf([]any{nil, 0, false})}
	source := global.Get("Blob").New([]any{workerSource}, map[string]any{"type": "text/javascript"})
	url := global.Get("URL").Call("createObjectURL", source)
	defer global.Get("URL").Call("revokeObjectURL", url)
	if err := script.Try(func() { f.worker = global.Get("Worker").New(url) }); err != nil {
		return nil, 0, err
	}
	f.listen()
	f.worker.Call("postMessage", map[string]any{"name": journalName(store), "size": journalSize})
	var a answer
	select {
	case a = <-f.answers:
	case <-ctx.Done():
		a.err = ctx.Err()
	}
	if a.err != nil {
		f.close()
		return nil, 0, a.err
	}
	return f, time.Duration(a.number) * time.Millisecond, nil
}

func (f *journalFile) listen() {
	tell := func(a answer) {
		select {
		case f.answers <- a:
		default:
		}
	}
	failures := script.Listen(f.worker, "error", func(js.Value) { tell(answer{err: errNoWorker}) })
	messages := script.Listen(f.worker, "message", func(event js.Value) {
		if data := event.Get("data"); data.Type() == js.TypeNumber {
			tell(answer{number: data.Float()})
		} else {
			tell(answer{err: script.Thrown(data)})
		}
	})
	f.stop = func() { failures(); messages() }
}

func (f *journalFile) write(entry []byte, at int, sync bool) error {
	f.request.SetIndex(0, f.entry.fill(entry))
	f.request.SetIndex(1, at)
	f.request.SetIndex(2, sync)
	if err := script.Try(func() { f.worker.Call("postMessage", f.request) }); err != nil {
		return err
	}
	return (<-f.answers).err
}

func (f *journalFile) close() {
	f.stop()
	f.worker.Call("terminate")
}
