package theatre

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
)

const (
	stored = 20    // guests
	filled = 1_000 // coins of each
)

func guest(i int) Guest { return Guest(fmt.Sprintf("guest-%02d/ä,\\", i)) }

var (
	balcony = Place{Hall: "grand, upper", Seat: 7}
	ticket  = Ticket{1, 2, 3, 255}
)

// Write stores something of each kind. Read expects exactly that.
func Write(ctx context.Context, p grains.Caller) error {
	for i := range stored {
		g := guest(i)
		if err := errors.Join(
			GetPurse(p, g).Fill(ctx, Payment{Coins: filled, For: "a start"}),
			Likes.At(p, g).Add(ctx, "all", Tag(fmt.Sprintf("group-%d", i%3)), "gone"),
			Likes.At(p, g).Remove(ctx, "gone"),
			Guests.On(p).Add(ctx, g),
			Cards.At(p, g).Mutate(ctx, func(c *Card, as *crdt.Minter) (*Card, error) { return c.Visit(as, "Mr "+string(g), "555"), nil }),
			Clicks.At(p, Place{Hall: "small", Seat: int64(i)}).Add(ctx, int64(i)),
		); err != nil {
			return err
		}
	}
	for i := range stored / 2 {
		if err := GetPurse(p, guest(i)).Pay(ctx, guest(i+stored/2), 100, fmt.Sprint("payment ", i)); err != nil {
			return err
		}
	}
	return errors.Join(
		GetPurse(p, guest(0)).Limit(ctx, "day", 500),
		GetSeat(p, balcony).Book(ctx, guest(3), ticket),
		Motto.On(p).Set(ctx, "in vino veritas"),
		Prices.On(p).Set(ctx, "balcony", 4200), Prices.On(p).Set(ctx, "gone", 1), Prices.On(p).Remove(ctx, "gone"),
		Open.On(p).Enable(ctx), Closed.On(p).Enable(ctx), Closed.On(p).Disable(ctx),
		Votes.On(p).Set(ctx, "yes"), Ever.On(p).Add(ctx, "a", "b"),
		Barred.On(p).Add(ctx, guest(1), guest(2)), Barred.On(p).Remove(ctx, guest(2)),
		Programs.On(p).Add(ctx, 10), Programs.On(p).Take(ctx, 3),
		Stock.On(p).Update(ctx, "red", func(n *crdt.CounterStore, as *crdt.Minter) crdt.Change[*crdt.CounterStore] { return n.Add(as, 6) }),
	)
}

// Read says what of Write's is missing or different.
func Read(ctx context.Context, p grains.Caller) error {
	r := reader{}
	var sum int64
	for i := range stored {
		g := guest(i)
		coins, paid, lines := int64(filled+100), int64(0), 2
		if i < stored/2 {
			coins, paid = filled-100, 1
		}
		m := ask(ctx, &r, "money of "+string(g), GetPurse(p, g).Money)
		sum += m.Coins
		r.want("coins of "+string(g), m.Coins, coins)
		r.want("payments of "+string(g), m.Paid, paid)
		n := 0
		for _, err := range GetPurse(p, g).Payments(ctx) {
			r.fail("payments of "+string(g), err)
			n++
		}
		r.want("streamed payments of "+string(g), n, lines)
		r.want("receipts of "+string(g), len(elements(ask(ctx, &r, "receipts", Receipts.At(p, g).All))), paid)
		r.want("spent by "+string(g), ask(ctx, &r, "spent", Spent.At(p, g).Value), 100*paid)
		r.want("likes of "+string(g), elements(ask(ctx, &r, "likes", Likes.At(p, g).All)), []Tag{"all", Tag(fmt.Sprintf("group-%d", i%3))})
		r.want("clicks", ask(ctx, &r, "clicks", Clicks.At(p, Place{Hall: "small", Seat: int64(i)}).Value), i)
		r.fail("card", Cards.At(p, g).Read(ctx, func(c *Card) {
			name, _ := c.Name.Get()
			r.want("card of "+string(g), []any{name, c.Phones.Contains("555"), c.Visits.Value()}, []any{"Mr " + string(g), true, 1})
		}))
	}
	r.want("all coins", sum, stored*filled)
	r.want("limits", ask(ctx, &r, "limits", GetPurse(p, guest(0)).Money).Limits["day"], 500)
	r.want("the seat", ask(ctx, &r, "the seat", GetSeat(p, balcony).By), guest(3))
	r.want("all payments", ask(ctx, &r, "payments", Payments.On(p).Value), stored/2)
	r.want("all guests", len(elements(ask(ctx, &r, "guests", Guests.On(p).All))), stored)
	motto, _, err := Motto.On(p).Value(ctx)
	r.fail("motto", err)
	r.want("motto", motto, "in vino veritas")
	if prices := ask(ctx, &r, "prices", Prices.On(p).All); prices != nil {
		r.want("prices", maps.Collect(prices), map[string]int64{"balcony": 4200})
	}
	r.want("open", ask(ctx, &r, "open", Open.On(p).On), true)
	r.want("closed", ask(ctx, &r, "closed", Closed.On(p).On), false)
	r.want("votes", ask(ctx, &r, "votes", Votes.On(p).Values), []string{"yes"})
	r.want("ever", elements(ask(ctx, &r, "ever", Ever.On(p).All)), []string{"a", "b"})
	r.want("barred", elements(ask(ctx, &r, "barred", Barred.On(p).All)), []Guest{guest(1)})
	r.want("programs", ask(ctx, &r, "programs", Programs.On(p).Count), 7)
	r.fail("stock", Stock.On(p).Read(ctx, func(m *crdt.ORMap[string, *crdt.CounterStore]) {
		n, _ := m.Get("red")
		r.want("stock", n.Value(), 6)
	}))
	r.want("a door", ask(ctx, &r, "a door", func(ctx context.Context) (string, error) { return GetDoor(p, 4).Greet(ctx, "ann", 3) }), "welcome at door 7, ann")
	return errors.Join(append(r.wrong, derived(ctx, p))...)
}

// derived waits until what is computed anew is as it should be.
func derived(ctx context.Context, p grains.Caller) error {
	const within = 20 * time.Second
	look := time.NewTicker(20 * time.Millisecond)
	defer look.Stop()
	for until := time.Now().Add(within); ; {
		counts := map[Tag]int64{}
		view, err := dataflow.On(p, Liked).All(ctx)
		if err == nil {
			for e := range view {
				counts[e.Key] = e.Value
			}
		}
		notable, err2 := Notable.At(p, guest(1)).All(ctx)
		has := elements(notable)
		if err = errors.Join(err, err2); err == nil && counts["all"] == stored && counts["group-0"] == 7 && counts["gone"] == 0 && slices.Equal(has, []Tag{"group-1"}) {
			return nil
		}
		if time.Now().After(until) {
			return fmt.Errorf("derived state is still wrong after %v: %v, notable %q: %w", within, counts, has, err)
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Touch writes everywhere and undoes it as far as Read looks.
func Touch(ctx context.Context, p grains.Caller) error {
	return errors.Join(
		GetPurse(p, "late").Fill(ctx, Payment{Coins: 5}), GetPurse(p, "late").Pay(ctx, "later", 5, "late"), Payments.On(p).Add(ctx, -1),
		Likes.At(p, "late").Add(ctx, "x"), Likes.At(p, "late").Remove(ctx, "x"),
		Guests.On(p).Add(ctx, "late"), Guests.On(p).Remove(ctx, "late"),
		Motto.On(p).Set(ctx, "x"), Motto.On(p).Set(ctx, "in vino veritas"),
		Prices.On(p).Set(ctx, "balcony", 1), Prices.On(p).Set(ctx, "balcony", 4200),
		Open.On(p).Disable(ctx), Open.On(p).Enable(ctx), Closed.On(p).Enable(ctx), Closed.On(p).Disable(ctx),
		Votes.On(p).Set(ctx, "no"), Votes.On(p).Set(ctx, "yes"),
		Barred.On(p).Remove(ctx, guest(1)), Barred.On(p).Add(ctx, guest(1)),
		Programs.On(p).Add(ctx, 2), Programs.On(p).Take(ctx, 2),
		Clicks.At(p, Place{Hall: "small"}).Add(ctx, 1), Clicks.At(p, Place{Hall: "small"}).Add(ctx, -1),
		Stock.On(p).Update(ctx, "red", func(n *crdt.CounterStore, as *crdt.Minter) crdt.Change[*crdt.CounterStore] { return n.Add(as, 1) }),
		Stock.On(p).Update(ctx, "red", func(n *crdt.CounterStore, as *crdt.Minter) crdt.Change[*crdt.CounterStore] { return n.Add(as, -1) }),
	)
}

// reader gathers what is wrong.
type reader struct{ wrong []error }

func (r *reader) fail(what string, err error) {
	if err != nil {
		r.wrong = append(r.wrong, fmt.Errorf("%s: %w", what, err))
	}
}

func (r *reader) want(what string, got, want any) {
	if g, w := fmt.Sprint(got), fmt.Sprint(want); g != w {
		r.wrong = append(r.wrong, fmt.Errorf("%s: %s instead of %s", what, g, w))
	}
}

func ask[T any](ctx context.Context, r *reader, what string, read func(context.Context) (T, error)) T {
	v, err := read(ctx)
	r.fail(what, err)
	return v
}

// elements lists them in order.
func elements[E ~string](all func(func(E) bool)) []E {
	if all == nil {
		return nil
	}
	return slices.SortedFunc(all, func(a, b E) int { return strings.Compare(string(a), string(b)) })
}
