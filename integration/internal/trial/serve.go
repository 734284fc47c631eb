package trial

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/overlay"
	"github.com/martinelli-go/martinelli/cluster/overlay/host"
)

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

// process is the surroundings of a real node.
type process struct {
	*host.Node
	began time.Time
	mu    sync.Mutex // held during each call into the node
}

func (p *process) now() time.Duration { return time.Since(p.began) }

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
		if wines, err = LoadWines(a.WinesDir); err != nil {
			return err
		}
	}
	p := &process{began: time.Now()}
	var n node
	cfg := host.Config{Name: "experiment", Overlay: a.Setting.overlayConfig(a.Index), Listen: "127.0.0.1:0",
		OnEvent: func(e overlay.Event) { p.locked(func() { n.handle(e) }) }}
	for _, c := range a.Contacts {
		cfg.Join = append(cfg.Join, c.Addr)
	}
	p.locked(func() {
		if p.Node, err = host.Start(cfg); err == nil {
			n = newNode(a.Setting, a.Index, wines, p)
		}
	})
	if err != nil {
		return err
	}
	defer p.Stop()
	answers := json.NewEncoder(os.Stdout)
	err = answers.Encode(p.Self())
	for orders := bufio.NewScanner(os.Stdin); err == nil && orders.Scan(); {
		order := orders.Text()
		if order == orderLinks {
			err = answers.Encode(overlay.Report{Peer: p.Self(), Links: p.Neighbours(overlay.Everybody)})
			continue
		}
		var r reading
		p.locked(func() {
			if order == orderStart {
				n.start()
			}
			r = n.read(order == orderFinal)
		})
		err = answers.Encode(r)
	}
	return err
}
