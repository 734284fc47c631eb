// Package simulatedtime is an application whose work takes days and months. Its tests let that time pass.
package simulatedtime

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Day is 24 hours.
const Day = 24 * time.Hour

// Entry says what has happened, and when.
type Entry struct {
	What string
	At   time.Time
}

// Diary notes what happens to it.
//
//grain:kind diary.Diary
type Diary interface {
	grains.Keyed[string]
	// Note adds an entry, a tag and an event of News, in one transaction.
	Note(ctx context.Context, what string) error
	Entries(ctx context.Context) ([]Entry, error)
	//grain:reminder
	Remind(ctx context.Context, t grains.Tick) error
	// Deliver notes each try, and fails until a time.
	//grain:durable
	Deliver(ctx context.Context, from time.Time) error
	// Stay keeps the grain in memory for a while, with a timer that ticks every hour.
	Stay(ctx context.Context, d time.Duration) error
	// Ticks are those of the timers of this activation.
	Ticks(ctx context.Context) (int, error)
}

type diary struct {
	grains.Implements[Diary]
	entries txn.State[[]Entry]
	length  txn.State[int64] //grain:indexed
	ticks   int
}

func (d *diary) Note(ctx context.Context, what string) error {
	return txn.Atomic(ctx, d, func(ctx context.Context) error {
		return errors.Join(
			d.entries.Update(ctx, func(all *[]Entry) error {
				*all = append(*all, Entry{what, time.Now()})
				return nil
			}),
			d.length.Update(ctx, func(n *int64) error {
				*n++
				return nil
			}),
			Tags.At(d, d.Key()).Add(ctx, what),
			News.At(d, d.Key()).Publish(ctx, what))
	})
}

func (d *diary) Entries(ctx context.Context) ([]Entry, error) {
	return txn.AtomicValue(ctx, d, d.entries.Read)
}

func (d *diary) Remind(ctx context.Context, _ grains.Tick) error { return d.Note(ctx, "tick") }

func (d *diary) Deliver(ctx context.Context, from time.Time) error {
	if time.Now().Before(from) {
		return errors.Join(errors.New("nobody is at home"), d.Note(ctx, "failed"))
	}
	return d.Note(ctx, "delivered")
}

func (d *diary) Stay(_ context.Context, length time.Duration) error {
	grains.KeepAlive(d, length)
	_, err := grains.Every(d, time.Hour, func(context.Context) error {
		d.ticks++
		return nil
	})

	return err
}

func (d *diary) Ticks(context.Context) (int, error) { return d.ticks, nil }

// Reader hears the News of the diary with its key.
//
//grain:kind diary.Reader
type Reader interface {
	grains.Keyed[string]
	Heard(ctx context.Context) ([]Entry, error)
}

type reader struct {
	grains.Implements[Reader]
	heard grains.State[[]Entry]
}

//grain:subscribe News
func (r *reader) OnNews(ctx context.Context, what string, _ stream.Position) error {
	r.heard.Value = append(r.heard.Value, Entry{what, time.Now()})
	return r.heard.Save(ctx)
}

func (r *reader) Heard(context.Context) ([]Entry, error) { return r.heard.Value, nil }

var (
	// News has an event for each entry of a diary.
	News = stream.By[string](stream.Of[string]("news"))
	// Tags are the words of each diary's entries.
	Tags = variable.By[string](variable.Set[string]("tags"))
	// Uses counts the diaries that have each tag.
	Uses = flow.CountBy("uses", flow.Each(Tags), func(e flow.Entry[string, string]) string { return e.Value })
	// Written are the diaries that have entries.
	Written = flow.Filter("written", DiaryLengthIndex, func(r DiaryLengthRow) bool { return r.Value > 0 })
)

// Customer is the data of the sagas.
type Customer struct{ Name string }

var (
	// Trial ends after 30 days.
	Trial = txn.Saga("trial", txn.Step(begin, nil), txn.Step(end, nil).After(30*Day))
	// Approved is what a Request waits for.
	Approved = txn.Signal[string]("approved")
	// Request is undone unless it is approved within 72 hours.
	Request = txn.Saga("request", txn.Step(begin, end), txn.Await(Approved, approve, nil).Timeout(3*Day))
)

func begin(ctx context.Context, c grains.Caller, to *Customer) error {
	return GetDiary(c, to.Name).Note(ctx, "begin")
}

func end(ctx context.Context, c grains.Caller, to *Customer) error {
	return GetDiary(c, to.Name).Note(ctx, "end")
}

func approve(ctx context.Context, c grains.Caller, to *Customer, answer string) error {
	return GetDiary(c, to.Name).Note(ctx, answer)
}
