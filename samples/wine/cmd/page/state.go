//go:build js

package main

import (
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/samples/wine/internal/shopper"
)

// stateToJS converts a state to the types that package js can pass to JavaScript.
func stateToJS(s shopper.State) map[string]any {
	d := map[string]any{
		"offline": errorToJS(s.Offline), "storage": errorToJS(s.Storage), "peers": s.Peers, "pending": s.Pending, "complete": s.Complete,
		"favorites": wines(s.Favorites), "recs": wines(s.Recs), "photos": list(s.Photos, photo),
		"friends": list(s.Friends, func(name string) any { return name }),
		"orders": list(s.Orders, func(o wine.Order) any {
			return map[string]any{"id": string(o.ID), "wine": string(o.Wine), "price": int64(o.Price)}
		}),
		"refused": list(s.Refusals, func(r shopper.Refusal) any {
			return map[string]any{"reason": r.Reason, "wines": wines(r.Wines)}
		}),
	}

	if l := s.List; l != nil {
		d["list"] = map[string]any{"name": string(l.ID), "wines": wines(l.Wines), "toasts": l.Toasts}
	}
	if s.Wallet != nil {
		d["balance"] = int64(s.Wallet.Balance)
	}

	return d
}

func photo(p shopper.Photo) any {
	d := map[string]any{"id": string(p.ID), "here": p.Here, "waiting": p.Waiting, "rejected": p.Rejected}
	if v := p.Verdict; v != nil {
		d["verdict"] = map[string]any{"wine": string(v.Wine), "known": v.Known, "permille": v.Permille}
	}
	return d
}

func wines(ids []wine.WineID) []any { return list(ids, func(id wine.WineID) any { return string(id) }) }

func list[E any](all []E, convert func(E) any) []any {
	values := make([]any, len(all))
	for i, e := range all {
		values[i] = convert(e)
	}
	return values
}
