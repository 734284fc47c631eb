package trial

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// This file is the parent's side of a run with real processes. It starts one child for each node, and implements the
// interface nodes by sending them orders. serve.go is the child's side.

// nodeRole is the first argument of a process that is a node. The second is an assignment in JSON.
const nodeRole = "experiment-node"

type assignment struct {
	Setting  Setting
	Index    int
	Contacts []overlay.Peer
	WinesDir string
}

// The orders that a node reads, one a line. It answers each with a line of JSON.
const (
	orderLinks = "links" // an overlay.Report
	orderStart = "start" // a reading
	orderRead  = "read"
)

// processes is the nodes of a run, each in a process of its own, on loopback.
type processes struct {
	began    time.Time
	children []*child.Process
}

func (p *processes) launch(ctx context.Context, s Setting, o Options) error {
	p.began = time.Now()
	peers := make([]overlay.Peer, s.Nodes)
	for index := range peers {
		a := assignment{Setting: s, Index: index}
		if s.Scenario == "wine" {
			a.WinesDir = o.Wines.dir
		}

		for _, c := range s.contacts(index) {
			a.Contacts = append(a.Contacts, peers[c])
		}

		text, err := json.Marshal(a)
		if err != nil {
			return err
		}

		c, err := child.Spawn(ctx, nodeRole, string(text))
		if err != nil {
			return err
		}

		p.children = append(p.children, c)
		if err := json.Unmarshal([]byte(c.Ready), &peers[index]); err != nil {
			return fmt.Errorf("node %d began with %q: the program must call ServeIfNode first", index+1, c.Ready)
		}
	}

	return nil
}

func (p *processes) stop() (err error) {
	for _, c := range slices.Backward(p.children) {
		err = errors.Join(err, c.Stop())
	}
	return err
}

// ask gives all an order before it waits for the first, so that they answer at about the same time.
func ask[T reading | overlay.Report](ctx context.Context, children []*child.Process, order string) ([]T, error) {
	for _, c := range children {
		_ = c.Tell(order) // Hear says why a process has ended
	}

	answers := make([]T, len(children))
	for i, c := range children {
		line, err := c.Hear(ctx, time.Minute)
		if err == nil {
			err = json.Unmarshal([]byte(line), &answers[i])
		}

		if err != nil {
			return nil, fmt.Errorf("node %d: %w", i+1, err)
		}
	}

	return answers, nil
}

func (p *processes) now() time.Duration { return time.Since(p.began) }

func (p *processes) wait(ctx context.Context, d time.Duration) error {
	backoff.Sleep(ctx, d)
	return context.Cause(ctx)
}

func (p *processes) connected(ctx context.Context) (bool, error) {
	reports, err := ask[overlay.Report](ctx, p.children, orderLinks)
	return err == nil && Connected(reports), err
}

// Connected reports whether the nodes form one component by links that both ends have.
func Connected(reports []overlay.Report) bool {
	byID := func(a, b overlay.Peer) int { return cmp.Compare(a.ID, b.ID) }
	s := overlay.Snapshot{Nodes: slices.SortedFunc(slices.Values(reports), func(a, b overlay.Report) int { return byID(a.Peer, b.Peer) })}
	return !slices.ContainsFunc(s.Analyse(), func(p overlay.Problem) bool { return p.Trouble != overlay.OneWay })
}

func (p *processes) start(ctx context.Context) error {
	_, err := ask[reading](ctx, p.children, orderStart)
	return err
}

func (p *processes) over(ctx context.Context) (bool, error) {
	first, err := ask[reading](ctx, p.children[:1], orderRead)
	return err == nil && first[0].Over, err
}

func (p *processes) read(ctx context.Context) ([]reading, error) {
	return ask[reading](ctx, p.children, orderRead)
}

func (p *processes) memory() int {
	var mebibytes float64
	for _, c := range p.children {
		_, most := c.Memory()
		mebibytes += most
	}

	return int(mebibytes*(1<<20)) / len(p.children)
}
