package silo

import (
	"context"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/internal/guard"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file merges Config.Rules into the hooks Authorize and AuthorizeRead, so that the components of a silo only have to call
// the hooks. startServer calls compileRules once, and newRun calls installGuard for each incarnation.

// compileRules validates the rules and the hook settings, and returns the compiled rules, which are nil if there are no rules.
func (c Config) compileRules(kinds map[string]wire.Kind) (compiled *rules.Book, err error) {
	if c.AuthorizeEvents && c.AuthorizeRead == nil {
		return nil, &ConfigError{"AuthorizeEvents", "is set without AuthorizeRead, which it would ask. Set that too"}
	}
	if c.AuthorizeRanges && c.AuthorizeRead == nil {
		return nil, &ConfigError{"AuthorizeRanges", "is set without AuthorizeRead, which it would ask. Set that too"}
	}

	if c.Rules != nil {
		compiled, err = rules.NewBook(c.Rules, kinds)
		if err != nil {
			return nil, &ConfigError{"Rules", err.Error()}
		}
	}

	// AuthorizeRead sees the events of a stream only with AuthorizeEvents. Warn about the streams that have no rule of their own
	// either.
	var streams []string
	for name, k := range kinds {
		// Leaves reports whether a kind has no rule of its own, and falls under rules.Others.
		if k.Events() != nil && (compiled == nil || compiled.Leaves(name)) {
			streams = append(streams, name)
		}
	}

	slices.Sort(streams)
	if len(streams) > 0 && !c.AuthorizeEvents && (c.Authorize != nil || c.AuthorizeRead != nil) {
		c.Logger.Warn("Config.AuthorizeRead is not asked about events: a client may read all of them, "+
			"unless Config.Authorize refuses the method Events. Set Config.AuthorizeEvents, or give each stream a rule in Config.Rules", "streams", streams)
	}

	return compiled, nil
}

var errStarting = fmt.Errorf("this silo is starting. Try again: %w", wire.ErrNotExecuted)

// installGuard replaces the hooks in the incarnation's Config with hooks that also check the rules. It also lets rules and hooks
// read variables.
//
// The membership and the variables do not exist yet. The closures find them in s later, and refuse until the silo serves.
func (s *run) installGuard() {
	g := &guard.Guard{
		Rules: s.silo.rules, WriteHook: s.config.Authorize, ReadHook: s.config.AuthorizeRead, Events: s.config.AuthorizeEvents,
		Ranges: s.config.AuthorizeRanges, Engine: &s.silo.entryPoint, Kinds: s.silo.kinds, Life: s.life.Context(),
		ReadAt: func(ctx context.Context, id wire.ID, after uint64, use func(wire.Object)) (uint64, error) {
			if !s.membership.IsServing() {
				return 0, errStarting
			}
			return s.variables.ReadAt(ctx, id, after, use)
		},
		HighestLevel: func(id wire.ID) wire.Level {
			if !s.membership.IsServing() {
				return wire.All
			}
			return s.variables.HighestLevel(id)
		},
		CatchUp: s.catchUp, Activity: s.silo.activity,
	}

	s.config.Authorize, s.config.AuthorizeRead = g.Hooks()
	if friends := s.config.Friends; friends != nil && friends.Grant != nil {
		guarded := *friends
		guarded.Grant = func(ctx context.Context, sharing Sharing) (bool, error) {
			return g.Grant(ctx, sharing.Principal, func(ctx context.Context) (bool, error) { return friends.Grant(ctx, sharing) })
		}
		s.config.Friends = &guarded
	}
}

// catchUp waits until this silo has applied everything that is committed now, and returns that position in the ledger.
func (s *run) catchUp(ctx context.Context) (uint64, error) {
	if !s.membership.IsServing() {
		return 0, errStarting
	}

	pos, err := s.hosts.Blocks.Position(ctx, 0) // the transaction coordinator asks the leader of ledger 0
	if err != nil {
		return 0, err
	}

	return pos, s.ledgers.LedgerLog.WaitApplied(ctx, pos)
}
