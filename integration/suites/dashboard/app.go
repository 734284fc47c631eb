// Package dashboard is an application for the tests of the dashboard. It has one of each thing that the dashboard shows.
package dashboard

import (
	"context"
	"errors"
	"iter"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Ticket is a row with a nested struct, a pointer and a slice.
type Ticket struct {
	Title string
	Cost  Cost
	Due   *time.Time
	Tags  []string
}

// Cost is a struct within a struct.
type Cost struct{ Cents int64 }

// Plan and Priority have constants.
type (
	Plan     string
	Priority int32
)

// The plans.
const (
	Free     Plan = "free"
	Business Plan = "business"
)

// The priorities.
const (
	Normal Priority = iota
	Urgent
)

// Contact is what support searches for. Referrer is the id of another customer.
type Contact struct {
	Email    string
	Name     string
	Plan     Plan
	Referrer string
	Phones   map[string]string
}

// The data by which support finds a customer. The keys are the ids of customers.
var (
	Contacts   = variable.By[string](variable.Register[Contact]("contacts"))
	Priorities = variable.By[string](variable.Register[Priority]("priorities"))
)

// Subscription has a contact in a state.
//
//grain:kind helpdesk.Subscription
type Subscription interface {
	grains.Keyed[string]
	Open(ctx context.Context, contact Contact, priority Priority) error
	// Charge always fails.
	//grain:durable
	Charge(ctx context.Context, card string) error
}

type subscription struct {
	grains.Implements[Subscription]
	contact txn.State[Contact]
}

func (s *subscription) Open(ctx context.Context, contact Contact, _ Priority) error {
	return txn.Atomic(ctx, s, func(ctx context.Context) error {
		return s.contact.Update(ctx, func(c *Contact) error {
			*c = contact
			return nil
		})
	})
}

func (s *subscription) Charge(_ context.Context, card string) error {
	return errors.New("the bank has declined " + card)
}

// The data. The keys of Tickets and Mottos are principals.
var (
	Tickets     = variable.By[string](variable.Map[string, Ticket]("tickets"))
	Mottos      = variable.By[string](variable.Register[string]("mottos"))
	Labels      = variable.Set[string]("labels")
	Long        = flow.Filter("long", flow.From(Labels), func(label string) bool { return len(label) > 3 })
	ByLength    = flow.OrderBy("by-length", flow.From(Labels), func(label string) int64 { return int64(len(label)) }, strings.Compare)
	Attachments = files.Of("attachments", files.Limits{Size: 1 << 20})
)

// Customer has both sorts of state, and each sort of method.
//
//grain:kind helpdesk.Customer
type Customer interface {
	grains.Keyed[string]
	Credit(ctx context.Context, cents int64) (int64, error)
	Rename(ctx context.Context, name string) error
	//grain:readonly
	Name(ctx context.Context) (string, error)
	Count(ctx context.Context, upTo int32) iter.Seq2[int32, error]
	Panic(ctx context.Context) error
	// Names yields the name, and then waits for ever.
	Names(ctx context.Context) iter.Seq2[string, error]
	//grain:oneway
	Nickname(ctx context.Context, name string) error
	//grain:reminder
	Remind(ctx context.Context, t grains.Tick) error
	//grain:durable
	//grain:tries 1
	Mail(ctx context.Context) error
}

type customer struct {
	grains.Implements[Customer]
	balance txn.State[int64]
	name    grains.State[string]
}

func (c *customer) Credit(ctx context.Context, cents int64) (sum int64, err error) {
	if cents < 0 {
		return 0, errors.New("a credit must be positive")
	}

	err = txn.Atomic(ctx, c, func(ctx context.Context) error {
		return c.balance.Update(ctx, func(b *int64) error {
			*b += cents
			sum = *b
			return nil
		})
	})

	return sum, err
}

// Stubborn is a name for which Rename hangs for two minutes, whatever its context says.
const Stubborn = "stubborn"

func (c *customer) Rename(ctx context.Context, name string) error {
	if name == Stubborn {
		time.Sleep(2 * time.Minute)
	}
	c.name.Value = name
	return c.name.Save(ctx)
}

func (c *customer) Name(context.Context) (string, error) { return c.name.Value, nil }

func (c *customer) Count(_ context.Context, upTo int32) iter.Seq2[int32, error] {
	return func(yield func(int32, error) bool) {
		for i := int32(1); i <= upTo; i++ {
			if !yield(i, nil) {
				return
			}
		}
	}
}

func (c *customer) Names(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if yield(c.name.Value, nil) {
			<-ctx.Done()
			yield("", ctx.Err())
		}
	}
}

func (c *customer) Nickname(ctx context.Context, name string) error { return c.Rename(ctx, name) }

func (c *customer) Panic(context.Context) error { panic("the printer is on fire") }

func (c *customer) Remind(context.Context, grains.Tick) error { return nil }

// Mail fails for a customer without a name.
func (c *customer) Mail(context.Context) error {
	if c.name.Value == "" {
		return errors.New("the customer has no name")
	}
	return nil
}

// Payout is the data of a run of Refund.
type Payout struct{ Account string }

// Confirmed is what Refund waits for.
var Confirmed = txn.Signal[bool]("confirmed")

// Refund pauses if it has no account.
var Refund = txn.Saga("refund", txn.Call(pay, nil).Retry(1, time.Second).PauseOnFailure(), txn.Await(Confirmed, confirm, nil))

func pay(_ context.Context, _ grains.Caller, p *Payout) error {
	if p.Account == "" {
		return errors.New("the account is missing")
	}
	return nil
}

func confirm(context.Context, grains.Caller, *Payout, bool) error { return nil }

// Draft is the data of a run of Review.
type Draft struct{ IsApproved bool }

// The signals of Review.
var (
	Judged    = txn.Signal[bool]("judged")
	Published = txn.Signal[bool]("published")
)

// Review awaits one signal in a loop, and another after it.
var Review = txn.Saga("review",
	txn.Await(Judged, judge, nil).BackTo("judged", func(d *Draft) bool { return !d.IsApproved }), txn.Await(Published, judge, nil))

func judge(_ context.Context, _ grains.Caller, d *Draft, isApproved bool) error {
	d.IsApproved = isApproved
	return nil
}

// Rules has none for Customer.Rename, or for writing Mottos.
func Rules() []rules.Rule {
	return []rules.Rule{
		rules.Call(GetCustomer, Customer.Credit, rules.Owner),
		rules.Call(GetCustomer, Customer.Name, rules.Owner),
		rules.Call(GetCustomer, Customer.Panic, rules.Owner),
		rules.Read(Tickets, rules.Owner),
		rules.Write(Tickets, rules.Owner),
	}
}
