package trial

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/mesh"
	"github.com/martinelli-go/martinelli/cluster/overlay"
)

// This file is the child's side of a run with real processes. It opens one node of a mesh, and answers the orders that
// processes.go sends.

// ServeIfNode returns at once, unless [Run] has started this process as a node. Then it is that node until its standard
// input ends, and exits.
func ServeIfNode() {
	if len(os.Args) != 3 || os.Args[1] != nodeRole {
		return
	}

	signal.Ignore(os.Interrupt) // the parent gets it too, and stops its nodes
	if err := serve(os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}

	os.Exit(0)
}

// process is the clock of a real node.
type process struct {
	mu sync.Mutex // held during each call into the node
}

func (p *process) now() time.Time { return time.Now() }

func (p *process) after(d time.Duration, f func()) { time.AfterFunc(d, func() { p.locked(f) }) }

func (p *process) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func serve(text string) (err error) {
	var a assignment
	if err := json.Unmarshal([]byte(text), &a); err != nil {
		return err
	}
	if err := a.Setting.Validate(); err != nil {
		return err
	}

	var wines *Wines
	if a.Setting.Scenario == "wine" {
		wines, err = LoadWines(a.WinesDir)
		if err != nil {
			return err
		}
	}

	var contacts []string
	for _, c := range a.Contacts {
		contacts = append(contacts, c.Addr)
	}

	ctx := context.Background()
	cfg := a.Setting.meshConfig(a.Index)
	p := &process{}
	cfg.Listen = "127.0.0.1:0"
	cfg.Join = strings.Join(contacts, ",")
	at, err := mesh.Open(ctx, cfg)
	if err != nil {
		return err
	}

	n := newNode(a.Setting, a.Index, wines, at, p) // it stores nothing, and ends with the process
	answers := json.NewEncoder(os.Stdout)
	err = answers.Encode(at.Status().Self)
	for orders := bufio.NewScanner(os.Stdin); err == nil && orders.Scan(); {
		order := orders.Text()
		if order == orderLinks {
			status := at.Status()
			err = answers.Encode(overlay.Report{Peer: status.Self, Links: status.Neighbours})
			continue
		}

		var r reading
		p.locked(func() {
			if order == orderStart {
				n.start(ctx)
			}
			r = n.read(ctx)
		})

		err = answers.Encode(r)
	}

	return err
}
