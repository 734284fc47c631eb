package host

import "github.com/martinelli-go/martinelli/grains/state"

// InLedger returns the ledger as a provider, wherever the states of a kind are.
func (p *Providers) InLedger() state.Provider { return p.ledger }

// IsOutside reports whether the cluster has recorded that a provider has states of a kind.
func (p *Providers) IsOutside(kind string) bool {
	_, location, _ := p.Ledger.Get(locationKeys(kind)[0])
	return len(location) > 0 && string(location) != inLedger
}

// Outside returns the providers, except the ledger, that a Config.States has for a kind.
func Outside(configured state.Provider, kind string) (all []state.Provider) {
	from, to := Ends(configured, kind)
	for _, p := range []state.Provider{from, to} {
		if p != nil && p != state.Ledger {
			all = append(all, p)
		}
	}

	return all
}
