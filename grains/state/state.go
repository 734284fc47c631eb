package state

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"

	"github.com/martinelli-go/martinelli/grains"
)

// Provider keeps the values of fields. Its methods are called from many goroutines, for one grain by one of them.
type Provider interface {
	// Load returns the records of a grain's fields, in their order, and makes them the owner's: a Save of one by an
	// owner with a smaller token fails from then on, even if it has begun before. If the provider knows of an owner
	// with a greater token, Load fails with ErrFenced. An owner first loads all fields that its build knows.
	// The versions may be others than those that Save has returned.
	//
	// A Save of these fields that has failed before must have no effect afterwards, whatever its token. Its request may still be
	// on its way, and would bring back a value that the grain has cleared. statetest.RunLate tests that.
	Load(ctx context.Context, by Owner, fields []Field) ([]Record, error)
	// Save replaces the record of a field, and returns its new version. It returns when the record is as durable as
	// the provider promises. A Record without a Value removes what is there; the version is then "".
	//
	// The record's Version is the one that the grain knows, "" for none. If there is another, Save changes nothing and
	// fails with ErrChanged. It fails with ErrFenced if the grain has an owner with a greater token. After any other
	// error the record may be there or not: the silo loads it again before it saves the next one.
	Save(ctx context.Context, by Owner, f Field, r Record) (version string, err error)
}

// Lister is a [Provider] that can tell what it keeps. Silos need that to finish a migration or a [Move].
//
// At a provider that is no Lister, a migration converts a value only when it is saved, and never converts the older events of a
// journal. The build must then keep the migration.
type Lister interface {
	Provider
	// List yields each field of a kind's grains that has a value from before the call until its end. It may yield others
	// too, in any order, and some more than once. It should yield those that were loaded and have no value: silos load
	// them again, which fences their earlier owners. An error is the last thing that it yields.
	List(ctx context.Context, kind string) iter.Seq2[Entry, error]
}

// Fencer is a [Lister] that can fence by slots, so that it needs no record of a field without a value: see [Owner.Forget].
// A provider that wraps one should pass Fence on. Otherwise such records stay.
type Fencer interface {
	Lister
	// Fence takes slots of a kind away from owners that have loaded there with smaller tokens. Afterwards such an owner
	// cannot save a field that a later List leaves out. tokens has the new fencing token of each slot.
	Fence(ctx context.Context, kind string, tokens map[int]uint64) error
}

// Pinger is a [Provider] that can tell whether its storage works. Each silo asks it every five seconds. One silo also
// saves a record of the kind "martinelli.stamps" every fifteen, to notice a storage that was restored from an older backup.
type Pinger interface {
	Provider
	// Ping makes one round trip to the storage, and changes nothing there. It returns when ctx ends.
	Ping(ctx context.Context) error
}

// Entry names a field of one grain.
type Entry struct {
	Grain grains.ID
	Field uint32 // its number
}

// Owner is the activation of a grain that loads and saves.
type Owner struct {
	Grain grains.ID
	// Slot is the part of the key space that the grain is in, from 0 on. All grains of a kind in one slot have the same
	// token, so a provider may note it for the slot.
	Slot int
	// Token is the fencing token. It grows whenever the slot gets another silo, or its silo starts again.
	Token uint64
	// Silos is how many the cluster has. A provider may keep states for a cluster of one.
	Silos int
	// Forget lets a [Fencer] remove the records of fields without a value. It is false while a silo runs a release that needs
	// those for its fencing, and for all other providers.
	Forget bool
}

// Field is one field of a grain.
type Field struct {
	// Number identifies the field within its kind. It stays when the field is renamed.
	Number uint32
	// Name is for people.
	Name string
}

// Record is what is stored of a field.
type Record struct {
	// Version names the value among all that the field ever had; "" where there is none.
	Version string
	// Value is an encoding that only this framework reads: nil where there is none, and never nil else.
	Value []byte
}

// Errors of providers, for errors.Is.
var (
	// ErrFenced: the grain has another owner.
	ErrFenced = errors.New("the grain has another owner")
	// ErrChanged: somebody else has changed the record.
	ErrChanged = errors.New("the stored state was changed by somebody else")
)

// ByKind returns a provider that keeps the states of a kind, "shop.Cart" for example, where the map says, and all others
// at the provider of the name "". A kind without a provider cannot be activated.
func ByKind(all map[string]Provider) Provider { return byKind(all) }

type byKind map[string]Provider

// ProviderOf returns the provider of a kind, nil if there is none. Silos call it.
func (b byKind) ProviderOf(kind string) Provider {
	if p := b[kind]; p != nil {
		return p
	}
	return b[""]
}

// Providers yields those of all kinds. Silos call it.
func (b byKind) Providers() iter.Seq[Provider] { return maps.Values(b) }

func (b byKind) of(by Owner) (Provider, error) {
	if p := b.ProviderOf(by.Grain.Kind()); p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("state.ByKind names no provider for %s, and none for \"\"", by.Grain.Kind())
}

func (b byKind) Load(ctx context.Context, by Owner, fields []Field) ([]Record, error) {
	p, err := b.of(by)
	if err != nil {
		return nil, err
	}
	return p.Load(ctx, by, fields)
}

func (b byKind) Save(ctx context.Context, by Owner, f Field, r Record) (string, error) {
	p, err := b.of(by)
	if err != nil {
		return "", err
	}
	return p.Save(ctx, by, f, r)
}
