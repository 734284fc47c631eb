package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/actor/porttest"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/integration/internal/baddisk"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// This file runs the cluster as child processes, each of which is serve (serve.go). Rows use it to start, kill and move
// silos, and to wait until the cluster has settled. It also implements world, through which the application reaches the
// silos.

// member is a silo, with its process while that runs.
type member struct {
	settings
	process *child.Process
}

// processes is a cluster of silos that run this program again. It is a world. One goroutine changes it.
type processes struct {
	*cluster.Operator // of the silos that were up when they last settled

	dir     string
	ledgers int
	members []*member
	clients map[build]*cluster.Client
	ran     []member // all processes that there were
	ports   []func() // release them
	dirs    int
	image   *baddisk.Image // has the directories from the first power cut on

	mu  sync.Mutex
	web []member // where devices find silos
}

var quiet = slog.New(slog.DiscardHandler)

// place gives a silo new addresses.
func (p *processes) place(m *member) error {
	port, release, err := porttest.Reserve(5) // calls, logs, events, probes, devices
	if err != nil {
		return err
	}

	p.ports = append(p.ports, release)
	m.Addr, m.Monitor, m.Web = fmt.Sprint("127.0.0.1:", port), fmt.Sprint("127.0.0.1:", port+3), fmt.Sprint("127.0.0.1:", port+4)
	return nil
}

func (p *processes) newDir(what string) string {
	p.dirs++
	return filepath.Join(p.dir, fmt.Sprint(what, "-", p.dirs))
}

// add adds a silo with an empty directory, and does not start it.
func (p *processes) add(b build) (*member, error) {
	m := &member{settings: settings{Build: b, Dir: p.newDir("silo"), Files: filepath.Join(p.dir, "files"), Ledgers: p.ledgers}}
	p.members = append(p.members, m)
	return m, p.place(m)
}

func (p *processes) up() []*member {
	return slices.DeleteFunc(slices.Clone(p.members), func(m *member) bool { return m.process == nil })
}

func addrs(all []*member) string {
	var list []string
	for _, m := range all {
		list = append(list, m.Addr)
	}
	return strings.Join(list, ",")
}

// launch starts the process of a silo, and does not wait for it to serve.
func (p *processes) launch(ctx context.Context, m *member, join []*member) error {
	m.Join = addrs(join)
	encoded, err := json.Marshal(m.settings)
	if err != nil {
		return err
	}

	m.process, err = child.Spawn(ctx, siloRole, string(encoded))
	if err != nil {
		return err
	}

	p.ran = append(p.ran, *m)
	return nil
}

// start starts the silos that are down, and waits until the cluster has settled.
func (p *processes) start(ctx context.Context) error {
	if err := p.launchAll(ctx); err != nil {
		return err
	}
	return p.settle(ctx)
}

func (p *processes) launchAll(ctx context.Context) error {
	for _, m := range p.members {
		if m.process == nil {
			if err := p.launch(ctx, m, p.members); err != nil {
				return err
			}
		}
	}

	return nil
}

// killAll kills the silos at one moment.
func (p *processes) killAll() {
	var all sync.WaitGroup
	for _, m := range p.members {
		all.Go(m.kill)
	}
	all.Wait()
}

// stop stops a silo in order.
func (m *member) stop() error {
	process := m.process
	m.process = nil
	return process.Stop()
}

func (m *member) kill() {
	if m.process != nil {
		m.process.Kill()
		m.process = nil
	}
}

// ended returns the error with which the process has ended by itself, and false while it runs.
func (m *member) ended() (why string, ended bool) {
	select {
	case <-m.process.Exited():
		_, why, _ = strings.Cut(m.process.Log(), endedWith)
		return why, true
	default:
		return "", false
	}
}

// awaitEnd waits for a silo to end by itself, with an error that names something.
func (m *member) awaitEnd(ctx context.Context, naming string) error {
	defer m.kill()

	return insist(ctx, "silo "+m.Addr+" must end", func(context.Context) error {
		switch why, ended := m.ended(); {
		case !ended:
			return errors.New("it runs")
		case !strings.Contains(why, naming):
			return final{fmt.Errorf("its error %q does not name %s", why, naming)}
		}

		return nil
	})
}

// get returns a page of the silo's monitor. Any status but 200 is an error.
func (m *member) get(ctx context.Context, path string) (string, error) {
	return fetch(ctx, http.MethodGet, m.Monitor+path, "")
}

func fetch(ctx context.Context, method, address, body string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+address, strings.NewReader(body))
	if err != nil {
		return "", err
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()

	page, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", address, response.Status, page)
	}

	return string(page), err
}

// settle waits until the silos that are up serve all slots. If all are up, the cluster must be healthy.
func (p *processes) settle(ctx context.Context) error {
	return p.await(ctx, len(p.up()) == len(p.members))
}

// await waits until the silos that are up serve all slots, and perhaps until the cluster is healthy.
func (p *processes) await(ctx context.Context, healthy bool) (err error) {
	up := p.up()
	if p.Operator != nil {
		_ = p.Close() // its silos may be gone
	}

	p.Operator, err = cluster.Operate(ctx, cluster.Config{Silos: addrs(up), Logger: quiet}, secret)
	if err != nil {
		return err
	}

	p.mu.Lock()
	p.web = nil
	for _, m := range up {
		p.web = append(p.web, *m)
	}
	p.mu.Unlock()

	return insist(ctx, "the cluster must settle", func(ctx context.Context) error {
		for _, m := range up {
			if why, ended := m.ended(); ended {
				return final{fmt.Errorf("silo %s has ended: %s", m.Addr, why)}
			}
		}

		for _, m := range up {
			if _, err := m.get(ctx, "/readyz"); err != nil {
				return err
			}
		}

		r, err := p.Inspect(ctx, cluster.Inspection{})
		if err != nil {
			return err
		}

		return settled(r, len(up), healthy)
	})
}

func settled(r *cluster.Report, up int, healthy bool) error {
	if healthy && !r.Healthy() {
		return fmt.Errorf("it is not healthy: %q", r.Problems)
	}

	serving, slots := 0, 0
	for _, s := range r.Silos {
		if s.State == "active" && s.Silent == "" && s.Slots > 0 && s.Moving == 0 {
			serving = serving + 1
			slots = slots + s.Slots
		}
	}

	if serving != up || slots != r.Slots {
		return fmt.Errorf("%d of %d silos serve %d of %d slots", serving, up, slots, r.Slots)
	}

	for _, l := range r.Ledgers {
		if healthy && (len(l.Replicas) != 3 || slices.ContainsFunc(l.Replicas, func(r cluster.LedgerReplica) bool { return !r.Voter })) {
			return fmt.Errorf("ledger %d has the replicas %v", l.Number, l.Replicas)
		}
	}

	return nil
}

func (p *processes) whole() bool {
	return !slices.ContainsFunc(p.members, func(m *member) bool { return m.process == nil || m.Build != p.members[0].Build })
}

func (p *processes) client(ctx context.Context, b build) (grains.Caller, error) {
	if p.clients[b] == nil {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()

		c, err := cluster.Connect(ctx, cluster.Config{Silos: addrs(p.up()), Grains: b.shared(), Logger: quiet})
		if err != nil {
			return nil, err
		}

		p.clients[b] = c
	}

	return p.clients[b], nil
}

// hangUp closes the clients. The next round reconnects.
func (p *processes) hangUp() {
	for _, c := range p.clients {
		_ = c.Close() // its silos may be gone
	}
	clear(p.clients)
}

func (p *processes) store(name string, c *edge.Config) error {
	c.Dir = filepath.Join(p.dir, name)
	return nil
}

// about returns the address of a path at any silo that runs, for a request about a principal.
func (p *processes) about(path, principal string) string {
	return p.anySilo().Web + path + "?principal=" + url.QueryEscape(principal)
}

// anySilo returns a silo that runs. Any goroutine may call it.
func (p *processes) anySilo() *member {
	p.mu.Lock()
	defer p.mu.Unlock()

	var m member
	for _, i := range rand.Perm(len(p.web)) {
		m = p.web[i]
		if _, ended := m.ended(); !ended {
			break
		}
	}

	return &m
}

func (p *processes) dial(ctx context.Context, principal string) (session.Conn, error) {
	return session.Dial(ctx, "ws://"+p.about("/edge", principal))
}

func (p *processes) Revoke(ctx context.Context, principal string) error {
	_, err := fetch(ctx, http.MethodPost, p.about("/revoke", principal), "")
	return err
}

// saveLogs writes the log of each process that there was into a directory.
func (p *processes) saveLogs(dir string) error {
	err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755))
	for i, m := range p.ran {
		name := fmt.Sprintf("%02d-%s.log", i, strings.ReplaceAll(m.Addr, ":", "-"))
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(m.process.Log()), 0o644))
	}

	return err
}

// end ends all processes, and removes their files.
func (p *processes) end() error {
	p.hangUp()
	if p.Operator != nil {
		_ = p.Close() // its silos may be gone
	}

	for _, m := range p.ran {
		m.kill()
	}

	for _, release := range p.ports {
		release()
	}

	if p.image != nil {
		if err := p.image.Close(); err != nil {
			return err
		}
	}

	return os.RemoveAll(p.dir)
}
