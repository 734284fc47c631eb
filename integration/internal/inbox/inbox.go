// Package inbox is an application whose grains receive events. A test or a benchmark says what they do with them.
package inbox

import (
	"context"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/txn"
)

// A test opens an Office, which is a set of callbacks, and uses keys that begin with the office's name. The grains look
// their callbacks up by that prefix, so tests in one process do not disturb each other.

//go:generate go tool grainc .

var (
	// Notes go to the Inbox of their key.
	Notes = stream.By[string](stream.Of[string]("notes"))
	// Jobs go to the Worker of their key, which has limits of its own.
	Jobs = stream.By[string](stream.Of[string]("jobs"))
	// Tips go to those who follow them.
	Tips = stream.By[string](stream.Of[string]("tips"))
	// News has no keys.
	News = stream.Of[string]("news")
)

// Office is the behaviour of the grains whose keys begin with its name and a slash. Its functions may be nil.
type Office struct {
	Name     string
	Activate func(key string) error
	Receive  func(ctx context.Context, key, text string) error
	Expired  func(key string) error
}

var offices sync.Map

// Open makes an office known to the grains of this process, until the function that it returns is called.
func (o *Office) Open() (close func()) {
	offices.Store(o.Name, o)
	return func() { offices.Delete(o.Name) }
}

// Key returns a key of the office.
func (o *Office) Key(name string) string { return o.Name + "/" + name }

func officeOf(key string) *Office {
	name, _, _ := strings.Cut(key, "/")
	if o, ok := offices.Load(name); ok {
		return o.(*Office)
	}
	return &Office{}
}

func receive(ctx context.Context, key, text string) error {
	if o := officeOf(key); o.Receive != nil {
		return o.Receive(ctx, key, text)
	}
	return nil
}

// Inbox receives Notes.
type Inbox interface {
	grains.Keyed[string]
	// Send publishes a note of that many bytes under the grain's key.
	Send(ctx context.Context, bytes int, inBlock bool) error
	// Follow subscribes to the Tips of the grain's key, and then publishes one, unless that is empty.
	Follow(ctx context.Context, after uint64, tip string) error
}

type inbox struct{ grains.Implements[Inbox] }

func (i *inbox) OnActivate(context.Context) error {
	if o := officeOf(i.Key()); o.Activate != nil {
		return o.Activate(i.Key())
	}
	return nil
}

//grain:subscribe Notes
func (i *inbox) OnNote(ctx context.Context, text string, _ stream.Position) error {
	return receive(ctx, i.Key(), text)
}

func (i *inbox) Send(ctx context.Context, bytes int, inBlock bool) error {
	publish := func(ctx context.Context) error { return Notes.At(i, i.Key()).Publish(ctx, strings.Repeat("x", bytes)) }
	if inBlock {
		return txn.Atomic(ctx, i, publish)
	}
	return publish(ctx)
}

func (i *inbox) Follow(ctx context.Context, after uint64, tip string) error {
	tips := Tips.At(i, i.Key())
	if o := officeOf(i.Key()); o.Expired != nil {
		tips = tips.OnExpired(func(context.Context, stream.Position) error { return o.Expired(i.Key()) })
	}

	if _, err := stream.Subscribe(i, tips, stream.Position(after), i.onTip); err != nil || tip == "" {
		return err
	}

	return tips.Publish(ctx, tip)
}

func (i *inbox) onTip(ctx context.Context, text string, _ stream.Position) error {
	return receive(ctx, i.Key(), text)
}

// Worker receives Jobs.
type Worker interface {
	grains.Keyed[string]
	Wake(ctx context.Context) error
}

type worker struct{ grains.Implements[Worker] }

func (*worker) Wake(context.Context) error { return nil }

//grain:subscribe Jobs
//grain:timeout 2m
//grain:tries 3
func (w *worker) OnJob(ctx context.Context, text string, _ stream.Position) error {
	return receive(ctx, w.Key(), text)
}
