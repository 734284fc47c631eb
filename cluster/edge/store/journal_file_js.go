package store

import (
	"context"
	_ "embed"
	"errors"
	"syscall/js"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
)

// This file does the I/O of the journal, the store's write-ahead log. Only a Web Worker may write and sync a file, so
// openJournalFile starts one from journal_worker.js, and each write sends it a message and waits for the answer. The store's lock
// serializes the writes. Reading the file at Open needs no worker.

//go:embed journal_worker.js
var workerSource string

// minJournalAge is how old a journal's file must be before it is used. A browser syncs a file's contents, but not its directory
// entry, so a power cut may lose a new file. Operating systems write such data back within about half a minute.
var minJournalAge = time.Minute

// workerTimeout is how long the worker may take to answer. A timeout is needed, because no event fires when the browser
// terminates a worker.
var workerTimeout = 10 * time.Second

var errNoWorker = errors.New("the worker of the write-ahead file has failed")

// journalFile is a file in the origin's private file system, and the worker that writes it. One request runs at a time.
type journalFile struct {
	worker  js.Value
	answers chan answer // capacity 1: an answer, or the failure of the worker
	stop    func()      // removes the listeners
	timeout *time.Timer

	request js.Value // the message of write, reused: [bytes, offset, sync]
	entry   reusedArray
}

// answer is the worker's reply. After opening, number is the age of the file in milliseconds.
type answer struct {
	number float64
	err    error
}

func journalName(store string) string {
	return "martinelli-journal-" + js.Global().Call("encodeURIComponent", store).String()
}

// loadJournalFile returns the contents of the file. That needs no worker.
func loadJournalFile(ctx context.Context, store string) (file []byte, err error) {
	for range 5 { // the previous page's worker may still modify the file once more
		file, err = readFile(ctx, journalName(store))
		if thrown, ok := errors.AsType[*script.Error](err); !ok || thrown.Name != "NotReadableError" {
			break
		}
	}

	return file, err
}

func readFile(ctx context.Context, name string) ([]byte, error) {
	v := js.Global().Get("navigator").Get("storage")
	if !v.Truthy() { // The API was available when the file was written.
		return nil, ErrUnavailable
	}

	for _, step := range []struct {
		method string
		args   []any
	}{{"getDirectory", nil}, {"getFileHandle", []any{name}}, {"getFile", nil}, {"arrayBuffer", nil}} {
		var err error
		v, err = script.Await(ctx, v, step.method, step.args...)
		if err != nil {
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

	f = &journalFile{answers: make(chan answer, 1), request: js.ValueOf([]any{nil, 0, false}), timeout: time.NewTimer(workerTimeout)}
	source := global.Get("Blob").New([]any{workerSource}, map[string]any{"type": "text/javascript"})
	url := global.Get("URL").Call("createObjectURL", source)
	defer global.Get("URL").Call("revokeObjectURL", url)

	if err := script.Try(func() { f.worker = global.Get("Worker").New(url) }); err != nil {
		return nil, 0, err
	}

	f.listen()
	f.worker.Call("postMessage", map[string]any{"name": journalName(store), "size": journalSize})
	a := f.await(ctx)
	if a.err != nil {
		f.close()
		return nil, 0, a.err
	}

	return f, time.Duration(a.number) * time.Millisecond, nil
}

func (f *journalFile) listen() {
	deliver := func(a answer) {
		select {
		case f.answers <- a:
		default:
		}
	}

	stopErrors := script.Listen(f.worker, "error", func(js.Value) { deliver(answer{err: errNoWorker}) })
	stopMessages := script.Listen(f.worker, "message", func(event js.Value) {
		if data := event.Get("data"); data.Type() == js.TypeNumber {
			deliver(answer{number: data.Float()})
		} else {
			deliver(answer{err: script.Thrown(data)})
		}
	})

	f.stop = func() {
		stopErrors()
		stopMessages()
	}
}

func (f *journalFile) write(entry []byte, offset int, sync bool) error {
	f.request.SetIndex(0, f.entry.fill(entry))
	f.request.SetIndex(1, offset)
	f.request.SetIndex(2, sync)

	if err := script.Try(func() { f.worker.Call("postMessage", f.request) }); err != nil {
		return err
	}

	return f.await(context.Background()).err
}

func (f *journalFile) await(ctx context.Context) answer {
	f.timeout.Reset(workerTimeout)
	defer f.timeout.Stop()

	select {
	case a := <-f.answers:
		return a
	case <-f.timeout.C:
		return answer{err: errNoWorker}
	case <-ctx.Done():
		return answer{err: ctx.Err()}
	}
}

func (f *journalFile) close() {
	f.stop()
	f.worker.Call("terminate")
}
