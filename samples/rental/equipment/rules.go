package equipment

import (
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/crdt/flow"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/samples/rental/org"
)

const (
	maxKeyLength = 200
	maxCost      = 1_000_000 // in cents
)

// Rules returns the permissions of members. The server denies everything else.
func Rules() []rules.Rule {
	member := org.Has(org.Admin, org.Staff)
	admin := org.Has(org.Admin)
	return []rules.Rule{
		rules.Read(Items, member),
		rules.Read(Bookings, member),
		rules.Prefix(Bookings, ownRange),
		rules.Call(GetDesk, Desk.Save, admin),
		rules.Call(GetDesk, Desk.Book, member),
		rules.Call(GetDesk, Desk.Cancel, member),
		rules.Read(Defects, member),
		rules.Put(Defects, member, validDefect),
		rules.Delete(Defects, member),
		rules.Group(Damage, member),
		rules.Read(Album, member),
		rules.Put(Album, member, ownEntry),
		rules.Read(Photos, member),
		rules.Write(Photos, ownPhoto),
	}
}

// ownRange requires the slash, or the prefix "acme" would also match the keys of "acme2".
func ownRange(ctx context.Context, r rules.Request[string]) (bool, error) {
	isMember, err := org.Has(org.Admin, org.Staff)(ctx, r)
	return isMember && strings.Contains(r.Key, "/"), err
}

func validDefect(_ context.Context, _ rules.Request[string], d flow.Entry[string, int32]) (bool, error) {
	return len(d.Key) <= maxKeyLength && d.Value >= 0 && d.Value <= maxCost, nil
}

func ownEntry(_ context.Context, r rules.Request[string], e flow.Entry[string, string]) (bool, error) {
	return strings.HasPrefix(e.Key, r.Key+"/"+r.Principal+"/") && len(e.Key) <= maxKeyLength && org.IsID(e.Value), nil
}

func ownPhoto(ctx context.Context, r rules.Request[string]) (bool, error) {
	isMember, err := org.Has(org.Admin, org.Staff)(ctx, r)
	_, rest, _ := strings.Cut(r.Key, "/")
	return isMember && strings.HasPrefix(rest, r.Principal+"/"), err
}
