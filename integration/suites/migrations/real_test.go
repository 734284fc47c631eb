package migrations

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/integration/internal/board"
	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// Three processes with directories, and two devices with WebSockets, go through three builds under load.
func TestThreeBuilds(t *testing.T) {
	addrs, err := child.SiloAddrs(2 * silos)
	require.NoError(t, err)
	p := &processes{t: t, dir: t.TempDir(), addrs: addrs[:silos], edges: addrs[silos:]}
	t.Cleanup(p.kill)
	deploy(t, p, 30*time.Second).throughAllBuilds(func() {})
}

// processes are silos that run this program again.
type processes struct {
	t            *testing.T
	dir          string
	addrs, edges []string
	running      [silos]*child.Process
}

func (p *processes) start(i int, b board.Build) (err error) {
	p.running[i], err = child.Spawn(p.t.Context(), siloCommand, strconv.Itoa(b.Version()),
		p.addrs[i], strings.Join(p.addrs, ","), p.edges[i], filepath.Join(p.dir, fmt.Sprint("silo-", i)))
	return err
}

func (p *processes) stop(i int) error { return p.running[i].Stop() }

func (p *processes) kill() {
	for i, s := range p.running {
		if s == nil {
			continue
		}

		s.Kill()
		if p.t.Failed() {
			p.t.Logf("silo %d:\n%s", i, s.Log())
		}
	}
}

func (p *processes) read(ctx context.Context, i int, key string) (b board.Board, err error) {
	if err := p.running[i].Tell(key); err != nil {
		return b, err
	}

	line, err := p.running[i].Hear(ctx, time.Minute)
	if err != nil {
		return b, err
	}

	err = json.Unmarshal([]byte(line), &b)
	return b, err
}

func (p *processes) client(string) cluster.Config {
	return cluster.Config{Silos: strings.Join(p.addrs, ",")}
}

func (p *processes) device(i int) edge.Config {
	var urls []string
	for n := range silos {
		urls = append(urls, "ws://"+p.edges[(i+n)%silos])
	}
	return edge.Config{Dir: filepath.Join(p.dir, fmt.Sprint("device-", i)), Sync: strings.Join(urls, ",")}
}

// siloCommand, as the first argument, makes this program a silo.
const siloCommand = "silo"

func TestMain(m *testing.M) {
	if a := os.Args; len(a) != 7 || a[1] != siloCommand {
		m.Run()
	} else if err := serve(a[2], a[3], a[4], a[5], a[6]); err != nil {
		log.Fatal(err)
	}
}

// serve runs a silo until its input ends. Each line there is the key of a board, which it prints.
func serve(version, addr, join, edges, dir string) error {
	ctx := context.Background()
	n, err := strconv.Atoi(version)
	if err != nil {
		return err
	}

	s, err := silo.Start(ctx, silo.Config{Grains: builds[n].Grains(), Listen: addr, Join: join, DataDir: dir})
	if err != nil {
		return err
	}

	port, err := net.Listen("tcp", edges)
	if err != nil {
		return err
	}

	go func() {
		log.Fatal(http.Serve(port, s.Edges(func(*http.Request) (string, error) { return "ann", nil })))
	}()
	go func() { log.Fatal(<-s.Failed()) }()
	fmt.Println("serving")

	for keys := bufio.NewScanner(os.Stdin); keys.Scan(); {
		b, err := builds[n].Read(ctx, s, keys.Text())
		if err := errors.Join(err, json.NewEncoder(os.Stdout).Encode(b)); err != nil {
			return err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, child.StopWithin*2/3)
	defer cancel()

	return s.Stop(ctx)
}
