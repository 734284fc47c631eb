package operations

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file answers the list requests that also ask for values. It reads the values from replicas, without taking a grain's turn.

const (
	// A page accepts no further key once it has maxPageKeys keys or maxPageBytes bytes.
	maxPageKeys, maxPageBytes = 1024, 256 << 10
	// maxKeyBytes bounds the total size of one key's values. Larger values must be fetched with a load request, which reads a
	// journal in parts, but brings a whole variable into memory.
	maxKeyBytes = 8 << 20
	// scanTimeout is how long a silo may take for a page of its variables.
	scanTimeout = 5 * time.Second
)

// scan returns a page of keys with their values. It returns nil if the request does not ask for values, or if only keys can be
// listed.
func (s *Admin) scan(ctx context.Context, l records.List) (*records.Scanned, error) {
	switch {
	case l.Scan == nil:
		return nil, nil
	case l.Variable && l.Scan.Local:
		return s.scanOwnVariables(l)
	case l.Variable:
		return s.scanVariables(ctx, l)
	case l.Scan.Durable && s.Backfill.States.MayBeOutside(l.Kind):
		return nil, s.checkHosted(l.Kind)
	}

	return s.scanLedger(ctx, l)
}

// checkHosted fails if no silo can ask the provider of a kind. A list would then have only the keys that are in the ledger.
func (s *Admin) checkHosted(kind string) error {
	isHere, err := s.hostsKind(kind)
	if isHere || err != nil { // The error names another silo that hosts it.
		return nil
	}

	return permanentError{fmt.Errorf("no running silo hosts %s, so the states at its provider cannot be read", kind)}
}

// scanPage collects the values of sorted keys.
type scanPage struct {
	records.Scanned
	size     int
	lastSize int // the size of the last key's values
}

// startKey makes a key the last one of the page. It reports false if the page is full.
func (p *scanPage) startKey(key string) bool {
	if len(p.Keys) > 0 && string(p.last().Key) == key {
		return true
	}

	if len(p.Keys) >= maxPageKeys || p.size >= maxPageBytes {
		p.More = true
		return false
	}

	p.Keys = append(p.Keys, records.ScannedKey{Key: []byte(key)})
	p.size += len(key)
	p.lastSize = 0

	return true
}

func (p *scanPage) last() *records.ScannedKey { return &p.Keys[len(p.Keys)-1] }

// add gives the last key a copy of a value. If its values become too large, they are all omitted.
func (p *scanPage) add(value []byte) {
	last := p.last()
	p.size += len(value)
	p.lastSize += len(value)

	if p.lastSize > maxKeyBytes {
		*last = records.ScannedKey{Key: last.Key, Omitted: true}
		return
	}

	last.Values = append(last.Values, bytes.Clone(value))
}

func (s *Admin) scanLedger(ctx context.Context, l records.List) (*records.Scanned, error) {
	ledger, err := s.upToDateLedger(ctx, l.Ledger)
	if err != nil {
		return nil, err
	}

	prefix := string(l.Prefix)
	r := commit.OfKind(l.Kind)
	r.From = max(string(l.From), prefix)
	r.Sorted = true

	var page scanPage
	err = ledger.Scan(r, func(w commit.Write) bool {
		key := w.Key.Grain.Key()
		switch {
		case !strings.HasPrefix(key, prefix):
			return false
		case !isListed(l, w):
			return true
		case !page.startKey(key):
			return false
		}

		page.last().Numbers = append(page.last().Numbers, w.Key.State)
		page.add(w.Value)

		return true
	})

	return &page.Scanned, err
}

func (s *Admin) scanOwnVariables(l records.List) (*records.Scanned, error) {
	prefix := string(l.Prefix)

	var page scanPage
	err := s.Hosts.Variables.Scan(l.Kind, max(string(l.From), prefix), func(key string, state []byte) bool {
		if !strings.HasPrefix(key, prefix) || !page.startKey(key) {
			return false
		}

		page.add(state)

		return true
	})

	return &page.Scanned, err
}

// scanVariables asks each silo for its own variables. It returns nil if one of the silos runs a release without scans, or does
// not accept such requests.
func (s *Admin) scanVariables(ctx context.Context, l records.List) (*records.Scanned, error) {
	kind := s.Hosts.Kinds[l.Kind].Variable()
	if kind == nil {
		return nil, nil
	}

	// A replica that is behind may still have a deleted variable. So this silo's ledger decides, below.
	if err := s.Hosts.Leaders.CatchUp(ctx); err != nil {
		return nil, err
	}

	members := s.Self.Views.Current()
	variableSilos := members.Keepers() // the members that store variables
	l.Scan = &records.ScanOptions{Local: true}
	replies := make([]records.Reply, len(variableSilos))
	answered := make([]bool, len(variableSilos))

	scanCtx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()

	var wg sync.WaitGroup
	for i, m := range variableSilos {
		if !m.Alive() {
			continue
		}

		wg.Go(func() {
			reply, err := s.AskSilo(scanCtx, m.ID, records.Request{List: &l})
			replies[i] = reply
			answered[i] = err == nil && reply.Status != link.AdminLater
		})
	}
	wg.Wait()

	var pages []*records.Scanned
	var silent []string // They are down, or their build lacks the kind.
	for i, reply := range replies {
		if answered[i] {
			pages = append(pages, reply.Scanned)
		} else {
			silent = append(silent, variableSilos[i].Addr)
		}
	}

	// Check this first, because the fallback to a list of keys silently omits the silos that are down.
	if len(silent) >= len(members.Replicas(wire.NewID(l.Kind, ""), kind.Replicas)) {
		return nil, permanentError{fmt.Errorf("%s cannot be read on %s, which may have all replicas of some keys", l.Kind, strings.Join(silent, ", "))}
	}
	if slices.Contains(pages, nil) {
		return nil, nil
	}

	merged := mergeReplicas(pages)
	for i, key := range merged.Keys {
		if s.Ledgers.Ledger.IsDeleted(wire.NewID(l.Kind, string(key.Key))) {
			merged.Keys[i] = records.ScannedKey{Key: key.Key}
		}
	}

	return merged, nil
}

// mergeReplicas returns the distinct states of each variable. The result ends where the shortest of the unfinished pages ends.
func mergeReplicas(pages []*records.Scanned) *records.Scanned {
	merged := new(records.Scanned)

	var all []records.ScannedKey
	var end []byte
	for _, page := range pages {
		all = append(all, page.Keys...)
		if !page.More {
			continue
		}

		if last := page.Keys[len(page.Keys)-1].Key; !merged.More || bytes.Compare(last, end) < 0 {
			end = last
			merged.More = true
		}
	}

	slices.SortFunc(all, func(a, b records.ScannedKey) int { return bytes.Compare(a.Key, b.Key) })
	for _, key := range all {
		if merged.More && bytes.Compare(key.Key, end) > 0 {
			break
		}

		if len(merged.Keys) == 0 || !bytes.Equal(merged.Keys[len(merged.Keys)-1].Key, key.Key) {
			merged.Keys = append(merged.Keys, key)
			continue
		}

		existing := &merged.Keys[len(merged.Keys)-1]
		existing.Omitted = existing.Omitted || key.Omitted
		for _, state := range key.Values {
			if !slices.ContainsFunc(existing.Values, func(other []byte) bool { return bytes.Equal(other, state) }) {
				existing.Values = append(existing.Values, state)
			}
		}
	}

	return merged
}
