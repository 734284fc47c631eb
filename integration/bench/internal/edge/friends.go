package edge

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/integration/bench/internal/edge/things"
	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/integration/internal/stats"
)

// This file has the part friends, which measures what signatures add to a change that goes directly from one offline device
// to another. Friends are devices of different principals that share a variable.

type friendsPlan struct {
	rounds int
	writes int // in each round, of each pair
}

// pair is two nodes with directories, which are connected by TLS and have lost their silos.
type pair struct {
	writer, reader *edge.Node
	key            int64 // of their set
	made           int
	written, shown latencies
}

// friends lets two pairs take turns. Two devices of one principal, without Config.Friends, exchange unsigned changes. Two friends
// sign and check each change. The next write begins when the other node shows the last, so no signature is shared or put off.
func (b *bench) friends(ctx context.Context) (err error) {
	unsigned, signed := &pair{key: 0}, &pair{key: 1}
	defer func() { err = errors.Join(err, unsigned.close(), signed.close()) }()

	if err := errors.Join(b.join(ctx, unsigned, "ada", "ada"), b.join(ctx, signed, "alice", "bob")); err != nil {
		return err
	}

	p := b.plan.friends
	for round := range p.rounds {
		b.Say("round %d of %d", round+1, p.rounds)
		if err := errors.Join(unsigned.round(ctx, p.writes), signed.round(ctx, p.writes)); err != nil {
			return err
		}
	}

	s := b.Section("an Add on one of two devices that are offline", latencyColumns, "Ratios are the medians of the rounds' ratios of medians.")
	s.Rows = []report.Row{
		unsigned.written.row("unsigned, until it returns"), signed.written.row("signed, until it returns"),
		unsigned.shown.row("unsigned, until the other shows it"), signed.shown.row("signed, until the other shows it"),
	}

	b.AtMost("a signed ÷ an unsigned change, until it returns", stats.Ratio(signed.written.medians, unsigned.written.medians), 2)
	b.AtMost("a signed ÷ an unsigned change, until the other device shows it", stats.Ratio(signed.shown.medians, unsigned.shown.medians), 2)
	return nil
}

// join opens the nodes of a pair.
func (b *bench) join(ctx context.Context, p *pair, writer, reader string) (err error) {
	var networks []*network
	open := func(user string, peers ...string) (*edge.Node, error) {
		net, err := newNetwork(b.silos.roots)
		if err != nil {
			return nil, err
		}

		networks = append(networks, net)
		c := deviceConfig(user, b.silos.url(0), net.dial)
		keep := (*edge.Node).Hold
		c.Dir = filepath.Join(b.Dir, fmt.Sprint(user, len(peers)))
		c.Listen = "127.0.0.1:0"
		c.Peers = peers

		if writer != reader {
			c.Friends = friends.Enable(friends.Config{})
			keep = (*edge.Node).Share
		}

		n, err := edge.Open(ctx, c)
		if err != nil {
			return nil, err
		}

		return n, keep(n, ctx, things.Sets.At(n, p.key))
	}

	p.writer, err = open(writer)
	if err != nil {
		return err
	}

	p.reader, err = open(reader, p.writer.Addr())
	if err != nil {
		return err
	}

	return errors.Join(p.await(ctx), networks[0].takeOffline(ctx, p.writer), networks[1].takeOffline(ctx, p.reader))
}

// await returns when the reader is connected, and has all changes.
func (p *pair) await(ctx context.Context) error {
	for s := range p.reader.Watch(ctx) {
		if s.Peers == 1 && s.Pending == p.made {
			break
		}
	}

	return ctx.Err()
}

func (p *pair) round(ctx context.Context, writes int) error {
	var written, shown []float64
	for _, fresh := range elements(p.made, p.made+writes) {
		began := time.Now()
		if err := things.Sets.At(p.writer, p.key).Add(ctx, fresh); err != nil {
			return err
		}

		written = append(written, float64(time.Since(began)))
		p.made = p.made + 1
		if err := p.await(ctx); err != nil {
			return err
		}
		if has, err := things.Sets.At(p.reader, p.key).Contains(ctx, fresh); !has {
			return errors.Join(errors.New("the other device does not show a change that it has"), err)
		}

		shown = append(shown, float64(time.Since(began)))
	}

	p.written.add(written)
	p.shown.add(shown)
	return nil
}

func (p *pair) close() (err error) {
	for _, n := range []*edge.Node{p.writer, p.reader} {
		if n != nil {
			err = errors.Join(err, n.Close())
		}
	}

	return err
}
