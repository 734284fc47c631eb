package state

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"

	"github.com/martinelli-go/martinelli/grains"
)

// Provider stores the values of grains' fields. Its methods are called from many goroutines, but for each grain from only one of
// them.
type Provider interface {
	// Load returns the records of a grain's fields, in the order of fields, and fences earlier owners: from then on, a Save of one
	// of these fields by an [Owner] with a smaller fencing token fails, even if it began before the Load. If the provider knows of
	// an owner with a greater token, Load fails with ErrFenced. An owner first loads all fields that its build knows. The versions
	// may differ from those that Save has returned.
	//
	// An earlier Save of these fields that returned an error must not take effect after the Load, whatever its token. Its request
	// may still be in flight, and would bring back a value that the grain has cleared. statetest.RunLate tests this.
	Load(ctx context.Context, owner Owner, fields []Field) ([]Record, error)
	// Save replaces the record of a field, and returns its new version. It returns when the record is as durable as the provider
	// promises. A Record without a Value removes the stored record; the version is then "".
	//
	// The record's Version is the version that the grain knows, or "" for none. If the stored version differs, Save changes
	// nothing and fails with ErrChanged. It fails with ErrFenced if the grain has an owner with a greater token. After any other
	// error the record may or may not have been stored: the silo loads it again before the next save.
	Save(ctx context.Context, owner Owner, f Field, r Record) (version string, err error)
}

// Lister is a [Provider] that can list what it stores. Silos need that to finish a migration or a [Move].
//
// With a provider that is not a Lister, a migration converts a value only when it is saved, and never converts the older events
// of a journal. The build must then keep the migration.
type Lister interface {
	Provider
	// List yields each field of a kind's grains that has a value for the whole duration of the call. It may yield other fields
	// too, in any order, and some more than once. It should also yield fields that were loaded and have no value: silos load them
	// again, which fences their earlier owners. It yields nothing after an error.
	List(ctx context.Context, kind string) iter.Seq2[Entry, error]
}

// Fencer is a [Lister] that can fence by slots, so that it needs no record of a field without a value: see [Owner.Forget]. A
// provider that wraps one should forward Fence. Otherwise such records stay.
type Fencer interface {
	Lister
	// Fence revokes, for some slots of a kind, the right to save of the owners that have loaded grains of those slots with
	// smaller tokens. Afterwards such an owner cannot save a field that a later List omits. tokens has the new fencing token of
	// each slot.
	Fence(ctx context.Context, kind string, tokens map[int]uint64) error
}

// Pinger is a [Provider] that can check whether its storage works. Each silo calls Ping every five seconds. One silo also saves a
// record of the kind "martinelli.stamps" every fifteen seconds, to detect a storage that was restored from an older backup.
type Pinger interface {
	Provider
	// Ping makes one round trip to the storage, and changes nothing there. It returns when ctx ends.
	Ping(ctx context.Context) error
}

// Entry names a field of one grain.
type Entry struct {
	Grain grains.ID
	Field uint32 // the field's Number
}

// Owner is the activation of a grain that loads and saves.
type Owner struct {
	Grain grains.ID
	// Slot is the part of the key space that the grain is in, numbered from 0. All grains of a kind in one slot have the same
	// token, so a provider may record the token per slot.
	Slot int
	// Token is the fencing token. It increases whenever the slot moves to another silo, or its silo restarts.
	Token uint64
	// Silos is the number of silos in the cluster. A provider may support only clusters with a single silo.
	Silos int
	// Forget lets a [Fencer] remove the records of fields without a value. It is false while any silo runs a release that needs
	// those records for fencing, and for all providers that are not Fencers.
	Forget bool
}

// Field is one field of a grain.
type Field struct {
	// Number identifies the field within its kind. It does not change when the field is renamed.
	Number uint32
	// Name is the human-readable name of the field.
	Name string
}

// Record is the stored form of a field.
type Record struct {
	// Version identifies the value among all values that the field ever had. It is "" if there is no value.
	Version string
	// Value is an encoding that only this framework reads. It is nil if and only if there is no value.
	Value []byte
}

// Errors of providers, for errors.Is.
var (
	// ErrFenced means that the grain has another owner.
	ErrFenced = errors.New("the grain has another owner")
	// ErrChanged means that another writer has changed the record.
	ErrChanged = errors.New("the stored state was changed by somebody else")
)

// ByKind returns a provider that stores the states of each kind, "shop.Cart" for example, in the provider that the map has for
// it. All other kinds use the provider with the key "". A kind without a provider cannot be activated.
func ByKind(providers map[string]Provider) Provider { return byKind(providers) }

type byKind map[string]Provider

// ProviderOf returns the provider of a kind, nil if there is none. Silos call it.
func (b byKind) ProviderOf(kind string) Provider {
	if p := b[kind]; p != nil {
		return p
	}
	return b[""]
}

// Providers yields the providers of all kinds. Silos call it.
func (b byKind) Providers() iter.Seq[Provider] { return maps.Values(b) }

func (b byKind) providerFor(owner Owner) (Provider, error) {
	if p := b.ProviderOf(owner.Grain.Kind()); p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("state.ByKind names no provider for %s, and none for \"\"", owner.Grain.Kind())
}

func (b byKind) Load(ctx context.Context, owner Owner, fields []Field) ([]Record, error) {
	p, err := b.providerFor(owner)
	if err != nil {
		return nil, err
	}
	return p.Load(ctx, owner, fields)
}

func (b byKind) Save(ctx context.Context, owner Owner, f Field, r Record) (string, error) {
	p, err := b.providerFor(owner)
	if err != nil {
		return "", err
	}
	return p.Save(ctx, owner, f, r)
}
