// Package club uses every feature that stores something. Its two builds differ only in person.go.
package club

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// The tests of package pairs give a name to one feature with Write, let something happen to the cluster, and compare Show
// with their model. Member has the features that are kept in the ledger, and Cart those at a provider.

//go:generate go tool grainc .

// How long values last, a reminder takes, and a run waits.
const Lasts, Pause, Wait = 10 * time.Minute, 6 * time.Minute, 12 * time.Minute

var (
	// Tags has the names that a person has had.
	Tags = variable.By[string](variable.Set[string]("tags"))
	// Letters are for the Member with their key.
	Letters = stream.By[string](stream.Of[string]("letters"))
	// Arrivals have a migration.
	Arrivals = stream.By[string](stream.Of[Person]("arrivals"))
	// Listed has the index of each person.
	Listed = flow.OrderBy("listed", MemberListedIndex, func(r MemberListedRow) string { return r.Key }, func(_, _ MemberListedRow) int { return 0 })
	// Farewell asks for a signal that Joining does not await.
	Farewell = txn.Saga("farewell", txn.Await(Goodbye, part, nil))
	// Goodbye is that signal.
	Goodbye = txn.Signal[Person]("goodbye")
)

// Member has its states in the ledger.
type Member interface {
	grains.Keyed[string]
	// Write gives a name to one feature.
	Write(ctx context.Context, feature, name string) error
	// Show returns what each field has, and leaves out those without a value.
	Show(ctx context.Context) (map[string]string, error)
	Welcome(ctx context.Context, name string) error
	Delete(ctx context.Context) error
	Touch(ctx context.Context) error
	//grain:reminder
	Ring(ctx context.Context, t grains.Tick) error
}

// Diary is the names in a journal.
type Diary struct{ Names []string }

// Fold adds one.
func (d Diary) Fold(p Person) Diary { return Diary{append(slices.Clip(d.Names), nameOf(p))} }

type member struct {
	grains.Implements[Member]
	profile, listed txn.State[Person]
	code            txn.State[Person] //grain:expire 10m
	diary           grains.Journal[Diary, Person]
	letter          grains.State[string]
	rung, welcomed  txn.State[string]
}

func set[T any](ctx context.Context, m *member, s *txn.State[T], to T) error {
	return txn.Atomic(ctx, m, func(ctx context.Context) error {
		return s.Update(ctx, func(v *T) error {
			*v = to
			return nil
		})
	})
}

func (m *member) Write(ctx context.Context, feature, name string) error {
	switch feature {
	case "profile":
		return set(ctx, m, &m.profile, named(name))
	case "listed":
		return set(ctx, m, &m.listed, named(name))
	case "code":
		return set(ctx, m, &m.code, named(name))
	case "diary":
		return m.diary.Append(ctx, named(name))
	case "tags":
		return Tags.At(m, m.Key()).Add(variable.WithLevel(ctx, variable.All), name)
	case "welcomed":
		return Joining.At(m, m.Key()).Start(ctx, named(name))
	case "rung":
		return errors.Join(txn.Atomic(ctx, m, m.rung.Delete), SetMemberRing(ctx, m, grains.In(Pause)))
	}

	return fmt.Errorf("there is no feature %q", feature)
}

func (m *member) Show(ctx context.Context) (map[string]string, error) {
	all := map[string]string{"diary": strings.Join(m.diary.State().Names, ","), "letter": m.letter.Value}
	err := txn.Atomic(ctx, m, func(ctx context.Context) (err error) {
		for field, s := range map[string]*txn.State[Person]{"profile": &m.profile, "listed": &m.listed, "code": &m.code} {
			p, wrong := s.Read(ctx)
			all[field], err = nameOf(p), errors.Join(err, wrong)
		}

		for field, s := range map[string]*txn.State[string]{"rung": &m.rung, "welcomed": &m.welcomed} {
			text, wrong := s.Read(ctx)
			all[field], err = text, errors.Join(err, wrong)
		}

		return err
	})

	tags, unread := Tags.At(m, m.Key()).All(ctx)
	if unread == nil {
		all["tags"] = strings.Join(slices.Sorted(tags), ",")
	}

	page, unlisted := dataflow.In(m, Listed, m.Key()).Page(ctx, "", 2)
	for _, row := range page.Items {
		all["index"] += fmt.Sprint(row.Since)
	}

	return all, errors.Join(err, unread, unlisted)
}

func (m *member) Welcome(ctx context.Context, name string) error {
	return set(ctx, m, &m.welcomed, name)
}

func (m *member) Delete(ctx context.Context) error {
	err := errors.Join(m.diary.Delete(ctx), m.letter.Clear(ctx), ClearMemberRing(ctx, m))
	for _, remove := range []func(context.Context) error{m.profile.Delete, m.listed.Delete, m.code.Delete, m.rung.Delete} {
		err = errors.Join(err, txn.Atomic(ctx, m, remove))
	}
	return err
}

func (*member) Touch(context.Context) error { return nil }

func (m *member) Ring(ctx context.Context, _ grains.Tick) error { return set(ctx, m, &m.rung, "yes") }

//grain:subscribe Letters
func (m *member) OnLetter(ctx context.Context, name string, _ stream.Position) error {
	m.letter.Value = name
	return m.letter.Save(ctx)
}

func apply(context.Context, grains.Caller, *Person) error { return nil }

func part(context.Context, grains.Caller, *Person, Person) error { return nil }

func welcome(ctx context.Context, c grains.Caller, p *Person) error {
	return GetMember(c, txn.TryOf(ctx).Run).Welcome(ctx, nameOf(*p))
}

// Cart has its states at a provider.
type Cart interface {
	grains.Keyed[string]
	Write(ctx context.Context, feature, name string) error
	Show(ctx context.Context) (map[string]string, error)
	Delete(ctx context.Context) error
}

type cart struct {
	grains.Implements[Cart]
	item  grains.State[Person]
	login grains.State[Person] //grain:expire 10m
	user  string               // made of login
}

func (c *cart) OnActivate(context.Context) error {
	c.user = nameOf(c.login.Value)
	return nil
}

func (c *cart) Write(ctx context.Context, feature, name string) error {
	if feature == "item" {
		c.item.Value = named(name)
		return c.item.Save(ctx)
	}

	c.login.Value = named(name)
	c.user = name
	return c.login.Save(ctx)
}

func (c *cart) Show(context.Context) (map[string]string, error) {
	return map[string]string{"item": nameOf(c.item.Value), "login": c.user}, nil
}

func (c *cart) Delete(ctx context.Context) error {
	c.user = ""
	return errors.Join(c.item.Clear(ctx), c.login.Clear(ctx))
}
